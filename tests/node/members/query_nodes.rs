//! Tests of `--cluster.role=query`.

use serde_json::Value;

use super::{ALL, Cluster, flags, launch, list, sum, write};
use crate::growth::{Feed, OUT_OF_ORDER, change_at, partitions_with_files};
use crate::harness::{Node, aligned_past_ms, eventually, free_port, now_ms};
use crate::late_samples::metric;

const SEALING: &str = "--storage.seal-interval=1m";
const COPIED: &str = "pharos_query_remote_head_bytes_total";

fn query_nodes(queried: &Node) -> Vec<Value> {
    let mut nodes = queried.data("/api/v1/status/cluster")["nodes"].as_array().unwrap().clone();
    nodes.retain(|node| node["state"] == "query");
    nodes
}

#[test]
fn a_query_node_takes_historical_queries_and_can_come_and_go() {
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, OUT_OF_ORDER, |_| vec![SEALING.to_owned()]);
    let feed = Feed::since(aligned_past_ms(28));
    change_at(&cluster.nodes[0], feed.at(2), &["grow", "--partitions=5"]);
    feed.write(&cluster.nodes[0], 0..100);
    eventually("there are data files", || partitions_with_files(&cluster.own.path().join("objects")) >= 4);
    cluster.join_with(&[SEALING.to_owned(), "--cluster.role=query".to_owned()]);
    let [storage, _, _, query] = &mut cluster.nodes[..] else { unreachable!() };
    eventually("the query node is alive", || query_nodes(storage).iter().any(|node| node["alive"] == true));

    feed.assert_same(storage, 100);
    let copied = metric(query, COPIED);
    assert!(copied > 0.0, "the query node has read the heads for the storage node");
    feed.assert_same(query, 100);
    write(query, "recent", now_ms());
    let copied = metric(query, COPIED);
    assert_eq!(sum(storage, "recent"), ALL);
    assert_eq!(metric(query, COPIED), copied, "recent samples are read on the replicas");
    assert_eq!(sum(query, "recent"), ALL);
    let status = storage.data("/api/v1/status/cluster");
    assert_eq!(
        (&query_nodes(storage)[0]["replicas"], status["metadata"]["voters"].as_array().unwrap().len()),
        (&0.into(), 3)
    );

    // Another range keeps the results cache out of these checks.
    query.kill();
    feed.assert_same(storage, 50);
    query.restart();
    feed.assert_same(query, 100);
    eventually("the restarted node has replaced its former self", || query_nodes(storage).len() == 1);

    // A node that starts now also learns of the query node from its peers, and must forget that too.
    storage.kill();
    storage.restart();
    let label = format!("=\"{}\"", query_nodes(storage)[0]["id"].as_str().unwrap());
    let has_link =
        || storage.get("/metrics").1.lines().any(|line| line.starts_with("pharos_rpc_") && line.contains(&label));
    eventually("the nodes are connected", has_link);
    assert_eq!(query.terminate(), 0);
    eventually("the node has left and is not called any more", || query_nodes(storage).is_empty() && !has_link());
}

#[test]
fn a_storage_node_cannot_become_a_query_node() {
    let mut cluster = Cluster::of(1);
    let mut alone = flags(cluster.own.path(), free_port(), "test");
    alone.push("--cluster.role=query".to_owned());
    let output = crate::harness::binary().arg("server").args(&alone).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("needs --cluster.join"), "{output:?}");

    cluster.nodes[0].kill();
    alone.push(format!("--cluster.join={}", list(&[free_port()])));
    let mut changed = launch(cluster.own.path(), "0", &alone);
    assert_ne!(changed.wait(), 0);
    assert!(changed.logged().contains("--cluster.role=query"), "{}", changed.logged());
    cluster.nodes[0].restart();
}
