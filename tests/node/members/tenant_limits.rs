//! Tests of the rate and query limits in `limits.yml`.

use serde_json::Value;

use super::Cluster;
use crate::harness::{Node, WRITE_HEADERS, eventually, exchange, now_ms, send, write_request};

/// The rates are so low that no bucket drains during the test.
const LIMITS: &str = "overrides:
  noisy: {ingestion_rate: 0.0001, ingestion_burst_size: 2}
  chatty: {request_rate: 0.0001, request_burst_size: 1}
  curious: {max_total_query_length: 1h, max_query_expression_size_bytes: 10}
";

fn get(node: &Node, tenant: &str, path: &str) -> (u16, String) {
    send(&format!("GET /api/v1/{path} HTTP/1.1"), &node.address, &[("x-scope-orgid", tenant)], b"").unwrap()
}

/// Writes this many samples, and returns the head and the body of the response.
fn write(node: &Node, tenant: &str, metric: &str, samples: i64) -> String {
    let samples: Vec<_> = (0..samples).map(|at| (now_ms() - 1000 * at, 1.0)).collect();
    let headers = [&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat();
    let body = write_request(&[(&[("__name__", metric)], &samples)]);
    let (head, body) = exchange("POST /api/v1/write HTTP/1.1", &node.address, &headers, &body).unwrap();
    head + &String::from_utf8(body).unwrap()
}

#[test]
fn the_limits_of_a_tenant_hold_across_nodes_and_spare_other_tenants() {
    let cluster = Cluster::of(3);
    let put = "PUT /api/v1/config/documents/limits.yml?expected=0 HTTP/1.1";
    assert_eq!(send(put, &cluster.nodes[0].address, &[], LIMITS.as_bytes()).unwrap().0, 200);
    for node in &cluster.nodes {
        let limits = || serde_json::from_str::<Value>(&get(node, "noisy", "user_limits").1).unwrap();
        eventually("the node applies the limits", || limits()["ingestion_burst_size"] == 2);
    }

    let first = &cluster.nodes[0];
    assert!(write(first, "noisy", "stored", 3).starts_with("http/1.1 204"));
    for node in &cluster.nodes {
        eventually("the node learns of the samples", || write(node, "noisy", "stored", 0).starts_with("http/1.1 429"));
        let refused = write(node, "noisy", "refused", 1);
        let expected =
            "the limit ingestion_rate of limits.yml: it allows 0.0001 per second and a burst of 2, of which 3";
        assert!(refused.contains("\nretry-after: ") && refused.contains(expected), "{refused}");
        assert!(write(node, "quiet", "stored", 1).starts_with("http/1.1 204"));
    }
    assert!(get(first, "noisy", "label/__name__/values").1.contains(r#"["stored"]"#));

    let headers = [("content-type", "application/json"), ("x-scope-orgid", "chatty")];
    let [admitted, refused] = [(); 2].map(|()| first.post("/otlp/v1/metrics", &headers, b"{}"));
    assert!(admitted.0 == 200 && refused.0 == 429 && refused.1.contains("request_rate"), "{admitted:?} {refused:?}");

    for route in ["query_range", "explain"] {
        let range = |tenant, end| get(first, tenant, &format!("{route}?query=1&start=0&end={end}&step=60"));
        assert_eq!((range("curious", 3600).0, range("quiet", 3601).0), (200, 200));
        let (status, body) = range("curious", 3601);
        assert!(status == 400 && body.contains("it allows 1h, and the query covers 1h1s"), "{body}");
    }
    assert_eq!(
        ["ten_bytes_", "eleven_byte"].map(|it| get(first, "curious", &format!("query?query={it}")).0),
        [200, 400]
    );
}
