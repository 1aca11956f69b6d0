//! Applies an append record: decides whether to accept each sample, and stores the accepted samples.
//!
//! Invariant: the decision depends only on the head and the record. The time bounds come from the state of the head
//! before the record, so that a batch of historical samples is not rejected because of its own newest samples.

mod creation;
mod deltas;

use pharos_append::{RejectReason, SamplePosition};
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{LabelSet, TimeRange, TimestampMs};

use self::deltas::{Delta, is_of_standby};
use super::exemplars::LateExemplars;
use super::lookup::{SampleLookup, SampleValue};
use super::{CELL_MS, Head, Series, Shared};
use crate::chunk::codec::{OpenChunk, PRELOADED_SERIES};
use crate::chunk::files::ChunkFiles;
use crate::index::{Slot, push_tight};
use crate::record::{AppendLimits, AppendRecord, AppendResponse, RecordTime, RejectedSample, SeriesRef};

/// How far an in-order sample may be behind the newest sample of the head, even if out-of-order ingestion is disabled.
pub(super) const IN_ORDER_SLACK_MS: i64 = 3_600_000;

/// The effects of one record, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppendCounts {
    /// Number of stored samples, including out-of-order samples.
    pub(crate) samples: u64,
    pub(crate) out_of_order_samples: u64,
    pub(crate) late_samples: u64,
    pub(crate) series_created: u64,
    pub(crate) exemplars: u64,
    pub(crate) exemplars_rejected: u64,
    /// Chunks that could not be read while storing an out-of-order sample.
    pub(crate) damaged_chunks: u64,
    /// The timestamps at which the totals of deltas with IDs were stored. They may be later than those of the record.
    pub(crate) delta_totals: Option<TimeRange>,
}

/// The time bounds for accepting samples while one record is applied.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    in_order_from: TimestampMs,
    /// The oldest accepted timestamp of an out-of-order sample, or `None` if they are disabled.
    out_of_order_from: Option<TimestampMs>,
    newest_allowed: TimestampMs,
    /// A series whose newest sample is after this time accepts current samples as out-of-order samples, regardless of
    /// the window.
    future_from: TimestampMs,
}

/// The state for applying one record.
#[derive(Debug)]
struct RecordAppender<'a, 'b> {
    bounds: Bounds,
    /// Whether the samples are deltas, which are added to the newest value of their series.
    is_delta: bool,
    has_version_7_rules: bool,
    series_max: usize,
    limits_active_series: bool,
    /// The charge from which this head creates no more series.
    charged_bytes_max: u64,
    counts: AppendCounts,
    shared: &'a mut Shared<'b>,
}

/// A sample to be stored.
#[derive(Clone, Copy, Debug)]
struct NewSample<'a> {
    ts: TimestampMs,
    value: SampleValue<'a>,
    /// The start timestamp of its counter, or 0 if none is to be stored.
    start_ts: TimestampMs,
}

/// A cursor over the values of a record. Values must be requested in sample order.
struct Values<'a> {
    histograms: std::slice::Iter<'a, (u32, PackedHistogram)>,
    next: Option<&'a (u32, PackedHistogram)>,
}

impl<'a> Values<'a> {
    fn of(record: &'a AppendRecord) -> Self {
        let mut histograms = record.histograms.iter();
        let next = histograms.next();
        Self { histograms, next }
    }

    /// Returns the histogram at `position` if there is one, and otherwise the float with the given bits.
    #[inline]
    fn at(&mut self, position: usize, bits: u64) -> SampleValue<'a> {
        match self.next {
            Some((at, histogram)) if *at as usize == position => {
                self.next = self.histograms.next();
                SampleValue::Histogram(histogram)
            }
            _ => SampleValue::Float(bits),
        }
    }
}

/// The start timestamps of a record, by purpose. A list is empty if its purpose does not apply.
struct StartTimestamps<'a> {
    stored: &'a [TimestampMs],
    zero_samples: &'a [TimestampMs],
}

impl<'a> StartTimestamps<'a> {
    fn of(record: &'a AppendRecord) -> Self {
        Self { stored: record.start_timestamps.stored(), zero_samples: record.start_timestamps.zero_samples() }
    }

