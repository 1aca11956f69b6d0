//! What queries return to rules, and rules write.

use std::sync::Arc;

use crate::{FloatHistogram, LabelSet};

/// An element of an instant vector.
#[derive(Clone, Debug, PartialEq)]
pub struct Element {
    pub labels: LabelSet,
    pub point: Point,
}

#[derive(Clone, Debug)]
pub enum Point {
    Float(f64),
    Histogram(Arc<FloatHistogram>),
}

/// Floats by their bits, so that NaNs compare.
impl PartialEq for Point {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Float(one), Self::Float(other)) => one.to_bits() == other.to_bits(),
            (Self::Histogram(one), Self::Histogram(other)) => one == other,
            _ => false,
        }
    }
}

impl Point {
    /// A histogram counts as nothing here, as in Prometheus.
    pub fn float(&self) -> f64 {
        match self {
            Self::Float(value) => *value,
            Self::Histogram(_) => 0.0,
        }
    }
}
