//! The mean and variance of the observations in a histogram.

use super::count::Compensated;
use super::{Bucket, FloatHistogram};

impl FloatHistogram {
    /// Returns the mean of all observations, or NaN if there are none.
    pub fn average(&self) -> f64 {
        self.sum / self.count
    }

    /// Returns the population variance, like Prometheus' `histogram_stdvar`. Each bucket is represented by one value:
    /// the geometric mean of its bounds, their arithmetic mean for a custom bucket, or 0 for the zero bucket.
    pub fn variance(&self) -> f64 {
        let mean = self.average();
        let squares = self.disjoint_buckets().filter(|bucket| bucket.count != 0.0).map(|bucket| {
            let delta = self.middle(bucket) - mean;
            bucket.count * delta * delta
        });
        let sum = squares.fold(Compensated::default(), Compensated::plus_float);
        (sum.value + sum.lost) / self.count
    }

    /// Returns the square root of [`Self::variance`].
    pub fn standard_deviation(&self) -> f64 {
        self.variance().sqrt()
    }

    fn middle(&self, bucket: Bucket) -> f64 {
        let Bucket { lower, upper, .. } = bucket;
        if self.uses_custom_buckets() {
            return (upper + lower) / 2.0;
        }
        if lower <= 0.0 && upper >= 0.0 {
            return 0.0;
        }
        (upper * lower).sqrt().copysign(upper)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::histogram::fixtures::{custom, exponential};

    fn near(value: f64, expected: f64) {
        assert!((value - expected).abs() < 1e-9 * expected, "{value}, not {expected}");
    }

    #[test]
    fn spread_is_that_of_upstreams_scripts() {
        // The observations are 1, 2, 3 and 4.
        let histogram = exponential(2, &[(0, &[1.0]), (3, &[1.0]), (2, &[1.0, 1.0])]).with_sum(10.0);
        near(histogram.standard_deviation(), 1.0787993180043811);
        near(histogram.variance(), 1.163807968526718);
        near(histogram.average(), 2.5);
    }

    #[test]
    fn the_zero_bucket_is_at_zero_and_negative_buckets_below() {
        // There is one observation at 0, and one at the geometric mean of each of (1,4] and [-4,-1), which is 2 and -2.
        let histogram = exponential(-1, &[(1, &[1.0])]).with_negative(&[(1, &[1.0])]).with_zero(0.1, 1.0);
        near(histogram.variance(), 8.0 / 3.0);
    }

    #[test]
    fn custom_buckets_lie_in_their_middle() {
        near(custom(&[0.0, 4.0], &[0.0, 2.0]).with_sum(2.0).variance(), 1.0);
        assert!(custom(&[0.0], &[1.0]).variance().is_infinite());
    }

    #[test]
    fn without_observations_there_is_no_mean() {
        assert!(FloatHistogram::default().average().is_nan());
        assert!(FloatHistogram::default().variance().is_nan());
    }
}
