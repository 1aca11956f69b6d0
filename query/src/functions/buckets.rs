//! Functions over classic histograms, in which series that differ only in their `le` label are the cumulative buckets
//! of one histogram.
//!
//! The functions work on the buckets of one group at one step. [`group_key`] and [`upper_bound`] assign series to
//! groups. Conditions that need an annotation are returned as values, because only the caller knows the metric name and
//! the argument.

use std::cmp::Ordering;

use pharos_model::labels::{BUCKET_LABEL, iter_encoded, value_in};
use pharos_model::number::parse_float_checked;

/// Relative difference below which two counts are treated as equal.
const NOISE: f64 = 1e-12;

/// The number of observations at or below an upper bound.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bucket {
    pub upper_bound: f64,
    pub count: f64,
}

/// The buckets whose counts were lower than a previous bucket's and had to be raised.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MonotonicityFix {
    /// Lowest and highest upper bound of a raised bucket.
    pub min_bucket: f64,
    pub max_bucket: f64,
    pub max_diff: f64,
}

/// Sets `key` to the canonical labels of the histogram that a bucket belongs to, which are all labels except `le`.
pub fn group_key(labels: &[u8], key: &mut Vec<u8>) {
    key.clear();
    for label in iter_encoded(labels).filter(|label| label.name != BUCKET_LABEL.as_bytes()) {
        key.extend_from_slice(label.encoded);
    }
}

/// Parses the bound in a bucket's `le` label. Returns the label value as the error if it is not a number or is NaN.
pub fn upper_bound(labels: &[u8]) -> Result<f64, &str> {
    let text = value_in(labels, BUCKET_LABEL).unwrap_or_default();
    parse_float_checked(text).ok().filter(|bound| !bound.is_nan()).ok_or(text)
}

/// Returns the `phi`-quantile, assuming that observations are spread evenly within a bucket, and any monotonicity fix
/// that was applied. Sorts and repairs the buckets in place.
///
/// The result is NaN if there are no observations, no `+Inf` bucket or fewer than two buckets, or if `phi` is NaN. It
/// is infinite if `phi` is not between 0 and 1.
pub fn quantile(phi: f64, buckets: &mut Vec<Bucket>) -> (f64, Option<MonotonicityFix>) {
    if phi.is_nan() {
        return (f64::NAN, None);
    }
    if phi < 0.0 {
        return (f64::NEG_INFINITY, None);
    }
    if phi > 1.0 {
        return (f64::INFINITY, None);
    }

    if !sort_and_merge(buckets) {
        return (f64::NAN, None);
    }
    let raised = make_cumulative(buckets);
    let [.., last_bounded, unbounded] = buckets.as_slice() else { return (f64::NAN, None) };
    if unbounded.count == 0.0 {
        return (f64::NAN, None);
    }

    let rank = phi * unbounded.count;
    let bounded = &buckets[..buckets.len() - 1];
    // Find the first bucket that reaches the rank. A NaN count never reaches it.
    let at = bounded.partition_point(|bucket| bucket.count.partial_cmp(&rank).is_none_or(Ordering::is_lt));
    let value = match at {
        at if at == bounded.len() => last_bounded.upper_bound,
        // The first bucket is assumed to start at zero if its bound is positive. Otherwise its lower bound is unknown.
        0 if bounded[0].upper_bound <= 0.0 => bounded[0].upper_bound,
        0 => bounded[0].upper_bound * (rank / bounded[0].count),
        at => {
            let below = bounded[at - 1];
            let bucket = bounded[at];
            let share = (rank - below.count) / (bucket.count - below.count);
            below.upper_bound + (bucket.upper_bound - below.upper_bound) * share
        }
    };

    (value, raised)
}

/// Returns the fraction of observations between two values, assuming that they are spread evenly within a bucket. Sorts
/// the buckets in place.
///
/// The result is NaN if there are no observations or no `+Inf` bucket, or if either value is NaN. It is 0 if the values
/// are in the wrong order.
pub fn fraction(lower: f64, upper: f64, buckets: &mut Vec<Bucket>) -> f64 {
    if !sort_and_merge(buckets) {
        return f64::NAN;
    }
    let count = buckets.last().map_or(0.0, |last| last.count);
    if count == 0.0 || lower.is_nan() || upper.is_nan() {
        return f64::NAN;
    }
    if lower >= upper {
        return 0.0;
    }
    (rank_of(upper, buckets, count) - rank_of(lower, buckets, count)) / count
}

/// Returns the estimated number of observations below a value.
fn rank_of(value: f64, buckets: &[Bucket], count: f64) -> f64 {
    let mut below =
        Bucket { upper_bound: if buckets[0].upper_bound <= 0.0 { f64::NEG_INFINITY } else { 0.0 }, count: 0.0 };
    for &bucket in buckets {
        let rank = if below.upper_bound >= value {
            below.count
        } else if bucket.upper_bound <= value {
            below = bucket;
            continue;
        } else if below.upper_bound == f64::NEG_INFINITY {
            bucket.count
        } else {
            let width = bucket.upper_bound - below.upper_bound;
            below.count + (bucket.count - below.count) * (value - below.upper_bound) / width
        };
        return if rank > count { count } else { rank };
    }
    count
}

/// Sorts the buckets by bound and merges those with equal bounds. Returns whether the last bound is `+Inf`.
fn sort_and_merge(buckets: &mut Vec<Bucket>) -> bool {
    buckets.sort_by(|a, b| a.upper_bound.total_cmp(&b.upper_bound));
    buckets.dedup_by(|next, kept| {
        let same = next.upper_bound == kept.upper_bound;
        if same {
            kept.count += next.count;
        }
        same
    });
    buckets.last().is_some_and(|last| last.upper_bound == f64::INFINITY)
}

/// Makes the counts monotonic. Counts that differ only by rounding noise, in either direction, are made equal, and
/// counts below an earlier count are raised.
fn make_cumulative(buckets: &mut [Bucket]) -> Option<MonotonicityFix> {
    let mut raised: Option<MonotonicityFix> = None;
    let mut highest = buckets.first()?.count;
    for bucket in &mut buckets[1..] {
        if bucket.count == highest {
            continue;
        }

        if is_noise(highest, bucket.count) {
            bucket.count = highest;
        } else if bucket.count < highest {
            let bound = bucket.upper_bound;
            let diff = highest - bucket.count;
            let sum = raised.get_or_insert(MonotonicityFix { min_bucket: bound, max_bucket: bound, max_diff: 0.0 });
            sum.min_bucket = sum.min_bucket.min(bound);
            sum.max_bucket = sum.max_bucket.max(bound);
            sum.max_diff = sum.max_diff.max(diff);
            bucket.count = highest;
        } else {
            highest = bucket.count;
        }
    }

    raised
}

/// Returns whether two different counts differ only by rounding noise.
fn is_noise(a: f64, b: f64) -> bool {
    if a.is_nan() && b.is_nan() {
        return true;
    }
    let sum = a.abs() + b.abs();
    let diff = (a - b).abs();
    if a == 0.0 || b == 0.0 || sum < f64::MIN_POSITIVE {
        return diff < NOISE * f64::MIN_POSITIVE;
    }
    diff / sum.min(f64::MAX) < NOISE
}

#[cfg(test)]
mod tests;
