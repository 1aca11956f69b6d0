//! Instant vector selection, which finds the sample of a series at each step. The functions are pure.

use std::sync::Arc;

use pharos_model::sample::is_stale;
use pharos_model::{TimeRange, TimestampMs};

use crate::functions::histogram::smoothed::at as smoothed_histogram;
use crate::functions::{FunctionAnnotations, Grid, PointsOut, Samples, SeriesSamples, annotations};
use crate::plan::TimeShift;
use crate::resolution::lookback::WideLookback;
use crate::source::SampleColumns;

/// The value to extract from a series at each step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InstantRead {
    /// The value of the newest sample within the lookback window, unless it is a staleness marker.
    Newest { lookback_ms: i64 },
    /// The timestamp of the newest sample, in seconds.
    NewestTime { lookback_ms: i64 },
    /// The timestamp of the newest sample if it is a float, or the sample itself if it is a histogram.
    FloatTime { lookback_ms: i64 },
    /// The start timestamp of the newest sample in seconds, or 0 if it is unknown.
    NewestStart { lookback_ms: i64 },
    /// The value interpolated between the samples before and after the step, both within the lookback delta.
    Smoothed { lookback_ms: i64 },
}

impl InstantRead {
    pub(super) fn lookback_ms(&self) -> i64 {
        match self {
            Self::Newest { lookback_ms }
            | Self::NewestTime { lookback_ms }
            | Self::FloatTime { lookback_ms }
            | Self::NewestStart { lookback_ms }
            | Self::Smoothed { lookback_ms } => *lookback_ms,
        }
    }

    /// Returns the time range of the samples that the steps of a grid may need.
    pub(super) fn range(&self, grid: &Grid, shift: &TimeShift) -> TimeRange {
        let first = shift.reference(grid.start_ms);
        let last = shift.reference(grid.at(grid.n - 1));
        let lookback_ms = self.lookback_ms();
        let ahead_ms = if matches!(self, Self::Smoothed { .. }) { lookback_ms } else { 0 };
        // A sample that is exactly as old as the lookback delta is excluded.
        TimeRange::new(first.saturating_sub(lookback_ms - 1), last.saturating_add(ahead_ms))
    }
}

/// A series to be evaluated at the steps of a grid.
#[derive(Clone, Copy, Debug)]
pub(super) struct InstantSeries<'a> {
    /// The samples in ascending time order, including staleness markers.
    pub samples: SeriesSamples<'a>,
    /// The metric name, for use in annotations.
    pub metric_name: &'a str,
    pub wide_lookback: WideLookback<'a>,
}

/// The reference time of each step of a grid, after applying `offset` and `@`.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReferenceTimes<'a> {
    pub grid: &'a Grid,
    pub shift: &'a TimeShift,
}

impl ReferenceTimes<'_> {
    /// Returns each step with its reference time. The times never decrease, so one pass over the samples serves all
    /// steps.
    fn iter(self) -> impl Iterator<Item = (usize, TimestampMs)> {
        (0..self.grid.n).map(move |step| (step, self.at(step)))
    }

    fn at(self, step: usize) -> TimestampMs {
        self.shift.reference(self.grid.at(step))
    }
}

/// Evaluates one series at all steps.
pub(super) fn eval(
    read: InstantRead,
    series: InstantSeries<'_>,
    times: ReferenceTimes<'_>,
    out: &mut PointsOut<'_>,
    annotations: &mut FunctionAnnotations,
) {
    let SeriesSamples { floats, float_start_ts, histograms, .. } = series.samples;
    match read {
        InstantRead::Newest { lookback_ms } if histograms.is_empty() && series.wide_lookback.spans.is_empty() => {
            newest_floats(floats, times, lookback_ms, out);
        }
        InstantRead::Newest { lookback_ms } => newest(series, times, lookback_ms, |step, at| match at {
            StepSample::Float(at) => out.set(step, floats.values[at]),
            StepSample::Histogram(at) => out.set(step, Arc::clone(&histograms.list[at])),
        }),
        InstantRead::NewestTime { lookback_ms } => newest(series, times, lookback_ms, |step, at| {
            let ts = match at {
                StepSample::Float(at) => floats.ts[at],
                StepSample::Histogram(at) => histograms.ts[at],
            };
            out.set(step, ts as f64 / 1000.0);
        }),
        InstantRead::FloatTime { lookback_ms } => newest(series, times, lookback_ms, |step, at| match at {
            StepSample::Float(at) => out.set(step, floats.ts[at] as f64 / 1000.0),
            StepSample::Histogram(at) => out.set(step, Arc::clone(&histograms.list[at])),
        }),
        InstantRead::NewestStart { lookback_ms } => newest(series, times, lookback_ms, |step, at| {
            let start = match at {
                StepSample::Float(at) => float_start_ts.get(at),
                StepSample::Histogram(at) => histograms.start_ts.get(at),
            };
            out.set(step, start.copied().unwrap_or(0) as f64 / 1000.0);
        }),
        InstantRead::Smoothed { lookback_ms } if histograms.is_empty() => {
            smoothed(floats, times, lookback_ms, out);
        }
        InstantRead::Smoothed { lookback_ms } => smoothed_mixed(series, times, lookback_ms, out, annotations),
    }
}

