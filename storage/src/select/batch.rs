//! A batch of series with their samples.

use std::ops::Range;
use std::sync::Arc;

use pharos_model::TimeRange;

use super::resolution::DownsampledSpan;
use crate::head::HeadSelection;
use crate::read::histograms::forget_before;
use crate::read::{ReadError, SampleColumns, SampleSlices};
use crate::start_timestamps;

/// Some series of a selection, each with all its samples.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a batch is returned and then boxed, and is never kept in a list")]
pub enum SeriesBatch {
    /// Series from data files, merged with the head where it also has them. About 1 MiB, unless a single series is
    /// larger.
    Decoded(DecodedSeries),
    /// Series from the head only, each decoded on demand. A series may turn out to have no samples.
    Head(HeadSeries),
}

/// What a series lacks of the samples that are stored for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Omissions {
    /// Whether samples were left out of a sum because a downsampled window may include them.
    pub may_undercount: bool,
    /// The number of samples that [`Condensing`](crate::select::Condensing) has left out.
    pub condensed_samples: u64,
}

impl SeriesBatch {
    pub fn len(&self) -> usize {
        match self {
            Self::Decoded(series) => series.ends.len(),
            Self::Head(series) => series.rows.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the canonical label bytes of series `i`.
    pub fn label_bytes(&self, i: usize) -> &[u8] {
        match self {
            Self::Decoded(series) => series.label_bytes(i),
            Self::Head(series) => series.head.label_bytes(series.rows.start + i),
        }
    }

    /// Returns the samples of series `i`. They are decoded into `scratch` unless the batch is already decoded.
    pub fn samples<'a>(&'a self, i: usize, scratch: &'a mut SampleColumns) -> Result<SampleSlices<'a>, ReadError> {
        match self {
            Self::Decoded(series) => Ok(series.samples(i)),
            Self::Head(series) => {
                series.head.read(series.rows.start + i, series.range, scratch)?;
                Ok(scratch.slices())
            }
        }
    }

    /// Returns whether series `i` is known to have only floats, and at most `samples_max` of them to decode.
    pub fn is_short(&self, i: usize, samples_max: usize) -> bool {
        match self {
            Self::Decoded(series) => {
                let samples = series.samples(i);
                samples.histograms.is_empty() && samples.ts.len() <= samples_max
            }
            Self::Head(series) => series.head.is_short(series.rows.start + i, samples_max),
        }
    }

    /// Returns the time ranges in which series `i` was read from downsampled files. Files whose raw files still exist are
    /// listed only [for estimates](crate::select::Downsampling::for_estimates).
    pub fn downsampled(&self, i: usize) -> &[DownsampledSpan] {
        match self {
            Self::Decoded(series) => &series.downsampled[series.start(i).downsampled..series.ends[i].downsampled],
            Self::Head(_) => &[],
        }
    }

    pub fn omissions(&self, i: usize) -> Omissions {
        match self {
            Self::Decoded(series) => series.ends[i].omissions,
            Self::Head(_) => Omissions::default(),
        }
    }

    /// Returns the memory usage in bytes, excluding the memory of the selection.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Self::Decoded(series) => series.memory_bytes(),
            Self::Head(_) => 0,
        }
    }
}

/// A range of series in a head selection.
#[derive(Debug)]
pub struct HeadSeries {
    pub(super) head: Arc<HeadSelection>,
    pub(super) rows: Range<usize>,
    pub(super) range: TimeRange,
}

/// Series with their samples decoded.
#[derive(Debug, Default)]
pub struct DecodedSeries {
    labels: Vec<u8>,
    ends: Vec<SeriesEnd>,
    samples: SampleColumns,
    downsampled: Vec<DownsampledSpan>,
    /// The omissions of the series being built.
    pub(super) open_omissions: Omissions,
}

/// The end offsets of a series in the columns of its batch.
#[derive(Clone, Copy, Debug, Default)]
struct SeriesEnd {
    labels: usize,
    floats: usize,
    histograms: usize,
    downsampled: usize,
    omissions: Omissions,
}

impl DecodedSeries {
    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    fn start(&self, i: usize) -> SeriesEnd {
        if i == 0 { SeriesEnd::default() } else { self.ends[i - 1] }
    }

    fn label_bytes(&self, i: usize) -> &[u8] {
        &self.labels[self.start(i).labels..self.ends[i].labels]
    }

