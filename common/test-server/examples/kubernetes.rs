//! Serves a fake Kubernetes API with `PODS` pods, for measurements and for other clients:
//! `cargo run -p pharos-test-server --example kubernetes -- PODS`.
//!
//! It prints its URL on startup. Each line on standard input modifies every pod and prints the number of requests so
//! far.

use std::io::BufRead as _;

use pharos_test_server::kubernetes::Cluster;
use serde_json::{Value, json};

/// The approximate size of the fields of a real pod that service discovery does not use.
const BALLAST_BYTES: usize = 6000;

#[tokio::main]
async fn main() {
    let pods: usize = std::env::args().nth(1).map_or(10, |pods| pods.parse().expect("a number of pods"));
    let cluster = Cluster::start().await;
    (0..pods).for_each(|i| cluster.put(pod(i, 0)));
    println!("{}", cluster.server.url(""));
    for (turn, line) in std::io::stdin().lock().lines().enumerate() {
        if line.is_err() {
            return;
        }
        (0..pods).for_each(|i| cluster.put(pod(i, turn + 1)));
        println!("{} requests, {} watches", cluster.server.requests().len(), cluster.watches());
    }
    std::future::pending().await
}

fn pod(i: usize, turn: usize) -> Value {
    let app = format!("app-{}", i % 100);
    let ip = format!("10.{}.{}.{}", i / 65_536, i / 256 % 256, i % 256);
    json!({
        "kind": "Pod",
        "apiVersion": "v1",
        "metadata": {
            "name": format!("{app}-7d9f8c6b5-{i:05}"),
            "namespace": format!("team-{}", i % 20),
            "uid": format!("00000000-0000-4000-8000-{i:012}"),
            "labels": {"app.kubernetes.io/name": app, "app.kubernetes.io/instance": app, "app.kubernetes.io/part-of": "shop", "pod-template-hash": "7d9f8c6b5"},
            "annotations": {"prometheus.io/scrape": "true", "prometheus.io/port": "8080", "checksum/config": format!("{i:064}"), "turn": turn.to_string()},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{app}-7d9f8c6b5"), "uid": "1", "controller": true}],
            "managedFields": [{"manager": "x".repeat(BALLAST_BYTES)}],
        },
        "spec": {
            "nodeName": format!("node-{}.example.org", i % 200),
            "containers": [
                {"name": "app", "image": format!("registry.example.org/shop/{app}:1.2.3"), "ports": [{"name": "http", "containerPort": 8080, "protocol": "TCP"}]},
                {"name": "proxy", "image": "registry.example.org/mesh/proxy:4.5.6", "ports": [{"name": "admin", "containerPort": 15000, "protocol": "TCP"}]},
            ],
        },
        "status": {"phase": "Running", "podIP": ip, "hostIP": "10.255.0.1", "conditions": [{"type": "Ready", "status": "True"}]},
    })
}
