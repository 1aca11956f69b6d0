//! Tests of lagging followers, which catch up from the Raft log, or from a snapshot if the log has been purged.

use pharos_watch::Latest;

use super::*;

/// Writes while a node is isolated. If `drop_log` is set, also purges the entries that the node lacks.
async fn leave_behind(cluster: &TestCluster, absent: NodeId, drop_log: bool) -> Vec<Bytes> {
    cluster.network.isolate(absent);
    for command in numbered(100) {
        cluster.propose(NodeId(1), 0, command).await.unwrap();
    }
    for node in [1, 2] {
        cluster.wait_for_commands(NodeId(node), 0, &numbered(100)).await;
        if drop_log {
            drop_log_of(&cluster.group(NodeId(node), 0)).await;
        }
    }
    numbered(100)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lags_gets_the_log() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let expected = leave_behind(&cluster, NodeId(3), false).await;
    assert!(cluster.commands(NodeId(3), 0).is_empty());
    cluster.network.heal();
    cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    assert_eq!(cluster.running(NodeId(3)).metrics.raft.snapshots_received.get(), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_from_the_log_after_a_short_outage_despite_checkpoints() {
    let mut cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let mut expected = leave_behind(&cluster, NodeId(3), false).await;
    for _ in 0..3 {
        for node in [1, 2] {
            cluster.group(NodeId(node), 0).checkpoint().await.unwrap();
            // All entries are in the active segment.
            cluster.group(NodeId(node), 0).trim_log(1, false).await;
        }
    }
    // A rolling restart does not purge the retained entries either.
    for node in [1, 2] {
        cluster.kill(NodeId(node), None).await;
        cluster.start(NodeId(node), StartMode::Join).await;
        cluster.leader_among(&[1, 2].map(NodeId), 0).await;
    }
    cluster.network.heal();
    cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    assert_eq!(cluster.running(NodeId(3)).metrics.raft.snapshots_received.get(), 0);
    cluster.propose(NodeId(3), 0, "after").await.unwrap();
    expected.push(Bytes::from("after"));
    cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lacks_purged_entries_gets_a_snapshot_and_keeps_it() {
    let mut cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let mut expected = leave_behind(&cluster, NodeId(3), true).await;
    cluster.network.heal();
    cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    eventually(async || cluster.running(NodeId(3)).metrics.raft.snapshots_received.get() == 1).await;
    assert_eq!(cluster.running(NodeId(3)).metrics.raft.replayed_entries.get(), 0);
    cluster.propose(NodeId(3), 0, "after").await.unwrap();
    expected.push(Bytes::from("after"));
    cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    let term = cluster.group(NodeId(1), 0).status().term;
    for seed in 0..3 {
        cluster.kill(NodeId(3), Some(seed)).await;
        cluster.start(NodeId(3), StartMode::Join).await;
        cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    }
    assert_eq!(cluster.group(NodeId(1), 0).status().term, term, "whoever takes a copy in does not stand");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_loss_while_a_copy_is_taken_in_leaves_a_replica_that_opens() {
    let mut cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let mut expected = Vec::new();
    for operations in 0..12 {
        cluster.network.isolate(NodeId(3));
        let before = expected.len();
        for at in 0..10 {
            expected.push(Bytes::from(format!("command {operations} {at}")));
            cluster.propose(NodeId(1), 0, expected.last().unwrap().clone()).await.unwrap();
        }
        for node in [1, 2] {
            cluster.wait_for_commands(NodeId(node), 0, &expected).await;
            drop_log_of(&cluster.group(NodeId(node), 0)).await;
        }
        cluster.sims[&NodeId(3)].lose_power_after(operations, operations);
        cluster.network.heal();
        tokio::select! {
            () = until_dark(&cluster.sims[&NodeId(3)]) => {},
            () = cluster.wait_for_commands(NodeId(3), 0, &expected) => {},
        }
        cluster.network.isolate(NodeId(3));
        cluster.kill(NodeId(3), Some(operations)).await;
        cluster.start(NodeId(3), StartMode::Join).await;
        let found = cluster.commands(NodeId(3), 0).len();
        assert!(found == before || found == expected.len(), "{found} commands after {operations} operations");
        cluster.network.heal();
        cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_append_in_flight_does_not_keep_the_leader_from_purging_its_log() {
    let _running = crate::determinism::Running::with_seed(1);
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let started = tokio::time::Instant::now();
    let expected = leave_behind(&cluster, NodeId(3), true).await;
    assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());

    cluster.network.heal();
    cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fresh_replica_begins_with_a_copy() {
    let mut cluster = TestCluster::of(&[1, 2].map(NodeId), 1).await;
    for command in numbered(50) {
        cluster.propose(NodeId(2), 0, command).await.unwrap();
    }
    for node in [1, 2] {
        cluster.wait_for_commands(NodeId(node), 0, &numbered(50)).await;
        drop_log_of(&cluster.group(NodeId(node), 0)).await;
    }
    cluster.join(NodeId(3)).await;
    cluster.take_in(NodeId(3), 0).await;
    cluster.wait_for_commands(NodeId(3), 0, &numbered(50)).await;
    eventually(async || cluster.running(NodeId(3)).metrics.raft.snapshots_received.get() == 1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_that_a_snapshot_covers_are_no_longer_in_flight() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let old = cluster.leader(0).await;
    let others: Vec<NodeId> = [1, 2, 3].map(NodeId).into_iter().filter(|&node| node != old).collect();
    cluster.network.isolate(old);
    for command in ["a", "b"] {
        // Propose as many entries as may be in flight. None of them reaches another node.
        let sending = patient(Duration::from_millis(100));
        cluster.node(old).propose(PartitionId(0), Bytes::from(command), sending).await.unwrap_err();
    }
    let new = cluster.leader_among(&others, 0).await;
    let mut expected = numbered(100);
    for command in expected.clone() {
        cluster.propose(new, 0, command).await.unwrap();
    }
    for &node in &others {
        cluster.wait_for_commands(node, 0, &expected).await;
        drop_log_of(&cluster.group(node, 0)).await;
    }
    cluster.network.heal();
    eventually(async || cluster.running(old).metrics.raft.snapshots_received.get() == 1).await;
    eventually(async || cluster.group(new, 0).transfer(old).await.is_ok()).await;
    cluster.propose(old, 0, "after").await.unwrap();
    expected.push(Bytes::from("after"));
    cluster.wait_for_commands(new, 0, &expected).await;
    eventually(async || cluster.group(old, 0).transfer(new).await.is_ok()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_after_a_copy_is_there_when_the_copy_is() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let leader = cluster.group(NodeId(1), 0);
    eventually(async || leader.caught_up(NodeId(3), 0) == Ok(true)).await;
    // Simulate a snapshot of the current state that is being sent to node 3.
    leader.copies.note(NodeId(3), leader.applied().latest().unwrap().index);
    cluster.network.isolate(NodeId(3));
    for command in numbered(100) {
        cluster.propose(NodeId(1), 0, command).await.unwrap();
    }
    for _ in 0..3 {
        leader.checkpoint().await.unwrap();
        leader.trim_log(u64::MAX, false).await;
    }
    cluster.network.heal();
    cluster.wait_for_commands(NodeId(3), 0, &numbered(100)).await;
    assert_eq!(cluster.running(NodeId(3)).metrics.raft.snapshots_received.get(), 0);
    eventually(async || {
        leader.trim_log(u64::MAX, false).await;
        !leader.has_snapshot_receivers()
    })
    .await;
    cluster.stop().await;
}