    #[inline]
    fn stored(&self, position: usize) -> TimestampMs {
        self.stored.get(position).copied().unwrap_or(0)
    }

    /// Returns the time at which a zero sample should precede the sample at `position`, if any.
    #[inline]
    fn created_zero_sample(&self, position: usize) -> Option<TimestampMs> {
        self.zero_samples.get(position).copied().filter(|start| *start != 0)
    }
}

/// How a sample is handled, depending on its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AppendPath {
    InOrder,
    /// The sample has the timestamp of the newest sample of its series.
    Newest,
    OutOfOrder,
    /// Out-of-order ingestion is disabled, but the sample may already be stored, as it is when a write is retried.
    Known,
}

/// The outcome for a sample that was not rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StoredAs {
    InOrder,
    OutOfOrder,
    Duplicate,
}

impl Bounds {
    fn new(head: &Head, limits: &AppendLimits, time: RecordTime) -> Self {
        let floor = head.sealed_until_ms.max(head.dropped_until_ms);
        let window = limits.out_of_order_window_ms.max(0);
        let newest = head.max_ts.map_or(TimestampMs::MIN, |max_ts| max_ts.min(time.settled_ms));
        let behind = |ms: i64| newest.saturating_sub(ms).max(floor);
        Self {
            in_order_from: behind(window.max(IN_ORDER_SLACK_MS)),
            out_of_order_from: (window > 0).then(|| behind(window)),
            newest_allowed: limits.max_timestamp_ms,
            future_from: time.future_from_ms,
        }
    }

    fn route(&self, ts: TimestampMs, newest: Option<TimestampMs>) -> Result<AppendPath, RejectReason> {
        // An open chunk uses the minimum timestamp to mean "no sample".
        if ts > self.newest_allowed || ts == TimestampMs::MIN {
            return Err(RejectReason::OutOfBounds);
        }
        if newest == Some(ts) {
            return Ok(AppendPath::Newest);
        }
        if ts >= self.in_order_from && newest.is_none_or(|newest| ts > newest) {
            return Ok(AppendPath::InOrder);
        }
        if ts >= self.in_order_from && newest.is_some_and(|newest| newest > self.future_from) {
            return Ok(AppendPath::OutOfOrder);
        }

        match self.out_of_order_from {
            Some(out_of_order_from) if ts >= out_of_order_from => Ok(AppendPath::OutOfOrder),
            Some(_) => Err(RejectReason::TooOld),
            None if ts < self.in_order_from => Err(RejectReason::OutOfBounds),
            None => Ok(AppendPath::Known),
        }
    }
}