    pub(super) fn samples(&self, i: usize) -> SampleSlices<'_> {
        let start = self.start(i);
        let end = self.ends[i];
        self.samples.slice(start.floats..end.floats, start.histograms..end.histograms)
    }

    fn memory_bytes(&self) -> usize {
        let histograms = self.samples.histograms.iter().map(|histogram| histogram.size_bytes() + 24).sum::<usize>();
        let SampleColumns { start_ts, left_out, histogram_start_ts, histogram_left_out, .. } = &self.samples;
        let optional = start_ts.len() + left_out.len() + histogram_start_ts.len() + histogram_left_out.len();
        self.samples.ts.len() * 16
            + optional * 8
            + histograms
            + self.labels.len()
            + size_of_val(self.downsampled.as_slice())
            + self.ends.len() * size_of::<SeriesEnd>()
    }

    /// Removes all series.
    pub(super) fn clear(&mut self) {
        self.labels.clear();
        self.ends.clear();
        self.samples.clear();
        self.downsampled.clear();
    }

    /// Returns the samples of the series being built, which must be the first series.
    pub(super) fn first_open(&self) -> &SampleColumns {
        debug_assert!(self.ends.is_empty(), "no series is complete");
        &self.samples
    }

    /// Returns the offsets at which the series being built starts.
    fn open_start(&self) -> SeriesEnd {
        self.start(self.ends.len())
    }

    /// Merges samples into the series being built, in time order. For an existing timestamp, the earlier value wins.
    pub(super) fn merge(&mut self, more: SampleSlices<'_>) {
        let start = self.open_start();
        let floats = &self.samples.ts[start.floats..];
        let histograms = &self.samples.histogram_ts[start.histograms..];
        if shares_time(floats, more.histogram_ts) || shares_time(histograms, more.ts) {
            let rest = without_other_type(more, floats, histograms);
            return self.merge(rest.slices());
        }

        let SampleColumns {
            ts,
            values,
            start_ts,
            left_out,
            histogram_ts,
            histograms,
            histogram_start_ts,
            histogram_left_out,
        } = &mut self.samples;
        merge_left_out(start.floats, ts, left_out, more.ts, more.left_out);
        Column { start: start.floats, ts, values, start_timestamps: start_ts }.merge(
            more.ts,
            more.values,
            more.start_ts,
        );

        merge_left_out(start.histograms, histogram_ts, histogram_left_out, more.histogram_ts, more.histogram_left_out);
        let appended = Column {
            start: start.histograms,
            ts: histogram_ts,
            values: histograms,
            start_timestamps: histogram_start_ts,
        }
        .merge(more.histogram_ts, more.histograms, more.histogram_start_ts);
        if !appended {
            self.samples.histograms[start.histograms..].iter_mut().for_each(forget_before);
        }
    }

    /// Reserves space for `floats` floats, to avoid reallocations.
    pub(super) fn reserve(&mut self, floats: usize) {
        self.samples.ts.reserve(floats);
        self.samples.values.reserve(floats);
    }

    /// Returns the columns into which floats starting at `start_ms` can be decoded directly. This requires that they
    /// follow all samples of the series being built, and that the batch has no start timestamps.
    pub(super) fn floats_from(&mut self, start_ms: i64) -> Option<&mut SampleColumns> {
        let start = self.open_start();
        let newest = self.samples.ts[start.floats..].last().max(self.samples.histogram_ts[start.histograms..].last());
        let follows = newest.is_none_or(|last| *last < start_ms);
        (follows && self.samples.start_ts.is_empty()).then_some(&mut self.samples)
    }

    /// Finishes the series being built. A series without samples is omitted.
    pub(super) fn end_series(&mut self, labels: &[u8], downsampled: impl Iterator<Item = DownsampledSpan>) {
        let start = self.open_start();
        let end = SeriesEnd { floats: self.samples.ts.len(), histograms: self.samples.histogram_ts.len(), ..start };
        let omissions = std::mem::take(&mut self.open_omissions);
        if end.floats > start.floats || end.histograms > start.histograms {
            self.labels.extend_from_slice(labels);
            self.downsampled.extend(downsampled);
            self.ends.push(SeriesEnd {
                labels: self.labels.len(),
                downsampled: self.downsampled.len(),
                omissions,
                ..end
            });
        }
    }
}

/// Returns whether two ascending lists have a timestamp in common.
fn shares_time(own: &[i64], more: &[i64]) -> bool {
    !own.is_empty() && more.iter().any(|ts| own.binary_search(ts).is_ok())
}

