//! `deriv` and `predict_linear`, which fit a line to the samples of a window.

use pharos_model::TimestampMs;

use crate::functions::grid::Samples;
use crate::functions::kahan::KahanSum;

/// A line, given by its slope per second and its value at `origin_ms`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Line {
    pub(super) slope: f64,
    pub(super) intercept: f64,
}

/// Fits a line to at least two samples by least squares. Equal samples give an exactly flat line.
pub(super) fn fit(samples: Samples<'_>, origin_ms: TimestampMs) -> Line {
    let mut sum_x = KahanSum::default();
    let mut sum_y = KahanSum::default();
    let mut sum_xy = KahanSum::default();
    let mut sum_xx = KahanSum::default();

    let flat = samples.values[0];
    // Skip the first value, because a lone NaN would not equal itself.
    if samples.values[1..].iter().all(|&y| y == flat) {
        return if flat.is_infinite() {
            Line { slope: f64::NAN, intercept: f64::NAN }
        } else {
            Line { slope: 0.0, intercept: flat }
        };
    }

    for (&ts, &y) in samples.ts.iter().zip(samples.values) {
        let x = (ts - origin_ms) as f64 / 1e3;
        sum_x.add(x);
        sum_y.add(y);
        sum_xy.add(x * y);
        sum_xx.add(x * x);
    }

    let n = samples.values.len() as f64;
    let sum_x = sum_x.value();
    let sum_y = sum_y.value();
    let covariance = sum_xy.value() - sum_x * sum_y / n;
    let variance = sum_xx.value() - sum_x * sum_x / n;
    let slope = covariance / variance;
    Line { slope, intercept: sum_y / n - slope * sum_x / n }
}
