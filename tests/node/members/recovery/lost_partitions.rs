//! `pharos cluster restart-partitions`. The tests drain nodes to get partitions with few replicas, while the metadata
//! group keeps its three voters. The drained nodes also remember the configurations at which they dropped theirs.

use super::super::shipping::wait_shipped;
use super::super::{Cluster, PARTITIONS, wait_at_rest};
use super::{FLAGS, MINUTE_MS, SERIES, count, id, pharos, sealing_cluster, status, wait_sealed, write};
use crate::harness::{Node, eventually, now_ms};

const RESTART: [&str; 3] = ["restart-partitions", "--yes", "--timeout=1m"];

fn cluster_command(node: &Node, arguments: &[&str]) -> (bool, String) {
    pharos(&[&["cluster", &format!("--url={}", node.url(""))], arguments].concat())
}

/// Drains, undrains or removes a node.
fn change(queried: &Node, change: &str, id: &str) {
    let path = format!("/api/v1/admin/cluster/{change}");
    let form = [("node", id), ("force", "true")];
    eventually(change, || queried.post_form(&path, &form).0 == 200);
}

fn drain_until_empty(node: &Node) {
    change(node, "drain", &id(node));
    eventually("the replicas are dropped", || std::fs::read_dir(node.folder.join("data/head")).unwrap().count() == 0);
}

/// Adds a third node to the two that are left, and then forces elections by killing the first.
fn grow_and_kill_first(cluster: &mut Cluster) {
    cluster.join_with(&FLAGS.map(str::to_owned));
    let queried = &cluster.nodes[0];
    wait_at_rest(queried, 3);
    eventually("the metadata has three voters", || {
        let voters = status(queried)["metadata"]["voters"].take();
        voters.as_array().unwrap().len() == 3 && voters.as_array().unwrap().contains(&id(&cluster.nodes[3]).into())
    });
    cluster.nodes[0].kill();
}

#[test]
fn lost_partitions_restart_from_their_last_replica() {
    let (mut cluster, ts) = sealing_cluster(3);
    let ids: Vec<String> = cluster.nodes.iter().map(id).collect();
    drain_until_empty(&cluster.nodes[1]);
    wait_at_rest(&cluster.nodes[1], 2);
    write(&cluster.nodes[1], "before", ts);
    let (succeeded, printed) = cluster_command(&cluster.nodes[1], &["restart-partitions", "0", "--yes"]);
    assert!(!succeeded && printed.contains("is not lost"), "{printed}");

    let partitions = status(&cluster.nodes[1])["partitions"].take();
    let (lost, kept): (Vec<_>, Vec<_>) = (0..PARTITIONS).partition(|at| partitions[at]["leader"] == ids[2]);
    assert_eq!((lost.len(), kept.len()), (2, 2), "{partitions}");

    cluster.nodes[2].kill();
    let queried = &cluster.nodes[1];
    change(queried, "remove", &ids[2]);
    // The leader of two replicas has all committed writes, and needs nobody's consent to become the only voter.
    eventually("the partitions that the survivor leads go on", || {
        let partitions = status(queried)["partitions"].take();
        kept.iter().all(|at| partitions[at]["replicas"].as_array().unwrap().len() == 1)
    });
    let advice = "Restart the lost partitions with `pharos cluster restart-partitions`";
    eventually("the status names the command", || cluster_command(queried, &["status"]).1.contains(advice));
    let (succeeded, printed) = cluster_command(queried, &["restart-partitions"]);
    assert!(!succeeded && printed.contains("not confirmed"), "{printed}");

    // The node with the replicas is killed as soon as the restart is committed, whether or not it has begun.
    let form = [("partition", &*lost[0].to_string())];
    let (code, body) = queried.post_form("/api/v1/admin/cluster/restart_partitions", &form);
    assert_eq!(code, 200, "{body}");
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    let queried = &cluster.nodes[1];
    eventually("the first partition has a leader", || status(queried)["partitions"][lost[0]]["leader"] == ids[0]);
    let (succeeded, printed) = cluster_command(queried, &RESTART);
    assert!(succeeded && printed.matches("continues from its replica").count() == 1, "{printed}");
    assert!(printed.contains(&format!("partition {} continues", lost[1])), "{printed}");
    write(queried, "before", ts + 1000);

    change(queried, "undrain", &ids[1]);
    grow_and_kill_first(&mut cluster);
    write(&cluster.nodes[1], "after", ts);
    for (metric, ts) in [("before", ts), ("before", ts + 1000), ("after", ts)] {
        assert_eq!(count(&cluster.nodes[3], metric, ts), SERIES, "{metric}");
    }
}

#[test]
fn lost_partitions_without_a_replica_restart_from_the_object_store() {
    let (mut cluster, start_ms) = sealing_cluster(3);
    let at = |minutes: i64| start_ms + minutes * MINUTE_MS;
    let ids: Vec<String> = cluster.nodes.iter().map(id).collect();
    cluster.nodes[..2].iter().for_each(drain_until_empty);
    write(&cluster.nodes[0], "sealed", at(0));
    write(&cluster.nodes[0], "cached", at(67));
    wait_sealed(cluster.own.path(), 1);
    wait_shipped(&cluster.nodes[0], now_ms());

    cluster.nodes[2].kill();
    let queried = &cluster.nodes[0];
    ids[..2].iter().for_each(|id| change(queried, "undrain", id));
    change(queried, "remove", &ids[2]);
    let (succeeded, printed) = cluster_command(queried, &RESTART);
    assert!(succeeded && printed.matches("continues from the object store").count() == PARTITIONS, "{printed}");
    assert_eq!((count(queried, "sealed", at(0)), count(queried, "cached", at(67))), (SERIES, SERIES));

    // The new heads give other series the references that the node has cached for `sealed` and `cached`.
    let metrics = ["new", "newer", "cached", "sealed"];
    metrics.iter().for_each(|metric| write(queried, metric, at(67) + 1000));

    // New leaders are not fenced by the manifests, and collect no file that is in use.
    grow_and_kill_first(&mut cluster);
    write(&cluster.nodes[1], "later", at(8));
    write(&cluster.nodes[1], "last", at(75));
    wait_sealed(cluster.own.path(), 2);
    assert_eq!(count(&cluster.nodes[3], "sealed", at(0)), SERIES);
    for metric in metrics {
        assert_eq!(count(&cluster.nodes[3], metric, at(67) + 1000), SERIES, "{metric}");
    }
}