/// The index of the sample that was selected for a step.
#[derive(Clone, Copy)]
enum StepSample {
    Float(usize),
    Histogram(usize),
}

impl StepSample {
    /// Returns the timestamp of the sample, or `None` if it is a staleness marker.
    fn live_ts(self, SeriesSamples { floats, histograms, .. }: &SeriesSamples<'_>) -> Option<TimestampMs> {
        match self {
            Self::Float(at) => (!is_stale(floats.values[at])).then(|| floats.ts[at]),
            Self::Histogram(at) => (!histograms.is_stale(at)).then(|| histograms.ts[at]),
        }
    }
}

fn newest(
    InstantSeries { samples, wide_lookback, .. }: InstantSeries<'_>,
    times: ReferenceTimes<'_>,
    lookback_ms: i64,
    mut found: impl FnMut(usize, StepSample),
) {
    let SeriesSamples { floats, histograms, .. } = samples;
    let mut next_float = 0;
    let mut next_histogram = 0;
    for (step, reference) in times.iter() {
        let float = last_until(floats.ts, &mut next_float, reference);
        let sample = match (float, last_until(histograms.ts, &mut next_histogram, reference)) {
            (Some(float), Some(at)) if histograms.ts[at] < floats.ts[float] => StepSample::Float(float),
            (_, Some(at)) => StepSample::Histogram(at),
            (Some(float), None) => StepSample::Float(float),
            (None, None) => continue,
        };

        let Some(ts) = sample.live_ts(&samples) else { continue };
        let reaches_next = || {
            let next = match (floats.ts.get(next_float), histograms.ts.get(next_histogram)) {
                (Some(float), histogram) if histogram.is_none_or(|histogram| float < histogram) => {
                    StepSample::Float(next_float)
                }
                (_, Some(_)) => StepSample::Histogram(next_histogram),
                (_, None) => return false,
            };
            next.live_ts(&samples).is_some_and(|next| wide_lookback.reaches(ts, next))
        };

        if ts > reference.saturating_sub(lookback_ms) || !wide_lookback.spans.is_empty() && reaches_next() {
            found(step, sample);
        }
    }
}

/// Does what [`newest`] does for a series of raw floats, which nearly all series are.
fn newest_floats(floats: Samples<'_>, times: ReferenceTimes<'_>, lookback_ms: i64, out: &mut PointsOut<'_>) {
    let (Some(&first_ms), Some(&last_ms)) = (floats.ts.first(), floats.ts.last()) else { return };
    let mut next = 0;
    for (first, (word, values)) in (0..).step_by(64).zip(out.present.iter_mut().zip(out.values.chunks_mut(64))) {
        // In a long range, most series exist for few of the steps.
        if times.at(first + values.len() - 1) < first_ms || times.at(first).saturating_sub(lookback_ms) >= last_ms {
            continue;
        }
        let mut bits = 0;
        for (value, step) in values.iter_mut().zip(first..) {
            let reference = times.at(step);
            let Some(at) = last_until(floats.ts, &mut next, reference) else { continue };
            *value = floats.values[at];
            bits |=
                u64::from(!is_stale(*value) & (floats.ts[at] > reference.saturating_sub(lookback_ms))) << (step % 64);
        }
        *word = bits;
    }
}

