//! A JSON form of native histograms that loses nothing.
//!
//! The usual form lists the buckets that are not empty. It lacks the schema, the other custom bounds, and often the zero
//! threshold, so it does not always determine the histogram.

use std::fmt;

use pharos_model::histogram::Span;
use pharos_model::{CounterResetHint, FloatHistogram, number};
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Debug, Serialize, Deserialize)]
pub struct ExactHistogram {
    counter_reset_hint: usize,
    schema: i32,
    count: Float,
    sum: Float,
    zero_threshold: Float,
    zero_count: Float,
    /// The offset and the length of each span.
    positive_spans: Vec<(i32, u32)>,
    positive_buckets: Vec<Float>,
    negative_spans: Vec<(i32, u32)>,
    negative_buckets: Vec<Float>,
    custom_values: Vec<Float>,
}

/// The hints by their numbers in remote write.
const HINTS: [CounterResetHint; 4] = [
    CounterResetHint::Unknown,
    CounterResetHint::CounterReset,
    CounterResetHint::NotCounterReset,
    CounterResetHint::Gauge,
];

impl ExactHistogram {
    pub fn of(histogram: &FloatHistogram) -> Self {
        let spans = |spans: &[Span]| spans.iter().map(|span| (span.offset, span.length)).collect::<Vec<_>>();
        let floats = |values: &[f64]| values.iter().copied().map(Float).collect::<Vec<_>>();
        Self {
            counter_reset_hint: HINTS.iter().position(|hint| *hint == histogram.counter_reset_hint).unwrap_or(0),
            schema: histogram.schema,
            count: Float(histogram.count),
            sum: Float(histogram.sum),
            zero_threshold: Float(histogram.zero_threshold),
            zero_count: Float(histogram.zero_count),
            positive_spans: spans(&histogram.positive_spans),
            positive_buckets: floats(&histogram.positive_buckets),
            negative_spans: spans(&histogram.negative_spans),
            negative_buckets: floats(&histogram.negative_buckets),
            custom_values: floats(&histogram.custom_values),
        }
    }

    /// Returns the histogram, if its layout is valid.
    pub(super) fn decode(&self) -> Result<FloatHistogram, String> {
        // Unlike a stored histogram, the result of a query may have any counts, such as negative ones.
        self.with_counts(|_| 0.0).validate().map_err(|error| error.to_string())?;
        Ok(self.with_counts(|count| count))
    }

    fn with_counts(&self, count: fn(f64) -> f64) -> FloatHistogram {
        let spans =
            |spans: &[(i32, u32)]| spans.iter().map(|&(offset, length)| Span { offset, length }).collect::<Vec<_>>();
        let counts = |values: &[Float]| values.iter().map(|value| count(value.0)).collect::<Vec<_>>();
        FloatHistogram {
            counter_reset_hint: HINTS.get(self.counter_reset_hint).copied().unwrap_or_default(),
            schema: self.schema,
            zero_threshold: self.zero_threshold.0,
            zero_count: count(self.zero_count.0),
            count: count(self.count.0),
            sum: self.sum.0,
            positive_spans: spans(&self.positive_spans),
            negative_spans: spans(&self.negative_spans),
            positive_buckets: counts(&self.positive_buckets),
            negative_buckets: counts(&self.negative_buckets),
            custom_values: self.custom_values.iter().map(|value| value.0).collect(),
        }
    }
}

/// A float that is written as a string, like all values of the API.
#[derive(Clone, Copy, Debug)]
pub(super) struct Float(pub f64);

impl Serialize for Float {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&number::format_json(self.0))
    }
}

impl<'de> Deserialize<'de> for Float {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(FloatVisitor)
    }
}

struct FloatVisitor;

impl Visitor<'_> for FloatVisitor {
    type Value = Float;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number in a string")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Float, E> {
        text.parse::<f64>().map(Float).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::histogram::CUSTOM_BUCKETS_SCHEMA;

    use super::*;

    #[test]
    fn a_histogram_survives_with_its_empty_buckets_and_negative_counts() {
        let mut histogram = FloatHistogram {
            counter_reset_hint: CounterResetHint::Gauge,
            schema: CUSTOM_BUCKETS_SCHEMA,
            count: -0.1,
            sum: f64::INFINITY,
            positive_spans: vec![Span { offset: 1, length: 2 }],
            positive_buckets: vec![-0.1, 0.0],
            custom_values: vec![1.0, 2.0, 4.0, 8.0],
            ..FloatHistogram::default()
        };
        let again = |histogram: &FloatHistogram| {
            let text = serde_json::to_string(&ExactHistogram::of(histogram)).unwrap();
            serde_json::from_str::<ExactHistogram>(&text).unwrap().decode()
        };
        assert_eq!(again(&histogram), Ok(histogram.clone()));
        histogram.positive_buckets.pop();
        assert!(again(&histogram).is_err());
    }
}
