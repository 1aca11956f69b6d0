//! Series descriptions, the notation for samples in test scripts and rule tests: `up{job="a"} 1 _ 1x3 0+10x4 stale
//! {{schema:0 sum:5 count:4 buckets:[1 2 1]}}`.

pub(crate) mod histogram;

use std::sync::Arc;

use pharos_model::{FloatHistogram, LabelSet};

/// The maximum number of values in one description, after repetitions are expanded. It is 19 years of minutes.
pub const SEQUENCE_VALUES_MAX: usize = 10_000_000;

/// One series and its values, one for each interval.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesDescription {
    pub labels: LabelSet,
    pub values: Vec<SequenceValue>,
}

/// The value at one interval.
#[derive(Clone, Debug)]
pub enum SequenceValue {
    /// `_`: no sample.
    Omitted,
    /// A float sample. `stale` is parsed as the staleness marker.
    Float(f64),
    Histogram {
        histogram: Arc<FloatHistogram>,
        /// Whether the counter reset hint was written explicitly, in which case an expectation must check it.
        hint_given: bool,
    },
}

/// Compares floats by their bits, so that NaN equals itself.
impl PartialEq for SequenceValue {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Omitted, Self::Omitted) => true,
            (Self::Float(a), Self::Float(b)) => a.to_bits() == b.to_bits(),
            (
                Self::Histogram { histogram: a, hint_given: a_given },
                Self::Histogram { histogram: b, hint_given: b_given },
            ) => a == b && a_given == b_given,
            _ => false,
        }
    }
}