/// Returns the index of the last sample at or before `until`. `next` is a cursor at which the search resumes.
fn last_until(ts: &[TimestampMs], next: &mut usize, until: TimestampMs) -> Option<usize> {
    while *next < ts.len() && ts[*next] <= until {
        *next += 1;
    }
    next.checked_sub(1)
}

fn smoothed(samples: Samples<'_>, times: ReferenceTimes<'_>, lookback_ms: i64, out: &mut PointsOut<'_>) {
    let live: Vec<usize> = (0..samples.ts.len()).filter(|at| !is_stale(samples.values[*at])).collect();
    let mut next = 0;
    for (step, reference) in times.iter() {
        while next < live.len() && samples.ts[live[next]] <= reference {
            next += 1;
        }

        let Some(before) = next.checked_sub(1).map(|i| live[i]) else { continue };
        if samples.ts[before] <= reference.saturating_sub(lookback_ms) {
            continue;
        }

        let after = live.get(next).copied().filter(|after| samples.ts[*after] <= reference.saturating_add(lookback_ms));
        let t0 = samples.ts[before];
        let v0 = samples.values[before];
        let value = match after {
            Some(after) if t0 != reference => {
                let t1 = samples.ts[after];
                let v1 = samples.values[after];
                v0 + (v1 - v0) * (reference - t0) as f64 / (t1 - t0) as f64
            }
            _ => v0,
        };
        out.set(step, value);
    }
}

/// Evaluates a smoothed selector for a series with histograms. A step with both floats and histograms around it gets a
/// warning and no value.
fn smoothed_mixed(
    series: InstantSeries<'_>,
    times: ReferenceTimes<'_>,
    lookback_ms: i64,
    out: &mut PointsOut<'_>,
    annotations: &mut FunctionAnnotations,
) {
    let mut live = SampleColumns::default();
    let samples = without_stale(series.samples, &mut live);
    smoothed(samples.floats, times, lookback_ms, out);

    for (step, reference) in times.iter() {
        let around = |ts: &[TimestampMs]| {
            ts.partition_point(|ts| *ts <= reference.saturating_sub(lookback_ms))
                ..ts.partition_point(|ts| *ts <= reference.saturating_add(lookback_ms))
        };
        let floats = around(samples.floats.ts);
        let histograms = around(samples.histograms.ts);
        if histograms.is_empty() {
            continue;
        }

        if !floats.is_empty() {
            annotations.add(annotations::mixed_kinds(series.metric_name));
            out.unset(step);
            continue;
        }

        let seen = samples.histograms.slice(histograms);
        if let Some(histogram) = smoothed_histogram(seen, reference, series.metric_name, annotations) {
            out.set(step, histogram);
        }
    }
}

