//! Range vector functions. One call evaluates all steps of a series.
//!
//! `windows` slides a window over the samples, and each of the other submodules implements one family of functions.
//! [`RangeKernel`] selects the family once per series, so there is no dispatch per step.

mod as_rate;
mod counts;
mod extended;
mod extremes;
mod integral;
mod last_two;
mod left_out;
mod mixed;
mod rate;
mod regression;
mod smoothing;
mod start_timestamps;
mod table;
mod windows;
mod zeroed;

use std::collections::VecDeque;

use pharos_model::{TimeRange, TimestampMs};

use self::extended::Ends;
use self::extremes::Extreme;
use self::integral::{Rule, integral};
pub use self::mixed::SeriesContext;
use self::smoothing::Factors;
pub use self::table::{Accuracy, RangeFunction};
use self::windows::{IsOver, Window, Windows};
use crate::functions::annotations;
use crate::functions::error::FunctionError;
use crate::functions::function_annotation::FunctionAnnotations;
use crate::functions::grid::{Grid, Samples, ScalarArg, StepWriter};
use crate::functions::kahan::{KahanSum, Mean, Variance};
use crate::functions::quantile::{median_absolute_deviation, quantile};

/// How a range selector's modifier changes the samples of a window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Selection {
    /// The samples in `(t - range, t]`.
    #[default]
    Plain,
    /// `anchored`: also the last sample at or before the start, if it is within the lookback.
    Anchored,
    /// `smoothed`: values are interpolated at both ends, from samples within the lookback around the window.
    Smoothed,
}

/// The window of each step, `(t - offset - range, t - offset]`, where `t` is the evaluation time or the time given with
/// `@`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RangeWindow {
    pub range_ms: i64,
    /// The offset. A negative offset looks into the future.
    pub offset_ms: i64,
    /// The time of the `@` modifier, which gives every step the same window.
    pub at_ms: Option<TimestampMs>,
    pub selection: Selection,
    /// How far outside the window `anchored` and `smoothed` look for samples.
    pub lookback_ms: i64,
}

impl RangeWindow {
    /// Returns the time range that a selector must read to cover the windows of all steps of `grid`.
    pub fn read_range(&self, grid: &Grid) -> TimeRange {
        let (before_ms, after_ms) = self.reach();
        let steps = grid.range();
        // Windows are left-open.
        let start_ms = self.end_of(steps.start_ms).saturating_sub(self.range_ms.saturating_add(before_ms) - 1);
        TimeRange::new(start_ms, self.end_of(steps.end_ms).saturating_add(after_ms))
    }

    /// Returns the end of the window for an evaluation time.
    fn end_of(&self, time_ms: TimestampMs) -> TimestampMs {
        self.at_ms.unwrap_or(time_ms).saturating_sub(self.offset_ms)
    }

    /// Returns the range in seconds, rounded as by Go's `Duration.Seconds`.
    fn range_secs(&self) -> f64 {
        (self.range_ms / 1000) as f64 + (self.range_ms % 1000 * 1_000_000) as f64 / 1e9
    }
}

impl RangeFunction {
    /// Returns whether the result is still a sample of the metric, and therefore keeps its name.
    pub fn keeps_name(self) -> bool {
        matches!(self, Self::LastOverTime | Self::FirstOverTime)
    }

    /// Returns whether the function is meant only for counters. A metric that does not look like a counter then gets an
    /// info annotation (see [`annotations::counter_check`]).
    pub fn wants_counter(self) -> bool {
        matches!(self, Self::Rate | Self::Increase)
    }

    /// Returns whether the function detects counter resets from start timestamps.
    pub fn knows_start_timestamps(self) -> bool {
        matches!(self, Self::Rate | Self::Increase | Self::Irate | Self::Resets)
    }

    /// Returns the number of scalar parameters of the function.
    pub fn parameters(self) -> usize {
        match self {
            Self::PredictLinear | Self::QuantileOverTime | Self::Integral => 1,
            Self::DoubleExponentialSmoothing => 2,
            _ => 0,
        }
    }

    /// Returns the default value of the last parameter, if it is optional.
    pub fn default_parameter(self) -> Option<f64> {
        (self == Self::Integral).then_some(integral::DEFAULT_RULE)
    }

    /// Returns whether the function supports the given selection modifier.
    pub fn allows(self, selection: Selection) -> bool {
        match selection {
            Selection::Plain => true,
            Selection::Anchored => {
                matches!(self, Self::Changes | Self::Delta | Self::Increase | Self::Rate | Self::Resets)
            }
            Selection::Smoothed => matches!(self, Self::Delta | Self::Increase | Self::Rate),
        }
    }
}

