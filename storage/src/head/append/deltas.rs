//! Decides which deltas of a record are counted, and at which timestamps their totals are stored.
//!
//! A stored total never changes, because it may have been read or forwarded. A delta that is not newer than its series
//! is therefore counted one millisecond after the newest sample.

use pharos_append::{DELTA_SOURCE_SHIFT, DeltaOrigin, RejectReason, SamplePosition};
use pharos_model::sample::is_stale;
use pharos_model::{TimeRange, TimestampMs};

use super::{AppendPath, NewSample, RecordAppender, StoredAs, record_result};
use crate::head::Head;
use crate::head::delta_ids::CountedDeltas;
use crate::head::deltas::Total;
use crate::head::lookup::{SampleLookup, SampleValue};
use crate::index::Slot;
use crate::record::AppendResponse;

/// A delta with an ID, whose series has been found.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delta<'a> {
    pub(super) slot: Slot,
    pub(super) id: u64,
    pub(super) sample: NewSample<'a>,
    pub(super) zero_sample_ts: Option<TimestampMs>,
    pub(super) position: SamplePosition,
}

/// The state for counting the deltas that a record has for one series.
struct Counting {
    counted: CountedDeltas,
    /// The newest total. It is stored last, so that the deltas up to its timestamp share one sample.
    pending: Option<(TimestampMs, Total)>,
}

pub(super) fn is_of_standby(id: u64) -> bool {
    DeltaOrigin::of(id).is_some_and(DeltaOrigin::is_standby)
}

impl Head {
    /// Finds the series of a standby's delta. It creates none, because the delta is not stored.
    pub(super) fn find_for_standby(
        &self,
        labels: &[u8],
        ts: TimestampMs,
        appender: &RecordAppender<'_, '_>,
    ) -> Result<Slot, RejectReason> {
        if let Some(slot) = self.index.find(labels) {
            return Ok(slot);
        }
        appender.bounds.route(ts, None)?;
        let is_forgotten = self.releases.trace(labels).is_some_and(|trace| trace.ts >= ts);
        Err(if is_forgotten { RejectReason::UndecidableDelta } else { RejectReason::AwaitedDelta })
    }

    /// Counts the deltas of a record, series by series and oldest first.
    pub(super) fn count_deltas(
        &mut self,
        mut deltas: Vec<Delta<'_>>,
        appender: &mut RecordAppender<'_, '_>,
        response: &mut AppendResponse,
    ) {
        deltas.sort_by_key(|delta| (self.series_at(delta.slot), delta.sample.ts, delta.id));
        for of_series in deltas.chunk_by(|a, b| a.slot == b.slot) {
            let slot = of_series[0].slot;
            let counted = self.delta_ids.open(slot, self.newest_ts(slot).unwrap_or(TimestampMs::MIN));
            let mut counting = Counting { counted, pending: None };
            counting.counted.keys.reserve_exact(of_series.len());

            for delta in of_series {
                let result = self.count_delta(delta, &mut counting, appender);
                record_result(result, delta.position, response, &mut appender.counts);
            }

            self.store_total(slot, counting.pending, appender);
            let newest_ms = self.newest_ts(slot).unwrap_or(TimestampMs::MIN);
            self.delta_ids.close(slot, counting.counted, newest_ms);
        }
    }

    fn count_delta(
        &mut self,
        delta: &Delta<'_>,
        counting: &mut Counting,
        appender: &mut RecordAppender<'_, '_>,
    ) -> Result<StoredAs, RejectReason> {
        let Delta { slot, id, sample, .. } = *delta;
        let is_marker = matches!(sample.value, SampleValue::Float(bits) if is_stale(f64::from_bits(bits)));
        let is_standby = is_of_standby(id);
        // A staleness marker counts nothing, so it must not pass for the copy of another server's delta.
        let id = if is_marker { id % (1 << DELTA_SOURCE_SHIFT) } else { id };

        let is_counted = counting.counted.contains((sample.ts, id));
        if is_counted == Some(true) || (is_marker && is_standby) {
            return Ok(StoredAs::Duplicate);
        }

        appender.bounds.route(sample.ts, None)?;
        is_counted.ok_or(RejectReason::UndecidableDelta)?;
        if is_standby {
            return Err(RejectReason::AwaitedDelta);
        }

        if let Some((at, total)) = &mut counting.pending
            && sample.ts <= *at
            && let Some(sum) = total.plus(sample.value)
        {
            *total = sum;
        } else {
            self.store_total(slot, counting.pending.take(), appender);
            let at = self.newest_ts(slot).map_or(sample.ts, |newest| sample.ts.max(newest.saturating_add(1)));
            // A late staleness marker would end a series that has continued.
            if at - 1 > sample.ts && is_marker {
                return Err(RejectReason::OutOfOrder);
            }
            if at > appender.bounds.newest_allowed || Some(at) == self.newest_ts(slot) {
                return Err(RejectReason::OutOfBounds);
            }

            if let Some(start) = delta.zero_sample_ts {
                self.insert_zero_sample(slot, start, sample, appender);
            }
            counting.pending = Some((at, self.total_with(slot, sample.value)));
        }

        counting.counted.insert((sample.ts, id));
        Ok(StoredAs::InOrder)
    }

    fn store_total(&mut self, slot: Slot, total: Option<(TimestampMs, Total)>, appender: &mut RecordAppender<'_, '_>) {
        let Some((ts, total)) = total else { return };
        self.append_in_order(slot, NewSample { ts, value: total.as_value(), start_ts: 0 }, appender.shared.files);
        let stored = &mut appender.counts.delta_totals;
        let at = TimeRange::new(ts, ts);
        *stored = Some(stored.map_or(at, |range| range.union(at)));
    }

    /// Adds a delta without an ID to the newest value of its series. If the series already has its timestamp, the delta
    /// is taken for a retry.
    pub(super) fn accumulate_delta(
        &mut self,
        slot: Slot,
        path: AppendPath,
        sample: NewSample<'_>,
        appender: &mut RecordAppender<'_, '_>,
    ) -> Result<StoredAs, RejectReason> {
        let NewSample { ts, value, .. } = sample;
        let damaged = &mut appender.counts.damaged_chunks;
        match path {
            AppendPath::InOrder => {
                let total = self.total_with(slot, value);
                // The start timestamp belongs to the delta, not to the total, so it is not stored.
                let sample = NewSample { ts, value: total.as_value(), start_ts: 0 };
                self.append_in_order(slot, sample, appender.shared.files);
                Ok(StoredAs::InOrder)
            }
            AppendPath::Newest => Ok(StoredAs::Duplicate),
            AppendPath::OutOfOrder | AppendPath::Known => {
                let lookup = SampleLookup { ts, value };
                let found = self.find_sample(slot, lookup, appender.shared.files.list(), damaged);
                // Later totals have already been read and must not change, so an out-of-order delta is rejected.
                found.map(|_| StoredAs::Duplicate).ok_or(RejectReason::OutOfOrder)
            }
        }
    }
}
