//! Tests of clusters that grow and spread targets. Their responses are compared with those of a node that never changes.

use serde_json::json;

use super::{Cluster, wait_for_partitions};
use crate::growth::{Feed, OUT_OF_ORDER, change_at, cluster_command, newest_era, partitions_with_files};
use crate::harness::{NO_SCRAPES, Node, aligned_past_ms, eventually, now_ms};
use crate::late_samples::metric;
use crate::restore::Store;

fn flags() -> Vec<String> {
    ["--storage.seal-interval=1m", "--object-store.ship-interval=1s"].map(str::to_owned).to_vec()
}

fn start(nodes: usize) -> (Cluster, Feed) {
    (Cluster::with(tempfile::tempdir().unwrap(), nodes, OUT_OF_ORDER, |_| flags()), Feed::since(aligned_past_ms(4)))
}

/// Waits until every partition has shipped all that was written before this call.
fn wait_shipped(node: &Node) {
    assert_eq!(node.post("/api/v1/admin/tsdb/delete_series?match%5B%5D=other", &[], b"").0, 204);
}

#[test]
fn a_cluster_grows_while_nodes_die_and_pause() {
    let (mut cluster, feed) = start(3);
    feed.write(&cluster.nodes[0], 0..5);
    let form = [("partitions", "6"), ("start", &(feed.at(7) / 1000).to_string())];
    assert_eq!(cluster.nodes[0].post_form("/api/v1/admin/cluster/grow", &form).0, 200);
    cluster.nodes[0].kill();
    feed.write(&cluster.nodes[1], 5..6);
    cluster.nodes[0].restart();
    eventually("the cluster has grown", || newest_era(&cluster.nodes[1])["partitions"] == 6);
    wait_for_partitions(&cluster.nodes[1], 6, 3);

    // This node misses a change, and then routes samples on both sides of it.
    cluster.nodes[2].signal("STOP");
    let start = format!("--start={}", feed.at(12) / 1000);
    eventually("the target is spread", || cluster_command(&cluster.nodes[0], &["spread", "--job=big", &start]).0);
    cluster.nodes[2].signal("CONT");
    feed.write(&cluster.nodes[2], 6..15);
    feed.write_at(&cluster.nodes[0], feed.at(7) - 1);
    cluster.nodes.iter().for_each(|node| feed.assert_same(node, 15));

    // With five nodes, no node has all partitions.
    (0..2).for_each(|_| cluster.join_with(&flags()));
    wait_for_partitions(&cluster.nodes[4], 6, 3);
    feed.write(&cluster.nodes[4], 15..20);
    cluster.nodes[1].kill();
    [0, 3, 4].into_iter().for_each(|at| feed.assert_same(&cluster.nodes[at], 20));
}

#[test]
fn a_cluster_that_has_grown_is_restored_from_its_store() {
    let (old, feed) = start(1);
    let store = Store::in_folder(old.own.path());
    feed.write(&old.nodes[0], 0..2);
    change_at(&old.nodes[0], feed.at(2), &["grow", "--partitions=6"]);
    change_at(&old.nodes[0], feed.at(3), &["spread", "--job=big"]);
    feed.write(&old.nodes[0], 2..102);
    eventually("the new partitions have data files", || partitions_with_files(&store.path) == 6);
    wait_shipped(&old.nodes[0]);

    let Cluster { own, nodes, .. } = old;
    drop(nodes);
    std::fs::remove_dir_all(own.path().join("0")).unwrap();
    let flags = [flags(), store.documented_flags("Restore from the object store")].concat();
    let new = Cluster::launch(own, 3, OUT_OF_ORDER, |_| flags.clone());
    feed.assert_same(&new.nodes[1], 102);
    feed.write(&new.nodes[2], 102..105);
    wait_for_partitions(&new.nodes[0], 6, 3);
    feed.assert_same(&new.nodes[0], 105);
}

#[test]
fn a_disk_from_before_the_growth_catches_up_with_the_store() {
    let (mut cluster, feed) = start(1);
    let store = Store::in_folder(cluster.own.path());
    let node = &mut cluster.nodes[0];
    let data = node.folder.join("data");
    let copy = node.folder.join("copy");
    feed.write(node, 0..2);
    node.kill();
    let copied = std::process::Command::new("cp").args(["--archive", "--sparse=always"]).args([&data, &copy]).status();
    assert!(copied.unwrap().success());
    node.restart();
    change_at(node, feed.at(2), &["grow", "--partitions=6"]);
    feed.write(node, 2..102);
    eventually("the new partitions have data files", || partitions_with_files(&store.path) == 6);
    wait_shipped(node);
    node.kill();

    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    node.arguments.extend(store.documented_flags("An old disk beside a newer object store"));
    node.restart();
    feed.write(node, 102..105);
    feed.assert_same(node, 105);
}

#[test]
fn one_survivor_recovers_a_cluster_that_has_grown() {
    let (mut cluster, feed) = start(3);
    change_at(&cluster.nodes[0], feed.at(2), &["grow", "--partitions=6"]);
    feed.write(&cluster.nodes[0], 0..5);
    wait_for_partitions(&cluster.nodes[2], 6, 3);
    // The queries wait until the survivor has everything that was acknowledged.
    feed.assert_same(&cluster.nodes[2], 5);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let path = format!("--storage.path={}", cluster.nodes[2].folder.join("data").display());
    let store = format!("--object-store=file://{}", cluster.own.path().join("objects").display());
    let output = crate::harness::binary().args(["cluster", "recover", &path, &store, "--yes"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster.nodes[2].restart();
    feed.write(&cluster.nodes[2], 5..7);
    feed.assert_same(&cluster.nodes[2], 7);
}

#[test]
fn a_huge_target_is_spread_without_an_operator_and_the_status_recommends_growing() {
    const SERIES: usize = 400;
    let flags = ["--storage.seal-interval=6s", "--cluster.spread-target-series=300"].map(str::to_owned);
    let cluster = Cluster::with(tempfile::tempdir().unwrap(), 4, NO_SCRAPES, |_| flags.to_vec());
    let node = &cluster.nodes[0];
    let ids = Vec::from_iter((0..SERIES).map(|id| id.to_string()));
    let write = |ts: i64| {
        let labels = ids.iter().map(|id| [("__name__", "m"), ("id", id.as_str()), ("instance", "k"), ("job", "state")]);
        let labels = Vec::from_iter(labels);
        let sample = [(ts, 1.0)];
        let series: Vec<_> = labels.iter().map(|labels| (&labels[..], &sample[..])).collect();
        eventually("the samples are accepted", || node.write(&series).0 == 204);
    };
    write(now_ms());
    let spread = json!({"anonymous": [{"job": "state", "instance": "k"}]});
    eventually("the target is spread", || newest_era(node)["spread"] == spread);
    let from_ms = newest_era(node)["from_ms"].as_i64().unwrap();
    write(from_ms);
    let samples =
        node.number(r#"sum(count_over_time(m{job="state", instance="k"}[1h]))"#, Some(from_ms as f64 / 1000.0));
    assert_eq!(samples, Some(2.0 * SERIES as f64));
    eventually("every node has a part", || {
        cluster.nodes.iter().all(|it| metric(it, "prometheus_tsdb_head_series") >= 200.0)
    });
    let printed = cluster_command(node, &["status"]).1;
    assert!(printed.contains("pharos cluster grow --partitions=32") && printed.contains("job \"state\""), "{printed}");
}
