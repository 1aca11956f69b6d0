//! Converts the windows of a series that Thanos has downsampled to the row of a downsampled file.
//!
//! A window of Thanos ends one millisecond before ours, and its sample keeps that time. A gauge gets the mean as its
//! value. As in our own files, the first sample of a row and the samples around a reset are kept apart from the rest.
//! A native histogram gets one sample for each window whose [value is known](super::histograms).
//!
//! Invariant: the samples of a window together have its count, sum, minimum and maximum.

use std::sync::Arc;

use pharos_model::{BlockSpan, FloatHistogram, LabelSet, Sample, TimeRange, TimestampMs};
use pharos_storage::datafile::Aggregates;
use pharos_storage::downsample::may_be_counter;
use pharos_storage::select::SampleColumns;
use pharos_tsdb_block::RawChunk;
use pharos_tsdb_block::chunk::ChunkError;
use pharos_tsdb_block::chunk::aggregate::{AggregateChunk, HistogramWindow, Window};

use super::counters::{Course, Reset, courses};
use super::histograms::{count_known, is_gauge, value_of};

/// Bounds the memory of a series. A block would have to span ten years to reach it.
const WINDOWS_MAX: usize = 1 << 20;
/// A series that falls several times in this many windows, and in most, is a gauge whatever its name.
const RESTLESS_WINDOWS_MIN: usize = 3;

/// Collects the windows of one series whose timestamps are within a span.
#[derive(Debug)]
pub struct SeriesWindows<'a> {
    resolution_ms: i64,
    span: BlockSpan,
    deleted: &'a [TimeRange],
    selected: Vec<Selected>,
    /// These three count whole chunks, so that the type of the series does not depend on a few windows.
    seen_windows: usize,
    seen_falls: usize,
    restless_windows: usize,
    has_negative: bool,
    /// The native histograms, each with a summary of its window in which its count stands for it.
    histograms: Vec<(Window, FloatHistogram)>,
    has_gauge_histograms: bool,
    /// The timestamps of the windows of native histograms whose values are unknown.
    unknown: Vec<TimestampMs>,
}

#[derive(Clone, Copy, Debug)]
struct Selected {
    window: Window,
    course: Course,
    /// The first raw sample, if the window is the first of its chunk.
    first: Option<Sample>,
}

impl<'a> SeriesWindows<'a> {
    pub fn new(resolution_ms: i64, span: BlockSpan, deleted: &'a [TimeRange]) -> Self {
        Self {
            resolution_ms,
            span,
            deleted,
            selected: Vec::new(),
            seen_windows: 0,
            seen_falls: 0,
            restless_windows: 0,
            has_negative: false,
            histograms: Vec::new(),
            has_gauge_histograms: false,
            unknown: Vec::new(),
        }
    }

    pub fn add(&mut self, chunk: RawChunk<'_>) -> Result<(), ChunkError> {
        match AggregateChunk::decode(chunk)? {
            Some(floats) => self.add_floats(&floats),
            None => self.add_histograms(HistogramWindow::decode_all(chunk)?),
        }
        let windows = self.selected.len() + self.histograms.len() + self.unknown.len();
        if windows > WINDOWS_MAX { Err(ChunkError::Damaged) } else { Ok(()) }
    }

    fn add_floats(&mut self, chunk: &AggregateChunk) {
        for (at, (window, course)) in chunk.windows.iter().zip(courses(chunk)).enumerate() {
            self.seen_windows += 1;
            self.seen_falls += course.falls(window);
            self.restless_windows += usize::from(course.falls(window) > 1);
            self.has_negative |= window.min < 0.0;
            if self.is_selected(window) {
                self.selected.push(Selected { window: *window, course, first: chunk.first.filter(|_| at == 0) });
            }
        }
    }

    fn add_histograms(&mut self, windows: Vec<HistogramWindow>) {
        let known = count_known(&windows);
        for (at, window) in windows.into_iter().enumerate() {
            self.has_gauge_histograms |= is_gauge(&window);
            let HistogramWindow { ts, count, .. } = window;
            let sum = window.sum.count;
            let value = value_of(window);
            let min = value.count.min(sum / f64::from(count));
            let summary = Window { ts, count, sum, min, max: value.count, counter: f64::NAN };

            if !self.is_selected(&summary) {
                continue;
            }
            if at < known { self.histograms.push((summary, value)) } else { self.unknown.push(ts) }
        }
    }

    /// Returns the summaries of the windows of native histograms that have known values.
    pub fn histogram_windows(&self) -> impl Iterator<Item = &Window> {
        self.histograms.iter().map(|(summary, _)| summary)
    }

    /// Returns the timestamps of the other windows of native histograms, which are not stored.
    pub fn unknown_windows(&self) -> &[TimestampMs] {
        &self.unknown
    }

    /// Returns whether the series has floats. Its histograms are then not stored, because a row that has both cannot hold
    /// the aggregates of its floats.
    pub fn has_floats(&self) -> bool {
        !self.selected.is_empty()
    }

    /// Guesses the type of the series, which blocks do not record.
    pub fn is_counter(&self, labels: &LabelSet) -> bool {
        if !self.has_floats() && !self.histograms.is_empty() {
            return !self.has_gauge_histograms;
        }
        let is_restless = self.restless_windows >= RESTLESS_WINDOWS_MIN.max(self.seen_windows / 2 + 1);
        !self.has_negative && !is_restless && may_be_counter(labels, || self.seen_falls, self.seen_windows)
    }

