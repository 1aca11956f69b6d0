//! Sends requests through the receiver into a recording store. The expectations follow from the rules of Prometheus'
//! OTLP receiver.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch, SamplePosition, SeriesHandle, Sink};
use pharos_config::server::{OtlpConfig, TranslationStrategy};
use pharos_model::clock::ManualClock;
use pharos_model::sample::is_stale;
use pharos_model::{LabelSet, TenantId};

use super::translation::Translation;
use super::*;
use crate::receive::{MetadataStore, Metrics, Receiver, ReceiverConfig, WriteSummary};

/// A request with every metric type, generated from OpenTelemetry's own message definitions by `tests/request.py`.
const PROTOBUF: &[u8] = include_bytes!("tests/request.pb");
const JSON: &str = include_str!("tests/request.json");
const NOW_MS: i64 = 1_700_000_000_000;

/// A mock store that assigns handles, records a line for each sample and exemplar, and rejects samples with one
/// particular value.
#[derive(Debug, Default)]
struct Store(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    series: Vec<LabelSet>,
    lines: Vec<String>,
    appends: usize,
    refused: Option<f64>,
}

#[async_trait]
impl Sink for Store {
    async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
        let mut state = self.0.lock();
        let mut outcome = AppendOutcome::default();
        state.appends += 1;
        let known = batch.known.iter().enumerate().map(|(at, sample)| {
            let labels = state.series[sample.series.0 as usize].clone();
            (SamplePosition::Known(at), labels, sample.ts, sample.value)
        });
        let fresh = batch.fresh.iter().enumerate();
        let fresh =
            fresh.map(|(at, new)| (SamplePosition::Fresh(at), new.labels.clone(), new.sample.ts, new.sample.value));
        let samples: Vec<_> = known.collect::<Vec<_>>().into_iter().chain(fresh).collect();
        for (position, labels, ts, value) in samples {
            let is_refused = state.refused == Some(value);
            if is_refused {
                outcome.rejected.push((position, RejectReason::OutOfOrder));
            } else {
                let text = if is_stale(value) { "stale".into() } else { value.to_string() };
                let text = if batch.is_delta { format!("+{text}") } else { text };
                state.lines.push(format!("{labels} {}{} @{}", text, beside(&batch, position), ts - NOW_MS));
            }
            if let SamplePosition::Fresh(_) = position {
                state.series.push(labels);
                outcome.handles.push((!is_refused).then(|| SeriesHandle(state.series.len() as u64 - 1)));
            }
        }
        let exemplars = batch.exemplars.iter().map(|found| {
            let exemplar = &found.exemplar;
            let name = found.series.metric_name().unwrap_or_default();
            let le = found.series.get_or_empty("le");
            format!("exemplar of {name}{le} {} {} @{}", exemplar.labels, exemplar.value, exemplar.ts - NOW_MS)
        });
        state.lines.extend(exemplars);
        Ok(outcome)
    }
}

/// Formats the histogram and start timestamp of a sample.
fn beside(batch: &SampleBatch, position: SamplePosition) -> String {
    let (histograms, start_timestamps, at) = match position {
        SamplePosition::Known(at) => (&batch.histograms.known, &batch.start_timestamps.known, at),
        SamplePosition::Fresh(at) => (&batch.histograms.fresh, &batch.start_timestamps.fresh, at),
    };
    let histogram = histograms.iter().find(|(position, _)| *position == at).map(|(_, histogram)| histogram);
    let start = start_timestamps.iter().find(|(position, _)| *position == at).map(|(_, start)| start - NOW_MS);
    let histogram = histogram.map(|histogram| format!(" {:?} {}", histogram.hint, histogram.to_float()));
    format!("{}{}", histogram.unwrap_or_default(), start.map(|start| format!(" since {start}")).unwrap_or_default())
}

struct Bench {
    receiver: Arc<Receiver>,
    store: Arc<Store>,
    settings: Settings,
}

impl Bench {
    fn new(change: impl FnOnce(&mut OtlpConfig)) -> Self {
        let mut config = OtlpConfig::default();
        change(&mut config);
        let store = Arc::new(Store::default());
        let registry = prometheus::Registry::new();
        let receiver = Receiver::new(
            ReceiverConfig::new(11),
            store.clone(),
            Arc::new(MetadataStore::new(100)),
            Arc::new(ManualClock::at(NOW_MS)),
            Metrics::register(&registry).unwrap(),
        );
        Self { receiver, store, settings: Settings::new(config, Duration::from_secs(300)) }
    }

