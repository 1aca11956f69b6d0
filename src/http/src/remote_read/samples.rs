//! The non-streamed remote read response, which is one message with all samples.

use pharos_model::histogram::Span;
use pharos_model::{CounterResetHint, LabelSet, TimestampMs};
use pharos_query::HistogramSample;
use pharos_query::value::Series;
use pharos_remote_read::message::{BucketSpan, Histogram, QueryResult, Sample, TimeSeries, labels};

pub(super) fn result(series: &[Series], external: &LabelSet) -> QueryResult {
    let timeseries = series.iter().map(|series| TimeSeries {
        labels: labels(&series.labels, external),
        samples: series.samples.iter().map(|sample| Sample { value: sample.value, timestamp: sample.ts }).collect(),
        histograms: series.histograms.iter().map(histogram).collect(),
    });
    QueryResult { timeseries: timeseries.collect() }
}

fn histogram(sample: &HistogramSample) -> Histogram {
    let HistogramSample { ts, histogram } = sample;
    let spans =
        |spans: &[Span]| spans.iter().map(|span| BucketSpan { offset: span.offset, length: span.length }).collect();
    let timestamp: TimestampMs = *ts;

    Histogram {
        count_float: Some(histogram.count),
        sum: histogram.sum,
        schema: histogram.schema,
        zero_threshold: histogram.zero_threshold,
        zero_count_float: Some(histogram.zero_count),
        negative_spans: spans(&histogram.negative_spans),
        negative_counts: histogram.negative_buckets.clone(),
        positive_spans: spans(&histogram.positive_spans),
        positive_counts: histogram.positive_buckets.clone(),
        reset_hint: match histogram.counter_reset_hint {
            CounterResetHint::Unknown => 0,
            CounterResetHint::CounterReset => 1,
            CounterResetHint::NotCounterReset => 2,
            CounterResetHint::Gauge => 3,
        },
        timestamp,
        custom_values: histogram.custom_values.clone(),
        ..Histogram::default()
    }
}
