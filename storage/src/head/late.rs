//! Finds the *late* samples of a record: those that are within the out-of-order window, but before the seal floor.
//!
//! The head rejects them as too old, so in-order appends pay nothing for them. They are then taken out of its response
//! and become a record of their own, which the partition applies to a late head. See `docs/adr/0028-late-samples.md`.

use pharos_append::{RejectReason, SamplePosition};
use pharos_model::{LabelSet, TimestampMs};

use super::lookup::{SampleLookup, SampleValue};
use super::{AppendCounts, Head, Shared};
use crate::index::Slot;
use crate::record::{
    AppendLimits, AppendRecord, AppendResponse, FreshSeries, RecordTime, RejectedSample, SampleStartTimestamps,
    StartTimestampMode,
};

/// The late samples of a record.
#[derive(Debug)]
pub(crate) struct LateSamples {
    /// A record without limits that has them as fresh samples.
    pub(crate) record: AppendRecord,
    /// The position of each in the original record.
    pub(crate) positions: Vec<SamplePosition>,
}

impl LateSamples {
    fn new(of: &AppendRecord) -> Self {
        let rule = StartTimestampMode { stored: true, zero_samples: false };
        let record = AppendRecord {
            tenant: of.tenant.clone(),
            limits: AppendLimits::NONE,
            time: RecordTime::UNKNOWN,
            is_delta: false,
            delta_ids: Vec::new(),
            ceiling_bytes: None,
            has_version_7_rules: true,
            limits_active_series: false,
            creates_series_only: false,
            known_refs: Vec::new(),
            known_ts: Vec::new(),
            known_value_bits: Vec::new(),
            fresh: Vec::new(),
            exemplars: Vec::new(),
            histograms: Vec::new(),
            start_timestamps: SampleStartTimestamps { rule, all: Vec::new() },
        };
        Self { record, positions: Vec::new() }
    }

    fn push(&mut self, of: &AppendRecord, position: SamplePosition, labels: &LabelSet) {
        let SampleLookup { ts, value } = sample_at(of, position);
        let record = &mut self.record;
        let value_bits = match value {
            SampleValue::Float(bits) => bits,
            SampleValue::Histogram(histogram) => {
                record.histograms.push((record.fresh.len() as u32, histogram.clone()));
                0
            }
        };
        record.start_timestamps.all.extend(of.start_timestamps.stored().get(index_of(of, position)));
        record.fresh.push(FreshSeries { labels: labels.clone(), ts, value_bits });
        self.positions.push(position);
    }
}

impl Head {
    /// Returns the time from which the age of samples is measured.
    pub(crate) fn reference_ms(&self) -> TimestampMs {
        self.max_ts.unwrap_or(self.sealed_until_ms)
    }

    /// Returns the oldest timestamp of a late sample, or `None` if the record may have none. This must be called before
    /// the record is applied. Deltas are never late samples, because the totals after them are already stored.
    pub(crate) fn late_from_ms(&self, record: &AppendRecord) -> Option<TimestampMs> {
        let window_ms = record.limits.out_of_order_window_ms;
        (record.has_version_7_rules && !record.is_delta && window_ms > 0)
            .then(|| self.reference_ms().min(record.time.settled_ms).saturating_sub(window_ms))
    }

    /// Takes the late samples out of the rejections in this head's response to `record`.
    pub(crate) fn take_late(
        &self,
        record: &AppendRecord,
        from_ms: TimestampMs,
        shared: &Shared<'_>,
        response: &mut AppendResponse,
        counts: &mut AppendCounts,
    ) -> LateSamples {
        let mut late = LateSamples::new(record);
        let mut last = None;
        for rejected @ RejectedSample { position, reason } in std::mem::take(&mut response.rejected) {
            let sample = sample_at(record, position);
            if reason != RejectReason::TooOld || sample.ts < from_ms {
                response.rejected.push(rejected);
                continue;
            }

            let series = match position {
                SamplePosition::Known(at) => Some(record.known_refs[at]),
                SamplePosition::Fresh(at) => response.fresh[at],
            };
            let slot = series.and_then(|series| shared.refs.resolve(self.head_number, series));
            // While a block is being sealed, the head still has its samples.
            let stored = slot
                .filter(|slot| sample.ts >= self.dropped_until_ms && !self.is_deleted(*slot, sample.ts))
                .and_then(|slot| self.find_sample(slot, sample, shared.files.list(), &mut counts.damaged_chunks));

            match (stored, position) {
                (Some(true), _) => response.duplicates = response.duplicates.saturating_add(1),
                (Some(false), _) => {
                    response.rejected.push(RejectedSample { position, reason: RejectReason::DuplicateTimestamp });
                }
                (None, SamplePosition::Fresh(at)) => late.push(record, position, &record.fresh[at].labels),
                (None, SamplePosition::Known(_)) => {
                    let slot = slot.expect("a sample with a stale reference is not rejected");
                    late.push(record, position, self.cached_labels(slot, &mut last));
                }
            }
        }

        late
    }

    /// Returns the labels of a series, which are copied only if it differs from the `last` one.
    fn cached_labels<'a>(&self, slot: Slot, last: &'a mut Option<(Slot, LabelSet)>) -> &'a LabelSet {
        last.take_if(|(known, _)| *known != slot);
        let copy = || {
            let mut bytes = Vec::new();
            self.index.copy_labels(slot, &mut bytes);
            (slot, LabelSet::from_canonical_trusted(&bytes))
        };
        &last.get_or_insert_with(copy).1
    }

    /// Releases the references of all series, before the head is discarded.
    pub(crate) fn release_series(&self, shared: &mut Shared<'_>) {
        self.index.live_slots().iter().for_each(|slot| shared.refs.release(self.series_at(Slot(slot))));
    }
}

/// Returns the index of a sample among all samples of a record, of which the known ones come first.
fn index_of(record: &AppendRecord, position: SamplePosition) -> usize {
    match position {
        SamplePosition::Known(at) => at,
        SamplePosition::Fresh(at) => record.known_refs.len() + at,
    }
}

fn sample_at(record: &AppendRecord, position: SamplePosition) -> SampleLookup<'_> {
    let (ts, bits) = match position {
        SamplePosition::Known(at) => (record.known_ts[at], record.known_value_bits[at]),
        SamplePosition::Fresh(at) => (record.fresh[at].ts, record.fresh[at].value_bits),
    };
    let histogram = record.histograms.binary_search_by_key(&index_of(record, position), |(at, _)| *at as usize);
    let value = histogram.map_or(SampleValue::Float(bits), |at| SampleValue::Histogram(&record.histograms[at].1));
    SampleLookup { ts, value }
}
