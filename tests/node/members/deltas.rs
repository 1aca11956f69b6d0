//! Tests that OpenTelemetry deltas are accumulated, whichever node receives them.

use super::*;

const TARGETS: usize = 12;

/// Sends a delta of 1 at `ts` for each target.
fn count(node: &Node, ts: i64) -> bool {
    let resources = (0..TARGETS).map(|target| {
        let name = format!(r#"{{"key": "service.name", "value": {{"stringValue": "s{target}"}}}}"#);
        let point = format!(r#"{{"timeUnixNano": "{ts}000000", "asInt": 1}}"#);
        let sum = format!(r#"{{"aggregationTemporality": 1, "isMonotonic": true, "dataPoints": [{point}]}}"#);
        format!(
            r#"{{"resource": {{"attributes": [{name}]}}, "scopeMetrics": [{{"metrics": [{{"name": "n", "sum": {sum}}}]}}]}}"#
        )
    });
    let body = format!(r#"{{"resourceMetrics": [{}]}}"#, resources.collect::<Vec<_>>().join(","));
    let (status, response) =
        node.post("/api/v1/otlp/v1/metrics", &[("content-type", "application/json")], body.as_bytes());
    assert!(status == 200 || status == 503, "{status} {response}");
    status == 200
}

#[test]
fn differences_add_up_whichever_node_takes_them_and_whichever_dies() {
    let mut cluster = Cluster::of(3);
    let first = now_ms() - 60_000;
    let mut counted = 0;
    for dies in 0..3 {
        for sent in 0..10 {
            if sent == 5 {
                cluster.nodes[dies].kill();
            }
            let to = if sent < 5 { sent % 3 } else { (dies + 1 + sent % 2) % 3 };
            counted += 1;
            // Act like a real sender, which retries after a 503 and sometimes resends a request that was stored.
            let ts = first + counted * 100;
            eventually("the cluster takes it", || count(&cluster.nodes[to], ts));
            count(&cluster.nodes[to], ts);
        }
        let other = &cluster.nodes[(dies + 1) % 3];
        let totals = other.number("sum(n_total)", None);
        assert_eq!(totals, Some((counted * TARGETS as i64) as f64));
        assert_eq!(other.number("min(n_total)", None), Some(counted as f64));
        cluster.nodes[dies].restart();
        cluster.wait_at_rest(&cluster.nodes[(dies + 1) % 3], 3);
    }
}
