//! `prometheus.WriteRequest`, the message of remote write 1.0.

use pharos_model::Metadata;
use pharos_model::binary::{put_varint, varint_len};
use pharos_model::labels::iter_encoded;

use super::histogram;
use super::protobuf::{put_bytes, put_double, put_integer, put_tag};
use super::type_number;
use crate::batch::{Batch, FloatSample};

/// The typical encoded size of a sample, including its share of the labels.
const SAMPLE_BYTES_USUAL: usize = 64;

pub(super) fn encode(batch: &Batch) -> Vec<u8> {
    let mut out = Vec::with_capacity(batch.counts().samples() * SAMPLE_BYTES_USUAL);
    let mut series_bytes = Vec::new();
    let mut bytes = Vec::new();
    for series in batch.series() {
        series_bytes.clear();
        put_labels(&mut series_bytes, series.labels);
        series.floats.iter().for_each(|sample| put_sample(&mut series_bytes, sample));

        for exemplar in series.exemplars {
            bytes.clear();
            put_labels(&mut bytes, exemplar.labels.as_bytes());
            put_double(&mut bytes, 2, exemplar.value);
            put_integer(&mut bytes, 3, exemplar.ts as u64);
            put_bytes(&mut series_bytes, 3, &bytes);
        }

        for sample in series.histograms {
            bytes.clear();
            histogram::put(&mut bytes, sample);
            put_bytes(&mut series_bytes, 4, &bytes);
        }

        put_bytes(&mut out, 1, &series_bytes);
    }
    out
}

/// Appends a sample as field 2 of a series. It is written in place, because its length always fits in one byte.
fn put_sample(out: &mut Vec<u8>, sample: &FloatSample) {
    put_tag(out, 2, 2);
    let length_at = out.len();
    out.push(0);
    put_double(out, 1, sample.value);
    put_integer(out, 2, sample.ts as u64);
    out[length_at] = (out.len() - length_at - 1) as u8;
}

/// Appends labels as field 1 of a series or an exemplar.
fn put_labels(out: &mut Vec<u8>, labels: &[u8]) {
    for label in iter_encoded(labels) {
        let length = |text: &[u8]| 1 + varint_len(text.len() as u64) + text.len();
        put_tag(out, 1, 2);
        put_varint(out, (length(label.name) + length(label.value)) as u64);
        put_bytes(out, 1, label.name);
        put_bytes(out, 2, label.value);
    }
}

/// Encodes a request that contains only metadata, given as metric names with their metadata.
pub(crate) fn encode_metadata(metadata: &[(String, Metadata)]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut bytes = Vec::new();
    for (family, Metadata { metric_type, help, unit }) in metadata {
        bytes.clear();
        put_integer(&mut bytes, 1, type_number(*metric_type));
        for (field, text) in [(2, family), (4, help), (5, unit)] {
            if !text.is_empty() {
                put_bytes(&mut bytes, field, text.as_bytes());
            }
        }
        put_bytes(&mut out, 3, &bytes);
    }
    out
}
