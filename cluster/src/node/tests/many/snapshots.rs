//! Tests of lagging followers, which catch up from the Raft log, or from a snapshot if the log has been purged.

use super::*;

/// Writes while a node is isolated. If `drop_log` is set, also purges the entries that the node lacks.
async fn leave_behind(town: &TestCluster, away: NodeId, drop_log: bool) -> Vec<Bytes> {
    town.web.isolate(away);
    for command in numbered(100) {
        town.propose(NodeId(1), 0, command).await.unwrap();
    }
    for node in [1, 2] {
        town.wait_for_commands(NodeId(node), 0, &numbered(100)).await;
        if drop_log {
            drop_log_of(&town.group(NodeId(node), 0)).await;
        }
    }
    numbered(100)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lags_gets_the_log() {
    let town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let expected = leave_behind(&town, NodeId(3), false).await;
    assert!(town.commands(NodeId(3), 0).is_empty());
    town.web.heal();
    town.wait_for_commands(NodeId(3), 0, &expected).await;
    assert_eq!(town.running(NodeId(3)).metrics.raft.snapshots_received.get(), 0);
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_from_the_log_after_a_short_outage_despite_checkpoints() {
    let mut town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let mut expected = leave_behind(&town, NodeId(3), false).await;
    for _ in 0..3 {
        for node in [1, 2] {
            town.group(NodeId(node), 0).checkpoint().await.unwrap();
            // All entries are in the active segment.
            town.group(NodeId(node), 0).trim_log(1, false).await;
        }
    }
    // A rolling restart does not purge the retained entries either.
    for node in [1, 2] {
        town.kill(NodeId(node), None).await;
        town.start(NodeId(node), StartMode::Join).await;
        town.leader_among(&[1, 2].map(NodeId), 0).await;
    }
    town.web.heal();
    town.wait_for_commands(NodeId(3), 0, &expected).await;
    assert_eq!(town.running(NodeId(3)).metrics.raft.snapshots_received.get(), 0);
    town.propose(NodeId(3), 0, "after").await.unwrap();
    expected.push(Bytes::from("after"));
    town.wait_for_commands(NodeId(3), 0, &expected).await;
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lacks_purged_entries_gets_a_snapshot_and_keeps_it() {
    let mut town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let mut expected = leave_behind(&town, NodeId(3), true).await;
    town.web.heal();
    town.wait_for_commands(NodeId(3), 0, &expected).await;
    eventually(async || town.running(NodeId(3)).metrics.raft.snapshots_received.get() == 1).await;
    assert_eq!(town.running(NodeId(3)).metrics.raft.replayed_entries.get(), 0);
    town.propose(NodeId(3), 0, "after").await.unwrap();
    expected.push(Bytes::from("after"));
    town.wait_for_commands(NodeId(3), 0, &expected).await;
    let term = town.group(NodeId(1), 0).status().term;
    for seed in 0..3 {
        town.kill(NodeId(3), Some(seed)).await;
        town.start(NodeId(3), StartMode::Join).await;
        town.wait_for_commands(NodeId(3), 0, &expected).await;
    }
    assert_eq!(town.group(NodeId(1), 0).status().term, term, "whoever takes a copy in does not stand");
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_loss_while_a_copy_is_taken_in_leaves_a_replica_that_opens() {
    let mut town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let mut expected = Vec::new();
    for operations in 0..12 {
        town.web.isolate(NodeId(3));
        let before = expected.len();
        for at in 0..10 {
            expected.push(Bytes::from(format!("command {operations} {at}")));
            town.propose(NodeId(1), 0, expected.last().unwrap().clone()).await.unwrap();
        }
        for node in [1, 2] {
            town.wait_for_commands(NodeId(node), 0, &expected).await;
            drop_log_of(&town.group(NodeId(node), 0)).await;
        }
        town.sims[&NodeId(3)].lose_power_after(operations, operations);
        town.web.heal();
        tokio::select! {
            () = until_dark(&town.sims[&NodeId(3)]) => {},
            () = town.wait_for_commands(NodeId(3), 0, &expected) => {},
        }
        town.web.isolate(NodeId(3));
        town.kill(NodeId(3), Some(operations)).await;
        town.start(NodeId(3), StartMode::Join).await;
        let found = town.commands(NodeId(3), 0).len();
        assert!(found == before || found == expected.len(), "{found} commands after {operations} operations");
        town.web.heal();
        town.wait_for_commands(NodeId(3), 0, &expected).await;
    }
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fresh_replica_begins_with_a_copy() {
    let mut town = TestCluster::of(&[1, 2].map(NodeId), 1).await;
    for command in numbered(50) {
        town.propose(NodeId(2), 0, command).await.unwrap();
    }
    for node in [1, 2] {
        town.wait_for_commands(NodeId(node), 0, &numbered(50)).await;
        drop_log_of(&town.group(NodeId(node), 0)).await;
    }
    town.join(NodeId(3)).await;
    town.take_in(NodeId(3), 0).await;
    town.wait_for_commands(NodeId(3), 0, &numbered(50)).await;
    eventually(async || town.running(NodeId(3)).metrics.raft.snapshots_received.get() == 1).await;
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_that_a_snapshot_covers_are_no_longer_in_flight() {
    let town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let old = town.leader(0).await;
    let others: Vec<NodeId> = [1, 2, 3].map(NodeId).into_iter().filter(|&node| node != old).collect();
    town.web.isolate(old);
    for command in ["a", "b"] {
        // Propose as many entries as may be in flight. None of them reaches another node.
        let sending = patient(Duration::from_millis(100));
        town.node(old).propose(PartitionId(0), Bytes::from(command), sending).await.unwrap_err();
    }
    let new = town.leader_among(&others, 0).await;
    let mut expected = numbered(100);
    for command in expected.clone() {
        town.propose(new, 0, command).await.unwrap();
    }
    for &node in &others {
        town.wait_for_commands(node, 0, &expected).await;
        drop_log_of(&town.group(node, 0)).await;
    }
    town.web.heal();
    eventually(async || town.running(old).metrics.raft.snapshots_received.get() == 1).await;
    eventually(async || town.group(new, 0).transfer(old).await.is_ok()).await;
    town.propose(old, 0, "after").await.unwrap();
    expected.push(Bytes::from("after"));
    town.wait_for_commands(new, 0, &expected).await;
    eventually(async || town.group(old, 0).transfer(new).await.is_ok()).await;
    town.stop().await;
}

/// While a node is isolated, writes more than older releases accept in a snapshot, and purges the entries that the node
/// lacks.
async fn leave_behind_much(town: &TestCluster, away: NodeId) -> Vec<Bytes> {
    town.web.isolate(away);
    let commands: Vec<Bytes> = (0..20).map(|at| Bytes::from(vec![at; 8 << 10])).collect();
    for command in &commands {
        town.propose(NodeId(1), 0, command.clone()).await.unwrap();
    }
    for node in [1, 2] {
        town.wait_for_commands(NodeId(node), 0, &commands).await;
        drop_log_of(&town.group(NodeId(node), 0)).await;
    }
    commands
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_may_have_any_size_once_all_members_take_it() {
    let town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let expected = leave_behind_much(&town, NodeId(3)).await;
    let speak =
        |protocol| [1, 2].map(|node| town.node(NodeId(node)).context.protocol.store(protocol, Ordering::Relaxed));
    speak(2);
    town.web.heal();
    eventually(async || [1, 2].iter().any(|node| town.running(NodeId(*node)).metrics.raft.snapshots_failed.get() > 0))
        .await;
    assert!(town.commands(NodeId(3), 0).is_empty());
    speak(3);
    town.wait_for_commands(NodeId(3), 0, &expected).await;
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_after_a_copy_is_there_when_the_copy_is() {
    let town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let leader = town.group(NodeId(1), 0);
    eventually(async || leader.caught_up(NodeId(3), 0) == Ok(true)).await;
    // Simulate a snapshot of the current state that is being sent to node 3.
    leader.copies.note(NodeId(3), leader.applied().borrow().unwrap().index);
    town.web.isolate(NodeId(3));
    for command in numbered(100) {
        town.propose(NodeId(1), 0, command).await.unwrap();
    }
    for _ in 0..3 {
        leader.checkpoint().await.unwrap();
        leader.trim_log(u64::MAX, false).await;
    }
    town.web.heal();
    town.wait_for_commands(NodeId(3), 0, &numbered(100)).await;
    assert_eq!(town.running(NodeId(3)).metrics.raft.snapshots_received.get(), 0);
    eventually(async || {
        leader.trim_log(u64::MAX, false).await;
        !leader.has_snapshot_receivers()
    })
    .await;
    town.stop().await;
}
