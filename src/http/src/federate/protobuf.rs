//! Encodes the federation response as delimited `io.prometheus.client.MetricFamily` messages, the only format that
//! carries native histograms.

use std::borrow::Cow;
use std::collections::BTreeMap;

use http::{HeaderMap, header};
use pharos_model::histogram::Span;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet};
use pharos_pushgateway::family::{
    Bucket, BucketSpan, GAUGE_HISTOGRAM, Gauge, HISTOGRAM, Histogram, LabelPair, Metric, MetricFamily, UNTYPED,
};
use prost::Message as _;

use super::{Names, Newest, NewestValue, classic_counts, merged_labels};

pub(super) fn content_type(names: Names) -> &'static str {
    match names {
        Names::Utf8 => {
            "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited; escaping=allow-utf-8"
        }
        Names::Underscores => {
            "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited; escaping=underscores"
        }
    }
}

/// Returns whether the `Accept` header gives protobuf the highest quality.
pub(crate) fn is_preferred(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let quality = |media: &str| {
        let given = media.split(';').find_map(|parameter| parameter.trim().strip_prefix("q=")?.parse::<f64>().ok());
        given.unwrap_or(1.0)
    };
    let media: Vec<&str> = accepted.flat_map(|value| value.split(',')).map(str::trim).collect();
    let best = media.iter().map(|media| quality(media)).fold(0.0, f64::max);
    media.iter().any(|media| media.starts_with("application/vnd.google.protobuf") && quality(media) >= best)
}

