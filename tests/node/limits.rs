//! Tests of query limits over HTTP.

use std::io::Write as _;

use serde_json::Value;

use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, eventually, now_ms, send, write_request};

/// Starts a node with `count` series of one metric, each with one current sample.
fn with_series(count: usize, arguments: &[&str]) -> Node {
    let node = Node::start(NO_SCRAPES, arguments);
    let names: Vec<String> = (0..count).map(|i| i.to_string()).collect();
    let sample = [(now_ms(), 1.0)];
    let labels: Vec<_> = names.iter().map(|name| [("__name__", "many"), ("i", name.as_str())]).collect();
    let series: Vec<_> = labels.iter().map(|labels| (labels.as_slice(), sample.as_slice())).collect();
    assert_eq!(node.write(&series).0, 204);
    node
}

fn error_of(body: &str) -> (String, String) {
    let response: Value = serde_json::from_str(body).unwrap_or_else(|error| panic!("{error}: {body}"));
    let text = |name: &str| response[name].as_str().unwrap_or_default().to_owned();
    (text("errorType"), text("error"))
}

#[test]
fn a_query_ends_by_its_timeout() {
    // A million steps of a subquery take longer than a millisecond on any machine.
    let long = "max_over_time(vector(1)[1000000s:1s])";
    let node = Node::start(NO_SCRAPES, &["--query.timeout=1ms"]);
    let (status, body) = node.post_form("/api/v1/query", &[("query", long)]);
    assert_eq!((status, error_of(&body).0), (503, "timeout".into()), "{body}");
    let node = Node::start(NO_SCRAPES, &[]);
    let (status, body) = node.post_form("/api/v1/query", &[("query", long), ("timeout", "1ms")]);
    assert_eq!((status, error_of(&body).0), (503, "timeout".into()), "{body}");
}

#[test]
fn a_query_of_too_many_samples_is_refused() {
    let node = with_series(10, &["--query.max-samples=9"]);
    let (status, body) = node.post_form("/api/v1/query", &[("query", "many")]);
    let (kind, text) = error_of(&body);
    assert_eq!((status, kind.as_str()), (422, "execution"), "{body}");
    assert!(text.starts_with("query processing would load too many samples into memory"), "{text}");
    assert_eq!(node.number("many{i=\"1\"}", None), Some(1.0));
}

#[test]
fn one_request_does_not_get_the_memory_of_all() {
    let node = with_series(5000, &["--query.max-total-memory=512KB"]);
    let now = now_ms() / 1000;
    let start = (now - 1000).to_string();
    let end = now.to_string();
    let range = |text| {
        let form = [("query", text), ("start", start.as_str()), ("end", end.as_str()), ("step", "10")];
        node.post_form("/api/v1/query_range", &form)
    };
    for (status, body) in [range("many"), node.get("/api/v1/series?match[]=many")] {
        let (kind, text) = error_of(&body);
        assert_eq!((status, kind.as_str()), (422, "execution"), "{body}");
        assert!(text.contains("--query.max-total-memory"), "{text}");
    }
    assert_eq!(node.get("/federate?match[]=many").0, 422);
    assert_eq!(range("many{i=\"1\"}").0, 200);
    assert_eq!(node.get("/api/v1/series?match[]=many%7Bi=%221%22%7D").0, 200);
    assert_eq!(node.get("/api/v1/labels").0, 200);
    eventually("nothing is held any more", || {
        let (_, metrics) = node.get("/metrics");
        metrics.lines().any(|line| line == "pharos_query_memory_bytes{kind=\"metadata\"} 0")
    });
}

#[test]
fn a_query_stops_when_its_client_leaves_and_a_full_queue_refuses_more() {
    // The query is minutes of work in batches of a few series, so it cannot finish within the test's timeout.
    let node =
        with_series(5000, &["--query.timeout=1h", "--query.max-concurrency=1", "--query.max-queued-per-tenant=1"]);
    let running = |count: u32| {
        let (_, metrics) = node.get("/metrics");
        metrics.lines().any(|line| line == format!("prometheus_engine_queries {count}"))
    };
    let now = now_ms() / 1000;
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("query", "sum(max_over_time(max_over_time(many[5m:1s])[30m:1s]))")
        .append_pair("start", &(now - 10_999).to_string())
        .append_pair("end", &now.to_string())
        .append_pair("step", "1")
        .finish();
    let head = format!(
        "POST /api/v1/query_range HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/x-www-form-urlencoded\r\ncontent-length: {}\r\n\r\n",
        form.len()
    );
    let clients = [1, 2].map(|count| {
        let mut client = std::net::TcpStream::connect(&node.address).unwrap();
        client.write_all(format!("{head}{form}").as_bytes()).unwrap();
        eventually("the query runs or waits", || running(count));
        client
    });
    let (status, body) = node.get("/api/v1/query?query=1");
    assert!(status == 429 && body.contains("--query.max-queued-per-tenant"), "{status} {body}");
    drop(clients);
    eventually("the query is stopped", || running(0));
}

#[test]
fn stray_tenants_lock_out_neither_anonymous_nor_a_configured_tenant() {
    let node = Node::start(NO_SCRAPES, &["--storage.max-tenants=1", "--web.enable-admin-api"]);
    let write = |tenant: &str| {
        let body = write_request(&[(&[("__name__", "a")], &[(now_ms(), 1.0)])]);
        node.post("/api/v1/write", &[&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat(), &body).0
    };
    assert_eq!(["stray", "team-a", "anonymous"].map(write), [204, 503, 204]);
    let put = "PUT /api/v1/config/documents/limits.yml?expected=0 HTTP/1.1";
    assert_eq!(send(put, &node.address, &[], b"tenants: {team-a: {}}").unwrap().0, 200);
    eventually("the configured tenant is accepted", || write("team-a") == 204);
    assert_eq!(["stray", "team-b"].map(write), [204, 503]);
}
