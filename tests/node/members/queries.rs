//! Tests that any node can list and cancel the active queries of all nodes.

use serde_json::Value;

use super::Cluster;
use crate::harness::{Node, eventually, now_ms, send};

/// A query that runs long enough to be listed. Each of its 11,000 steps reads 21,600 samples.
const LONG: &str = "stddev_over_time(vector(time())[6h:1s])";

fn long_ones(node: &Node) -> Vec<Value> {
    let queries = node.data("/api/v1/status/active_queries");
    queries.as_array().unwrap().iter().filter(|query| query["query"] == LONG).cloned().collect()
}

#[test]
fn a_query_is_ended_from_any_node() {
    let cluster = Cluster::of(3);
    let end = now_ms() / 1000;
    let query = form_urlencoded::byte_serialize(LONG.as_bytes()).collect::<String>();
    let line = format!("GET /api/v1/query_range?query={query}&start={}&end={end}&step=1 HTTP/1.1", end - 10_900);
    let address = cluster.nodes[0].address.clone();
    let requested = std::thread::spawn(move || send(&line, &address, &[], b"").unwrap());
    let is_slow = |query: &Value| query["duration"].as_str().is_some_and(|text| !text.starts_with("0."));
    eventually("another node lists it", || long_ones(&cluster.nodes[1]).iter().any(is_slow));
    let found = long_ones(&cluster.nodes[1]).remove(0);
    assert_eq!(
        (&found["state"], &found["step"], &found["end"]),
        (&"running".into(), &1000.into(), &(end * 1000).into())
    );

    let id = found["id"].as_str().unwrap();
    let cancel = || cluster.nodes[2].post_form("/api/v1/status/active_queries/cancel", &[("id", id)]);
    assert_eq!(cancel().0, 200);
    let (status, response) = requested.join().unwrap();
    assert!(status == 499 && response.contains(r#""errorType":"canceled""#), "{status} {response}");
    assert!(long_ones(&cluster.nodes[1]).is_empty());
    assert_eq!(cancel().0, 404);
    let slow = cluster.nodes[2].data("/api/v1/status/slow_queries");
    let slow = slow.as_array().unwrap().iter().find(|query| query["id"] == id).unwrap();
    assert!(slow["state"] == "failed" && slow["error"].as_str().unwrap().contains("canceled"), "{slow}");
}

#[test]
fn any_node_reports_which_clients_queried_a_metric() {
    let cluster = Cluster::of(3);
    cluster.nodes[0].query("sum(wanted)", None);
    cluster.nodes[1].query("wanted / wanted", None);
    let usage = |metric: &str| cluster.nodes[2].data(&format!("/api/v1/status/metric_usage?metric={metric}"));
    let found = usage("wanted");
    assert_eq!(found.as_array().map(Vec::len), Some(1), "{found}");
    assert_eq!((&found[0]["clientIP"], &found[0]["queries"]), (&"127.0.0.1".into(), &2.into()));
    assert_eq!(found[0]["lastQuery"], "wanted / wanted");
    assert_eq!(usage("unwanted"), serde_json::json!([]));
    assert_eq!(cluster.nodes[2].get("/api/v1/status/metric_usage").0, 400);
}
