//! Collects the histograms of one series and maintains their counter reset hints.
//!
//! A "no reset" hint is relative to the previous sample, so it is changed to "unknown" whenever that sample may have
//! changed.

use std::sync::Arc;

use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::sample::is_stale;
use pharos_model::{CounterResetHint, FloatHistogram, TimeRange, TimestampMs};

use super::SampleColumns;
use crate::start_timestamps;

/// How much of each histogram is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HistogramDetail {
    Whole,
    /// Count and sum only. Buckets are read just where reset detection needs them: for a sample whose hint is unknown,
    /// and for its predecessor. Not suitable if other samples may be merged in between, because that invalidates the
    /// hints.
    Totals,
}

/// The time range and histogram detail to read from a run of samples.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HistogramRequest {
    pub range: TimeRange,
    pub form: HistogramDetail,
}

/// A collector for the histograms of one chunk or row.
pub(crate) struct HistogramRun<'a> {
    wanted: HistogramRequest,
    /// Whether a histogram has been collected.
    has_begun: bool,
    pub out: &'a mut SampleColumns,
}

impl<'a> HistogramRun<'a> {
    pub(crate) fn new(wanted: HistogramRequest, out: &'a mut SampleColumns) -> Self {
        Self { wanted, has_begun: false, out }
    }

    /// Collects the next histogram if it is in the range. `before` is its predecessor.
    pub(crate) fn push(
        &mut self,
        ts: TimestampMs,
        histogram: &PackedHistogram,
        before: Option<&PackedHistogram>,
        is_last: bool,
    ) {
        if !self.wanted.range.contains(ts) {
            return;
        }

        // Reset detection skips a staleness marker and compares with the sample before it, which therefore needs its
        // buckets.
        let looks_back = histogram.hint == CounterResetHint::Unknown || is_stale(f64::from_bits(histogram.sum_bits));
        if let (Some(before), Some(last)) = (before, self.out.histograms.last_mut())
            && self.wanted.form == HistogramDetail::Totals
            && looks_back
            && self.has_begun
        {
            *last = Arc::new(before.to_float());
        }

        // The first histogram of the next run may be compared with the last one of this run.
        let form = if looks_back || is_last { HistogramDetail::Whole } else { self.wanted.form };
        push(self.out, form, ts, histogram);
        self.has_begun = true;
    }
}

/// Appends one histogram to `out`.
pub(crate) fn push(out: &mut SampleColumns, form: HistogramDetail, ts: TimestampMs, histogram: &PackedHistogram) {
    out.histogram_ts.push(ts);
    out.histograms.push(Arc::new(match form {
        HistogramDetail::Whole => histogram.to_float(),
        HistogramDetail::Totals => histogram.totals(),
    }));
}

/// Changes a "no reset" hint to "unknown", because the previous sample may differ.
pub(crate) fn forget_before(histogram: &mut Arc<FloatHistogram>) {
    if histogram.counter_reset_hint == CounterResetHint::NotCounterReset {
        Arc::make_mut(histogram).counter_reset_hint = CounterResetHint::Unknown;
    }
}

/// Sorts the histograms by time. Among equal timestamps the first one wins.
pub(crate) fn sort(out: &mut SampleColumns) {
    let SampleColumns { histogram_ts, histograms, histogram_start_ts, .. } = out;
    start_timestamps::sort_by_time(histogram_ts, histograms, histogram_start_ts);
    histograms.iter_mut().for_each(forget_before);
}

/// Removes the histograms whose timestamps `keep` rejects.
pub(crate) fn retain(out: &mut SampleColumns, keep: impl Fn(TimestampMs) -> bool) {
    let mut behind_gap = false;
    let mut ts = Vec::new();
    let mut histograms = Vec::new();
    let mut start_timestamps = Vec::new();
    let mut left_out = Vec::new();
    let samples = out.histogram_ts.drain(..).zip(out.histograms.drain(..));
    for (i, (at, mut histogram)) in samples.enumerate() {
        if !keep(at) {
            behind_gap = true;
            continue;
        }
        if std::mem::take(&mut behind_gap) {
            forget_before(&mut histogram);
        }
        ts.push(at);
        histograms.push(histogram);
        start_timestamps.extend(out.histogram_start_ts.get(i));
        left_out.extend(out.histogram_left_out.get(i));
    }
    (out.histogram_ts, out.histograms, out.histogram_start_ts) = (ts, histograms, start_timestamps);
    out.histogram_left_out = left_out;
}