/// A range function bound to a grid, reused for every series.
#[derive(Debug)]
pub struct RangeKernel {
    function: RangeFunction,
    grid: Grid,
    window: RangeWindow,
    parameters: Vec<ScalarArg>,
    scratch: Scratch,
    samples_read: u64,
}

/// Buffers that are reused for each series.
#[derive(Debug, Default)]
struct Scratch {
    rate: rate::Scratch,
    counts: Vec<u32>,
    values: Vec<f64>,
    queue: VecDeque<usize>,
    totals: Vec<i64>,
}

impl RangeKernel {
    /// Creates a kernel. `parameters` are the scalar arguments in call order.
    ///
    /// # Panics
    /// Panics if the number of parameters is not [`RangeFunction::parameters`], or if the function does not
    /// [allow](RangeFunction::allows) the selection. Lowering a query checks both.
    pub fn new(function: RangeFunction, grid: Grid, window: RangeWindow, parameters: Vec<ScalarArg>) -> Self {
        assert_eq!(parameters.len(), function.parameters(), "parameters of {function:?}");
        assert!(function.allows(window.selection), "{function:?} of {:?} windows", window.selection);
        Self { function, grid, window, parameters, scratch: Scratch::default(), samples_read: 0 }
    }

    pub fn grid(&self) -> &Grid {
        &self.grid
    }

    pub fn window(&self) -> &RangeWindow {
        &self.window
    }

    /// Returns the number of floats in the windows of the last series. A float counts once for every window that
    /// contains it.
    pub fn samples_read(&self) -> u64 {
        self.samples_read
    }

    /// Evaluates all steps of one series.
    pub fn eval(
        &mut self,
        samples: Samples<'_>,
        out: StepWriter<'_>,
        annotations: &mut FunctionAnnotations,
    ) -> Result<(), FunctionError> {
        self.eval_until(&|| false, samples, out, annotations)
    }

