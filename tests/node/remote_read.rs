//! Tests of `remote_read`. Queries see the samples of remote stores as if they were local.

use serde_json::{Value, json};

use crate::harness::{NO_SCRAPES, Node, WrittenSeries, eventually, now_ms};

/// Returns one sample per second, each with its number as the value.
fn count_up(from_ms: i64, numbers: std::ops::Range<i64>) -> Vec<(i64, f64)> {
    numbers.map(|i| (from_ms + i * 1000, i as f64)).collect()
}

/// Writes nine series. The first three are only local, the last three are only remote, and the others are in both
/// stores.
pub fn write(here: &Node, there: &Node, start: i64) {
    for i in 0..9 {
        let name = i.to_string();
        let labels = [("__name__", "shared"), ("instance", name.as_str()), ("job", "j")];
        let elsewhere = [("__name__", "shared"), ("instance", name.as_str()), ("job", "j"), ("from", "here")];
        let own = count_up(start, 50..100);
        let far = count_up(start, 0..60);
        let own: WrittenSeries<'_> = (&labels, &own);
        let far: WrittenSeries<'_> = (&elsewhere, &far);
        if i < 6 {
            eventually("the node takes samples", || here.write(&[own]).0 == 204);
        }
        if i >= 3 {
            assert_eq!(there.write(&[far]).0, 204);
        }
    }
}

/// Returns a time 200 s ago, on a whole second.
pub fn long_ago() -> i64 {
    now_ms() / 1000 * 1000 - 200_000
}

pub fn config(there: &Node, options: &str) -> String {
    let url = there.url("/api/v1/read");
    format!("global: {{external_labels: {{from: here}}}}\nremote_read: [{{url: '{url}', {options}}}]\n")
}

/// Returns the whole response of a GET request that must succeed.
fn request(node: &Node, path: &str, query: &[(&str, &str)]) -> Value {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
    let (status, body) = node.get(&format!("{path}?{query}"));
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

pub fn checks(node: &Node, start: i64) {
    let end = (start + 99_500) as f64 / 1000.0;
    for (expr, expected) in [
        ("count(shared)", 9.0),
        // Three series have 50 samples, three have 100 and three have 60. Samples that are in both stores count once.
        ("sum(count_over_time(shared[100s]))", 630.0),
        ("sum(max_over_time(shared{instance=\"8\"}[100s]))", 59.0),
        ("sum(increase(shared{instance=\"4\"}[90s]))", 90.0),
        ("count(shared offset 60s)", 6.0),
        // An explicit matcher on an external label refers to that label's value in the remote store.
        ("count(shared{from=\"\"})", 6.0),
        ("count(shared{from=\"here\"})", 6.0),
    ] {
        assert_eq!(node.number(expr, Some(end)), Some(expected), "{expr}");
    }
    let from = start / 1000;
    let until = start / 1000 + 99;
    let from = from.to_string();
    let until = until.to_string();
    let range = [("query", "count(shared)"), ("start", &from), ("end", &until), ("step", "33")];
    for _ in 0..2 {
        let response = request(node, "/api/v1/query_range", &range);
        let values: Vec<_> =
            response["data"]["result"][0]["values"].as_array().unwrap().iter().map(|v| &v[1]).collect();
        assert_eq!(values, ["6", "6", "9", "9"], "the cache knows nothing of other stores");
    }
    let selected = [("match[]", "shared"), ("start", &from), ("end", &until)];
    assert_eq!(request(node, "/api/v1/series", &selected)["data"].as_array().unwrap().len(), 9);
    let labels = request(node, "/api/v1/labels", &selected);
    assert_eq!(labels["warnings"], json!(["the result does not include labels from remote_read endpoints"]));
}

#[test]
fn samples_of_another_store_are_as_if_they_were_here() {
    let there = Node::start(NO_SCRAPES, &[]);
    let node = Node::start(&config(&there, "read_recent: true"), &["--web.enable-lifecycle"]);
    let start = long_ago();
    write(&node, &there, start);
    checks(&node, start);
    // Data that a node gets by remote read is also served to its own remote-read clients, as in Prometheus.
    let third = Node::start(&config(&node, "filter_external_labels: false, read_recent: true"), &[]);
    assert_eq!(third.number("count(shared)", Some((start + 99_500) as f64 / 1000.0)), Some(9.0));

    // There is no data file yet, so the whole range is requested even without `read_recent`.
    node.reconfigure(&config(&there, "required_matchers: {job: j}"));
    let at = Some((start + 99_500) as f64 / 1000.0);
    assert_eq!(node.number("count(shared{job=\"j\"})", at), Some(9.0));
    assert_eq!(node.number("count(shared{job=~\"j\"})", at), Some(6.0));
}

#[test]
fn stores_that_read_from_each_other_come_to_an_end() {
    let one = Node::start(NO_SCRAPES, &["--web.enable-lifecycle"]);
    let other = Node::start(NO_SCRAPES, &["--web.enable-lifecycle"]);
    let reads = |from: &[&Node]| {
        let entries = from.iter().map(|node| format!("{{url: '{}', read_recent: true}}", node.url("/api/v1/read")));
        format!("remote_read: [{}]\n", entries.collect::<Vec<_>>().join(", "))
    };
    one.reconfigure(&reads(&[&one, &other]));
    other.reconfigure(&reads(&[&one]));
    let start = long_ago();
    for (node, name) in [(&one, "one"), (&other, "other")] {
        let labels = [("__name__", "loop"), ("job", name)];
        eventually("the node takes samples", || node.write(&[(&labels, &count_up(start, 0..100))]).0 == 204);
    }
    for node in [&one, &other] {
        assert_eq!(
            node.number("sum(count_over_time(loop[100s]))", Some((start + 99_500) as f64 / 1000.0)),
            Some(200.0)
        );
    }
}

#[test]
fn an_unavailable_store_causes_a_warning() {
    let mut there = Node::start(NO_SCRAPES, &[]);
    let node = Node::start(&config(&there, "read_recent: true, name: other"), &[]);
    let start = long_ago();
    write(&node, &there, start);
    there.kill();
    let time = ((start + 99_500) as f64 / 1000.0).to_string();
    let response = request(&node, "/api/v1/query", &[("query", "count(shared)"), ("time", &time)]);
    assert_eq!(response["data"]["result"][0]["value"][1], "6");
    let warning = response["warnings"][0].as_str().unwrap();
    let url = there.url("/api/v1/read");
    assert!(warning.starts_with(&format!("remote_read: error sending request: Post \"{url}\": ")), "{warning}");
    assert!(node.get("/metrics").1.contains("prometheus_remote_read_client_queries{remote_name=\"other\",url=\""));
}