/// Returns the samples without staleness markers. They are copied to `live` only if there are markers to remove.
pub(super) fn without_stale<'a>(samples: SeriesSamples<'a>, live: &'a mut SampleColumns) -> SeriesSamples<'a> {
    let SeriesSamples { floats, float_start_ts, left_out, histograms } = samples;
    // Use `fold`, because `any` short-circuits and so cannot be vectorized.
    let stale_float = floats.values.iter().fold(false, |found, value| found | is_stale(*value));
    if !stale_float && !(0..histograms.ts.len()).any(|at| histograms.is_stale(at)) {
        return samples;
    }

    live.clear();
    for at in (0..floats.ts.len()).filter(|at| !is_stale(floats.values[*at])) {
        live.ts.push(floats.ts[at]);
        live.values.push(floats.values[at]);
        live.start_ts.extend(float_start_ts.get(at));
        live.left_out.extend(left_out.get(at));
    }

    for at in (0..histograms.ts.len()).filter(|at| !histograms.is_stale(*at)) {
        live.histogram_ts.push(histograms.ts[at]);
        live.histograms.push(Arc::clone(&histograms.list[at]));
        live.histogram_start_ts.extend(histograms.start_ts.get(at));
        live.histogram_left_out.extend(histograms.left_out.get(at));
    }

    (&*live).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::functions::HistogramSteps;
    use crate::value::Point;
    use pharos_model::FloatHistogram;
    use pharos_model::sample::stale_nan;

    const GRID: Grid = Grid { start_ms: 0, step_ms: 10, n: 5 };

    fn check(read: InstantRead, shift: TimeShift, samples: &[(i64, f64)], want: [Option<f64>; 5]) {
        let (ts, values) = samples.iter().copied().unzip();
        let got = points(read, shift, &SampleColumns { ts, values, ..SampleColumns::default() });
        assert_eq!(got, want.map(|value| value.map(Point::Float)));
    }

    fn points(read: InstantRead, shift: TimeShift, samples: &SampleColumns) -> [Option<Point>; 5] {
        let mut present = [0];
        let mut values = [0.0; 5];
        let mut histograms = HistogramSteps::default();
        let mut out = PointsOut { present: &mut present, values: &mut values, histograms: &mut histograms };
        let series =
            InstantSeries { samples: samples.into(), metric_name: "m", wide_lookback: WideLookback::default() };
        let times = ReferenceTimes { grid: &GRID, shift: &shift };
        eval(read, series, times, &mut out, &mut FunctionAnnotations::default());
        std::array::from_fn(|step| {
            let histogram = histograms.get(step).map(|histogram| Point::Histogram(Arc::clone(histogram)));
            (present[0] >> step & 1 == 1).then_some(histogram.unwrap_or(Point::Float(values[step])))
        })
    }

    fn histogram(sum: f64) -> Arc<FloatHistogram> {
        Arc::new(FloatHistogram { sum, ..FloatHistogram::default() })
    }

    #[test]
    fn the_newest_sample_counts_whichever_its_kind() {
        let samples = SampleColumns {
            ts: vec![0, 20],
            values: vec![1.0, 2.0],
            histogram_ts: vec![10, 25, 40],
            histograms: [5.0, stale_nan(), 6.0].map(histogram).to_vec(),
            histogram_start_ts: vec![7000, 0, 0],
            ..SampleColumns::default()
        };
        let newest = InstantRead::Newest { lookback_ms: 15 };
        let histogram = |sum| Some(Point::Histogram(histogram(sum)));
        assert_eq!(
            points(newest, TimeShift::default(), &samples),
            [Some(Point::Float(1.0)), histogram(5.0), Some(Point::Float(2.0)), None, histogram(6.0)]
        );
        let start_timestamps = points(InstantRead::NewestStart { lookback_ms: 15 }, TimeShift::default(), &samples);
        assert_eq!(start_timestamps[..2], [Some(Point::Float(0.0)), Some(Point::Float(7.0))]);
    }

    #[test]
    fn a_sample_exactly_as_old_as_the_lookback_is_out() {
        let read = InstantRead::Newest { lookback_ms: 20 };
        check(read, TimeShift::default(), &[(0, 1.0)], [Some(1.0), Some(1.0), None, None, None]);
        assert_eq!(read.range(&GRID, &TimeShift::default()), TimeRange::new(-19, 40));
    }

    #[test]
    fn a_staleness_marker_ends_the_series_at_once() {
        let read = InstantRead::Newest { lookback_ms: 100 };
        check(
            read,
            TimeShift::default(),
            &[(5, 1.0), (15, stale_nan()), (35, 2.0)],
            [None, Some(1.0), None, None, Some(2.0)],
        );
    }

    #[test]
    fn offset_and_at_move_the_time_looked_at() {
        let read = InstantRead::Newest { lookback_ms: 10 };
        let samples = [(0, 1.0), (10, 2.0), (20, 3.0)];
        let later = TimeShift { offset_ms: -10, at: None };
        check(read, later, &samples, [Some(2.0), Some(3.0), None, None, None]);
        let pinned = TimeShift { offset_ms: 10, at: Some(30) };
        check(read, pinned, &samples, [Some(3.0); 5]);
        check(InstantRead::NewestTime { lookback_ms: 10 }, pinned, &samples, [Some(0.02); 5]);
    }

    #[test]
    fn smoothing_interpolates_between_neighbours_and_carries_the_last_one_on() {
        let read = InstantRead::Smoothed { lookback_ms: 15 };
        check(
            read,
            TimeShift::default(),
            &[(5, 10.0), (15, 20.0), (30, 1.0)],
            [None, Some(15.0), Some(20.0 - 19.0 / 3.0), Some(1.0), Some(1.0)],
        );
    }
}