impl Head {
    /// Applies a record of this tenant. `others_bytes` is the charge for the partition's other heads. `on_created` gets
    /// the labels and the charge of each new series.
    pub(crate) fn append(
        &mut self,
        record: &AppendRecord,
        shared: &mut Shared<'_>,
        others_bytes: u64,
        mut on_created: impl FnMut(&LabelSet, u64),
    ) -> (AppendResponse, AppendCounts) {
        let bounds = Bounds::new(self, &record.limits, record.time);
        let series_max = record.limits.series_max as usize;
        let is_delta = record.is_delta;
        let counts = AppendCounts::default();
        let charged_bytes_max = record.ceiling_bytes.map_or(u64::MAX, |ceiling| ceiling.saturating_sub(others_bytes));

        let mut appender = RecordAppender {
            bounds,
            is_delta,
            has_version_7_rules: record.has_version_7_rules,
            series_max,
            limits_active_series: record.limits_active_series,
            charged_bytes_max,
            counts,
            shared,
        };
        if record.creates_series_only {
            return (self.create_series(record, &mut appender, on_created), appender.counts);
        }
        let mut response = AppendResponse::default();
        let mut values = Values::of(record);
        let start_timestamps = StartTimestamps::of(record);

        let mut deltas = Vec::with_capacity(record.delta_ids.len());
        for (at, &series) in record.known_refs.iter().enumerate() {
            if at % PRELOADED_SERIES == 0 {
                self.preload_known(record, at, appender.shared);
            }
            let value = values.at(at, record.known_value_bits[at]);
            let Some(slot) = appender.shared.refs.resolve(self.head_number, series) else {
                response.unknown_refs.push(at as u32);
                continue;
            };

            let sample = NewSample { ts: record.known_ts[at], value, start_ts: start_timestamps.stored(at) };
            self.note_arrival(slot, sample.ts);
            let zero_sample_ts = start_timestamps.created_zero_sample(at);
            if let Some(&id) = record.delta_ids.get(at) {
                deltas.push(Delta { slot, id, sample, zero_sample_ts, position: SamplePosition::Known(at) });
                continue;
            }

            if let Some(start) = zero_sample_ts {
                self.insert_zero_sample(slot, start, sample, &mut appender);
            }
            let result = self.store_sample(slot, sample, &mut appender);
            record_result(result, SamplePosition::Known(at), &mut response, &mut appender.counts);
        }

        let mut last: Option<(&LabelSet, Slot)> = None;
        for (at, fresh) in record.fresh.iter().enumerate() {
            let position = record.known_refs.len() + at;
            let value = values.at(position, fresh.value_bits);
            let sample = NewSample { ts: fresh.ts, value, start_ts: start_timestamps.stored(position) };
            let created_before = appender.counts.series_created;
            let charged_before = self.series_charged_bytes();

            // Samples of one series are adjacent, so look up its labels only once.
            let known = last.filter(|(labels, _)| **labels == fresh.labels).map(|(_, slot)| Ok(slot));
            let found = known.unwrap_or_else(|| match record.delta_ids.get(position) {
                Some(&id) if is_of_standby(id) => self.find_for_standby(fresh.labels.as_bytes(), fresh.ts, &appender),
                _ => self.find_or_create(fresh.labels.as_bytes(), fresh.ts, &mut appender),
            });
            last = found.ok().map(|slot| (&fresh.labels, slot)).or(last);
            response.fresh.push(found.ok().map(|slot| self.series_at(slot)));
            if let Ok(slot) = found {
                self.note_arrival(slot, fresh.ts);
            }

            let zero_sample_ts = start_timestamps.created_zero_sample(position);
            if let (Ok(slot), Some(&id)) = (found, record.delta_ids.get(position)) {
                deltas.push(Delta { slot, id, sample, zero_sample_ts, position: SamplePosition::Fresh(at) });
            } else {
                if let (Ok(slot), Some(start)) = (found, zero_sample_ts) {
                    self.insert_zero_sample(slot, start, sample, &mut appender);
                }
                let result = match found {
                    Ok(slot) => self.store_sample(slot, sample, &mut appender),
                    Err(RejectReason::DuplicateTimestamp) if self.was_released_with(&fresh.labels, value) => {
                        Ok(StoredAs::Duplicate)
                    }
                    Err(reason) => Err(reason),
                };
                record_result(result, SamplePosition::Fresh(at), &mut response, &mut appender.counts);
            }

            // A series that returns after a pause is no growth.
            if appender.counts.series_created > created_before && !self.has_released_silent(fresh.labels.as_bytes()) {
                on_created(&fresh.labels, self.series_charged_bytes() - charged_before);
            }
        }

        self.count_deltas(deltas, &mut appender, &mut response);
        let late_exemplars = match record.has_version_7_rules {
            true => LateExemplars::From(appender.bounds.out_of_order_from.unwrap_or(TimestampMs::MAX)),
            false => LateExemplars::Rejected,
        };
        for exemplar in &record.exemplars {
            match self.append_exemplar(exemplar, late_exemplars) {
                true => appender.counts.exemplars += 1,
                false => appender.counts.exemplars_rejected += 1,
            }
        }

        (response, appender.counts)
    }

    /// Loads what the known samples from position `from` on will change into the CPU cache.
    fn preload_known(&self, record: &AppendRecord, from: usize, shared: &Shared<'_>) {
        let samples = record.known_refs[from..].iter().zip(&record.known_value_bits[from..]).take(PRELOADED_SERIES);
        let chunks = samples.filter_map(|(series, bits)| {
            Some((&self.series[shared.refs.resolve(self.head_number, *series)?.0 as usize].chunk, *bits))
        });
        OpenChunk::preload_ends(&self.pool, chunks);
    }