    /// Evaluates the steps of one series, and skips the remaining steps once the query is canceled or times out.
    fn eval_until(
        &mut self,
        is_over: IsOver<'_>,
        samples: Samples<'_>,
        mut out: StepWriter<'_>,
        annotations: &mut FunctionAnnotations,
    ) -> Result<(), FunctionError> {
        use RangeFunction as F;
        self.samples_read = 0;
        let windows =
            Windows::new(samples.ts, &self.grid, &self.window, &mut self.samples_read).within_samples().until(is_over);

        let Scratch { rate, counts, values, queue, .. } = &mut self.scratch;
        let range_secs = self.window.range_secs();
        let selection = self.window.selection;
        let out = &mut out;

        match (self.function, selection) {
            (F::Rate, Selection::Plain) => rate::extrapolated::<true, true>(windows, samples, range_secs, rate, out),
            (F::Increase, Selection::Plain) => {
                rate::extrapolated::<true, false>(windows, samples, range_secs, rate, out);
            }
            (F::Delta, Selection::Plain) => rate::extrapolated::<false, false>(windows, samples, range_secs, rate, out),
            (function @ (F::Rate | F::Increase | F::Delta), _) => {
                let ends = Ends {
                    smoothed: selection == Selection::Smoothed,
                    counter: function != F::Delta,
                    per_secs: (function == F::Rate).then_some(range_secs),
                };
                extended::between_ends(windows, samples, ends, out);
            }
            (F::Irate, _) => last_two::irate(windows, samples, out),
            (F::Idelta, _) => last_two::idelta(windows, samples, out),
            (F::Resets, _) => {
                counts::count_resets(samples.values, counts);
                counts::in_windows(windows, samples, selection, counts, out);
            }
            (F::Changes, _) => {
                counts::count_changes(samples.values, counts);
                counts::in_windows(windows, samples, selection, counts, out);
            }
            (F::Deriv, _) => each(windows, samples, out, |_, seen| {
                // Measure time from the first sample, which keeps the numbers small and so preserves precision.
                (seen.ts.len() >= 2).then(|| regression::fit(seen, seen.ts[0]).slope)
            }),
            (F::PredictLinear, _) => each(windows, samples, out, |window, seen| {
                let line = (seen.ts.len() >= 2).then(|| regression::fit(seen, self.grid.at(window.step)))?;
                Some(line.slope * self.parameters[0].at(window.step) + line.intercept)
            }),
            (F::AvgOverTime, _) => each(windows, samples, out, |_, seen| {
                let mut mean = Mean::new(seen.values[0]);
                seen.values[1..].iter().for_each(|&value| mean.add(value));
                Some(mean.value())
            }),
            (F::SumOverTime, _) => each(windows, samples, out, |_, seen| Some(sum(seen.values))),
            (F::StddevOverTime, _) => each(windows, samples, out, |_, seen| Some(variance(seen.values).sqrt())),
            (F::StdvarOverTime, _) => each(windows, samples, out, |_, seen| Some(variance(seen.values))),
            (F::CountOverTime, _) => each(windows, samples, out, |window, _| Some(window.len() as f64)),
            (F::PresentOverTime, _) => each(windows, samples, out, |_, _| Some(1.0)),
            (F::FirstOverTime, _) => each(windows, samples, out, |_, seen| seen.values.first().copied()),
            (F::LastOverTime, _) => each(windows, samples, out, |_, seen| seen.values.last().copied()),
            (F::TsOfFirstOverTime, _) => {
                each(windows, samples, out, |_, seen| seen.ts.first().map(|&ts| ts as f64 / 1000.0));
            }
            (F::TsOfLastOverTime, _) => {
                each(windows, samples, out, |_, seen| seen.ts.last().map(|&ts| ts as f64 / 1000.0));
            }
            (F::MinOverTime, _) => extremes::value(windows, samples, Extreme::FirstMin, queue, out),
            (F::MaxOverTime, _) => extremes::value(windows, samples, Extreme::FirstMax, queue, out),
            (F::TsOfMinOverTime, _) => extremes::time(windows, samples, Extreme::LastMin, queue, out),
            (F::TsOfMaxOverTime, _) => extremes::time(windows, samples, Extreme::LastMax, queue, out),
            (F::QuantileOverTime, _) => each(windows, samples, out, |window, seen| {
                let phi = self.parameters[0].at(window.step);
                if !(0.0..=1.0).contains(&phi) {
                    annotations.add(annotations::invalid_quantile(phi));
                }
                Some(quantile(phi, copied(seen.values, values)))
            }),
            (F::MadOverTime, _) => {
                each(windows, samples, out, |_, seen| Some(median_absolute_deviation(copied(seen.values, values))))
            }
            (F::Integral, _) => each(windows, samples, out, |window, seen| {
                let parameter = self.parameters[0].at(window.step);
                let rule = Rule::of(parameter).unwrap_or_else(|| {
                    annotations.add(annotations::invalid_integral_rule(parameter));
                    Rule::Trapezoidal
                });
                Some(integral(seen, rule))
            }),
            (F::DoubleExponentialSmoothing, _) => {
                for window in windows.filter(|window| !window.is_empty()) {
                    let factors = factors(&self.parameters, window.step)?;
                    if window.len() >= 2 {
                        out.set(window.step, factors.smooth(&samples.values[window.samples()]));
                    }
                }
            }
        }

        Ok(())
    }
}

/// Returns the factors of `double_exponential_smoothing` at a step.
fn factors(parameters: &[ScalarArg], step: usize) -> Result<Factors, FunctionError> {
    Factors::new(parameters[0].at(step), parameters[1].at(step))
}

/// Calls `compute` for each non-empty window and writes its result.
fn each(
    windows: Windows<'_>,
    samples: Samples<'_>,
    out: &mut StepWriter<'_>,
    mut compute: impl FnMut(&Window, Samples<'_>) -> Option<f64>,
) {
    for window in windows.filter(|window| !window.is_empty()) {
        let seen = Samples { ts: &samples.ts[window.samples()], values: &samples.values[window.samples()] };
        if let Some(value) = compute(&window, seen) {
            out.set(window.step, value);
        }
    }
}

#[inline]
fn sum(values: &[f64]) -> f64 {
    let mut sum = KahanSum::default();
    values.iter().for_each(|&value| sum.add(value));
    if sum.sum.is_infinite() { sum.sum } else { sum.value() }
}

fn variance(values: &[f64]) -> f64 {
    let mut variance = Variance::default();
    values.iter().for_each(|&value| variance.add(value));
    variance.value()
}

fn copied<'b>(values: &[f64], buffer: &'b mut Vec<f64>) -> &'b mut [f64] {
    buffer.clear();
    buffer.extend_from_slice(values);
    buffer
}

#[cfg(test)]
mod tests;
