//! The append record: what one scrape or request brings to one partition, in columns.

mod decode;

use bytes::Bytes;
use pharos_model::binary::{put_prefixed, put_signed, put_varint, zigzag};
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{Exemplar, LabelSet, TenantId, TimestampMs};

use super::histograms::HistogramColumn;
use super::start_timestamps::{SampleStartTimestamps, StartColumns};
use super::{
    KIND_APPEND, KIND_APPEND_DELTA, KIND_APPEND_MIXED, KIND_APPEND_STARTED, KIND_APPEND_TIMED, SeriesRef, begin,
};
use crate::start_timestamps::StartTimestampMode;

/// Largest body, decompressed, that is accepted. A builder says [`AppendRecordBuilder::is_full`] far below.
pub const RECORD_BODY_BYTES_MAX: u64 = 256 << 20;
/// A builder is full at this many body bytes: the caller starts another record.
const RECORD_BODY_BYTES_FULL: usize = 768 << 10;
const VALUE_BYTES: usize = 8;

/// The bounds that samples are judged by. They travel in the record, because applying it must not ask a clock or a
/// configuration that differs between replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendLimits {
    /// How far behind the head's newest sample a late one may be, in milliseconds; 0 takes none.
    pub out_of_order_window_ms: i64,
    /// Samples after this time are refused: the proposer's wall clock and its tolerance.
    pub max_timestamp_ms: TimestampMs,
    /// Series that the tenant may have in this partition's head.
    pub series_max: u32,
}

/// What time it is for the proposer, so that samples of the future make none of now old.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordTime {
    /// The head's newest sample counts as no newer than this.
    pub settled_ms: TimestampMs,
    /// A series whose newest sample is later has it from a clock that was ahead: it takes those of now as late ones, whatever the window.
    pub future_from_ms: TimestampMs,
}

/// Clocks of senders are ahead by less.
const SENDER_AHEAD_MAX_MS: i64 = 10_000;

impl RecordTime {
    /// Of a record that does not say it: samples are judged by the head alone.
    pub const UNKNOWN: Self = Self { settled_ms: TimestampMs::MAX, future_from_ms: TimestampMs::MAX };

    pub fn of(now_ms: TimestampMs, settled_ms: TimestampMs) -> Self {
        Self { settled_ms, future_from_ms: now_ms.saturating_add(SENDER_AHEAD_MAX_MS) }
    }
}

/// The first sample of a series that the sender has no reference for.
#[derive(Clone, Debug, PartialEq)]
pub struct FreshSeries {
    pub labels: LabelSet,
    pub ts: TimestampMs,
    /// Bits of the value: a NaN's payload matters.
    pub value_bits: u64,
}

/// An exemplar and the series it belongs to.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesExemplar {
    pub series: LabelSet,
    pub exemplar: Exemplar,
}

/// A decoded append record. The three columns of known samples have one length.
#[derive(Clone, Debug, PartialEq)]
pub struct AppendRecord {
    pub tenant: TenantId,
    pub limits: AppendLimits,
    pub time: RecordTime,
    /// Each sample is added to the newest one of its series.
    pub is_delta: bool,
    pub known_refs: Vec<SeriesRef>,
    pub known_ts: Vec<TimestampMs>,
    pub known_value_bits: Vec<u64>,
    pub fresh: Vec<FreshSeries>,
    pub exemplars: Vec<SeriesExemplar>,
    /// The samples that are histograms, ascending by position: that of a known sample, or of a fresh one behind all known
    /// ones. The value in the column means nothing.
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

    /// Makes room for so many samples of known series.
    pub fn reserve_known(&mut self, samples: usize) {
        let samples = samples.min(RECORD_BODY_BYTES_FULL / VALUE_BYTES);
        self.refs.reserve(samples);
        self.known_ts.bytes.reserve(samples);
        self.known_values.reserve(samples);
    }

    /// A sample of a series that the partition gave a reference for.
    #[inline]
    pub fn push_known(&mut self, series: SeriesRef, ts: TimestampMs, value: f64) {
        put_signed(&mut self.refs, i64::from(series.0) - i64::from(self.last_ref));
        self.last_ref = series.0;
        self.known_ts.push(ts);
        self.known_values.push(value.to_bits());
        self.known += 1;
    }

    /// A sample that comes with its labels. Those of one series had better come together: their labels are written once.
    ///
    /// # Panics Without any label: that is no series.
    pub fn push_fresh(&mut self, labels: &LabelSet, ts: TimestampMs, value: f64) {
        put_series(&mut self.fresh_labels, &mut self.last_fresh, labels);
        self.fresh_ts.push(ts);
        self.fresh_values.push(value.to_bits());
    }

    /// As [`Self::push_known`], with a histogram.
    pub fn push_known_histogram(&mut self, series: SeriesRef, ts: TimestampMs, histogram: &PackedHistogram) {
        self.known_histograms.push(self.known, histogram);
        self.push_known(series, ts, 0.0);
    }

    /// As [`Self::push_fresh`], with a histogram.
    pub fn push_fresh_histogram(&mut self, labels: &LabelSet, ts: TimestampMs, histogram: &PackedHistogram) {
        self.fresh_histograms.push(self.fresh_len(), histogram);
        self.push_fresh(labels, ts, 0.0);
    }

    /// Says what time it is. Programs that speak only the first version of the protocol between nodes do not read such a record.
    pub fn set_time(&mut self, time: RecordTime) {
        self.time = time;
    }

    /// Says whether each sample is to be added to the newest one of its series. Programs that do not speak version 6 of the protocol
    /// between nodes do not read records in which it is.
    pub fn set_delta(&mut self, is_delta: bool) {
        self.is_delta = is_delta;
    }

