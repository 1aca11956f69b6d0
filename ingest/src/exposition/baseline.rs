//! Gives a cumulative series without a start timestamp one of its own (`st-synthesis`). The series then counts from its
//! first sample, which is not stored.

use pharos_model::{FloatHistogram, TimestampMs};

/// The value of a cumulative series.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Total {
    Float(f64),
    Histogram(Box<FloatHistogram>),
}

/// What a series had counted when it was first seen.
#[derive(Clone, Debug)]
pub(crate) struct Baseline {
    pub start_ms: TimestampMs,
    /// `None` after a reset, from which the series counts by itself.
    first: Option<Total>,
    last: Total,
}

impl Baseline {
    pub(crate) fn new(first: Total, ts: TimestampMs) -> Self {
        Self { start_ms: ts, first: Some(first.clone()), last: first }
    }

    /// Returns the baseline after another sample, and what the series has counted since its start.
    pub(crate) fn after(&self, total: Total, ts: TimestampMs) -> (Self, Total) {
        let counted = match &self.first {
            _ if total.is_reset_after(&self.last) => None,
            Some(first) => total.without(first),
            None => Some(total.clone()),
        };
        match counted {
            Some(counted) => (Self { start_ms: self.start_ms, first: self.first.clone(), last: total }, counted),
            // The reset happened at an unknown time since the last sample.
            None => (Self { start_ms: ts.saturating_sub(1), first: None, last: total.clone() }, total),
        }
    }
}

impl Total {
    fn is_reset_after(&self, last: &Self) -> bool {
        match (self, last) {
            (Self::Float(value), Self::Float(last)) => value < last,
            (Self::Histogram(histogram), Self::Histogram(last)) => histogram.detect_reset(last),
            _ => true,
        }
    }

    fn without(&self, first: &Self) -> Option<Self> {
        match (self, first) {
            (Self::Float(value), Self::Float(first)) => Some(Self::Float(value - first)),
            (Self::Histogram(histogram), Self::Histogram(first)) => {
                let mut counted = histogram.clone();
                FloatHistogram::sub(&mut counted, first).ok()?;
                counted.compact();
                counted.counter_reset_hint = histogram.counter_reset_hint;
                Some(Self::Histogram(counted))
            }
            _ => None,
        }
    }
}
