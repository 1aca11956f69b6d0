//! Histogram equality, for PromQL's `==` and for the expectations in test scripts.

use super::FloatHistogram;
use super::spans::spans_match;
use crate::sample::almost_equal;

impl FloatHistogram {
    /// Returns whether both histograms hold the same data, like Prometheus' `FloatHistogram.Equals`. The layouts must
    /// match, including empty buckets. The counts and the sum are compared bitwise, so that NaNs can be equal. The hint
    /// is ignored. PromQL's `==`, `!=` and `changes` use this on compacted histograms.
    pub fn has_same_data(&self, other: &Self) -> bool {
        self.matches(other, |a, b| a.to_bits() == b.to_bits())
    }

    /// Returns whether both histograms are equal after compaction, allowing counts and sums to differ by less than
    /// `epsilon` times the sum of their magnitudes. The caller compares the hints, because an expectation need not
    /// specify one. This corresponds to `compareNativeHistogram` in Prometheus' script runner.
    pub fn almost_equals(&self, other: &Self, epsilon: f64) -> bool {
        let [a, b] = [self, other].map(|histogram| {
            let mut compact = histogram.clone();
            compact.compact();
            compact
        });
        a.matches(&b, |a, b| almost_equal(a, b, epsilon))
    }

    fn matches(&self, other: &Self, equal: impl Fn(f64, f64) -> bool) -> bool {
        let all_equal = |a: &[f64], b: &[f64]| a.len() == b.len() && a.iter().zip(b).all(|(a, b)| equal(*a, *b));
        self.schema == other.schema
            && equal(self.count, other.count)
            && equal(self.sum, other.sum)
            && (!self.uses_custom_buckets() || self.custom_values == other.custom_values)
            && self.zero_threshold == other.zero_threshold
            && equal(self.zero_count, other.zero_count)
            && spans_match(&self.negative_spans, &other.negative_spans)
            && all_equal(&self.negative_buckets, &other.negative_buckets)
            && spans_match(&self.positive_spans, &other.positive_spans)
            && all_equal(&self.positive_buckets, &other.positive_buckets)
    }
}

#[cfg(test)]
mod tests {
    use crate::histogram::CounterResetHint;
    use crate::histogram::fixtures::{custom, exponential};
    use crate::sample::stale_nan;

    #[test]
    fn data_is_equal_by_its_bits_and_layout() {
        let histogram = exponential(0, &[(1, &[1.0]), (1, &[2.0])]).with_sum(f64::NAN);
        assert!(histogram.has_same_data(&histogram.clone().with_hint(CounterResetHint::Gauge)));
        assert!(!histogram.has_same_data(&histogram.clone().with_sum(stale_nan())));
        assert!(histogram.has_same_data(&exponential(0, &[(1, &[1.0]), (0, &[]), (1, &[2.0])]).with_sum(f64::NAN)));
        // An empty bucket changes the layout, and so does splitting a span in two.
        assert!(!histogram.has_same_data(&exponential(0, &[(1, &[1.0, 0.0, 2.0])]).with_sum(f64::NAN)));
        assert!(!exponential(0, &[(1, &[1.0, 2.0])]).has_same_data(&exponential(0, &[(1, &[1.0]), (0, &[2.0])])));
        assert!(!custom(&[1.0], &[1.0]).has_same_data(&custom(&[2.0], &[1.0])));
    }

    #[test]
    fn expectations_are_compared_when_compact_and_within_epsilon() {
        let histogram = exponential(0, &[(1, &[1.0]), (1, &[2.0])]).with_sum(f64::NAN);
        let loose = exponential(0, &[(0, &[0.0, 1.0 + 1e-7, 0.0, 2.0])]).with_sum(stale_nan());
        assert!(!histogram.almost_equals(&loose, 1e-6));
        assert!(histogram.almost_equals(&loose.clone().with_sum(-f64::NAN), 1e-6));
        assert!(!histogram.almost_equals(&loose.with_sum(f64::NAN), 1e-8));
        assert!(!histogram.almost_equals(&histogram.clone().with_zero(1e-9, 0.0), 1e-6));
    }
}