    async fn send(&self, headers: (&str, &str), body: impl Into<Vec<u8>>) -> Result<WriteSummary, ExportError> {
        let headers = ExportHeaders { content_type: Some(headers.0), content_encoding: Some(headers.1) };
        let admission =
            Admission::in_turn(&self.receiver, &TenantId::anonymous(), headers, Arc::new(self.settings.clone()))
                .await?;
        admission.write(Bytes::from(body.into())).await
    }

    async fn json(&self, body: &str) -> Result<WriteSummary, ExportError> {
        self.send(("application/json", ""), body).await
    }

    /// Returns the lines stored since the last call.
    fn stored(&self) -> Vec<String> {
        let mut lines = std::mem::take(&mut self.store.0.lock().lines);
        lines.sort();
        lines
    }
}

/// Builds a JSON request that contains `metrics`.
fn with(metrics: &str) -> String {
    format!(r#"{{"resourceMetrics": [{{"scopeMetrics": [{{"metrics": [{metrics}]}}]}}]}}"#)
}

const TIME: &str = r#""timeUnixNano": "1700000000000000000""#;

/// Builds a gauge with one point.
fn gauge(name: &str, attributes: &str, value: &str) -> String {
    format!(r#"{{"name": "{name}", "gauge": {{"dataPoints": [{{{TIME}, "attributes": [{attributes}], {value}}}]}}}}"#)
}

#[tokio::test]
async fn every_kind_of_metric_becomes_series() {
    let bench = Bench::new(|_| {});
    let summary = bench.send(("application/x-protobuf", ""), PROTOBUF).await.unwrap();
    assert_eq!((summary.samples, summary.histograms, summary.exemplars), (14, 1, 2));
    let target = r#"instance="i-1", job="web/shop""#;
    let expected = [
        r#"exemplar of latency_milliseconds_bucket10 {trace_id="000102030405060708090a0b0c0d0e0f"} 3 @0"#.to_owned(),
        r#"exemplar of requests_total {span_id="0001020304050607", trace_id="000102030405060708090a0b0c0d0e0f", user="u"} 1 @0"#.into(),
        format!(r#"{{__name__="latency_milliseconds_bucket", {target}, le="+Inf"}} 6 since -60000 @0"#),
        format!(r#"{{__name__="latency_milliseconds_bucket", {target}, le="10"}} 3 since -60000 @0"#),
        format!(r#"{{__name__="latency_milliseconds_bucket", {target}, le="2.5"}} 1 since -60000 @0"#),
        format!(r#"{{__name__="latency_milliseconds_count", {target}}} 6 since -60000 @0"#),
        format!(r#"{{__name__="latency_milliseconds_sum", {target}}} 40.5 since -60000 @0"#),
        format!(r#"{{__name__="requests_total", http_method="GET", {target}}} 7 since -60000 @0"#),
        format!(r#"{{__name__="room_temperature_celsius", floor="-1", height="2.5", id="Af8=", {target}, open="true", room="kitchen"}} 21.5 @0"#),
        format!(r#"{{__name__="room_temperature_celsius", {target}, room="hall"}} stale @0"#),
        format!(r#"{{__name__="rpc_seconds", {target}, quantile="0.5"}} 1 @0"#),
        format!(r#"{{__name__="rpc_seconds", {target}, quantile="0.99"}} 2 @0"#),
        format!(r#"{{__name__="rpc_seconds_count", {target}}} 3 @0"#),
        format!(r#"{{__name__="rpc_seconds_sum", {target}}} 4.5 @0"#),
        // The bucket bounds are powers of the square root of 2, and the upper bound is inclusive.
        format!(r#"{{__name__="size_bytes", {target}}} 0 Unknown {{count:7, sum:12, [-4,-2.82842712474619):1, [-0.5,0.5]:1, (0.7071067811865475,1]:2, (1.414213562373095,2]:3}} @0"#),
        format!(r#"{{__name__="target_info", cpus="8", host_name="h1", {target}, tags="[1,-2]"}} 1 @0"#),
    ];
    let mut expected = Vec::from(expected);
    expected.sort();
    assert_eq!(bench.stored(), expected);
    let metadata = bench.receiver.metadata().get(&TenantId::anonymous(), "room_temperature_celsius").unwrap();
    assert_eq!(
        (metadata.metric_type.as_str(), &*metadata.help, &*metadata.unit),
        ("gauge", "How warm it is.", "celsius")
    );
}

#[tokio::test]
async fn json_and_protobuf_are_the_same_request() {
    let bench = Bench::new(|config| config.promote_scope_metadata = true);
    bench.send(("application/x-protobuf", ""), PROTOBUF).await.unwrap();
    let stored = bench.stored();
    let scope = r#"otel_scope_name="lib", otel_scope_schema_url="https://example.org/s", otel_scope_team="a", otel_scope_version="1.2""#;
    assert_eq!(stored.iter().filter(|line| line.contains(scope)).count(), 13, "{stored:?}");
    bench.json(JSON).await.unwrap();
    assert_eq!(bench.stored(), stored);
    // The same request in snake case, with JSON numbers instead of strings.
    let snake =
        JSON.replace("timeUnixNano", "time_unix_nano").replace("dataPoints", "data_points").replace("\"6\"", "6");
    assert_ne!(snake, JSON);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(snake.as_bytes()).unwrap();
    bench.send(("Application/JSON; charset=utf-8", "GZIP"), gzip.finish().unwrap()).await.unwrap();
    assert_eq!(bench.stored(), stored);
}

#[tokio::test]
async fn resource_attributes_fill_gaps_and_targets_win() {
    let resource = r#"{"attributes": [
        {"key": "service.name", "value": {"stringValue": "s"}}, {"key": "zone", "value": {"stringValue": "z"}},
        {"key": "host.name", "value": {"stringValue": "h"}}]}"#;
    let attributes = r#"{"key": "job", "value": {"stringValue": "own"}}, {"key": "zone", "value": {"stringValue": "y"}},
        {"key": "a.b", "value": {"intValue": 2}}, {"key": "a-b", "value": {"stringValue": "1"}},
        {"key": "__name__", "value": {"stringValue": "x"}}"#;
    let metrics = [gauge("m", attributes, r#""asInt": 1"#), gauge("n", "", r#""asInt": "2""#)].join(",");
    let body =
        format!(r#"{{"resourceMetrics": [{{"resource": {resource}, "scopeMetrics": [{{"metrics": [{metrics}]}}]}}]}}"#);
    let promote = |config: &mut OtlpConfig| config.promote_resource_attributes = vec!["zone".into()];
    let bench = Bench::new(promote);
    bench.json(&body).await.unwrap();
    let expected = [
        r#"{__name__="m", a_b="1;2", job="s", zone="y"} 1 @0"#,
        r#"{__name__="n", job="s", zone="z"} 2 @0"#,
        r#"{__name__="target_info", host_name="h", job="s", zone="z"} 1 @0"#,
    ];
    assert_eq!(bench.stored(), expected);
    let bench = Bench::new(|config| {
        config.promote_all_resource_attributes = true;
        config.ignore_resource_attributes = vec!["zone".into()];
        config.translation_strategy = Some(TranslationStrategy::NoTranslation);
        config.keep_identifying_resource_attributes = true;
    });
    bench.json(&body).await.unwrap();
    let expected = [
        r#"{__name__="m", "a-b"="1", "a.b"="2", "host.name"="h", job="s", "service.name"="s", zone="y"} 1 @0"#,
        r#"{__name__="n", "host.name"="h", job="s", "service.name"="s"} 2 @0"#,
        r#"{__name__="target_info", "host.name"="h", job="s", "service.name"="s", zone="z"} 1 @0"#,
    ];
    assert_eq!(bench.stored(), expected);
}

#[tokio::test]
async fn histograms_can_keep_their_bounds_in_one_series() {
    let bench = Bench::new(|config| config.convert_histograms_to_nhcb = true);
    let point = format!(r#"{{{TIME}, "count": 6, "sum": 9, "bucketCounts": [1, 2, 3], "explicitBounds": [2.5, 10]}}"#);
    let metric = format!(r#"{{"name": "m", "histogram": {{"aggregationTemporality": 2, "dataPoints": [{point}]}}}}"#);
    bench.json(&with(&metric)).await.unwrap();
    let expected = r#"{__name__="m"} 0 Unknown {count:6, sum:9, [-Inf,2.5]:1, (2.5,10]:2, (10,+Inf]:3} @0"#;
    assert_eq!(bench.stored(), [expected]);
}

#[tokio::test]
async fn values_of_every_kind_are_texts() {
    let bench = Bench::new(|_| {});
    let value = |key: &str, value: &str| format!(r#"{{"key": "{key}", "value": {value}}}"#);
    let list =
        r#"{"arrayValue": {"values": [{"stringValue": "\"<\n"}, {"doubleValue": 1e21}, {}, {"bytesValue": "AQ=="}]}}"#;
    let map = r#"{"kvlistValue": {"values": [{"key": "b", "value": {"boolValue": true}}, {"key": "a", "value": {"intValue": "-1"}}]}}"#;
    let attributes = [
        value("inf", r#"{"doubleValue": "-Infinity"}"#),
        value("list", list),
        value("map", map),
        value("nan", r#"{"arrayValue": {"values": [{"doubleValue": "NaN"}]}}"#),
        value("none", "{}"),
        value("small", r#"{"doubleValue": 0.0000001}"#),
    ];
    bench.json(&with(&gauge("m", &attributes.join(","), r#""asDouble": "NaN""#))).await.unwrap();
    let expected = r#"{__name__="m", inf="-Infinity", list="[\"\\\"<\\n\",1e+21,null,\"AQ==\"]", map="{\"a\":-1,\"b\":true}", small="1e-7"} NaN @0"#;
    assert_eq!(bench.stored(), [expected]);
}

#[tokio::test]
async fn an_exponential_histogram_keeps_its_zero_threshold() {
    let buckets = r#""count": 10, "zeroCount": 6, "positive": {"offset": 1, "bucketCounts": [4]}"#;
    let other = r#"{"key": "other", "value": {"intValue": 1}}"#;
    let points =
        format!(r#"{{{TIME}, {buckets}, "zeroThreshold": 1}}, {{{TIME}, {buckets}, "attributes": [{other}]}}"#);
    let metric = format!(
        r#"{{"name": "e", "exponentialHistogram": {{"aggregationTemporality": 2, "dataPoints": [{points}]}}}}"#
    );
    let bench = Bench::new(|_| {});
    bench.json(&with(&metric)).await.unwrap();
    let expected = [
        r#"{__name__="e", other="1"} 0 Unknown {count:10, sum:0, [-1e-128,1e-128]:6, (2,4]:4} @0"#,
        r#"{__name__="e"} 0 Unknown {count:10, sum:0, [-1,1]:6, (2,4]:4} @0"#,
    ];
    assert_eq!(bench.stored(), expected);
}

#[tokio::test]
async fn identifying_attributes_alone_make_a_target_info_if_they_are_kept() {
    let resource = r#"{"attributes": [{"key": "service.name", "value": {"stringValue": "s"}}]}"#;
    let metric = gauge("m", "", r#""asInt": 1"#);
    let body =
        format!(r#"{{"resourceMetrics": [{{"resource": {resource}, "scopeMetrics": [{{"metrics": [{metric}]}}]}}]}}"#);
    for (keeps, expected) in
        [(false, &[][..]), (true, &[r#"{__name__="target_info", job="s", service_name="s"} 1 @0"#])]
    {
        let bench = Bench::new(|config| config.keep_identifying_resource_attributes = keeps);
        bench.json(&body).await.unwrap();
        assert_eq!(bench.stored()[1..], *expected);
    }
}

#[tokio::test]
async fn untranslatable_points_are_rejected_and_the_rest_is_stored() {
    let sum = |temporality: &str| {
        format!(
            r#"{{"name": "d", "sum": {{"aggregationTemporality": {temporality}, "dataPoints": [{{{TIME}, "asInt": 1}}]}}}}"#
        )
    };
    let coarse = format!(
        r#"{{"name": "e", "exponentialHistogram": {{"aggregationTemporality": 2, "dataPoints": [{{{TIME}, "scale": -5}}]}}}}"#
    );
    let unnamed = gauge("m", r#"{"key": "", "value": {"stringValue": "x"}}"#, r#""asInt": 1"#);
    for (metric, status, reason) in [
        (sum("0"), 200, r#"invalid temporality and type combination for metric "d""#),
        (coarse, 500, "cannot convert exponential to native histogram. Scale must be >= -4, was -5"),
        (gauge("", "", r#""asInt": 1"#), 500, r#"normalization for metric "" resulted in empty name"#),
        (unnamed, 500, "label name is empty"),
    ] {
        let bench = Bench::new(|_| {});
        let error = bench.json(&with(&[&metric, &gauge("good", "", r#""asInt": 1"#)[..]].join(","))).await.unwrap_err();
        assert_eq!(error.to_string(), format!("{reason} (1 of 2 data points refused, the others are stored)"));
        assert_eq!((error.status().as_u16(), error.retry_after()), (status, None));
        assert_eq!(bench.stored(), [r#"{__name__="good"} 1 @0"#]);
    }

    // A partial success does not hide a point that the store has rejected.
    let bench = Bench::new(|_| {});
    bench.store.0.lock().refused = Some(1.0);
    let error = bench.json(&with(&[sum("0"), gauge("late", "", r#""asInt": 1"#)].join(","))).await.unwrap_err();
    assert_eq!(error.status().as_u16(), 400);
}

#[tokio::test]
async fn differences_are_stored_as_they_are_on_demand() {
    let mut bench = Bench::new(|_| {});
    bench.settings = bench.settings.clone().with_features(true, true);
    let point = format!(r#"{{{TIME}, "asInt": 3}}"#);
    let metric = format!(
        r#"{{"name": "d", "unit": "s", "sum": {{"isMonotonic": true, "aggregationTemporality": 1, "dataPoints": [{point}]}}}}"#
    );
    bench.json(&with(&[metric, gauge("g", "", r#""asInt": 1"#)].join(","))).await.unwrap();
    let expected =
        [r#"{__name__="d_seconds_total", __unit__="seconds"} 3 @0"#, r#"{__name__="g", __type__="gauge"} 1 @0"#];
    assert_eq!(bench.stored(), expected);
}

#[tokio::test]
async fn differences_are_for_the_store_to_add_up() {
    let bench = Bench::new(|_| {});
    let sum = |name: &str, value: i64, temporality: &str| {
        let start = r#""startTimeUnixNano": "1699999990000000000""#;
        let point = format!(r#"{{{TIME}, {start}, "asInt": {value}}}"#);
        format!(
            r#"{{"name": "{name}", "sum": {{"isMonotonic": true, "aggregationTemporality": {temporality}, "dataPoints": [{point}]}}}}"#
        )
    };
    let buckets = r#""count": 6, "sum": 9, "bucketCounts": [1, 5], "explicitBounds": [10]"#;
    let histogram = format!(
        r#"{{"name": "h", "histogram": {{"aggregationTemporality": 1, "dataPoints": [{{{TIME}, {buckets}}}]}}}}"#
    );
    let exponential = format!(
        r#"{{"name": "e", "exponentialHistogram": {{"aggregationTemporality": 1, "dataPoints": [{{{TIME}, "count": 2, "zeroCount": 2}}]}}}}"#
    );
    let delta = "\"AGGREGATION_TEMPORALITY_DELTA\"";
    let metrics = [sum("a", 3, delta), sum("b", 4, "2"), histogram, exponential, gauge("g", "", r#""asInt": 1"#)];
    let body = format!(
        r#"{{"resourceMetrics": [{{"resource": {{"attributes": [
            {{"key": "service.name", "value": {{"stringValue": "s"}}}}, {{"key": "host", "value": {{"stringValue": "h"}}}}]}},
            "scopeMetrics": [{{"metrics": [{}]}}]}}]}}"#,
        metrics.join(",")
    );
    let expected = [
        r#"{__name__="a_total", job="s"} +3 since -10000 @0"#,
        r#"{__name__="b_total", job="s"} 4 since -10000 @0"#,
        r#"{__name__="e", job="s"} +0 Unknown {count:2, sum:0, [-1e-128,1e-128]:2} @0"#,
        r#"{__name__="g", job="s"} 1 @0"#,
        r#"{__name__="h_bucket", job="s", le="+Inf"} +6 @0"#,
        r#"{__name__="h_bucket", job="s", le="10"} +1 @0"#,
        r#"{__name__="h_count", job="s"} +6 @0"#,
        r#"{__name__="h_sum", job="s"} +9 @0"#,
        r#"{__name__="target_info", host="h", job="s"} 1 @0"#,
    ];
    // The first round appends by labels and the second by handles.
    for _ in 0..2 {
        assert_eq!(bench.json(&body).await.unwrap().samples, 9);
        assert_eq!(bench.stored(), expected);
    }
    let metadata = bench.receiver.metadata().get(&TenantId::anonymous(), "a_total").unwrap();
    assert_eq!(metadata.metric_type.as_str(), "counter");
    // `target_info` is written even if the request yields no other series.
    let alone = body.replace(&metrics[1], "{}").replace(&metrics[4], "{}");
    bench.json(&alone).await.unwrap_err();
    assert_eq!(bench.stored().len(), 7);
}

#[tokio::test]
async fn samples_that_the_store_refuses_are_the_senders_mistake() {
    let bench = Bench::new(|_| {});
    bench.store.0.lock().refused = Some(2.0);
    let metrics = [gauge("a", "", r#""asInt": 1"#), gauge("b", "", r#""asInt": 2"#)].join(",");
    let error = bench.json(&with(&metrics)).await.unwrap_err();
    let text = r#"out of order sample: series {__name__="b"}, timestamp 1700000000000 (1 of 2 samples refused, the others are stored)"#;
    assert_eq!((error.to_string().as_str(), error.status().as_u16()), (text, 400));
    assert_eq!(bench.stored(), [r#"{__name__="a"} 1 @0"#]);
}

#[tokio::test]
async fn bad_requests_are_refused_before_anything_is_stored() {
    let bench = Bench::new(|_| {});
    let protobuf = "application/x-protobuf";
    let json = "application/json";
    for (headers, body, begin) in [
        (
            ("text/plain", ""),
            &b""[..],
            "unsupported content type: text/plain, supported: [application/json, application/x-protobuf]",
        ),
        ((json, "snappy"), b"", "unsupported compression: snappy. Only \"gzip\" or no compression supported"),
        ((protobuf, "gzip"), b"x", "gzip: "),
        ((protobuf, ""), &PROTOBUF[..PROTOBUF.len() - 9], "protobuf: "),
        ((protobuf, ""), JSON.as_bytes(), "protobuf: "),
        ((json, ""), PROTOBUF, "json: "),
        ((json, ""), &JSON.as_bytes()[..4000], "json: EOF while parsing"),
        ((json, ""), br#"{"resourceMetrics": 3}"#, "json: "),
        ((json, ""), br#"{"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": 3}]}]}]}"#, "json: "),
    ] {
        let error = bench.send(headers, body).await.unwrap_err();
        assert_eq!(error.status().as_u16(), 400, "{error}");
        assert!(error.to_string().starts_with(begin), "{error}");
    }
    assert_eq!(bench.stored(), [""; 0]);
    for nothing in ["{}", "null", r#"{"resourceMetrics": null, "more": [{}]}"#] {
        assert_eq!(bench.json(nothing).await.unwrap(), WriteSummary::default());
    }
    assert_eq!(bench.send((protobuf, ""), "").await.unwrap(), WriteSummary::default());
}

/// Parts are split between points, and together they equal the unsplit translation.
#[test]
fn a_large_request_is_translated_in_parts() {
    let settings = Arc::new(Settings::new(OtlpConfig::default(), Duration::from_secs(300)));
    let message = Bytes::from(json::to_protobuf(JSON.as_bytes()).unwrap());
    let series = |part_bytes| {
        let mut translation = Translation::new(message.clone(), settings.clone(), part_bytes);
        translation.check().unwrap();
        let mut series = Vec::new();
        let mut parts = 0;
        let mut has_more = true;
        while has_more {
            let mut out = Vec::new();
            has_more = translation.next(&mut out).unwrap();
            parts += 1;
            let mut walker = crate::receive::RequestReader::new(&out);
            while let Some(item) = walker.next().unwrap() {
                if let crate::receive::RequestField::Series(found) = item {
                    series.push((found.labels.to_vec(), found.samples.to_vec()));
                }
            }
        }
        assert_eq!(translation.counts().0, 6);
        (series, parts)
    };
    let (whole, parts) = series(usize::MAX >> 1);
    assert_eq!((whole.len(), parts), (14, 1));
    let (in_parts, parts) = series(1);
    assert_eq!(parts, 6);
    assert_eq!(format!("{in_parts:?}"), format!("{whole:?}"));
}
