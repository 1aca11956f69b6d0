//! Range functions over series with native histograms or start timestamps.
//!
//! The floats are evaluated first, as if there were no histograms. Each step whose window has histograms is then
//! revised. Depending on the function, a window with both kinds gives a warning and no result, a result over both
//! kinds, or the float result with an info annotation.

use std::cell::Cell;
use std::fmt;

use super::extended::Ends;
use super::start_timestamps::{self, SamplesWithStart};
use super::windows::{IsOver, Window, Windows};
use super::{RangeFunction, RangeKernel, Selection, counts, factors, left_out, zeroed};
use crate::functions::annotations;
use crate::functions::error::FunctionError;
use crate::functions::function_annotation::FunctionAnnotations;
use crate::functions::histogram::rate::{Bounds, Rate};
use crate::functions::histogram::{self, HistogramSamples, PointsOut, Report, SeriesSamples};
use crate::point::Point;

/// The context for evaluating one series.
pub struct SeriesContext<'a, E> {
    /// The metric name, for use in annotations.
    pub metric_name: &'a str,
    /// A cancellation check. It is called before each window of histograms, which are slow to evaluate, and
    /// periodically between windows of floats. An error stops the evaluation.
    pub go_on: &'a dyn Fn() -> Result<(), E>,
}

impl<E> fmt::Debug for SeriesContext<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SeriesContext").field("metric_name", &self.metric_name).finish_non_exhaustive()
    }
}

impl RangeKernel {
    /// Evaluates all steps of a series of floats, histograms or both.
    pub fn eval_series<E: From<FunctionError>>(
        &mut self,
        series: SeriesSamples<'_>,
        around: SeriesContext<'_, E>,
        mut out: PointsOut<'_>,
        annotations: &mut FunctionAnnotations,
    ) -> Result<(), E> {
        let mut report = Report { annotations, metric_name: around.metric_name };
        let ended = Cell::new(None);
        let is_over = || (around.go_on)().map_err(|error| ended.set(Some(error))).is_err();

        if !series.float_start_ts.is_empty() && self.function.knows_start_timestamps() {
            self.eval_started(&is_over, series, &mut out, &mut report)?;
        } else if !series.left_out.is_empty() && left_out::counts(self.function) {
            self.eval_left_out(&is_over, series.floats, series.left_out, &mut out.floats());
        } else {
            self.eval_until(&is_over, series.floats, out.floats(), report.annotations)?;
        }
        ended.take().map_or(Ok(()), Err)?;

        if !series.histograms.is_empty() {
            self.eval_histograms(series, &mut out, &mut report, around.go_on)?;
        }
        Ok(())
    }

    fn eval_started(
        &mut self,
        is_over: IsOver<'_>,
        series: SeriesSamples<'_>,
        out: &mut PointsOut<'_>,
        report: &mut Report<'_>,
    ) -> Result<(), FunctionError> {
        self.samples_read = 0;
        let started = SamplesWithStart { samples: series.floats, start_ts: series.float_start_ts };
        let windows = Windows::new(series.floats.ts, &self.grid, &self.window, &mut self.samples_read).until(is_over);
        let range_secs = self.window.range_secs();
        let mut floats = out.floats();

        match (self.function, self.window.selection) {
            (function @ (RangeFunction::Rate | RangeFunction::Increase), Selection::Plain) => {
                let per_secs = (function == RangeFunction::Rate).then_some(range_secs);
                start_timestamps::extrapolated(windows, started, series.left_out, per_secs, report, &mut floats);
            }
            (function @ (RangeFunction::Rate | RangeFunction::Increase), selection) => {
                let per_secs = (function == RangeFunction::Rate).then_some(range_secs);
                let ends = Ends { smoothed: selection == Selection::Smoothed, counter: true, per_secs };
                // Drain the iterator to count the samples read.
                windows.for_each(drop);
                zeroed::between_ends(&self.grid, &self.window, is_over, started, ends, &mut floats);
            }
            (RangeFunction::Irate, _) => start_timestamps::irate(windows, started, &mut floats),
            (RangeFunction::Resets, selection) => {
                start_timestamps::count_resets(started, &mut self.scratch.counts);
                counts::in_windows(windows, series.floats, selection, &self.scratch.counts, &mut floats);
            }
            _ => return self.eval_until(is_over, series.floats, floats, report.annotations),
        }

        Ok(())
    }

