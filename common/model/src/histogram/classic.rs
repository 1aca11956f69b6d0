//! Converts classic histograms, which have one series per bucket, into native histograms with custom buckets.
//!
//! A [`ClassicHistogram`] collects the values of the series at one timestamp. The caller determines which series belong
//! together, and [`ClassicPart`] identifies each series by its name.

use super::{CUSTOM_BUCKETS_SCHEMA, FloatHistogram, Span};

/// The maximum run of empty buckets that is stored between non-empty buckets. Prometheus keeps such runs if all counts
/// are integers.
const EMPTY_BUCKETS_KEPT: u32 = 2;
/// Floats at or above this value may look like integers only because they have no precision left for a fraction.
const WHOLE_BELOW: f64 = 9_223_372_036_854_775_808.0;

/// The role of a series in a classic histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClassicPart {
    /// `_bucket`: observations up to the bound in the label `le`.
    Bucket,
    /// `_sum`: the sum of all observations.
    Sum,
    /// `_count`: the number of all observations.
    Count,
}

impl ClassicPart {
    /// Returns the part that a metric name denotes, and the base name of the histogram. `_created` is not a part.
    pub fn of_name(name: &str) -> Option<(Self, &str)> {
        [("_bucket", Self::Bucket), ("_sum", Self::Sum), ("_count", Self::Count)]
            .into_iter()
            .find_map(|(suffix, part)| Some((part, name.strip_suffix(suffix)?)))
    }
}

/// The reason why classic series do not form a valid histogram.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum ClassicError {
    #[error("bucket bound is NaN")]
    NanBound,
    #[error("bucket up to {le} has the negative count {count}")]
    NegativeBucket { le: f64, count: f64 },
    #[error("count of all observations is negative: {0}")]
    NegativeCount(f64),
    #[error("bucket up to {le} counts {count}, which is not cumulative with its neighbours")]
    NotCumulative { le: f64, count: f64 },
    #[error("count of all observations is {count}, but the bucket up to {le} counts {in_bucket}")]
    CountMismatch { count: f64, le: f64, in_bucket: f64 },
}

/// A builder that collects the values of one classic histogram at one timestamp, in any order. It corresponds to
/// Prometheus' `convertnhcb.TempHistogram`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClassicHistogram {
    /// The buckets, sorted by ascending bound.
    buckets: Vec<CumulativeBucket>,
    count: Option<f64>,
    sum: f64,
    /// The first error. No values are accepted after it.
    error: Option<ClassicError>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct CumulativeBucket {
    le: f64,
    count: f64,
}

impl ClassicHistogram {
    /// Sets the cumulative count up to `le`. A second count for the same bound is ignored. Errors are sticky.
    pub fn set_bucket(&mut self, le: f64, count: f64) -> Result<(), ClassicError> {
        self.without_error()?;
        let at = self.buckets.partition_point(|bucket| bucket.le < le);
        let before = at.checked_sub(1).and_then(|before| self.buckets.get(before).copied());
        let after = self.buckets.get(at).copied();

        if le.is_nan() {
            return self.fail(ClassicError::NanBound);
        }
        if count < 0.0 {
            return self.fail(ClassicError::NegativeBucket { le, count });
        }
        if after.is_some_and(|after| after.le == le) {
            return Ok(());
        }
        if before.is_some_and(|before| count < before.count) || after.is_some_and(|after| count > after.count) {
            return self.fail(ClassicError::NotCumulative { le, count });
        }

        self.buckets.insert(at, CumulativeBucket { le, count });
        Ok(())
    }

    /// Sets the total number of observations. Errors are sticky.
    pub fn set_count(&mut self, count: f64) -> Result<(), ClassicError> {
        self.without_error()?;
        if count < 0.0 {
            return self.fail(ClassicError::NegativeCount(count));
        }
        self.count = Some(count);
        Ok(())
    }

    /// Sets the sum of all observations.
    pub fn set_sum(&mut self, sum: f64) -> Result<(), ClassicError> {
        self.without_error()?;
        self.sum = sum;
        Ok(())
    }

    fn without_error(&self) -> Result<(), ClassicError> {
        self.error.map_or(Ok(()), Err)
    }

    fn fail(&mut self, error: ClassicError) -> Result<(), ClassicError> {
        self.error = Some(error);
        Err(error)
    }

    /// Builds the native histogram, with an unknown counter reset hint. A missing total count is taken from the last
    /// bucket, and a missing `+Inf` bucket from the total count. Fails with the first error of the setters, or if the
    /// total count differs from that of the `+Inf` bucket.
    pub fn to_native(&self) -> Result<FloatHistogram, ClassicError> {
        self.without_error()?;
        let last = self.buckets.last().copied();
        let count = self.count.or(last.map(|last| last.count)).unwrap_or_default();
        let all = last.filter(|last| last.le == f64::INFINITY).unwrap_or(CumulativeBucket { le: f64::INFINITY, count });
        // A NaN count always fails this check.
        if count != all.count {
            return Err(ClassicError::CountMismatch { count, le: all.le, in_bucket: all.count });
        }

        let bounded = &self.buckets[..self.buckets.partition_point(|bucket| bucket.le < f64::INFINITY)];
        let mut before = 0.0;
        let counts =
            bounded.iter().chain([&all]).map(|bucket| bucket.count - std::mem::replace(&mut before, bucket.count));
        let mut native = FloatHistogram {
            schema: CUSTOM_BUCKETS_SCHEMA,
            count,
            sum: self.sum,
            positive_spans: vec![Span { offset: 0, length: bounded.len() as u32 + 1 }],
            positive_buckets: counts.collect(),
            custom_values: bounded.iter().map(|bucket| bucket.le).collect(),
            ..FloatHistogram::default()
        };

        let is_whole = is_whole(count) && self.buckets.iter().all(|bucket| is_whole(bucket.count));
        native.compact_keeping(if is_whole { EMPTY_BUCKETS_KEPT } else { 0 });
        Ok(native)
    }
}

fn is_whole(count: f64) -> bool {
    count.fract() == 0.0 && count < WHOLE_BELOW
}

#[cfg(test)]
mod tests;