    /// What is to become of start timestamps. Without it they mean nothing.
    pub fn use_start_timestamps(&mut self, rule: StartTimestampMode) {
        self.start_timestamps.rule = rule;
    }

    /// When the counter of the known sample that was pushed last began.
    pub fn start_known(&mut self, start_ts: TimestampMs) {
        self.start_timestamps.known.pad(self.known - 1);
        self.start_timestamps.known.push(start_ts);
    }

    /// As [`Self::start_known`], of the fresh sample that was pushed last.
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

    /// Known samples so far: the next [`Self::push_known`] has this position in the answer.
    pub fn known_len(&self) -> usize {
        self.known
    }

    /// Fresh samples so far: the next [`Self::push_fresh`] has this position in the answer.
    pub fn fresh_len(&self) -> usize {
        self.fresh_ts.len()
    }

    pub fn is_empty(&self) -> bool {
        self.known == 0 && self.fresh_ts.is_empty() && self.exemplars == 0
    }

    /// Whether the record has its size (768 KiB before compression, so that it fits into a log entry) and the next
    /// sample belongs in another one.
    pub fn is_full(&self) -> bool {
        self.body_bytes() >= RECORD_BODY_BYTES_FULL
    }

    fn body_bytes(&self) -> usize {
        let values = (self.known + self.fresh_ts.len()) * VALUE_BYTES;
        let histograms = self.known_histograms.byte_len() + self.fresh_histograms.byte_len();
        let floats = self.refs.len() + self.known_ts.bytes.len() + values;
        floats + self.fresh_labels.len() + self.exemplar_bytes.len() + histograms + self.start_timestamps.byte_len()
    }

    /// The encoded command.
    pub fn finish(mut self) -> Bytes {
        for &ts in &self.fresh_ts {
            self.known_ts.push(ts);
        }
        self.known_values.extend_from_slice(&self.fresh_values);
        let mut body = Vec::with_capacity(self.body_bytes() + self.fresh_ts.len() * VALUE_BYTES);
        body.extend_from_slice(&self.refs);
        body.extend_from_slice(&self.known_ts.bytes);
        push_planes(&mut body, &self.known_values);
        body.extend_from_slice(&self.fresh_labels);
        body.extend_from_slice(&self.exemplar_bytes);
        let histograms = self.put_histograms(&mut body);
        let has_start_timestamps = !self.start_timestamps.is_empty();
        if has_start_timestamps {
            self.start_timestamps.put(&mut body, self.known, self.fresh_ts.len());
        }

        let kind = match (has_start_timestamps, histograms) {
            (true, _) => KIND_APPEND_STARTED,
            (false, 0) => KIND_APPEND,
            (false, _) => KIND_APPEND_MIXED,
        };
        // One kind says that another one follows.
        let mut kinds = Vec::new();
        if self.is_delta {
            kinds.push(KIND_APPEND_DELTA);
        }
        if self.time != RecordTime::UNKNOWN {
            kinds.push(KIND_APPEND_TIMED);
            put_signed(&mut kinds, self.time.settled_ms);
            put_signed(&mut kinds, self.time.future_from_ms.wrapping_sub(self.time.settled_ms));
        }
        kinds.push(kind);
        let mut out = begin(kinds[0], &self.tenant);
        out.extend_from_slice(&kinds[1..]);
        put_signed(&mut out, self.limits.out_of_order_window_ms);
        put_signed(&mut out, self.limits.max_timestamp_ms);
        put_varint(&mut out, u64::from(self.limits.series_max));
        put_varint(&mut out, self.known as u64);
        put_varint(&mut out, self.fresh_ts.len() as u64);
        put_varint(&mut out, self.exemplars as u64);
        if kind != KIND_APPEND {
            put_varint(&mut out, histograms as u64);
        }
        if has_start_timestamps {
            out.push(self.start_timestamps.rule.byte());
        }
        put_varint(&mut out, body.len() as u64);
        out.extend_from_slice(&lz4_flex::block::compress(&body));
        out.into()
    }

    /// Returns how many there are.
    fn put_histograms(&self, body: &mut Vec<u8>) -> usize {
        let mut next = 0;
        self.known_histograms.put_positions(body, 0, &mut next);
        self.fresh_histograms.put_positions(body, self.known, &mut next);
        self.known_histograms.put_histograms(body);
        self.fresh_histograms.put_histograms(body);
        self.known_histograms.len() + self.fresh_histograms.len()
    }
}

/// Timestamps as differences to the one before: a scrape's are all equal, so its column is zeros, which LZ4 folds.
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

/// Byte `k` of every value, for `k` from the highest down: signs and exponents alike lie together, zero mantissas too.
fn push_planes(out: &mut Vec<u8>, values: &[u64]) {
    for plane in (0..VALUE_BYTES).rev() {
        out.extend(values.iter().map(|bits| (bits >> (8 * plane)) as u8));
    }
}

impl AppendRecord {
    /// Times of all samples.
    fn times(&self) -> impl Iterator<Item = TimestampMs> {
        self.known_ts.iter().copied().chain(self.fresh.iter().map(|fresh| fresh.ts))
    }

    /// Times at which applying the record may add or change samples.
    pub(crate) fn touched(&self) -> impl Iterator<Item = TimestampMs> {
        self.times().chain(self.start_timestamps.zero_samples().iter().copied().filter(|start| *start != 0))
    }
}

/// Labels, or the length 0 for those of the one before.
fn put_series(out: &mut Vec<u8>, last: &mut Option<LabelSet>, labels: &LabelSet) {
    assert!(!labels.as_bytes().is_empty(), "a series has labels");
    if last.as_ref() == Some(labels) {
        put_prefixed(out, &[]);
    } else {
        put_prefixed(out, labels.as_bytes());
        *last = Some(labels.clone());
    }
}
