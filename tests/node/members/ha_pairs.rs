//! Tests a Prometheus HA pair that writes to three nodes.

use serde_json::{Value, json};

use super::Cluster;
use crate::harness::{
    Node, WRITE_HEADERS, compress, eventually, eventually_some, exchange, field, now_ms, send, varint, write_request,
};

const TENANT: (&str, &str) = ("x-scope-orgid", "team.a*(1)");
/// A slice ends one second after the newest sample.
const LIMITS: &str = "default: {accept_ha_samples: true, ha_replica_label: replica, ha_tracker_failover_timeout: 2s,
  max_label_names_per_series: 2, ha_max_clusters: 1}";

fn get(node: &Node, path: &str) -> Value {
    eventually_some(path, || {
        let (status, body) = send(&format!("GET {path} HTTP/1.1"), &node.address, &[TENANT], b"")?;
        (status == 200).then(|| serde_json::from_str::<Value>(&body).unwrap())
    })
}

/// Retries as Prometheus does, and returns the status and the text of the last response.
fn post(node: &Node, path: &str, headers: &[(&str, &str)], body: &[u8]) -> (u16, String) {
    eventually_some("the request needs no retry", || {
        let headers = [headers, &[TENANT]].concat();
        let (head, body) = exchange(&format!("POST {path} HTTP/1.1"), &node.address, &headers, body)?;
        let status: u16 = head[9..12].parse().unwrap();
        (status != 503).then(|| (status, format!("{head}{}", String::from_utf8_lossy(&body))))
    })
}

fn write(node: &Node, replica: &str, samples: &[(i64, f64)]) -> u16 {
    let labels = [("__name__", "m"), ("cluster", "c"), ("replica", replica)];
    post(node, "/api/v1/push", &WRITE_HEADERS, &write_request(&[(&labels, samples)])).0
}

/// Writes the value 0 with remote write 2.0.
fn write_v2(node: &Node, replica: &str, ts: i64) -> (u16, String) {
    let mut request = Vec::new();
    let mut series = Vec::new();
    let mut sample = vec![0x10];
    for symbol in ["", "__name__", "m", "cluster", "c", "replica", replica] {
        field(&mut request, 0x22, symbol.as_bytes());
    }
    varint(&mut sample, ts as u64);
    field(&mut series, 0x0a, &[1, 2, 3, 4, 5, 6]);
    field(&mut series, 0x12, &sample);
    field(&mut request, 0x2a, &series);
    let headers = [
        ("content-type", "application/x-protobuf;proto=io.prometheus.write.v2.Request"),
        ("content-encoding", "snappy"),
    ];
    post(node, "/api/v1/push", &headers, &compress(&request))
}

fn export(node: &Node, replica: &str, ts: i64, value: f64) -> u16 {
    let attributes =
        [("cluster", "c"), ("replica", replica)].map(|(key, text)| json!({"key": key, "value": {"stringValue": text}}));
    let point = json!({"timeUnixNano": format!("{ts}000000"), "asDouble": value, "attributes": attributes});
    let body = json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "m", "gauge": {"dataPoints": [point]}}]}]}]});
    post(node, "/otlp/v1/metrics", &[("content-type", "application/json")], body.to_string().as_bytes()).0
}

#[test]
fn a_pair_is_one_series_through_a_failover_and_restarts() {
    let mut cluster = Cluster::of(3);
    let put = "PUT /api/v1/config/documents/limits.yml?expected=0 HTTP/1.1";
    eventually("the limits are accepted", || {
        send(put, &cluster.nodes[0].address, &[], LIMITS.as_bytes()).unwrap().0 == 200
    });
    for node in &cluster.nodes {
        eventually("the node applies the limits", || get(node, "/api/v1/user_limits")["accept_ha_samples"] == true);
    }
    let nodes = &mut cluster.nodes;
    let start = now_ms() - 60_000;

    assert_eq!(write_v2(&nodes[0], "a", start).0, 204);
    let (status, text) = write_v2(&nodes[1], "b", start + 1);
    assert!(status == 202 && text.contains("samples-written: 1"), "{text}");
    assert_eq!([export(&nodes[2], "a", start + 100, 1.0), export(&nodes[2], "b", start + 101, 9.0)], [200, 200]);
    for (labels, limit) in [
        ([("__name__", "m"), ("cluster", "second"), ("replica", "a")], "ha_max_clusters"),
        ([("__name__", "m"), ("x", "1"), ("y", "1")], "max_label_names_per_series"),
    ] {
        let (status, text) =
            post(&nodes[0], "/api/v1/push", &WRITE_HEADERS, &write_request(&[(&labels, &[(start, 9.0)])]));
        assert!(status == 400 && text.contains(limit), "{text}");
    }

    nodes[2].kill();
    // The new server continues the series after its last sample.
    assert_eq!(write(&nodes[1], "b", &[(start + 50, 9.0), (start + 2000, 2.0)]), 204);
    // The new server is silent from here on, and must not lose the election to the former one.
    let patient = LIMITS.replace("timeout: 2s", "timeout: 10m").replace("clusters: 1", "clusters: 2");
    eventually("the timeout is raised", || {
        send(&put.replace("expected=0", "expected=1"), &nodes[0].address, &[], patient.as_bytes());
        nodes[..2].iter().all(|node| get(node, "/api/v1/user_limits")["ha_max_clusters"] == 2)
    });
    assert_eq!(write(&nodes[0], "a", &[(start + 2500, 9.0)]), 202, "this node's cache still had the first election");

    // One node restarts from a checkpoint, and the others from their WAL.
    nodes[0].terminate();
    nodes[1].kill();
    nodes.iter_mut().for_each(Node::relaunch);
    for node in nodes.iter() {
        eventually("the node applies the limits", || get(node, "/api/v1/user_limits")["ha_max_clusters"] == 2);
        assert_eq!(get(node, "/distributor/ha_tracker")["elected"][0]["replica"], "b");
        assert_eq!(write(node, "a", &[(start + 2600, 9.0)]), 202);
    }
    let result = get(&nodes[2], "/api/v1/query?query=m%5B1h%5D")["data"]["result"].take();
    assert_eq!((&result[0]["metric"], &result[1]), (&json!({"__name__": "m", "cluster": "c"}), &Value::Null));
    let values: Vec<_> = result[0]["values"].as_array().unwrap().iter().map(|it| it[1].as_str().unwrap()).collect();
    assert_eq!(values, ["0", "1", "2"]);
}