/// Returns `more` without the floats at the times of `histograms` and without the histograms at the times of `floats`.
#[cold]
fn without_other_type(more: SampleSlices<'_>, floats: &[i64], histograms: &[i64]) -> SampleColumns {
    fn kept<V: Clone>(column: &[V], ts: &[i64], taken: &[i64]) -> Vec<V> {
        column.iter().zip(ts).filter(|(_, ts)| taken.binary_search(ts).is_err()).map(|(it, _)| it.clone()).collect()
    }
    let mut rest = SampleColumns {
        ts: kept(more.ts, more.ts, histograms),
        values: kept(more.values, more.ts, histograms),
        start_ts: kept(more.start_ts, more.ts, histograms),
        left_out: kept(more.left_out, more.ts, histograms),
        histogram_ts: kept(more.histogram_ts, more.histogram_ts, floats),
        histograms: kept(more.histograms, more.histogram_ts, floats),
        histogram_start_ts: kept(more.histogram_start_ts, more.histogram_ts, floats),
        histogram_left_out: kept(more.histogram_left_out, more.histogram_ts, floats),
    };
    rest.histograms.iter_mut().for_each(forget_before);
    rest
}

/// The columns of one sample type. The series being built begins at offset `start`.
struct Column<'a, V> {
    start: usize,
    ts: &'a mut Vec<i64>,
    values: &'a mut Vec<V>,
    start_timestamps: &'a mut Vec<i64>,
}

impl<V: Clone> Column<'_, V> {
    /// Merges samples into the columns. Returns whether all of them were appended at the end.
    fn merge(self, more_ts: &[i64], more_values: &[V], more_start_timestamps: &[i64]) -> bool {
        let Self { start, ts, values, start_timestamps } = self;
        if start_timestamps.is_empty() && more_start_timestamps.is_empty() {
            return merge_column(start, ts, values, more_ts, more_values);
        }

        start_timestamps.resize(ts.len(), 0);
        if ts[start..].last() < more_ts.first() {
            start_timestamps.extend_from_slice(more_start_timestamps);
            start_timestamps.resize(ts.len() + more_ts.len(), 0);
            return merge_column(start, ts, values, more_ts, more_values);
        }

        let mut own_ts = ts.split_off(start);
        let mut own_values = values.split_off(start);
        let mut own_start_timestamps = start_timestamps.split_off(start);
        let more_start_timestamps = more_start_timestamps.iter().copied().chain(std::iter::repeat(0));
        let more: Vec<_> = more_values.iter().cloned().zip(more_start_timestamps).collect();
        let appended = start_timestamps::paired(&mut own_values, &mut own_start_timestamps, |pairs| {
            merge_column(0, &mut own_ts, pairs, more_ts, &more)
        });

        ts.append(&mut own_ts);
        values.append(&mut own_values);
        start_timestamps.append(&mut own_start_timestamps);
        appended
    }
}

/// Merges the counts of omitted samples, before the samples themselves are merged into `ts` from `start` onwards.
fn merge_left_out(start: usize, ts: &[i64], left_out: &mut Vec<i64>, more_ts: &[i64], more_left_out: &[i64]) {
    if left_out.is_empty() && more_left_out.is_empty() {
        return;
    }

    left_out.resize(ts.len(), 0);
    if ts[start..].last() < more_ts.first() {
        left_out.extend_from_slice(more_left_out);
        left_out.resize(ts.len() + more_ts.len(), 0);
        return;
    }

    let mut more = more_left_out.to_vec();
    more.resize(more_ts.len(), 0);
    let mut own = left_out.split_off(start);
    merge_column(0, &mut ts[start..].to_vec(), &mut own, more_ts, &more);
    left_out.append(&mut own);
}

/// Merges samples into the part of a column from `start` onwards. Returns whether all of them were appended at the end.
fn merge_column<V: Clone>(
    start: usize,
    ts: &mut Vec<i64>,
    values: &mut Vec<V>,
    more_ts: &[i64],
    more_values: &[V],
) -> bool {
    let (Some(&first), last) = (more_ts.first(), ts[start..].last()) else { return true };
    if last.is_none_or(|last| *last < first) {
        ts.extend_from_slice(more_ts);
        values.extend_from_slice(more_values);
        return true;
    }

    let mut old = ts.split_off(start).into_iter().zip(values.split_off(start)).peekable();
    let mut push = |(at, value)| {
        ts.push(at);
        values.push(value);
    };

    for (&at, value) in more_ts.iter().zip(more_values) {
        while let Some(before) = old.next_if(|(old_ts, _)| *old_ts < at) {
            push(before);
        }
        match old.next_if(|(old_ts, _)| *old_ts == at) {
            Some(same) => push(same),
            None => push((at, value.clone())),
        }
    }

    old.for_each(push);
    false
}
