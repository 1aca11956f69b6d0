//! The append record: the samples of one scrape or request for one partition, in columns.
//!
//! A *known* sample identifies its series by reference, and a *fresh* sample carries the labels.

mod decode;
mod values;

use bytes::Bytes;
use pharos_model::binary::{put_prefixed, put_signed, put_varint, zigzag};
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{Exemplar, LabelSet, RecordKind, TenantId, TimestampMs};

use self::values::VALUE_BYTES;
use super::SeriesRef;
use super::histograms::HistogramColumn;
use super::start_timestamps::{SampleStartTimestamps, StartColumns};
use crate::start_timestamps::StartTimestampMode;

/// Maximum accepted size of a decompressed body, in bytes. [`AppendRecordBuilder::is_full`] becomes true far below it.
pub const RECORD_BODY_BYTES_MAX: u64 = 256 << 20;
/// The body size in bytes at which a builder is full and the caller starts another record.
const RECORD_BODY_BYTES_FULL: usize = 768 << 10;

/// The limits for accepting samples. They are part of the record because applying it must not depend on a clock or
/// configuration that differs between replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendLimits {
    /// How far an out-of-order sample may be behind the newest sample of the head, in milliseconds. 0 disables
    /// out-of-order ingestion.
    pub out_of_order_window_ms: i64,
    /// Later samples are rejected. This is the proposer's wall-clock time plus its tolerance.
    pub max_timestamp_ms: TimestampMs,
    /// Maximum number of series in the tenant's head in this partition.
    pub series_max: u32,
}

impl AppendLimits {
    /// The limits for samples that have been admitted before. Late samples are not deferred under them either.
    pub const NONE: Self =
        Self { out_of_order_window_ms: i64::MAX, max_timestamp_ms: TimestampMs::MAX, series_max: u32::MAX };
}

/// The proposer's current time, which prevents samples from the future from making current samples too old.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordTime {
    /// When judging the age of samples, the newest timestamp of the head is capped at this time.
    pub settled_ms: TimestampMs,
    /// A series whose newest sample is after this time got it from a clock that was ahead. It accepts current samples
    /// as out-of-order samples, regardless of the window.
    pub future_from_ms: TimestampMs,
}

/// How far the clock of a sender is assumed to be ahead at most.
const SENDER_AHEAD_MAX_MS: i64 = 10_000;

impl RecordTime {
    /// The time of a record that carries none. Its samples are judged against the head alone.
    pub const UNKNOWN: Self = Self { settled_ms: TimestampMs::MAX, future_from_ms: TimestampMs::MAX };

    pub fn of(now_ms: TimestampMs, settled_ms: TimestampMs) -> Self {
        Self { settled_ms, future_from_ms: now_ms.saturating_add(SENDER_AHEAD_MAX_MS) }
    }
}

/// A sample that carries its labels because the sender has no reference for its series.
#[derive(Clone, Debug, PartialEq)]
pub struct FreshSeries {
    pub labels: LabelSet,
    pub ts: TimestampMs,
    /// The bits of the value, which preserve the payload of a NaN.
    pub value_bits: u64,
}

/// An exemplar and the series it belongs to.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesExemplar {
    pub series: LabelSet,
    pub exemplar: Exemplar,
}

/// A decoded append record. The three `known_*` columns have the same length.
#[derive(Clone, Debug, PartialEq)]
pub struct AppendRecord {
    pub tenant: TenantId,
    pub limits: AppendLimits,
    pub time: RecordTime,
    /// Whether the samples are deltas, which are added to the newest value of their series.
    pub is_delta: bool,
    /// The ID of each known delta and then of each fresh one. Without IDs, deltas are told apart by their timestamps.
    pub delta_ids: Vec<u64>,
    /// No series is created while the partition is charged this many bytes or more.
    pub ceiling_bytes: Option<u64>,
    /// Whether samples are stored at deleted times and before the seal floor, and exemplars are accepted out of order.
    pub has_version_7_rules: bool,
    /// Whether the series limit leaves out the series whose newest sample is a staleness marker.
    pub limits_active_series: bool,
    /// Whether the series of the fresh samples are only created, and no sample is stored.
    pub creates_series_only: bool,
    pub known_refs: Vec<SeriesRef>,
    pub known_ts: Vec<TimestampMs>,
    pub known_value_bits: Vec<u64>,
    pub fresh: Vec<FreshSeries>,
    pub exemplars: Vec<SeriesExemplar>,
    /// The histogram samples, in ascending order of position. Positions count the known samples first and then the
    /// fresh ones. The float value at such a position is meaningless.
    pub histograms: Vec<(u32, PackedHistogram)>,
    pub start_timestamps: SampleStartTimestamps,
}

