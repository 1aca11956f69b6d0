//! End-to-end tests of OpenTelemetry metrics.

use serde_json::json;

use crate::harness::{NO_SCRAPES, Node, exchange, now_ms};

/// A request with every kind of metric and timestamps in November 2023. See `request.py` next to the file.
const REQUEST: &[u8] = include_bytes!("../../ingest/src/otlp/tests/request.pb");
const SENT_AT: f64 = 1_700_000_000.0;
const PATH: &str = "/api/v1/otlp/v1/metrics";
const PROTOBUF: (&str, &str) = ("content-type", "application/x-protobuf");
const JSON: (&str, &str) = ("content-type", "application/json");

/// A `google.rpc.Status`.
#[derive(prost::Message, serde::Deserialize)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
}

/// Returns a request with a gauge that has one current point.
fn gauge(name: &str) -> String {
    let points = format!(r#"[{{"timeUnixNano": "{}000000", "asDouble": 1.5}}]"#, now_ms());
    let metrics = format!(r#"[{{"name": "{name}", "unit": "s", "gauge": {{"dataPoints": {points}}}}}]"#);
    format!(r#"{{"resourceMetrics": [{{"scopeMetrics": [{{"metrics": {metrics}}}]}}]}}"#)
}

#[test]
fn acknowledged_metrics_survive_a_kill() {
    let mut node = Node::start(NO_SCRAPES, &[]);
    assert_eq!(node.post(PATH, &[PROTOBUF], REQUEST), (200, String::new()));
    let metadata = node.data("/api/v1/metadata?metric=room_temperature_celsius");
    assert_eq!(metadata["room_temperature_celsius"][0]["help"], "How warm it is.");
    node.kill();
    node.restart();
    let number = |expr: &str| node.number(expr, Some(SENT_AT));
    assert_eq!(number("requests_total{http_method=\"GET\", job=\"web/shop\", instance=\"i-1\"}"), Some(7.0));
    assert_eq!(number("histogram_quantile(0.5, latency_milliseconds_bucket)"), Some(10.0));
    assert_eq!(number("histogram_count(size_bytes)"), Some(7.0));
    assert_eq!(number("count(room_temperature_celsius)"), Some(1.0), "the series in the hall has ended");
    assert_eq!(
        number("requests_total * on (job, instance) group_left (host_name) target_info{host_name=\"h1\"}"),
        Some(7.0)
    );
}

#[test]
fn the_configuration_in_force_names_series() {
    let node = Node::start(NO_SCRAPES, &["--web.enable-lifecycle"]);
    let send = |path| {
        let (head, body) =
            exchange(&format!("POST {path} HTTP/1.1"), &node.address, &[JSON], gauge("a.b").as_bytes()).unwrap();
        assert!(head.starts_with("http/1.1 200") && head.contains("content-type: application/json"), "{head}");
        assert_eq!(body, b"{}");
    };
    send(PATH);
    node.reconfigure("otlp: {translation_strategy: NoTranslation}\n");
    send("/otlp/v1/metrics");
    assert_eq!(node.data("/api/v1/label/__name__/values"), json!(["a.b", "a_b_seconds"]));
}

#[test]
fn refusals_have_the_status_and_text_of_prometheus_in_the_format_of_the_request() {
    let node = Node::start(NO_SCRAPES, &[]);
    let unnamed = gauge("").replace(r#""unit": "s", "#, "");
    for (header, body, status, text) in [
        (
            ("content-type", "text/plain"),
            &b""[..],
            400,
            "unsupported content type: text/plain, supported: [application/json, application/x-protobuf]",
        ),
        (PROTOBUF, &REQUEST[..100], 400, "protobuf: "),
        (JSON, &b"{"[..], 400, "json: EOF while parsing an object"),
        (JSON, unnamed.as_bytes(), 500, "normalization for metric \"\" resulted in empty name"),
    ] {
        let (head, body) = exchange(&format!("POST {PATH} HTTP/1.1"), &node.address, &[header], body).unwrap();
        assert!(head.starts_with(&format!("http/1.1 {status}")), "{head}");
        assert!(head.contains(&format!("content-type: {}", header.1)), "{head}");
        let printed = match header {
            PROTOBUF => <Status as prost::Message>::decode(&body[..]).unwrap().message,
            JSON => serde_json::from_slice::<Status>(&body).unwrap().message,
            _ => String::from_utf8(body).unwrap(),
        };
        assert!(printed.starts_with(text), "{printed}");
    }
    assert_eq!(node.get(PATH).0, 405);
    let off = Node::start(NO_SCRAPES, &["--no-web.enable-otlp-receiver"]);
    let text = "otlp write receiver needs to be enabled with --web.enable-otlp-receiver\n";
    assert_eq!(off.post(PATH, &[PROTOBUF], REQUEST), (404, text.to_owned()));
}