pub(super) fn exposition(found: BTreeMap<LabelSet, Newest>, external: &LabelSet, names: Names) -> Vec<u8> {
    let mut families: BTreeMap<(Cow<'_, str>, i32), Vec<_>> = BTreeMap::new();
    for (labels, newest) in &found {
        let Some(name) = labels.metric_name().map(|name| names.written(name)) else { continue };
        families.entry((name, metric_type(newest))).or_default().push((labels, newest));
    }
    let mut out = Vec::new();
    for ((name, metric_type), series) in families {
        let family = MetricFamily {
            name: Some(name.into_owned()),
            r#type: Some(metric_type),
            metric: series.into_iter().map(|(labels, newest)| metric(labels, newest, external, names)).collect(),
            ..MetricFamily::default()
        };
        family.encode_length_delimited(&mut out).expect("a Vec grows as needed");
    }
    out
}

fn metric_type(newest: &Newest) -> i32 {
    match &newest.value {
        NewestValue::Float(_) => UNTYPED,
        NewestValue::Histogram(histogram) if histogram.counter_reset_hint == CounterResetHint::Gauge => GAUGE_HISTOGRAM,
        NewestValue::Histogram(_) => HISTOGRAM,
    }
}

fn metric(labels: &LabelSet, newest: &Newest, external: &LabelSet, names: Names) -> Metric {
    let label = merged_labels(labels, external)
        .into_iter()
        .filter(|(name, _)| *name != METRIC_NAME)
        .map(|(name, value)| LabelPair { name: Some(names.written(name).into_owned()), value: Some(value.to_owned()) })
        .collect();
    let metric = Metric { label, timestamp_ms: Some(newest.ts), ..Metric::default() };
    match &newest.value {
        NewestValue::Float(value) => Metric { untyped: Some(Gauge { value: Some(*value) }), ..metric },
        NewestValue::Histogram(value) => Metric { histogram: Some(Box::new(histogram_message(value))), ..metric },
    }
}

fn histogram_message(histogram: &FloatHistogram) -> Histogram {
    let totals = Histogram {
        sample_sum: Some(histogram.sum),
        sample_count_float: Some(histogram.count),
        ..Histogram::default()
    };

    // The message has no field for the bounds of custom buckets, so they are sent as classic buckets.
    if histogram.uses_custom_buckets() {
        let bucket = |(bound, count)| Bucket {
            upper_bound: Some(bound),
            cumulative_count_float: Some(count),
            ..Bucket::default()
        };
        let (buckets, count) = classic_counts(histogram);
        let buckets = buckets.into_iter().map(bucket).collect();
        return Histogram { bucket: buckets, sample_count_float: Some(count), ..totals };
    }

    let is_empty =
        histogram.zero_threshold == 0.0 && histogram.positive_spans.is_empty() && histogram.negative_spans.is_empty();
    Histogram {
        schema: Some(histogram.schema),
        zero_threshold: Some(histogram.zero_threshold),
        zero_count_float: Some(histogram.zero_count),
        negative_span: spans(&histogram.negative_spans),
        negative_count: histogram.negative_buckets.clone(),
        // Without at least one span, a scraper would read an empty native histogram as a classic one.
        positive_span: spans(if is_empty { &[Span { offset: 0, length: 0 }] } else { &histogram.positive_spans }),
        positive_count: histogram.positive_buckets.clone(),
        ..totals
    }
}

fn spans(spans: &[Span]) -> Vec<BucketSpan> {
    spans.iter().map(|span| BucketSpan { offset: Some(span.offset), length: Some(span.length) }).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http::HeaderValue;
    use pharos_config::label_limits::LabelLimits;
    use pharos_ingest::exposition::{Event, Format, HistogramConversion, Parser};
    use pharos_model::histogram::CUSTOM_BUCKETS_SCHEMA;

    use super::*;

    #[test]
    fn protobuf_is_sent_only_to_scrapers_that_prefer_it() {
        for (accept, expected) in [
            ("application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;q=0.6,text/plain;q=0.5", true),
            ("application/openmetrics-text;q=0.6,application/vnd.google.protobuf;q=0.5", false),
            ("text/plain", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(accept))]);
            assert_eq!(is_preferred(&headers), expected, "{accept}");
        }
    }

    #[test]
    fn our_own_scraper_parses_the_output() {
        let spans = |length| vec![Span { offset: -2, length }];
        let native = FloatHistogram {
            schema: 1,
            zero_threshold: 0.5,
            zero_count: 1.0,
            count: 6.5,
            sum: 3.0,
            positive_spans: spans(2),
            positive_buckets: vec![2.0, 3.5],
            ..FloatHistogram::default()
        };
        let custom = FloatHistogram {
            schema: CUSTOM_BUCKETS_SCHEMA,
            count: 3.0,
            positive_spans: vec![Span { offset: 0, length: 2 }],
            positive_buckets: vec![1.0, 2.0],
            custom_values: vec![1.0],
            ..FloatHistogram::default()
        };
        let empty = FloatHistogram::default();
        let series =
            |name, value| (LabelSet::from_pairs([("__name__", name), ("instance", "i")]), Newest { ts: 7, value });
        let histogram = |histogram: &FloatHistogram| NewestValue::Histogram(Arc::new(histogram.clone()));
        let found = BTreeMap::from([
            series("a", NewestValue::Float(1.5)),
            series("b", histogram(&native)),
            series("c", histogram(&empty)),
            series("d", histogram(&custom)),
        ]);
        let body = exposition(found, &LabelSet::from_pairs([("zone", "z")]), Names::Utf8);
        let forms = HistogramConversion { native: true, classic_as_native: true, always_classic: false };
        let mut parser = Parser::with_histograms(&body, Format::Protobuf, forms);
        let mut floats = Vec::new();
        let mut histograms = Vec::new();
        while let Some(event) = parser.next().unwrap() {
            match event {
                Event::Sample(sample) => floats.push((sample.value, sample.ts)),
                Event::Histogram(parsed) => {
                    let labels = parsed.sample.labels(&LabelLimits::CEILING).unwrap().build();
                    assert_eq!((labels.get("zone"), parsed.sample.ts), (Some("z"), Some(7)));
                    histograms.push(parsed.histogram);
                }
                _ => {}
            }
        }
        assert_eq!(floats, [(1.5, Some(7))]);
        let data_of = |histogram: &FloatHistogram| (histogram.to_string(), histogram.schema);
        assert_eq!(
            histograms.iter().map(data_of).collect::<Vec<_>>(),
            [native, empty, custom].iter().map(data_of).collect::<Vec<_>>()
        );
    }
}