/// Collects samples for one tenant and partition and encodes them as one record.
#[derive(Debug)]
pub struct AppendRecordBuilder {
    tenant: TenantId,
    limits: AppendLimits,
    time: RecordTime,
    is_delta: bool,
    known_delta_ids: Vec<u64>,
    fresh_delta_ids: Vec<u64>,
    ceiling_bytes: Option<u64>,
    has_version_7_rules: bool,
    limits_active_series: bool,
    creates_series_only: bool,
    allows_decimals: bool,
    known: usize,
    last_ref: u32,
    refs: Vec<u8>,
    known_ts: TimestampColumn,
    known_values: Vec<u64>,
    fresh_ts: Vec<TimestampMs>,
    fresh_values: Vec<u64>,
    fresh_labels: Vec<u8>,
    last_fresh: Option<LabelSet>,
    exemplars: usize,
    exemplar_bytes: Vec<u8>,
    last_exemplar: Option<LabelSet>,
    known_histograms: HistogramColumn,
    fresh_histograms: HistogramColumn,
    start_timestamps: StartColumns,
}

impl AppendRecordBuilder {
    pub fn new(tenant: TenantId, limits: AppendLimits) -> Self {
        Self {
            tenant,
            limits,
            time: RecordTime::UNKNOWN,
            is_delta: false,
            known_delta_ids: Vec::new(),
            fresh_delta_ids: Vec::new(),
            ceiling_bytes: None,
            has_version_7_rules: false,
            limits_active_series: false,
            creates_series_only: false,
            allows_decimals: false,
            known: 0,
            last_ref: 0,
            refs: Vec::new(),
            known_ts: TimestampColumn::default(),
            known_values: Vec::new(),
            fresh_ts: Vec::new(),
            fresh_values: Vec::new(),
            fresh_labels: Vec::new(),
            last_fresh: None,
            exemplars: 0,
            exemplar_bytes: Vec::new(),
            last_exemplar: None,
            known_histograms: HistogramColumn::default(),
            fresh_histograms: HistogramColumn::default(),
            start_timestamps: StartColumns::default(),
        }
    }

    /// Reserves space for `samples` samples of known series.
    pub fn reserve_known(&mut self, samples: usize) {
        let samples = samples.min(RECORD_BODY_BYTES_FULL / VALUE_BYTES);
        self.refs.reserve(samples);
        self.known_ts.bytes.reserve(samples);
        self.known_values.reserve(samples);
    }

    /// Adds a sample of a series for which the partition has returned a reference.
    #[inline]
    pub fn push_known(&mut self, series: SeriesRef, ts: TimestampMs, value: f64) {
        put_signed(&mut self.refs, i64::from(series.0) - i64::from(self.last_ref));
        self.last_ref = series.0;
        self.known_ts.push(ts);
        self.known_values.push(value.to_bits());
        self.known += 1;
    }

    /// Adds a sample with its labels. Push the samples of one series consecutively, so that their labels are encoded
    /// only once.
    ///
    /// # Panics
    ///
    /// Panics if `labels` is empty.
    pub fn push_fresh(&mut self, labels: &LabelSet, ts: TimestampMs, value: f64) {
        put_series(&mut self.fresh_labels, &mut self.last_fresh, labels);
        self.fresh_ts.push(ts);
        self.fresh_values.push(value.to_bits());
    }

    /// Adds a histogram sample, like [`Self::push_known`].
    pub fn push_known_histogram(&mut self, series: SeriesRef, ts: TimestampMs, histogram: &PackedHistogram) {
        self.known_histograms.push(self.known, histogram);
        self.push_known(series, ts, 0.0);
    }

    /// Adds a histogram sample, like [`Self::push_fresh`].
    pub fn push_fresh_histogram(&mut self, labels: &LabelSet, ts: TimestampMs, histogram: &PackedHistogram) {
        self.fresh_histograms.push(self.fresh_len(), histogram);
        self.push_fresh(labels, ts, 0.0);
    }

    /// Sets the proposer's time.
    pub fn set_time(&mut self, time: RecordTime) {
        self.time = time;
    }

    /// Sets whether the samples are deltas.
    pub fn set_delta(&mut self, is_delta: bool) {
        self.is_delta = is_delta;
    }

    /// Sets the ID of the most recently pushed known delta. Either all samples of a record have one, or none.
    pub fn identify_known(&mut self, id: u64) {
        self.known_delta_ids.push(id);
    }

