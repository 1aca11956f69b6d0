//! Tests the encoders against explicit expected bytes. Tests with complete nodes check that the receivers of Pharos and
//! Prometheus can decode the output.

use std::sync::Arc;

use pharos_model::histogram::Span;
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, Metadata, MetricType};

use super::*;
use crate::batch::{FloatSample, HistogramSample};

fn batch() -> Batch {
    let mut batch = Batch::default();
    batch.begin_series(LabelSet::from_pairs([("__name__", "up"), ("a", "up")]).as_bytes());
    batch.push_float(FloatSample { ts: 300, value: 1.0, start_ts: 5 });
    batch.push_float(FloatSample { ts: 301, value: 0.0, start_ts: 0 });
    batch
}

const ONE: [u8; 8] = 1.0_f64.to_le_bytes();

#[test]
fn the_first_version_has_labels_as_texts() {
    let labels = [&[10, 14, 10, 8][..], b"__name__", &[18, 2], b"up", &[10, 7, 10, 1], b"a", &[18, 2], b"up"].concat();
    let samples = [&[18, 12, 9][..], &ONE, &[16, 172, 2], &[18, 3, 16, 173, 2]].concat();
    let series = [labels, samples].concat();
    assert_eq!(
        encode(WriteMessage::V1, &batch(), &MetadataByName::default()),
        [&[10, series.len() as u8][..], &series].concat()
    );
}

#[test]
fn the_second_version_has_each_text_once() {
    let symbols = [&[34, 0, 34, 8][..], b"__name__", &[34, 2], b"up", &[34, 1], b"a"].concat();
    let series = [&[10, 4, 1, 2, 3, 2][..], &[18, 14, 9], &ONE, &[16, 172, 2, 24, 5], &[18, 3, 16, 173, 2]].concat();
    assert_eq!(
        encode(WriteMessage::V2, &batch(), &MetadataByName::default()),
        [&symbols[..], &[42, series.len() as u8], &series].concat()
    );
}

#[test]
fn histograms_with_whole_counts_go_as_differences() {
    let histogram = |counts: Vec<f64>| FloatHistogram {
        counter_reset_hint: CounterResetHint::Gauge,
        count: counts.iter().sum(),
        positive_spans: vec![Span { offset: -1, length: 2 }],
        positive_buckets: counts,
        ..FloatHistogram::default()
    };
    let encoded = |counts| {
        let mut batch = Batch::default();
        batch.begin_series(&[]);
        batch.push_histogram(HistogramSample { ts: 7, histogram: Arc::new(histogram(counts)), start_ts: 0 });
        encode(WriteMessage::V1, &batch, &MetadataByName::default())
    };
    let span = [90, 4, 8, 1, 16, 2];
    let whole = [&[8, 4, 48, 0][..], &span, &[98, 2, 6, 3], &[112, 3, 120, 7]].concat();
    assert_eq!(encoded(vec![3.0, 1.0])[4..], whole);
    let half = 0.5_f64.to_le_bytes();
    let floats = [&[17][..], &1.5_f64.to_le_bytes(), &[57], &[0; 8], &span, &[106, 16], &ONE, &half, &[112, 3, 120, 7]];
    assert_eq!(encoded(vec![1.0, 0.5])[4..], floats.concat());
}

#[test]
fn metadata_goes_alone() {
    let metadata = Metadata { metric_type: MetricType::Gauge, help: "h".to_owned(), unit: String::new() };
    let entry = [&[8, 2, 18, 2][..], b"up", &[34, 1], b"h"].concat();
    assert_eq!(encode_metadata(&[("up".to_owned(), metadata)]), [&[26, entry.len() as u8][..], &entry].concat());
}

#[test]
fn version_2_sends_metadata_with_each_series() {
    let metadata = Metadata { metric_type: MetricType::Gauge, help: "h".to_owned(), unit: String::new() };
    let request = encode(WriteMessage::V2, &batch(), &MetadataByName::new(vec![("up".to_owned(), metadata)]));
    // The help string follows the three symbols of the labels, and the unit is the empty string.
    assert!(request.ends_with(&[42, 4, 8, 2, 24, 4]), "{request:?}");
}

#[test]
fn version_2_takes_the_type_and_unit_from_the_labels() {
    let mut batch = Batch::default();
    batch
        .begin_series(LabelSet::from_pairs([("__name__", "m"), ("__type__", "counter"), ("__unit__", "s")]).as_bytes());
    batch.push_float(FloatSample { ts: 300, value: 1.0, start_ts: 0 });
    let request = encode(WriteMessage::V2, &batch, &MetadataByName::default());
    // The unit is the last of the six symbols of the labels.
    assert!(request.ends_with(&[42, 4, 8, 1, 32, 6]), "{request:?}");
}
