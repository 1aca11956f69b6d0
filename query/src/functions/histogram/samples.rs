//! The samples of a series that may hold native histograms.

use std::ops::Range;
use std::sync::Arc;

use pharos_model::sample::is_stale;
use pharos_model::{FloatHistogram, TimestampMs};

use crate::functions::grid::Samples;

/// The histograms of one series in ascending time order, with unique timestamps.
#[derive(Clone, Copy, Debug, Default)]
pub struct HistogramSamples<'a> {
    pub ts: &'a [TimestampMs],
    pub list: &'a [Arc<FloatHistogram>],
    /// The start timestamp of each histogram, or 0 if it is unknown. Empty if none is known.
    pub start_ts: &'a [TimestampMs],
    /// The equivalent of [`SeriesSamples::left_out`].
    pub left_out: &'a [i64],
}

/// All samples of one series. A float and a histogram never have the same timestamp.
#[derive(Clone, Copy, Debug)]
pub struct SeriesSamples<'a> {
    pub floats: Samples<'a>,
    /// The start timestamps of the floats, in the same form as [`HistogramSamples::start_ts`].
    pub float_start_ts: &'a [TimestampMs],
    /// For downsampled data, the number of additional raw samples that each float represents. Otherwise empty.
    pub left_out: &'a [i64],
    pub histograms: HistogramSamples<'a>,
}

impl HistogramSamples<'_> {
    pub fn is_empty(&self) -> bool {
        self.ts.is_empty()
    }

    pub fn slice(&self, range: Range<usize>) -> Self {
        let start_ts = if self.start_ts.is_empty() { &[] } else { &self.start_ts[range.clone()] };
        let left_out = if self.left_out.is_empty() { &[] } else { &self.left_out[range.clone()] };
        Self { ts: &self.ts[range.clone()], list: &self.list[range], start_ts, left_out }
    }

    /// Returns whether a histogram is a staleness marker.
    pub fn is_stale(&self, at: usize) -> bool {
        is_stale(self.list[at].sum)
    }

    /// Returns the number of samples that the histograms count as, in proportion to their size.
    pub fn weight(&self) -> u64 {
        self.list.iter().map(|histogram| histogram.size_in_samples() as u64).sum()
    }
}

impl<'a> SeriesSamples<'a> {
    pub fn floats(floats: Samples<'a>) -> Self {
        Self { floats, float_start_ts: &[], left_out: &[], histograms: HistogramSamples::default() }
    }

    /// Returns the given index ranges of the floats and of the histograms.
    pub fn slice(&self, floats: Range<usize>, histograms: Range<usize>) -> Self {
        let float_start_ts = if self.float_start_ts.is_empty() { &[] } else { &self.float_start_ts[floats.clone()] };
        let left_out = if self.left_out.is_empty() { &[] } else { &self.left_out[floats.clone()] };
        let values = &self.floats.values[floats.clone()];
        let floats = Samples { ts: &self.floats.ts[floats], values };
        Self { floats, float_start_ts, left_out, histograms: self.histograms.slice(histograms) }
    }

    /// Removes the start timestamps, for evaluation that does not use them.
    pub fn without_start_timestamps(self) -> Self {
        let histograms = HistogramSamples { start_ts: &[], ..self.histograms };
        Self { float_start_ts: &[], histograms, ..self }
    }

    pub fn is_empty(&self) -> bool {
        self.floats.ts.is_empty() && self.histograms.is_empty()
    }

    /// Returns the number of samples, counting each histogram in proportion to its size.
    pub fn weight(&self) -> u64 {
        self.floats.ts.len() as u64 + self.histograms.weight()
    }
}

/// Returns the start timestamp of a sample, or 0 if it is unknown.
pub(in crate::functions) fn start_of(start_ts: &[TimestampMs], at: usize) -> TimestampMs {
    start_ts.get(at).copied().unwrap_or(0)
}
