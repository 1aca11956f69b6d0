//! `double_exponential_smoothing`, an exponentially weighted average of the values and of their trend.

use crate::functions::error::FunctionError;

/// The smoothing and trend factors, validated to be between 0 and 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct Factors {
    smoothing: f64,
    trend: f64,
}

impl Factors {
    pub(super) fn new(smoothing: f64, trend: f64) -> Result<Self, FunctionError> {
        // A NaN factor is accepted, as in Prometheus, because both comparisons are false for it.
        if smoothing <= 0.0 || smoothing >= 1.0 {
            return Err(FunctionError::SmoothingFactor(smoothing));
        }
        if trend <= 0.0 || trend >= 1.0 {
            return Err(FunctionError::TrendFactor(trend));
        }
        Ok(Self { smoothing, trend })
    }

    /// Returns the smoothed last value. Requires at least two values.
    pub(super) fn smooth(self, values: &[f64]) -> f64 {
        let mut before = 0.0;
        let mut smoothed = values[0];
        let mut trend = values[1] - values[0];
        for (at, &value) in values.iter().enumerate().skip(1) {
            if at > 1 {
                trend = self.trend * (smoothed - before) + (1.0 - self.trend) * trend;
            }
            let next = self.smoothing * value + (1.0 - self.smoothing) * (smoothed + trend);
            (before, smoothed) = (smoothed, next);
        }
        smoothed
    }
}
