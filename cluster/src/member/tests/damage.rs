//! Tests of nodes whose disks were damaged while they were down.

use pharos_wal::entry::GroupId;
use pharos_wal::segment::{self, Scan, SegmentPosition};
use pharos_watch::Latest;

use super::*;
use crate::meta::Cluster;
use crate::node::NodeDir;

/// Flips a bit of a record in a WAL segment of a stopped node.
fn flip(cluster: &TestCluster, port: u16, segment: u64, which: impl FnOnce(&Scan<'_>) -> u32) {
    let path = segment::path(Path::new("/node/log"), segment);
    let mut bytes = cluster.sims[&port].content(&path).unwrap();
    let at = which(&segment::scan(&bytes, segment, SegmentPosition::Last)) as usize;
    bytes[at + 30] ^= 1;
    cluster.sims[&port].put(&path, bytes);
}

/// Writes enough to fill the first WAL segment.
async fn fill_a_segment(cluster: &TestCluster) -> Vec<String> {
    let large: Vec<String> = (0..6).map(|at| at.to_string().repeat(15_000)).collect();
    for command in &large {
        cluster.write(1, command).await;
    }
    let expected: Vec<&str> = large.iter().map(String::as_str).collect();
    cluster.has(&[1, 2, 3], &expected).await;
    large
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_of_a_partition_is_rebuilt_automatically() {
    let ports = [1, 2, 3];
    let mut cluster = TestCluster::of(&ports).await;
    let mut written = fill_a_segment(&cluster).await;
    let id = cluster.id(3);
    cluster.kill(3).await;
    let of_partition = |scan: &Scan<'_>| {
        let of_it = scan.records.iter().filter(|(_, record)| record.group == GroupId(2));
        of_it.map(|(at, _)| *at).next_back().unwrap()
    };
    flip(&cluster, 3, 1, of_partition);
    cluster.start(vec![listed(3, &ports)]).await;
    assert_eq!(cluster.id(3), id);
    assert!(cluster.members[&3].node().recovery().damage.has(GroupId(2)));
    let healed = async || cluster.members[&3].node().damaged_replicas().is_empty();
    eventually("the replica is dropped", healed).await;
    cluster.rests(&ports).await;
    cluster.write(3, "y").await;
    written.push("y".to_owned());
    cluster.has(&ports, &written.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let topology = cluster.members[&1].node().meta().topology().latest();
    let least = topology.placement.iter().map(|placed| placed.epoch).min();
    assert!(topology.placement[1].epoch >= least.unwrap() + 2, "out and in again: {:?}", topology.placement);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_unreadable_data_transfers_leadership_and_is_rebuilt() {
    let ports = [1, 2, 3];
    let cluster = TestCluster::of(&ports).await;
    cluster.write(1, "x").await;
    cluster.has(&ports, &["x"]).await;
    cluster.rests(&ports).await;
    let partition = PartitionId(0);
    let leader = || ports.into_iter().find(|port| cluster.members[port].node().led_partitions().contains(&partition));
    eventually("somebody leads", async || leader().is_some()).await;
    let node = cluster.members[&leader().unwrap()].node();
    let before = node.meta().topology().latest().placement[0].epoch;
    node.set_unreadable([partition].into());
    eventually("its replica is dropped", async || node.damaged_replicas().is_empty()).await;
    cluster.rests(&ports).await;
    eventually("it is out and in again", async || node.meta().topology().latest().placement[0].epoch >= before + 2)
        .await;
    cluster.write(2, "y").await;
    cluster.has(&ports, &["x", "y"]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_metadata_may_be_damaged_comes_back_as_another() {
    let ports = [1, 2, 3];
    let mut cluster = TestCluster::of(&ports).await;
    let mut written = fill_a_segment(&cluster).await;
    let old = cluster.id(3);
    cluster.kill(3).await;
    let newest = (1..99)
        .take_while(|number| cluster.sims[&3].content(&segment::path(Path::new("/node/log"), *number)).is_some());
    // No later record reveals which group the corrupt record belonged to.
    let newest = newest.last().unwrap();
    flip(&cluster, 3, newest, |scan| scan.records[0].0);
    cluster.start(vec![listed(3, &ports)]).await;
    assert_ne!(cluster.id(3), old);
    cluster.rests(&ports).await;
    cluster.write(3, "y").await;
    written.push("y".to_owned());
    cluster.has(&ports, &written.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let topology = cluster.members[&1].node().meta().topology().latest();
    assert_eq!(topology.state(old), Some(MemberState::Removed));
    // The node keeps its new id across a restart.
    let now = cluster.id(3);
    cluster.kill(3).await;
    cluster.start(vec![listed(3, &ports)]).await;
    assert_eq!(cluster.id(3), now);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_gives_its_name_up_is_not_held_up_by_a_crash() {
    let sim = Sim::new();
    let dir = |sim: &Sim| NodeDir::lock(Arc::new(sim.clone()), Path::new("/node")).unwrap();
    assert_eq!(dir(&sim).node_id(NodeId(1)).unwrap(), NodeId(1));
    let log = segment::path(Path::new("/node/log"), 1);
    sim.put(&log, vec![0; 10]);
    sim.put(Path::new("/node/log/damaged.json"), b"{}".to_vec());
    let through = vec![address(2)];
    let cluster = Cluster { id: "0".repeat(32), name: "test".to_owned(), partitions: 1 };
    for operations in 0..40 {
        let sim = sim.kill();
        let mut locked = dir(&sim);
        sim.lose_power_after(operations, operations);
        let reset = locked.reset_identity(NodeId(9), through.clone());
        let done = reset.is_ok() && locked.join(&cluster).is_ok();
        let sim = sim.reboot(operations);
        let mut found = dir(&sim);
        let is_new = found.node_id(NodeId(5)).unwrap() == NodeId(9);
        assert_eq!(found.rejoin_addresses(), if is_new { &through[..] } else { &[] });
        assert!(reset.is_err() || is_new);
        // The old data is kept until the cluster has admitted the node, and is then deleted.
        let has_joined = found.cluster().is_some();
        assert!(!done || has_joined);
        assert!(is_new || sim.content(&log).is_some(), "{operations}");
        assert!(!has_joined || sim.content(&log).is_none(), "{operations}");
        // Wherever the interruption happened, the next attempt to join succeeds.
        found.join(&cluster).unwrap();
        assert!(!is_new || sim.content(&log).is_none(), "{operations}");
    }
}