    pub(super) fn register_series(&mut self, slot: Slot, series: Series) {
        if slot.0 as usize == self.series.len() {
            push_tight(&mut self.series, series);
        } else {
            self.series[slot.0 as usize] = series;
        }
    }

    #[inline]
    fn store_sample(
        &mut self,
        slot: Slot,
        sample: NewSample<'_>,
        appender: &mut RecordAppender<'_, '_>,
    ) -> Result<StoredAs, RejectReason> {
        let NewSample { ts, value, .. } = sample;
        match appender.bounds.route(ts, self.newest_ts(slot))? {
            path if appender.is_delta => self.accumulate_delta(slot, path, sample, appender),
            AppendPath::InOrder => {
                self.append_in_order(slot, sample, appender.shared.files);
                Ok(StoredAs::InOrder)
            }
            _ if appender.has_version_7_rules && self.is_deleted(slot, ts) => {
                self.overwrite_deleted(slot, sample, appender)
            }
            AppendPath::Newest if self.newest_equals(slot, value) => Ok(StoredAs::Duplicate),
            AppendPath::Newest => Err(RejectReason::DuplicateTimestamp),
            route @ (AppendPath::OutOfOrder | AppendPath::Known) => {
                let lookup = SampleLookup { ts, value };
                match self.find_sample(slot, lookup, appender.shared.files.list(), &mut appender.counts.damaged_chunks)
                {
                    Some(true) => Ok(StoredAs::Duplicate),
                    _ if route == AppendPath::Known => Err(RejectReason::OutOfOrder),
                    Some(false) => Err(RejectReason::DuplicateTimestamp),
                    None => {
                        self.append_out_of_order(slot, sample, appender.shared.files);
                        Ok(StoredAs::OutOfOrder)
                    }
                }
            }
        }
    }

    /// Stores a sample at a time that was deleted, as if the deleted samples had never existed.
    #[cold]
    fn overwrite_deleted(
        &mut self,
        slot: Slot,
        sample: NewSample<'_>,
        appender: &mut RecordAppender<'_, '_>,
    ) -> Result<StoredAs, RejectReason> {
        // This is checked first, so that a rejected sample cannot leave the series empty.
        appender.bounds.route(sample.ts, None)?;
        if !self.purge_deleted(slot, appender.shared.files) {
            appender.counts.damaged_chunks += 1;
            return Err(RejectReason::DuplicateTimestamp);
        }
        if self.newest_ts(slot) < Some(sample.ts) {
            self.append_in_order(slot, sample, appender.shared.files);
            return Ok(StoredAs::InOrder);
        }
        self.store_sample(slot, sample, appender)
    }

    /// Inserts a zero sample at the start timestamp of `sample`, if that is newer than every sample of the series.
    /// Usually it is not, because every sample repeats the same start timestamp.
    fn insert_zero_sample(
        &mut self,
        slot: Slot,
        start: TimestampMs,
        sample: NewSample<'_>,
        appender: &mut RecordAppender<'_, '_>,
    ) {
        let newest = self.newest_ts(slot).or_else(|| self.resumed_ms(slot, appender));
        let in_order = start < sample.ts && appender.bounds.route(start, newest) == Ok(AppendPath::InOrder);
        // Each delta has its own start timestamp, but only the first one is the start of the total.
        if !in_order || appender.is_delta && newest.is_some() {
            return;
        }

        let zero;
        let value = match sample.value {
            SampleValue::Float(_) => SampleValue::Float(0.0_f64.to_bits()),
            SampleValue::Histogram(histogram) => {
                zero = histogram.emptied();
                SampleValue::Histogram(&zero)
            }
        };

        self.append_in_order(slot, NewSample { ts: start, value, start_ts: 0 }, appender.shared.files);
        appender.counts.samples += 1;
    }

    #[inline]
    fn newest_ts(&self, slot: Slot) -> Option<TimestampMs> {
        Some(self.series[slot.0 as usize].chunk.newest_ts()).filter(|&newest| newest != TimestampMs::MIN)
    }