    /// Sets the ID of the most recently pushed fresh delta, like [`Self::identify_known`].
    pub fn identify_fresh(&mut self, id: u64) {
        self.fresh_delta_ids.push(id);
    }

    /// Sets the partition's charge from which no series is created. It is encoded only if the record has fresh samples.
    pub fn set_ceiling(&mut self, bytes: Option<u64>) {
        self.ceiling_bytes = bytes;
    }

    /// Sets [`AppendRecord::has_version_7_rules`].
    pub fn use_version_7_rules(&mut self, is_used: bool) {
        self.has_version_7_rules = is_used;
    }

    /// Sets [`AppendRecord::limits_active_series`], for a record with the rules of version 7. It is encoded only if
    /// the limit can take effect.
    pub fn limit_active_series(&mut self, is_used: bool) {
        self.limits_active_series = is_used && self.limits.series_max != u32::MAX;
    }

    /// Sets [`AppendRecord::creates_series_only`].
    pub fn create_series_only(&mut self, is_used: bool) {
        self.creates_series_only = is_used;
    }

    /// Lets the record store its values as decimals.
    pub fn allow_decimals(&mut self, is_allowed: bool) {
        self.allows_decimals = is_allowed;
    }

    /// Sets how start timestamps are handled. They are ignored unless this is called.
    pub fn use_start_timestamps(&mut self, rule: StartTimestampMode) {
        self.start_timestamps.rule = rule;
    }

    /// Sets the start timestamp of the most recently pushed known sample.
    pub fn start_known(&mut self, start_ts: TimestampMs) {
        self.start_timestamps.known.pad(self.known - 1);
        self.start_timestamps.known.push(start_ts);
    }

    /// Sets the start timestamp of the most recently pushed fresh sample, like [`Self::start_known`].
    pub fn start_fresh(&mut self, start_ts: TimestampMs) {
        self.start_timestamps.fresh.pad(self.fresh_len() - 1);
        self.start_timestamps.fresh.push(start_ts);
    }

    pub fn push_exemplar(&mut self, series: &LabelSet, exemplar: &Exemplar) {
        let out = &mut self.exemplar_bytes;
        put_series(out, &mut self.last_exemplar, series);
        put_prefixed(out, exemplar.labels.as_bytes());
        put_signed(out, exemplar.ts);
        out.extend_from_slice(&exemplar.value.to_bits().to_le_bytes());
        self.exemplars += 1;
    }

    /// Returns the number of fresh samples, which is the position of the next [`Self::push_fresh`] in the response.
    pub fn fresh_len(&self) -> usize {
        self.fresh_ts.len()
    }

    pub fn is_empty(&self) -> bool {
        self.known == 0 && self.fresh_ts.is_empty() && self.exemplars == 0
    }