    /// Evaluates the steps whose window contains a histogram.
    fn eval_histograms<E: From<FunctionError>>(
        &self,
        series: SeriesSamples<'_>,
        out: &mut PointsOut<'_>,
        report: &mut Report<'_>,
        go_on: &dyn Fn() -> Result<(), E>,
    ) -> Result<(), E> {
        let mut resets = Vec::new();
        if self.rate().is_some_and(|rate| rate.counter) && self.window.selection == Selection::Plain {
            histogram::rate::resets(series.histograms, &mut resets);
        }

        let mut unused = 0;
        let mut also_unused = 0;
        let floats = Windows::new(series.floats.ts, &self.grid, &self.window, &mut unused);
        let histograms = Windows::new(series.histograms.ts, &self.grid, &self.window, &mut also_unused);
        for (floats, histograms) in floats.zip(histograms).filter(|(_, histograms)| !histograms.is_empty()) {
            go_on()?;
            if self.function == RangeFunction::DoubleExponentialSmoothing {
                // Invalid factors are an error even if the window has only histograms.
                factors(&self.parameters, histograms.step)?;
            }

            let seen = series.slice(floats.samples(), histograms.samples());
            let resets = if resets.is_empty() { &[] } else { &resets[histograms.samples()] };
            match self.decide(&histograms, seen, resets, report) {
                StepOutcome::Floats => {}
                StepOutcome::Nothing => out.unset(histograms.step),
                StepOutcome::Point(point) => out.set(histograms.step, point),
            }
        }

        Ok(())
    }

    fn decide(
        &self,
        window: &Window,
        seen: SeriesSamples<'_>,
        resets: &[bool],
        report: &mut Report<'_>,
    ) -> StepOutcome {
        use RangeFunction as F;
        let HistogramSamples { ts, list, .. } = seen.histograms;
        let first_float = seen.floats.ts.first();
        let last_float = seen.floats.ts.last();
        let first = ts[0];
        let last = ts[ts.len() - 1];

        match self.function {
            F::Rate | F::Increase | F::Delta | F::SumOverTime | F::AvgOverTime if first_float.is_some() => {
                report.mixed_kinds();
                StepOutcome::Nothing
            }
            F::Rate | F::Increase | F::Delta => self.decide_rate(window, seen.histograms, resets, report),
            F::SumOverTime => StepOutcome::of(histogram::over_time::sum(list, report)),
            F::AvgOverTime => StepOutcome::of(histogram::over_time::mean(list, report)),
            F::Irate => StepOutcome::of(histogram::last_two::between_last_two(true, seen, report)),
            F::Idelta => StepOutcome::of(histogram::last_two::between_last_two(false, seen, report)),
            F::Resets => self.decide_count(window, seen, histogram::counts::resets),
            F::Changes => self.decide_count(window, seen, histogram::counts::changes),
            F::CountOverTime => {
                let left_out: i64 = seen.left_out.iter().chain(seen.histograms.left_out).sum();
                StepOutcome::of(Some((seen.floats.ts.len() + ts.len()) as f64 + left_out as f64))
            }
            F::PresentOverTime => StepOutcome::of(Some(1.0)),
            F::FirstOverTime if first_float.is_some_and(|float| *float < first) => StepOutcome::Floats,
            F::FirstOverTime => StepOutcome::of(list.first().cloned()),
            F::LastOverTime if last_float.is_some_and(|float| *float > last) => StepOutcome::Floats,
            F::LastOverTime => StepOutcome::of(list.last().cloned()),
            F::TsOfFirstOverTime => {
                StepOutcome::of(Some(first_float.map_or(first, |float| first.min(*float)) as f64 / 1000.0))
            }
            F::TsOfLastOverTime => {
                StepOutcome::of(Some(last_float.map_or(last, |float| last.max(*float)) as f64 / 1000.0))
            }
            F::MinOverTime
            | F::MaxOverTime
            | F::TsOfMinOverTime
            | F::TsOfMaxOverTime
            | F::StddevOverTime
            | F::StdvarOverTime
            | F::QuantileOverTime
            | F::MadOverTime
            | F::Integral
            | F::Deriv
            | F::PredictLinear
            | F::DoubleExponentialSmoothing => {
                if first_float.is_some() {
                    report.annotations.add(annotations::ignored_in_mixed_window(report.metric_name));
                }
                StepOutcome::Floats
            }
        }
    }

    fn decide_rate(
        &self,
        window: &Window,
        seen: HistogramSamples<'_>,
        resets: &[bool],
        report: &mut Report<'_>,
    ) -> StepOutcome {
        let rate = self.rate().expect("called for these functions only");
        let bounds = Bounds { start_ms: window.start_ms, end_ms: window.end_ms };
        StepOutcome::of(match self.window.selection {
            Selection::Plain if rate.counter => histogram::rate::rate(rate, bounds, seen, resets, report),
            Selection::Plain => histogram::rate::rate(rate, bounds, seen, &[], report),
            selection => {
                let smoothed = selection == Selection::Smoothed;
                histogram::extended::between_ends(rate, smoothed, bounds, seen, report)
            }
        })
    }

