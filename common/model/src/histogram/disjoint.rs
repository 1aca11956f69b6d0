//! Iterates over buckets in ascending order, clipped so that none overlaps the zero bucket.

use super::{Bucket, FloatHistogram, Side};

impl FloatHistogram {
    /// Returns all present buckets, including empty ones, in ascending order. The zero bucket is included if its count
    /// is positive. Unlike in [`Self::buckets`], a bucket that overlaps the zero bucket is clipped at the zero
    /// threshold. Quantiles and the HTTP API use this view (Prometheus' `AllBucketIterator`).
    pub fn disjoint_buckets(&self) -> impl DoubleEndedIterator<Item = Bucket> {
        let collect = |side| self.side(side).map(|bucket| self.outside_zero_bucket(bucket)).collect::<Vec<_>>();
        let zero = self.zero_bucket().filter(|bucket| bucket.count > 0.0);
        collect(Side::Negative).into_iter().rev().chain(zero).chain(collect(Side::Positive))
    }

    fn outside_zero_bucket(&self, bucket: Bucket) -> Bucket {
        let threshold = self.zero_threshold;
        if bucket.upper < 0.0 && bucket.upper > -threshold {
            Bucket { upper: -threshold, ..bucket }
        } else if bucket.lower > 0.0 && bucket.lower < threshold {
            Bucket { lower: threshold, ..bucket }
        } else {
            bucket
        }
    }

    /// Clips a bucket that spans zero at zero if the histogram has buckets on only one side, because the other side can
    /// then have no observations.
    pub(super) fn clipped_at_zero(&self, bucket: Bucket) -> Bucket {
        match (self.negative_buckets.is_empty(), self.positive_buckets.is_empty()) {
            (true, false) => Bucket { lower: 0.0, ..bucket },
            (false, true) => Bucket { upper: 0.0, ..bucket },
            _ => bucket,
        }
    }
}

impl Bucket {
    /// Returns the HTTP API's code for which bounds are inclusive: 0 for the upper, 1 for the lower, 2 for neither and
    /// 3 for both. The API omits empty buckets.
    pub fn boundary_rule(&self) -> u8 {
        match (self.lower_inclusive, self.upper_inclusive) {
            (false, true) => 0,
            (true, false) => 1,
            (false, false) => 2,
            (true, true) => 3,
        }
    }

    /// Returns the fraction of the bucket's observations that are at or below `at`. The bounds must be finite, and `at`
    /// must be between them. Observations are assumed to be uniformly distributed, on a logarithmic scale in an
    /// exponential bucket (`Spread::Logarithmic`).
    pub(super) fn fraction_below(&self, at: f64, spread: Spread) -> f64 {
        if spread == Spread::Linear {
            return (at - self.lower) / (self.upper - self.lower);
        }
        let [lower, upper, log] = [self.lower, self.upper, at].map(|bound| bound.abs().log2());
        if at > 0.0 { (log - lower) / (upper - lower) } else { 1.0 - (log - upper) / (lower - upper) }
    }
}

/// The assumed distribution of observations within a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spread {
    /// Uniform, for custom buckets and the zero bucket.
    Linear,
    /// Uniform on a logarithmic scale, for exponential buckets. This matches how a finer schema would divide the
    /// bucket.
    Logarithmic,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::histogram::fixtures::{custom, exponential};

    fn bounds(histogram: &FloatHistogram) -> Vec<(f64, f64, u8, f64)> {
        let bounds = |b: Bucket| (b.lower, b.upper, b.boundary_rule(), b.count);
        let ascending: Vec<_> = histogram.disjoint_buckets().map(bounds).collect();
        let mut descending: Vec<_> = histogram.disjoint_buckets().rev().map(bounds).collect();
        descending.reverse();
        assert_eq!(ascending, descending);
        ascending
    }

    #[test]
    fn buckets_that_overlap_the_zero_bucket_are_clipped() {
        let histogram =
            exponential(0, &[(0, &[1.0, 0.0])]).with_negative(&[(0, &[2.0]), (1, &[3.0])]).with_zero(0.75, 4.0);
        assert_eq!(
            bounds(&histogram),
            [
                (-4.0, -2.0, 1, 3.0),
                (-1.0, -0.75, 1, 2.0),
                (-0.75, 0.75, 3, 4.0),
                (0.75, 1.0, 0, 1.0),
                (1.0, 2.0, 0, 0.0)
            ]
        );
        // An empty zero bucket is not returned, but it still clips the buckets that overlap it.
        let histogram = exponential(0, &[(0, &[1.0])]).with_zero(0.75, 0.0);
        assert_eq!(bounds(&histogram), [(0.75, 1.0, 0, 1.0)]);
    }

    #[test]
    fn custom_buckets_have_closed_ends() {
        let below = f64::NEG_INFINITY;
        let above = f64::INFINITY;
        assert_eq!(bounds(&custom(&[5.0], &[1.0, 2.0])), [(below, 5.0, 3, 1.0), (5.0, above, 0, 2.0)]);
    }
}