    /// Returns whether the next sample belongs in another record. A record is full at 768 KiB before compression, so
    /// that it fits into a Raft log entry.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.body_bytes() >= RECORD_BODY_BYTES_FULL
    }

    #[inline]
    fn body_bytes(&self) -> usize {
        let values = (self.known + self.fresh_ts.len() + self.delta_id_count()) * VALUE_BYTES;
        let histograms = self.known_histograms.byte_len() + self.fresh_histograms.byte_len();
        let floats = self.refs.len() + self.known_ts.bytes.len() + values;
        floats + self.fresh_labels.len() + self.exemplar_bytes.len() + histograms + self.start_timestamps.byte_len()
    }

    #[inline]
    fn delta_id_count(&self) -> usize {
        self.known_delta_ids.len() + self.fresh_delta_ids.len()
    }

    /// Returns the encoded command.
    pub fn finish(mut self) -> Bytes {
        for &ts in &self.fresh_ts {
            self.known_ts.push(ts);
        }
        self.known_values.extend_from_slice(&self.fresh_values);
        let mut body = Vec::with_capacity(self.body_bytes() + self.fresh_ts.len() * VALUE_BYTES);
        body.extend_from_slice(&self.refs);
        body.extend_from_slice(&self.known_ts.bytes);
        let has_decimals = self.allows_decimals && values::put_decimals(&mut body, &self.known_values);
        if !has_decimals {
            values::put_planes(&mut body, &self.known_values);
        }
        body.extend_from_slice(&self.fresh_labels);
        body.extend_from_slice(&self.exemplar_bytes);
        let histograms = self.put_histograms(&mut body);
        let has_start_timestamps = !self.start_timestamps.is_empty();
        if has_start_timestamps {
            self.start_timestamps.put(&mut body, self.known, self.fresh_ts.len());
        }
        body.extend(self.known_delta_ids.iter().chain(&self.fresh_delta_ids).flat_map(|id| id.to_le_bytes()));

        let kind = match (has_start_timestamps, histograms) {
            (true, _) => RecordKind::AppendStarted,
            (false, 0) => RecordKind::Append,
            (false, _) => RecordKind::AppendMixed,
        };
        // The other kinds are prefixes, each followed by another kind.
        let mut kinds = Vec::new();
        kinds.extend(self.creates_series_only.then_some(RecordKind::AppendSeriesOnly as u8));
        if self.has_version_7_rules {
            let is_limited = self.limits_active_series && !self.fresh_ts.is_empty();
            kinds.push((if is_limited { RecordKind::AppendActiveLimit } else { RecordKind::AppendVersion7 }) as u8);
        }
        if let Some(bytes) = self.ceiling_bytes.filter(|_| !self.fresh_ts.is_empty()) {
            kinds.push(RecordKind::AppendCeiling as u8);
            put_varint(&mut kinds, bytes);
        }
        if self.delta_id_count() > 0 {
            assert_eq!(self.delta_id_count(), self.known + self.fresh_ts.len(), "all samples have an ID, or none");
            kinds.push(RecordKind::AppendIdentifiedDelta as u8);
        } else if self.is_delta {
            kinds.push(RecordKind::AppendDelta as u8);
        }
        if self.time != RecordTime::UNKNOWN {
            kinds.push(RecordKind::AppendTimed as u8);
            put_signed(&mut kinds, self.time.settled_ms);
            put_signed(&mut kinds, self.time.future_from_ms.wrapping_sub(self.time.settled_ms));
        }
        kinds.extend(has_decimals.then_some(RecordKind::AppendDecimals as u8));
        kinds.push(kind as u8);
        let mut out = vec![kinds[0]];
        put_prefixed(&mut out, self.tenant.as_str().as_bytes());
        out.extend_from_slice(&kinds[1..]);
        put_signed(&mut out, self.limits.out_of_order_window_ms);
        put_signed(&mut out, self.limits.max_timestamp_ms);
        put_varint(&mut out, u64::from(self.limits.series_max));
        put_varint(&mut out, self.known as u64);
        put_varint(&mut out, self.fresh_ts.len() as u64);
        put_varint(&mut out, self.exemplars as u64);
        if kind != RecordKind::Append {
            put_varint(&mut out, histograms as u64);
        }
        if has_start_timestamps {
            out.push(self.start_timestamps.rule.byte());
        }
        put_varint(&mut out, body.len() as u64);
        out.extend_from_slice(&lz4_flex::block::compress(&body));
        out.into()
    }

    /// Appends the histogram columns to `body` and returns the number of histograms.
    fn put_histograms(&self, body: &mut Vec<u8>) -> usize {
        let mut next = 0;
        self.known_histograms.put_positions(body, 0, &mut next);
        self.fresh_histograms.put_positions(body, self.known, &mut next);
        self.known_histograms.put_histograms(body);
        self.fresh_histograms.put_histograms(body);
        self.known_histograms.len() + self.fresh_histograms.len()
    }
}

/// Delta-encoded timestamps. All samples of a scrape have the same timestamp, so the column is zeros, which LZ4
/// compresses well.
#[derive(Debug, Default)]
struct TimestampColumn {
    last: TimestampMs,
    bytes: Vec<u8>,
}

impl TimestampColumn {
    #[inline]
    fn push(&mut self, ts: TimestampMs) {
        put_varint(&mut self.bytes, zigzag(ts.wrapping_sub(self.last)));
        self.last = ts;
    }
}

impl AppendRecord {
    /// Returns the timestamps of all samples.
    fn times(&self) -> impl Iterator<Item = TimestampMs> {
        self.known_ts.iter().copied().chain(self.fresh.iter().map(|fresh| fresh.ts))
    }

    /// Returns the timestamps at which applying the record may add or change samples.
    pub(crate) fn touched(&self) -> impl Iterator<Item = TimestampMs> {
        self.times().chain(self.start_timestamps.zero_samples().iter().copied().filter(|start| *start != 0))
    }
}

/// Appends `labels`, or an empty string if they equal the previous labels.
fn put_series(out: &mut Vec<u8>, last: &mut Option<LabelSet>, labels: &LabelSet) {
    assert!(!labels.as_bytes().is_empty(), "a series has labels");
    if last.as_ref() == Some(labels) {
        put_prefixed(out, &[]);
    } else {
        put_prefixed(out, labels.as_bytes());
        *last = Some(labels.clone());
    }
}
