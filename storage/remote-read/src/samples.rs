//! Converts remote-read responses into series and samples.

use std::sync::Arc;

use pharos_model::histogram::Span;
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, Sample, TimeRange};
use pharos_tsdb_block::chunk::{self, ChunkError, Value};

use crate::message::{self, BucketSpan, ChunkedSeries, Histogram, TimeSeries};
use crate::series::Series;

/// Returns the labels of a series in a response, without those that the client added to its request.
pub(crate) fn labels(labels: &[message::Label], without: &[String]) -> LabelSet {
    let kept = labels.iter().filter(|label| !without.contains(&label.name));
    LabelSet::from_pairs(kept.map(|label| (&label.name, &label.value)))
}

pub(crate) fn of_message(series: TimeSeries, without: &[String]) -> Series {
    Series {
        labels: labels(&series.labels, without),
        samples: series.samples.iter().map(|sample| Sample { ts: sample.timestamp, value: sample.value }).collect(),
        histograms: series.histograms.into_iter().map(|own| (own.timestamp, Arc::new(histogram(own)))).collect(),
        start_timestamps: Vec::new(),
    }
}

/// Decodes chunks into `series`. Chunks may extend beyond the requested range, so samples outside it are skipped.
pub(crate) fn add_chunks(series: &mut Series, from: &ChunkedSeries, range: TimeRange) -> Result<(), ChunkError> {
    for chunk in &from.chunks {
        let encoding = u8::try_from(chunk.r#type).unwrap_or(u8::MAX);
        chunk::decode(encoding, &chunk.data, |sample| {
            if !range.contains(sample.ts) {
                return;
            }
            if sample.start_ms != 0 {
                series.start_timestamps.push((sample.ts, sample.start_ms));
            }
            match sample.value {
                Value::Float(value) => series.samples.push(Sample { ts: sample.ts, value }),
                Value::Histogram(histogram) => series.histograms.push((sample.ts, Arc::new(histogram))),
            }
        })?;
    }
    Ok(())
}

fn histogram(own: Histogram) -> FloatHistogram {
    let spans = |spans: Vec<BucketSpan>| {
        spans.into_iter().map(|span| Span { offset: span.offset, length: span.length }).collect::<Vec<_>>()
    };

    FloatHistogram {
        counter_reset_hint: match own.reset_hint {
            1 => CounterResetHint::CounterReset,
            2 => CounterResetHint::NotCounterReset,
            3 => CounterResetHint::Gauge,
            _ => CounterResetHint::Unknown,
        },
        schema: own.schema,
        zero_threshold: own.zero_threshold,
        zero_count: own.zero_count_float.unwrap_or(own.zero_count_int.unwrap_or(0) as f64),
        count: own.count_float.unwrap_or(own.count_int.unwrap_or(0) as f64),
        sum: own.sum,
        positive_spans: spans(own.positive_spans),
        negative_spans: spans(own.negative_spans),
        positive_buckets: counts(own.positive_counts, &own.positive_deltas),
        negative_buckets: counts(own.negative_counts, &own.negative_deltas),
        custom_values: own.custom_values,
    }
}

/// Returns absolute bucket counts, decoded from `deltas` if there are any and otherwise taken from `given`.
fn counts(given: Vec<f64>, deltas: &[i64]) -> Vec<f64> {
    if deltas.is_empty() {
        return given;
    }
    let sums = deltas.iter().scan(0_i64, |sum, delta| {
        *sum = sum.wrapping_add(*delta);
        Some(*sum as f64)
    });
    sums.collect()
}
