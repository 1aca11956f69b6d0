//! The size that a histogram counts for against a query's sample limit.

use super::{FloatHistogram, Span};

/// The size of Prometheus' histogram struct without its spans and buckets.
const FIXED_BYTES: usize = 168;
/// The size of a float sample, which is a timestamp and a value.
const FLOAT_SAMPLE_BYTES: usize = 16;
const TIMESTAMP_BYTES: usize = 8;

impl FloatHistogram {
    /// Returns the size in bytes as Prometheus computes it (`FloatHistogram.Size`). The actual memory use in Pharos
    /// differs slightly, but limits must have the same meaning in both.
    pub fn size_bytes(&self) -> usize {
        let spans = self.positive_spans.len() + self.negative_spans.len();
        let values = self.positive_buckets.len() + self.negative_buckets.len() + self.custom_values.len();
        FIXED_BYTES + spans * size_of::<Span>() + values * size_of::<f64>()
    }

    /// Returns the number of float samples that the histogram and its timestamp count as against a query's sample limit
    /// (`HPoint.size`). In an instant vector, Prometheus instead counts [`Self::size_bytes`] divided by 16, plus one
    /// (`Vector.TotalSamples`).
    pub fn size_in_samples(&self) -> usize {
        (self.size_bytes() + TIMESTAMP_BYTES) / FLOAT_SAMPLE_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::histogram::fixtures::{custom, exponential};

    #[test]
    fn sizes_are_those_of_prometheus() {
        assert_eq!(FloatHistogram::default().size_bytes(), 168);
        assert_eq!(FloatHistogram::default().size_in_samples(), 11);
        let runs: [(i32, &[f64]); 2] = [(-2, &[1.0]), (2, &[3.3, 4.2, 0.1])];
        let large = exponential(1, &runs).with_negative(&runs);
        assert_eq!(large.size_bytes(), 168 + 4 * 8 + 8 * 8);
        assert_eq!(large.size_in_samples(), 17);
        assert_eq!(custom(&[1.0, 2.0], &[1.0]).size_bytes(), 168 + 8 + 8 + 16);
    }
}