    #[inline]
    fn append_in_order(&mut self, slot: Slot, sample: NewSample<'_>, files: &mut ChunkFiles) {
        let NewSample { ts, value, start_ts } = sample;
        self.push_newest(slot, ts, value, start_ts, files);
        self.watermark.note(slot, ts);
        self.note_added(slot, ts);
        self.extend_time_range(ts);
    }

    /// Adds a sample to the open chunk of its series.
    #[inline]
    pub(super) fn push_newest(
        &mut self,
        slot: Slot,
        ts: TimestampMs,
        value: SampleValue<'_>,
        start_ts: TimestampMs,
        files: &mut ChunkFiles,
    ) {
        match value {
            SampleValue::Float(bits) => self.append_float(slot, ts, bits, files),
            SampleValue::Histogram(histogram) => self.append_histogram(slot, ts, histogram, files),
        }
        self.note_newest(slot, value.bits());
        self.releases.keep_series(slot);
        if start_ts != 0 {
            let count = self.open_count(slot);
            self.start_timestamps.record(slot, usize::from(count) - 1, start_ts);
        }
    }

    fn append_out_of_order(&mut self, slot: Slot, sample: NewSample<'_>, files: &mut ChunkFiles) {
        let NewSample { ts, value, start_ts } = sample;
        self.releases.keep_series(slot);
        if start_ts != 0 {
            self.start_timestamps.record_out_of_order(slot, ts, start_ts);
        }
        match value {
            SampleValue::Float(bits) => self.insert_out_of_order(slot, ts, bits, files),
            SampleValue::Histogram(histogram) => self.insert_out_of_order_histogram(slot, ts, histogram, files),
        }
        self.watermark.note(slot, ts);
        self.note_added(slot, ts);
        self.extend_time_range(ts);
    }

    /// Returns the number of samples in the open chunk of a series.
    pub(super) fn open_count(&self, slot: Slot) -> u8 {
        match self.series[slot.0 as usize].chunk.count() {
            0 => self.histograms.get(&slot).map_or(0, |open| open.count()),
            count => count,
        }
    }

    #[inline]
    fn append_float(&mut self, slot: Slot, ts: TimestampMs, value_bits: u64, files: &mut ChunkFiles) {
        let at = slot.0 as usize;
        if self.series[at].chunk.count() == 0 && !self.histograms.is_empty() {
            self.cut_histograms(slot, files);
        }
        if !self.series[at].chunk.try_append(&mut self.pool, ts, value_bits) {
            self.cut(slot, files);
            let stored = self.series[at].chunk.try_append(&mut self.pool, ts, value_bits);
            assert!(stored, "an empty chunk takes any sample");
        }
        self.open_chunks += usize::from(self.series[at].chunk.count() == 1);
    }

    #[inline]
    fn extend_time_range(&mut self, ts: TimestampMs) {
        self.min_ts = Some(self.min_ts.map_or(ts, |min_ts| min_ts.min(ts)));
        self.max_ts = Some(self.max_ts.map_or(ts, |max_ts| max_ts.max(ts)));
        let cell = ts.div_euclid(CELL_MS);
        if self.last_cell != Some(cell) {
            self.last_cell = Some(cell);
            self.occupied.insert(cell);
        }
    }

    /// Returns the reference of the live series in `slot`.
    pub(super) fn series_at(&self, slot: Slot) -> SeriesRef {
        self.series[slot.0 as usize].series
    }
}

#[inline]
fn record_result(
    result: Result<StoredAs, RejectReason>,
    position: SamplePosition,
    response: &mut AppendResponse,
    counts: &mut AppendCounts,
) {
    match result {
        Ok(StoredAs::InOrder) => counts.samples += 1,
        Ok(StoredAs::OutOfOrder) => {
            counts.samples += 1;
            counts.out_of_order_samples += 1;
        }
        Ok(StoredAs::Duplicate) => response.duplicates = response.duplicates.saturating_add(1),
        Err(reason) => response.rejected.push(RejectedSample { position, reason }),
    }
}
