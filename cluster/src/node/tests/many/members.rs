//! Tests of membership changes.

use super::*;
use crate::group::MembershipError;
use crate::state_machine::CheckpointError;

fn set<const N: usize>(nodes: [NodeId; N]) -> BTreeSet<NodeId> {
    nodes.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_becomes_a_learner_then_a_voter_then_nothing() {
    let mut cluster = TestCluster::of(&[1, 2].map(NodeId), 1).await;
    for command in numbered(10) {
        cluster.propose(NodeId(1), 0, command).await.unwrap();
    }
    cluster.join(NodeId(3)).await;
    let leader = cluster.group(NodeId(1), 0);
    assert_eq!(leader.caught_up(NodeId(3), 0), Err(MembershipError::NotMember { node: NodeId(3) }));
    assert_eq!(
        leader.change_voters(set([1, 3].map(NodeId)), RemovedVoters::Entirely).await,
        Err(MembershipError::NotMember { node: NodeId(3) })
    );
    assert_eq!(leader.change_voters(set([]), RemovedVoters::Entirely).await, Err(MembershipError::NoVoters));
    let follower = cluster.group(NodeId(2), 0).add_learner(NodeId(3)).await;
    assert_eq!(follower, Err(MembershipError::NotLeader { leader: Some(NodeId(1)) }));

    // A learner can be added before it has a replica. It rejects appends, and catches up once the replica is open.
    leader.add_learner(NodeId(3)).await.unwrap();
    leader.add_learner(NodeId(3)).await.unwrap();
    assert_eq!(leader.caught_up(NodeId(3), 100), Ok(false));
    cluster.node(NodeId(3)).open_replica(PartitionId(0)).await.unwrap();
    eventually(async || leader.caught_up(NodeId(3), 0).unwrap()).await;
    cluster.wait_for_commands(NodeId(3), 0, &numbered(10)).await;
    let log_index = leader.status();
    assert_eq!((log_index.voters, log_index.learners), (vec![set([1, 2].map(NodeId))], set([NodeId(3)])));

    // A move: the new voter replaces an old one.
    for _ in 0..2 {
        leader.change_voters(set([1, 3].map(NodeId)), RemovedVoters::Entirely).await.unwrap();
    }
    assert!(!leader.status().is_member(NodeId(2)));
    eventually(async || !cluster.group(NodeId(3), 0).status().is_member(NodeId(2))).await;
    cluster.node(NodeId(2)).drop_replica(PartitionId(0), 0).await.unwrap();
    cluster.node(NodeId(2)).drop_replica(PartitionId(0), 0).await.unwrap();
    assert!(cluster.sims[&NodeId(2)].content(&Journal::path(PartitionId(0))).is_none());
    cluster.propose(NodeId(2), 0, "through one without a replica").await.unwrap();

    // The dropped replica does not return when its node restarts, but only when it is added again.
    cluster.kill(NodeId(2), Some(1)).await;
    cluster.start(NodeId(2), StartMode::Join).await;
    assert!(cluster.node(NodeId(2)).replica(PartitionId(0)).is_none());
    cluster.take_in(NodeId(2), 0).await;
    eventually(async || cluster.commands(NodeId(2), 0).len() == 11).await;
    for _ in 0..2 {
        leader.remove(NodeId(2)).await.unwrap();
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuilt_replica_does_not_vote_before_it_has_a_newer_configuration() {
    let mut cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let leader = cluster.group(NodeId(1), 0);
    leader.change_voters(set([1, 2].map(NodeId)), RemovedVoters::Entirely).await.unwrap();
    // Simulate a drop at a configuration index beyond the one at which the replica is added again.
    cluster.node(NodeId(3)).drop_replica(PartitionId(0), leader.config() + 50).await.unwrap();
    cluster.take_in(NodeId(3), 0).await;
    assert!(cluster.group(NodeId(3), 0).is_vote_suspended());
    assert!(!cluster.group(NodeId(3), 0).handle_timeout_now(NodeId(1), leader.term()).await);
    cluster.kill(NodeId(3), Some(1)).await;
    cluster.start(NodeId(3), StartMode::Join).await;
    assert!(cluster.group(NodeId(3), 0).is_vote_suspended(), "it forgot");
    for command in numbered(60) {
        cluster.propose(NodeId(1), 0, command).await.unwrap();
    }
    assert!(cluster.group(NodeId(3), 0).is_vote_suspended(), "entries are no configuration");
    leader.change_voters(set([1, 2, 3].map(NodeId)), RemovedVoters::Entirely).await.unwrap();
    eventually(async || !cluster.group(NodeId(3), 0).is_vote_suspended()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_may_remove_itself() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    cluster.propose(NodeId(1), 0, "x").await.unwrap();
    cluster.group(NodeId(1), 0).change_voters(set([2, 3].map(NodeId)), RemovedVoters::Entirely).await.unwrap();
    let next = cluster.leader_among(&[2, 3].map(NodeId), 0).await;
    cluster.propose(NodeId(1), 0, "y").await.unwrap();
    assert!(!cluster.group(next, 0).status().is_member(NodeId(1)));
    cluster.node(NodeId(1)).drop_replica(PartitionId(0), 0).await.unwrap();
    cluster.propose(NodeId(1), 0, "z").await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_changes_are_exclusive_and_fail_without_a_quorum() {
    let cluster = Arc::new(TestCluster::of(&[1, 2, 3].map(NodeId), 1).await);
    cluster.network.isolate(NodeId(1));
    let first = {
        let group = cluster.group(NodeId(1), 0);
        tokio::spawn(async move { group.change_voters(set([1, 2].map(NodeId)), RemovedVoters::AsLearner).await })
    };
    eventually(async || cluster.group(NodeId(1), 0).status().voters == [set([1, 2].map(NodeId))]).await;
    assert_eq!(cluster.group(NodeId(1), 0).remove(NodeId(3)).await, Err(MembershipError::InProgress));
    let first = first.await.unwrap();
    assert!(matches!(first, Err(MembershipError::Unconfirmed { .. })), "{first:?}");
    cluster.network.heal();
    // The change succeeds when it is retried on the current leader.
    eventually(async || {
        let leader = cluster.group(cluster.leader(0).await, 0);
        leader.change_voters(set([1, 2].map(NodeId)), RemovedVoters::AsLearner).await.is_ok()
    })
    .await;
    let status = cluster.group(cluster.leader(0).await, 0).status();
    assert_eq!((status.voters, status.learners), (vec![set([1, 2].map(NodeId))], set([NodeId(3)])));
    Arc::into_inner(cluster).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_replica_gives_its_log_back() {
    let mut cluster = TestCluster::of(&[1, 2].map(NodeId), 2).await;
    for _ in 0..40 {
        cluster.propose(NodeId(1), 1, vec![1; 10_000]).await.unwrap();
    }
    let node = cluster.node(NodeId(2));
    eventually(async || cluster.commands(NodeId(2), 1).len() == 40).await;
    let before = node.log_bytes();
    assert!(before > 256 << 10);
    cluster.group(NodeId(1), 1).remove(NodeId(2)).await.unwrap();
    node.drop_replica(PartitionId(1), 0).await.unwrap();
    for group in [node.meta_group(), cluster.group(NodeId(2), 0)] {
        drop_log_of(&group).await;
    }
    eventually(async || node.log_bytes() < before).await;
    // The remaining data can still be opened.
    cluster.kill(NodeId(2), Some(3)).await;
    cluster.start(NodeId(2), StartMode::Join).await;
    cluster.propose(NodeId(2), 0, "x").await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_replica_writes_nothing_where_its_store_was() {
    let cluster = TestCluster::of(&[1, 2].map(NodeId), 1).await;
    for command in numbered(10) {
        cluster.propose(NodeId(1), 0, command).await.unwrap();
    }
    cluster.wait_for_commands(NodeId(2), 0, &numbered(10)).await;
    // Keep a handle to the group, as a checkpoint round that started before the drop would.
    let dropped = cluster.group(NodeId(2), 0);
    cluster.group(NodeId(1), 0).remove(NodeId(2)).await.unwrap();
    cluster.node(NodeId(2)).drop_replica(PartitionId(0), 0).await.unwrap();
    let late = dropped.checkpoint().await;
    assert!(matches!(late, Err(CheckpointError::Closed)), "{late:?}");
    assert!(cluster.sims[&NodeId(2)].content(&Journal::path(PartitionId(0))).is_none());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_nobody_takes_in_says_so() {
    let web = MemoryNetwork::default();
    let sim = Sim::new();
    let service = Arc::new(GroupService::default());
    let mut options = options(1);
    options.leader_wait_max = Duration::from_millis(50);
    let reachable: Arc<dyn Service> = Arc::clone(&service) as _;
    let peers = web.join(NodeId(9), &reachable);
    options.cluster = ClusterOptions { peers, service, start: StartMode::Join, ..ClusterOptions::alone() };
    let refused = try_start(&sim, options).await.unwrap_err().to_string();
    assert!(refused.starts_with("no metadata from the cluster within 50ms"), "{refused}");
    // The directory is unlocked, and the node can still be added to a cluster.
    let mut cluster = TestCluster::of(&[NodeId(1)], 1).await;
    cluster.sims.insert(NodeId(2), sim);
    cluster.join(NodeId(2)).await;
    cluster.take_in(NodeId(2), 0).await;
    cluster.stop().await;
}