    fn decide_count(
        &self,
        window: &Window,
        seen: SeriesSamples<'_>,
        count: impl Fn(SeriesSamples<'_>) -> f64,
    ) -> StepOutcome {
        let counted = match self.window.selection {
            Selection::Anchored => histogram::counts::anchored(seen, window.start_ms),
            Selection::Plain | Selection::Smoothed => Some(seen),
        };
        StepOutcome::of(counted.map(count))
    }

    fn rate(&self) -> Option<Rate> {
        let per_secs = (self.function == RangeFunction::Rate).then(|| self.window.range_secs());
        match self.function {
            RangeFunction::Rate | RangeFunction::Increase => Some(Rate { counter: true, per_secs }),
            RangeFunction::Delta => Some(Rate { counter: false, per_secs }),
            _ => None,
        }
    }
}

/// The outcome of a step whose window contains histograms.
enum StepOutcome {
    /// The result that was computed from the floats alone is kept.
    Floats,
    Nothing,
    Point(Point),
}

impl StepOutcome {
    fn of(point: Option<impl Into<Point>>) -> Self {
        point.map_or(Self::Nothing, |point| Self::Point(point.into()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::functions::grid::{Grid, Samples};
    use crate::functions::{HistogramSteps, RangeWindow};
    use pharos_model::FloatHistogram;

    #[test]
    fn an_evaluation_of_histograms_can_be_ended_at_each_step() {
        let window =
            RangeWindow { range_ms: 10, offset_ms: 0, at_ms: None, selection: Selection::Plain, lookback_ms: 0 };
        let grid = Grid { start_ms: 0, step_ms: 1, n: 5 };
        let mut kernel = RangeKernel::new(RangeFunction::SumOverTime, grid, window, Vec::new());
        let list = [Arc::new(FloatHistogram::default())];
        let series = SeriesSamples {
            floats: Samples::default(),
            float_start_ts: &[],
            left_out: &[],
            histograms: HistogramSamples { ts: &[0], list: &list, start_ts: &[], left_out: &[] },
        };
        let calls = Cell::new(0);
        let go_on = || {
            calls.set(calls.get() + 1);
            if calls.get() > 3 { Err(FunctionError::SmoothingFactor(0.0)) } else { Ok(()) }
        };
        let mut present = [0];
        let mut values = [0.0; 5];
        let mut histograms = HistogramSteps::default();
        let out = PointsOut { present: &mut present, values: &mut values, histograms: &mut histograms };
        let around = SeriesContext { metric_name: "m", go_on: &go_on };
        assert!(kernel.eval_series(series, around, out, &mut FunctionAnnotations::default()).is_err());
        assert_eq!((calls.get(), present[0]), (4, 0b111));
    }

    #[test]
    fn an_evaluation_of_long_windows_of_floats_ends_with_the_query() {
        const SAMPLES: i64 = 400_000;
        let ts: Vec<i64> = (1..=SAMPLES).collect();
        // Include resets, so that each counter window has to add them up one by one.
        let floats: Vec<f64> = ts.iter().map(|ts| (ts % 7) as f64).collect();
        let starts = vec![0; ts.len()];
        for (function, selection, float_start_ts) in [
            (RangeFunction::MadOverTime, Selection::Plain, &[][..]),
            (RangeFunction::Rate, Selection::Plain, &[]),
            (RangeFunction::Rate, Selection::Anchored, &[]),
            (RangeFunction::Rate, Selection::Plain, &starts),
            (RangeFunction::Rate, Selection::Anchored, &starts),
        ] {
            let window = RangeWindow { range_ms: SAMPLES, offset_ms: 0, at_ms: None, selection, lookback_ms: 10 };
            let mut kernel =
                RangeKernel::new(function, Grid { start_ms: SAMPLES, step_ms: 1, n: 64 }, window, Vec::new());
            let series = SeriesSamples {
                floats: Samples { ts: &ts, values: &floats },
                float_start_ts,
                left_out: &[],
                histograms: HistogramSamples { ts: &[], list: &[], start_ts: &[], left_out: &[] },
            };
            let mut present = [0];
            let mut values = [0.0; 64];
            let mut histograms = HistogramSteps::default();
            let out = PointsOut { present: &mut present, values: &mut values, histograms: &mut histograms };
            let around = SeriesContext { metric_name: "m", go_on: &|| Err(FunctionError::SmoothingFactor(0.0)) };
            let ended = kernel.eval_series(series, around, out, &mut FunctionAnnotations::default());
            assert!(ended.is_err() && present[0] <= 0b111, "{function:?} of {selection:?}: {:b}", present[0]);
        }
    }
}
