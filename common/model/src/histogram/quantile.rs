//! Quantiles of native histograms.

use super::disjoint::Spread;
use super::{Bucket, FloatHistogram};

/// A quantile, and the effect of NaN observations on it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quantile {
    pub value: f64,
    /// The effect of NaN observations, which the caller reports as an info annotation.
    pub nan_effect: Option<NanEffect>,
}

/// The effect that NaN observations, which are in no bucket, had on a quantile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NanEffect {
    /// The quantile falls among the NaN observations, so it is NaN.
    ResultIsNan,
    /// The NaN observations rank above all others, so the quantile is higher than it would be without them.
    SkewedHigher,
}

impl From<f64> for Quantile {
    fn from(value: f64) -> Self {
        Self { value, nan_effect: None }
    }
}

impl FloatHistogram {
    /// Returns the `q`-quantile, like Prometheus' `HistogramQuantile`. The result is -Inf if `q` is below 0, +Inf if it
    /// is above 1, and NaN if it is NaN or there are no observations. Observations are assumed to be uniformly
    /// distributed within a bucket, on a logarithmic scale in exponential buckets. The zero bucket is clipped at zero
    /// if only one side has buckets.
    pub fn quantile(&self, q: f64) -> Quantile {
        if q < 0.0 {
            return f64::NEG_INFINITY.into();
        }
        if q > 1.0 {
            return f64::INFINITY.into();
        }
        if self.count == 0.0 || q.is_nan() {
            return f64::NAN.into();
        }

        // Search from the nearer end to reduce rounding errors. NaN observations rank at the upper end, so always
        // search from below if there may be any.
        let has_nan = self.sum.is_nan();
        let from_below = has_nan || q < 0.5;
        let rank = (if from_below { q } else { 1.0 - q }) * self.count;
        let mut buckets = self.disjoint_buckets();
        let (bucket, count) = if from_below { reach(rank, &mut buckets) } else { reach(rank, buckets.by_ref().rev()) };

        let bucket = match self.bounded(bucket) {
            Ok(bucket) => bucket,
            Err(value) => return value.into(),
        };

        let count = if count > self.count { self.count } else { count };
        if count < rank {
            if has_nan {
                return Quantile { value: f64::NAN, nan_effect: Some(NanEffect::ResultIsNan) };
            }
            // The total count is inconsistent with the buckets.
            return bucket.upper.into();
        }

        let rank_in_bucket = if from_below { rank - (count - bucket.count) } else { count - rank };
        if has_nan {
            // NaN observations are in the total count but in no bucket, which skews the quantile upwards. The sum is
            // also NaN if both +Inf and -Inf were observed, so compare the counts to see whether there really are any.
            let total = count + buckets.map(|bucket| bucket.count).sum::<f64>();
            let nan_effect = (total < self.count).then_some(NanEffect::SkewedHigher);
            return Quantile { value: self.within(bucket, rank_in_bucket), nan_effect };
        }
        self.within(bucket, rank_in_bucket).into()
    }

    /// Returns the bucket with bounds that allow interpolation. If interpolation is impossible, returns the quantile
    /// itself as `Err`: only the inner bound of an outermost custom bucket is known.
    fn bounded(&self, bucket: Bucket) -> Result<Bucket, f64> {
        if !self.uses_custom_buckets() {
            let is_around_zero = bucket.lower < 0.0 && bucket.upper > 0.0;
            return Ok(if is_around_zero { self.clipped_at_zero(bucket) } else { bucket });
        }
        if bucket.lower == f64::NEG_INFINITY {
            return if bucket.upper <= 0.0 { Err(bucket.upper) } else { Ok(Bucket { lower: 0.0, ..bucket }) };
        }
        if bucket.upper == f64::INFINITY { Err(bucket.lower) } else { Ok(bucket) }
    }

    /// Returns the interpolated value that has `rank` of the bucket's observations at or below it.
    fn within(&self, bucket: Bucket, rank: f64) -> f64 {
        let fraction = rank / bucket.count;
        if self.spread_over(&bucket) == Spread::Linear {
            return bucket.lower + (bucket.upper - bucket.lower) * fraction;
        }
        let lower = bucket.lower.abs().log2();
        let upper = bucket.upper.abs().log2();
        if bucket.lower > 0.0 {
            (lower + (upper - lower) * fraction).exp2()
        } else {
            -(upper + (lower - upper) * (1.0 - fraction)).exp2()
        }
    }

    pub(super) fn spread_over(&self, bucket: &Bucket) -> Spread {
        let is_zero_bucket = bucket.lower <= 0.0 && bucket.upper >= 0.0;
        if self.uses_custom_buckets() || is_zero_bucket { Spread::Linear } else { Spread::Logarithmic }
    }
}

/// Returns the first non-empty bucket at which the cumulative count reaches `rank`, or else the last bucket, together
/// with the cumulative count that includes it.
fn reach(rank: f64, buckets: impl Iterator<Item = Bucket>) -> (Bucket, f64) {
    let mut last = Bucket { lower: 0.0, upper: 0.0, lower_inclusive: false, upper_inclusive: false, count: 0.0 };
    let mut count = 0.0;
    for bucket in buckets {
        last = bucket;
        count += bucket.count;
        if bucket.count != 0.0 && count >= rank {
            break;
        }
    }
    (last, count)
}

#[cfg(test)]
mod tests;
