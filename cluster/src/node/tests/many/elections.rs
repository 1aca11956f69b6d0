//! Tests of elections when nodes are partitioned and reconnect.

use super::*;
use crate::method;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_leader_acknowledges_nothing_and_is_replaced() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    cluster.propose(NodeId(2), 0, "before").await.unwrap();
    cluster.network.isolate(NodeId(1));
    let lone = cluster.node(NodeId(1)).proposer(PartitionId(0));
    let lone = tokio::spawn(async move { lone.propose_within(Bytes::from("lone"), Duration::ZERO, SOON).await });
    let started = tokio::time::Instant::now();
    let next = cluster.leader_among(&[2, 3].map(NodeId), 0).await;
    // Followers honor the leader's lease for the maximum election timeout, and then wait up to as long again. All of
    // this is rounded to ticks.
    assert!(started.elapsed() < Duration::from_secs(20), "{:?} without a leader", started.elapsed());
    assert_ne!(next, NodeId(1));
    cluster.propose(NodeId(2), 0, "after").await.unwrap();
    assert!(!lone.is_finished());
    let stale = cluster.node(NodeId(1)).read_indexes([PartitionId(0)], Duration::from_millis(300)).await;
    stale[&PartitionId(0)].clone().unwrap_err();

    cluster.network.heal();
    let refused = lone.await.unwrap().unwrap_err();
    assert!(matches!(refused, ProposeError::NotLeader { .. }), "{refused}");
    cluster.wait_for_commands(NodeId(1), 0, &[Bytes::from("before"), Bytes::from("after")]).await;
    eventually(async || cluster.group(NodeId(1), 0).status().leader == Some(next)).await;
    assert!(!cluster.group(NodeId(1), 0).status().is_leader);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_cut_off_comes_back_and_deposes_nobody() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 2).await;
    // Wait until elections are allowed first. The test then shows that the isolation stops the node from campaigning,
    // rather than a lost election.
    eventually(async || cluster.running(NodeId(3)).metrics.raft.elections_blocked.get() == 0).await;
    let before: Vec<_> = (0..2).map(|partition| cluster.group(NodeId(1), partition).status()).collect();
    cluster.network.isolate(NodeId(3));
    eventually(async || cluster.running(NodeId(3)).metrics.raft.elections_blocked.get() == 3).await;
    let votes = cluster.network.sent(method::VOTE);
    // Wait long enough for several election attempts.
    tokio::time::sleep(TIMES.election_max * 6).await;
    assert_eq!(cluster.network.sent(method::VOTE), votes, "nobody stands");
    assert_eq!(cluster.group(NodeId(3), 0).status().term, before[0].term);
    cluster.propose(NodeId(2), 0, "meanwhile").await.unwrap();
    cluster.network.heal();
    cluster.wait_for_commands(NodeId(3), 0, &[Bytes::from("meanwhile")]).await;
    eventually(async || cluster.running(NodeId(3)).metrics.raft.elections_blocked.get() == 0).await;
    heartbeats(10).await;
    let after: Vec<_> = (0..2).map(|partition| cluster.group(NodeId(1), partition).status()).collect();
    assert_eq!(after, before, "the leader is who it was, in its old term");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_hears_but_is_not_heard_is_replaced() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    cluster.network.cut_one_way(NodeId(1), NodeId(2));
    cluster.network.cut_one_way(NodeId(1), NodeId(3));
    assert_ne!(cluster.leader_among(&[2, 3].map(NodeId), 0).await, NodeId(1));
    cluster.propose(NodeId(2), 0, "on").await.unwrap();
    cluster.network.heal();
    cluster.wait_for_commands(NodeId(1), 0, &[Bytes::from("on")]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_one_bridge_between_two_that_do_not_hear_each_other_writes_go_on() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    cluster.network.cut(NodeId(1), NodeId(2));
    for count in 1..=10 {
        cluster.propose(NodeId(3), 0, format!("{count}")).await.unwrap();
    }
    cluster.network.heal();
    for node in [1, 2, 3] {
        eventually(async || cluster.commands(NodeId(node), 0).len() == 10).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_embedder_is_notified_of_leader_changes() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let group = group_of(PartitionId(0));
    let mut statuses = cluster.node(NodeId(2)).statuses();
    let first = statuses.wait_for(|all| all.get(&group).is_some_and(|s| s.leader == Some(NodeId(1)))).await.unwrap()
        [&group]
        .term;
    cluster.network.isolate(NodeId(1));
    let changed = statuses
        .wait_for(|all| all[&group].leader.is_some_and(|leader| leader != NodeId(1)) && all[&group].term > first);
    let leader = tokio::time::timeout(SOON, changed).await.unwrap().unwrap()[&group].leader;
    assert_eq!(leader, Some(cluster.leader_among(&[2, 3].map(NodeId), 0).await));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn votes_and_entries_are_synced_before_they_are_acknowledged() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    // Entries: only the leader can sync, so nothing is acknowledged.
    eventually(async || (2..=3).all(|node| cluster.group(NodeId(1), 0).caught_up(NodeId(node), 0).unwrap())).await;
    for node in [2, 3] {
        cluster.sims[&NodeId(node)].hold_syncs(true);
    }
    let refused =
        cluster.node(NodeId(1)).propose(PartitionId(0), Bytes::from("held"), patient(TIMES.heartbeat * 4)).await;
    assert!(matches!(refused, Err(ProposeError::OutcomeUnknown { .. })), "{refused:?}");
    // Votes: with the leader isolated, the other two have a quorum, but cannot elect a leader until their votes are
    // synced.
    cluster.network.isolate(NodeId(1));
    tokio::time::sleep(TIMES.election_max * 4).await;
    for node in [2, 3] {
        assert!(!cluster.group(NodeId(node), 0).status().is_leader, "node {node}");
        cluster.sims[&NodeId(node)].hold_syncs(false);
    }
    cluster.leader_among(&[2, 3].map(NodeId), 0).await;
    cluster.stop().await;
}
