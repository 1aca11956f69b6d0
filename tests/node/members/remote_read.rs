//! Tests that queries in a cluster include a remote store, and that only the coordinator reads from it.

use super::{Cluster, PARTITIONS};
use crate::harness::{NO_SCRAPES, Node};
use crate::remote_read::{checks, config, long_ago, write};

fn requests(store: &Node) -> f64 {
    let metrics = store.get("/metrics").1;
    let is_read = |line: &&str| line.starts_with("prometheus_http_requests_total{") && line.contains("/api/v1/read\"");
    metrics.lines().filter(is_read).map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

#[test]
fn a_cluster_sends_one_remote_read_request_per_query() {
    let there = Node::start(NO_SCRAPES, &[]);
    let cluster = Cluster::scraping(4, &config(&there, "read_recent: true"));
    let status = cluster.nodes[0].data("/api/v1/status/cluster");
    let nodes = status["nodes"].as_array().unwrap();
    assert!(nodes.iter().all(|node| node["replicas"].as_u64().unwrap() < PARTITIONS as u64), "{status}");
    let start = long_ago();
    write(&cluster.nodes[0], &there, start);
    let time = Some((start + 99_500) as f64 / 1000.0);
    for (before, node) in cluster.nodes.iter().enumerate() {
        assert_eq!(node.number("sum(count_over_time(shared[100s]))", time), Some(630.0));
        assert_eq!(requests(&there), before as f64 + 1.0);
    }
    checks(&cluster.nodes[1], start);
}
