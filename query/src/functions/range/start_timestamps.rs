//! Counter functions over samples with start timestamps. A start timestamp after the previous sample is a reset,
//! regardless of the values.
//!
//! Windows are evaluated one at a time, because few series have start timestamps. An unknown start timestamp is 0.

use pharos_model::TimestampMs;

use super::windows::{Window, Windows};
use crate::functions::annotations;
use crate::functions::extrapolation::Extrapolation;
use crate::functions::grid::{Samples, StepWriter};
use crate::functions::histogram::Report;
use crate::functions::start_resets::{Started, is_start_overlap, is_start_reset};

/// A series of floats with one start timestamp per sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct SamplesWithStart<'a> {
    pub(super) samples: Samples<'a>,
    pub(super) start_ts: &'a [TimestampMs],
}

impl SamplesWithStart<'_> {
    fn at(&self, i: usize) -> Started {
        (self.start_ts[i], self.samples.ts[i])
    }

    /// Returns the start timestamp of sample `at` if it begins a new counter, or `None` if it continues the previous
    /// one.
    pub(super) fn beginning(&self, at: usize) -> Option<TimestampMs> {
        let (start, ts) = self.at(at);
        let is_own = if at == 0 { start != 0 && start < ts } else { is_start_reset(self.at(at - 1), (start, ts)) };
        is_own.then_some(start)
    }

    fn is_reset(&self, at: usize) -> bool {
        self.samples.values[at] < self.samples.values[at - 1] || is_start_reset(self.at(at - 1), self.at(at))
    }
}

/// Evaluates `rate` if `per_secs` is set, and otherwise `increase`.
pub(super) fn extrapolated(
    windows: Windows<'_>,
    series: SamplesWithStart<'_>,
    left_out: &[i64],
    per_secs: Option<f64>,
    report: &mut Report<'_>,
    out: &mut StepWriter<'_>,
) {
    for window in windows.filter(|window| !window.is_empty()) {
        if let Some(increase) = increase(&window, series, left_out) {
            out.set(window.step, per_secs.map_or(increase, |secs| increase / secs));
        }
        if (window.first + 1..window.end).any(|at| is_start_overlap(series.at(at - 1), series.start_ts[at])) {
            report.annotations.add(annotations::overlapping_start(report.metric_name));
        }
    }
}

fn increase(window: &Window, series: SamplesWithStart<'_>, left_out: &[i64]) -> Option<f64> {
    let first = window.first;
    let last = window.end - 1;
    let Samples { ts, values } = series.samples;
    let lost: f64 = (first + 1..=last).filter(|at| series.is_reset(*at)).fold(0.0, |sum, at| sum + values[at - 1]);
    let increase = values[last] - values[first] + lost;
    let omitted: i64 = left_out.get(first + 1..window.end).unwrap_or_default().iter().sum();

    let extrapolation = Extrapolation {
        to_start: (ts[first] - window.start_ms) as f64 / 1000.0,
        to_end: (window.end_ms - ts[last]) as f64 / 1000.0,
        sampled: (ts[last] - ts[first]) as f64 / 1000.0,
        gaps: (last - first) as f64 + omitted as f64,
    };

    let start = series.start_ts[first];
    if start != 0 && window.start_ms < start && start < ts[first] {
        let factor = extrapolation.begin_at((ts[last] - start) as f64 / 1000.0);
        return Some((increase + values[first]) * factor);
    }

    if first == last {
        return None;
    }
    let to_zero = (increase > 0.0 && values[first] >= 0.0).then(|| extrapolation.sampled * (values[first] / increase));
    Some(increase * extrapolation.factor(to_zero))
}

pub(super) fn irate(windows: Windows<'_>, series: SamplesWithStart<'_>, out: &mut StepWriter<'_>) {
    for window in windows.filter(|window| window.len() >= 2) {
        let last = window.end - 1;
        let Samples { ts, values } = series.samples;
        let increase = if series.is_reset(last) { values[last] } else { values[last] - values[last - 1] };
        out.set(window.step, increase / ((ts[last] - ts[last - 1]) as f64 / 1000.0));
    }
}

/// Fills `counts` with the number of resets up to each sample.
pub(super) fn count_resets(series: SamplesWithStart<'_>, counts: &mut Vec<u32>) {
    counts.clear();
    let mut seen = 0;
    counts.extend((0..series.start_ts.len()).map(|at| {
        seen += u32::from(at > 0 && series.is_reset(at));
        seen
    }));
}
