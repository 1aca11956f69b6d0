//! Shared heartbeats. These tests run on simulated time, because they count messages and measure timeouts.

use tokio::time::{Instant, sleep};

use super::*;
use crate::{determinism, method};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const PARTITIONS: u16 = 4;

async fn resting_cluster() -> TestCluster {
    let cluster = TestCluster::of(&NODES, PARTITIONS).await;
    sleep(TIMES.election_max * 4).await;
    assert_eq!(cluster.running(NODES[0]).metrics.raft.resting_groups.get(), i64::from(PARTITIONS) + 1);
    cluster
}

/// Returns the numbers of appends, shared heartbeats and vote requests within 20 rounds.
async fn count_messages(cluster: &TestCluster) -> [u64; 3] {
    let sent = || [method::APPEND, method::HEARTBEATS, method::VOTE].map(|method| cluster.network.sent(method));
    let before = sent();
    sleep(TIMES.heartbeat * 40).await;
    std::array::from_fn(|at| sent()[at] - before[at])
}

#[tokio::test(start_paused = true)]
async fn idle_groups_share_one_heartbeat_per_node() {
    let _running = determinism::Running::with_seed(1);
    let cluster = resting_cluster().await;
    assert_eq!(count_messages(&cluster).await, [0, 2 * 20, 0]);

    cluster.propose(NODES[0], 0, "applied without a read").await.unwrap();
    sleep(TIMES.heartbeat * 3).await;
    assert_eq!(cluster.commands(NODES[2], 0).len(), 1);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_resting_group_whose_core_stops_fails_over_alone_and_in_time() {
    let _running = determinism::Running::with_seed(1);
    let cluster = resting_cluster().await;
    let before = cluster.group(NODES[1], 1).status();
    cluster.group(NODES[0], 0).raft().shutdown().await.unwrap();
    let stopped = Instant::now();
    cluster.leader_among(&NODES[1..], 0).await;
    let earliest = TIMES.election_max + TIMES.election_min - TIMES.heartbeat * 2;
    let latest = TIMES.election_max * 2 + TIMES.heartbeat * 4;
    assert!((earliest..latest).contains(&stopped.elapsed()), "{:?}", stopped.elapsed());
    assert_eq!(cluster.group(NODES[1], 1).status(), before);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_resting_follower_does_not_vote_against_a_leader_that_it_hears() {
    let _running = determinism::Running::with_seed(1);
    let cluster = resting_cluster().await;
    let before = cluster.group(NODES[1], 0).status();
    cluster.network.cut(NODES[0], NODES[2]);
    cluster.group(NODES[2], 0).raft().trigger().elect(false).await.unwrap();
    sleep(TIMES.election_max * 4).await;
    assert_eq!(cluster.group(NODES[1], 0).status(), before);
    cluster.stop().await;
}