    pub(super) fn into_row(mut self, labels: &LabelSet) -> (SampleColumns, Aggregates) {
        if !self.has_floats() {
            return self.into_histogram_row();
        }

        // Chunks can overlap. As for raw samples, the first one wins.
        self.selected.sort_by_key(|selected| selected.window.ts);
        self.selected.dedup_by_key(|selected| selected.window.ts);
        let mut row = Row { is_counter: self.is_counter(labels), ..Row::default() };
        for selected in &self.selected {
            row.push_window(selected, (self.start_of(&selected.window) + 1).max(self.span.start_ms));
        }
        row.finish()
    }

    fn into_histogram_row(mut self) -> (SampleColumns, Aggregates) {
        self.histograms.sort_by_key(|(window, _)| window.ts);
        self.histograms.dedup_by_key(|(window, _)| window.ts);

        let mut samples = SampleColumns::default();
        let mut aggregates = Aggregates::default();
        for (window, value) in self.histograms {
            samples.histogram_ts.push(window.ts);
            samples.histograms.push(Arc::new(value));
            aggregates.histogram_counts.push(window.count.into());
        }
        (samples, aggregates)
    }

    fn start_of(&self, window: &Window) -> TimestampMs {
        BlockSpan::aligned(window.ts, self.resolution_ms).start_ms
    }

    fn is_selected(&self, window: &Window) -> bool {
        let times = TimeRange::new(self.start_of(window), window.ts);
        self.span.contains(window.ts) && !self.deleted.iter().any(|range| range.overlaps(times))
    }
}

#[derive(Debug, Default)]
struct Row {
    is_counter: bool,
    samples: SampleColumns,
    aggregates: Aggregates,
}

impl Row {
    /// Appends the samples of a window, of which none may precede `start_ms`.
    fn push_window(&mut self, selected: &Selected, start_ms: TimestampMs) {
        let Selected { window, course, first } = selected;
        let bounds = [self.samples.ts.last().map(|ts| ts + 1), first.map(|first| first.ts)];
        let mut from_ms = bounds.into_iter().flatten().fold(start_ms, TimestampMs::max).min(window.ts);

        let mean = mean(window);
        let mut rest = *window;
        for Sample { ts, value } in self.kept_apart(selected, from_ms) {
            if rest.count > 1 && ts + i64::from(rest.count - 1) <= window.ts {
                // The value may be an estimate, which must not become an extreme of the window.
                let alone =
                    Window { ts, count: 1, sum: mean, min: value.max(window.min), max: value.min(window.max), ..rest };
                self.push(&alone, value, 0);
                rest.count -= 1;
                rest.sum -= if mean.is_finite() { mean } else { 0.0 };
                from_ms = ts + 1;
            }
        }

        // The samples are taken to be evenly spaced.
        let width_ms = window.ts - from_ms + 1;
        let duration_ms = width_ms * i64::from(rest.count - 1) / i64::from(rest.count);
        self.push(&rest, if self.is_counter { course.last } else { mean }, duration_ms);
    }

    /// Returns the samples of a window that are kept besides its last one.
    fn kept_apart(&self, Selected { window, course, first }: &Selected, from_ms: TimestampMs) -> Vec<Sample> {
        let before = self.samples.values.last();
        let at_start = |value| Sample { ts: from_ms, value };
        if !self.is_counter {
            return Vec::from_iter(before.is_none().then(|| at_start(mean(window))));
        }

        // Only the first sample of a chunk shows a reset since the previous chunk.
        let first = first.map(|first| first.value);
        let opening = first.or(course.reset.is_none().then_some(window.min));
        let opening = opening.filter(|opening| before.is_none_or(|before| opening < before));
        let mut kept = Vec::from_iter(opening.map(at_start));

        if let Some(Reset { peak, low }) = course.reset {
            let starts_row = before.is_none() && kept.is_empty();
            // A peak lasts one millisecond, so that graphs do not show the sum of several.
            let lacks_low = peak.is_some() && kept.len() + 2 == window.count as usize;
            let ts = match (lacks_low, starts_row) {
                (true, _) => (window.ts - 1).max(from_ms + 1),
                (false, true) => from_ms,
                (false, false) => from_ms.midpoint(window.ts) + 1,
            };
            let values = peak.or(first.filter(|_| opening.is_none())).into_iter().chain([low]);
            kept.extend(values.zip(ts..).map(|(value, ts)| Sample { ts, value }));
        }
        kept
    }

    fn push(&mut self, represented: &Window, value: f64, duration_ms: i64) {
        self.samples.ts.push(represented.ts);
        self.samples.values.push(value);
        self.aggregates.counts.push(represented.count.into());
        self.aggregates.sums.push(represented.sum);
        self.aggregates.mins.push(represented.min);
        self.aggregates.maxs.push(represented.max);
        self.aggregates.durations_ms.push(duration_ms);
    }

    fn finish(mut self) -> (SampleColumns, Aggregates) {
        let Aggregates { counts, durations_ms, .. } = &mut self.aggregates;
        // Readers reject several samples within one millisecond.
        let are_valid = counts.iter().zip(&*durations_ms).all(|(count, duration_ms)| *count == 1 || *duration_ms > 0);
        if !self.is_counter || !are_valid {
            durations_ms.clear();
        }
        (self.samples, self.aggregates)
    }
}

fn mean(window: &Window) -> f64 {
    if window.min == window.max { window.min } else { window.sum / f64::from(window.count) }
}

#[cfg(test)]
mod tests;
