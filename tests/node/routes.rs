//! Tests that each route and method responds with the same status as in Prometheus 3.16.

use crate::harness::{NO_SCRAPES, Node, exchange, now_ms, send};

const JOB: &str = "scrape_configs:\n  - job_name: j\n    static_configs: [{targets: ['127.0.0.1:1']}]\n    \
    relabel_configs: [{target_label: zone, replacement: a}]\n";

#[test]
fn every_route_of_prometheus_responds() {
    let node = Node::start(JOB, &["--web.enable-admin-api"]);
    for path in [
        "query?query=1",
        "query?query=increase(a%5B1m%5D%20smoothed)",
        "query_range?query=1&start=0&end=1&step=1",
        "query_exemplars?query=a",
        "format_query?query=1",
        "parse_query?query=1",
        "labels",
        "label/job/values",
        "series?match[]=up",
        "scrape_pools",
        "scrape_pools/config?scrapePool=j",
        "targets",
        "targets/metadata",
        "targets/relabel_steps?scrapePool=j&labels=%7B%7D",
        "alertmanagers",
        "metadata",
        "status/config",
        "status/runtimeinfo",
        "status/buildinfo",
        "status/flags",
        "status/tsdb",
        "status/tsdb/blocks",
        "status/self_metrics?metric_name_pattern=prometheus_ready",
        "features",
        "status/walreplay",
        "notifications",
        "alerts",
        "rules",
    ] {
        node.data(&format!("/api/v1/{path}"));
    }
    for (line, expected) in [
        ("GET /api/v1/notifications/live", 204),
        ("POST /api/v1/admin/tsdb/clean_tombstones", 204),
        ("PUT /api/v1/admin/tsdb/clean_tombstones", 204),
        ("OPTIONS /api/v1/query", 204),
        ("HEAD /-/healthy", 200),
        ("HEAD /-/ready", 200),
        ("POST /-/healthy", 405),
        ("GET /-/reload", 405),
        ("POST /-/reload", 403),
        ("GET /api/v1/targets/relabel_steps?scrapePool=k&labels=%7B%7D", 400),
        ("GET /no/such", 404),
    ] {
        let (status, _) = send(&format!("{line} HTTP/1.1"), &node.address, &[], b"").unwrap();
        assert_eq!(status, expected, "{line}");
    }
    let steps = node.data("/api/v1/targets/relabel_steps?scrapePool=j&labels=%7B%22a%22:%22b%22%7D");
    assert_eq!(steps["steps"][0]["output"], serde_json::json!({"a": "b", "zone": "a"}));
    let yaml = node.data("/api/v1/scrape_pools/config?scrapePool=j")["yaml"].to_string();
    assert!(yaml.contains("job_name: j") && yaml.contains("scrape_interval: 1m"), "{yaml}");
}

#[test]
fn extra_slashes_redirect_to_the_intended_route() {
    let node = Node::start(NO_SCRAPES, &[]);
    for (line, expected, location) in [
        ("GET //api/v1/query?query=1", "307", "/api/v1/query?query=1"),
        ("GET /metrics/", "301", "/metrics"),
        ("POST /api/v1/write/", "307", "/api/v1/write"),
    ] {
        let (head, _) = exchange(&format!("{line} HTTP/1.1"), &node.address, &[], b"").unwrap();
        assert_eq!(head.split(' ').nth(1), Some(expected), "{line}");
        assert!(head.lines().any(|header| header == format!("location: {location}")), "{head}");
    }
}

#[test]
fn a_query_may_come_as_people_type_it() {
    let node = Node::start(NO_SCRAPES, &[]);
    assert_eq!(node.write(&[(&[("__name__", "a"), ("b", "c")], &[(now_ms(), 1.0)])]).0, 204);
    for path in ["query?query=a{b=\"c\"}>0", "query?query=a<2"] {
        assert_eq!(node.data(&format!("/api/v1/{path}"))["result"][0]["value"][1], "1", "{path}");
    }
    assert_eq!(node.data("/api/v1/series?match[]=a{b=\"c\"}")[0]["b"], "c");
}

#[test]
fn a_form_may_come_in_parts() {
    let node = Node::start(NO_SCRAPES, &[]);
    let body = "--x\r\ncontent-disposition: form-data; name=\"query\"\r\n\r\n1 + 1\r\n--x--\r\n";
    let headers = [("content-type", "multipart/form-data; boundary=x")];
    let (status, response) = node.post("/api/v1/query", &headers, body.as_bytes());
    assert!(status == 200 && response.contains("\"2\""), "{status} {response}");
}

#[test]
fn an_empty_response_notes_that_its_tenant_does_not_exist() {
    let node = Node::start(NO_SCRAPES, &[]);
    assert_eq!(node.write(&[(&[("__name__", "a")], &[(now_ms(), 1.0)])]).0, 204);
    for path in ["query?query=a", "query_exemplars?query=a", "labels", "series?match[]=a"] {
        let request = |tenant: &str| node.post(&format!("/api/v1/{path}"), &[("x-scope-orgid", tenant)], b"").1;
        assert!(request("other").contains("tenant \\\"other\\\" does not exist"), "{path}: {}", request("other"));
        assert!(!request("").contains("infos"), "{path}: {}", request(""));
    }
}
