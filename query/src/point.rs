//! The value type of functions and query results: a float or a native histogram.

use std::sync::Arc;

use pharos_model::FloatHistogram;

/// The value of a series at one time.
#[derive(Clone, Debug)]
pub enum Point {
    Float(f64),
    Histogram(Arc<FloatHistogram>),
}

/// Compares floats by their bits, so that NaNs can be equal.
impl PartialEq for Point {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Float(a), Self::Float(b)) => a.to_bits() == b.to_bits(),
            (Self::Histogram(a), Self::Histogram(b)) => a == b,
            _ => false,
        }
    }
}

impl From<f64> for Point {
    fn from(value: f64) -> Self {
        Self::Float(value)
    }
}

impl From<FloatHistogram> for Point {
    fn from(histogram: FloatHistogram) -> Self {
        Self::Histogram(Arc::new(histogram))
    }
}

impl From<Arc<FloatHistogram>> for Point {
    fn from(histogram: Arc<FloatHistogram>) -> Self {
        Self::Histogram(histogram)
    }
}
