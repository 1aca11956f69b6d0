//! Several nodes in one process, each on a simulated disk of its own, with links that can be cut.

mod crashes;
mod elections;
mod heartbeats;
mod members;
mod proposals;
mod reads;
mod snapshots;
mod transfers;

use pharos_model::NodeId;
use pharos_rpc::peers::Service;
use pharos_watch::Latest;

use super::*;
use crate::group::RemovedVoters;
use crate::leader_router::OnUnknownOutcome;
use crate::memory_network::MemoryNetwork;

/// Timeout for any expected event. It is generous because the machine may be busy.
const SOON: Duration = Duration::from_secs(60);

const TIMES: RaftTimes = RaftTimes {
    heartbeat: Duration::from_millis(150),
    election_min: Duration::from_millis(600),
    election_max: Duration::from_millis(1200),
};

/// A node of the cluster.
struct TestNode {
    running: Running,
    _service: Arc<dyn Service>,
}

#[derive(Default)]
struct TestCluster {
    network: MemoryNetwork,
    sims: BTreeMap<NodeId, Sim>,
    hosts: BTreeMap<NodeId, TestNode>,
    partitions: u16,
    times: RaftTimes,
}

impl TestCluster {
    /// Starts a cluster in which these nodes are voters of all groups. The first node is the leader.
    async fn of(nodes: &[NodeId], partitions: u16) -> Self {
        Self::with_times(nodes, partitions, TIMES).await
    }

    async fn with_times(nodes: &[NodeId], partitions: u16, times: RaftTimes) -> Self {
        let mut cluster = Self { partitions, times, ..Self::default() };
        cluster.start(nodes[0], StartMode::Bootstrap).await;
        for &node in &nodes[1..] {
            cluster.join(node).await;
            for partition in 0..partitions {
                cluster.take_in(node, partition).await;
            }
        }
        let voters: BTreeSet<NodeId> = nodes.iter().copied().collect();
        cluster.node(nodes[0]).meta_group().change_voters(voters.clone(), RemovedVoters::Entirely).await.unwrap();
        for partition in 0..partitions {
            cluster.group(nodes[0], partition).change_voters(voters.clone(), RemovedVoters::Entirely).await.unwrap();
        }
        // A quorum knows the new voters by now. Wait for all nodes, because any of them may be cut off next.
        for group in nodes.iter().flat_map(|&node| cluster.node(node).groups()) {
            eventually(async || group.status().voters == [voters.clone()]).await;
        }
        cluster
    }

    /// Starts a node, and adds it as a learner through the first node.
    async fn join(&mut self, node: NodeId) {
        let meta = self.hosts.values().next().unwrap().running.node.meta_group();
        let taken_in = async { eventually(async || meta.add_learner(node).await.is_ok()).await };
        tokio::join!(self.start(node, StartMode::Join), taken_in);
    }

    /// Gives a node a replica of a partition.
    async fn take_in(&self, node: NodeId, partition: u16) {
        self.node(node).open_replica(PartitionId(partition)).await.unwrap();
        let leader = self.group(self.leader(partition).await, partition);
        leader.add_learner(node).await.unwrap();
        eventually(async || leader.caught_up(node, 0).unwrap()).await;
    }

    async fn start(&mut self, node: NodeId, start: StartMode) {
        let sim = self.sims.entry(node).or_default().clone();
        let running = start_in(self, &sim, node, start).await.unwrap();
        self.hosts.insert(node, running);
    }

    /// Restarts nodes concurrently, without waiting for one to open before starting the next.
    async fn start_all(&mut self, nodes: &[NodeId]) {
        let start = async |node: NodeId| {
            let started = start_in(self, &self.sims[&node], node, StartMode::Join).await;
            (node, started.unwrap())
        };
        let starting: Vec<_> = nodes.iter().map(|&node| start(node)).collect();
        let hosts = futures::future::join_all(starting).await;
        self.hosts.extend(hosts);
    }

    /// Kills a node without a graceful shutdown. With `power_seed`, its disk also suffers a power loss.
    async fn kill(&mut self, node: NodeId, power_seed: Option<u64>) {
        let host = self.hosts.remove(&node).unwrap();
        self.network.leave(node);
        let sim = &self.sims[&node];
        let left = power_seed.map_or_else(|| sim.kill(), |seed| sim.reboot(seed));
        self.sims.insert(node, left);
        host.running.node.shutdown().await;
    }

    async fn stop(self) {
        for host in self.hosts.values() {
            host.running.node.shutdown().await;
        }
    }

    fn running(&self, node: NodeId) -> &Running {
        &self.hosts[&node].running
    }

    fn node(&self, node: NodeId) -> &RaftNode {
        &self.running(node).node
    }

    fn group(&self, node: NodeId, partition: u16) -> Arc<Group> {
        self.node(node).partition(PartitionId(partition))
    }

    fn commands(&self, node: NodeId, partition: u16) -> Vec<Bytes> {
        self.running(node).commands(partition)
    }

    /// Waits until a quorum of a partition's voters agrees on the leader, and returns it.
    async fn leader(&self, partition: u16) -> NodeId {
        self.leader_among(&self.hosts.keys().copied().collect::<Vec<_>>(), partition).await
    }

    /// Waits until the given `nodes` agree on a partition's leader, and returns it. Other nodes are ignored.
    async fn leader_among(&self, nodes: &[NodeId], partition: u16) -> NodeId {
        let mut leader = None;
        eventually(async || {
            let status = |node: &NodeId| self.node(*node).replica(PartitionId(partition)).map(|g| g.status());
            let statuses: Vec<_> = nodes.iter().filter_map(|node| Some((*node, status(node)?))).collect();
            let term = statuses.iter().map(|(_, status)| status.term).max();
            leader = statuses.iter().find(|(_, s)| s.is_leader && Some(s.term) == term).map(|(node, _)| *node);
            leader.is_some()
        })
        .await;
        leader.unwrap()
    }

    async fn propose(&self, node: NodeId, partition: u16, command: impl Into<Bytes>) -> Result<Bytes, ProposeError> {
        self.node(node).propose(PartitionId(partition), command.into(), patient(SOON)).await
    }

    async fn wait_for_commands(&self, node: NodeId, partition: u16, expected: &[Bytes]) {
        eventually(async || self.commands(node, partition) == expected).await;
    }
}

fn patient(timeout: Duration) -> SendOptions {
    SendOptions { linger: Duration::ZERO, timeout, repeat: OnUnknownOutcome::Report }
}

async fn start_in(cluster: &TestCluster, sim: &Sim, id: NodeId, start: StartMode) -> Result<TestNode, NodeError> {
    let service = Arc::new(GroupService::default());
    let reachable: Arc<dyn Service> = Arc::clone(&service) as _;
    let removing = sim.clone();
    let mut options = options(cluster.partitions);
    options.fresh.node = id;
    options.clock = Arc::new(crate::test_clock::PausedClock::new());
    options.leader_wait_max = SOON;
    options.drain_max = Duration::from_millis(50);
    options.cluster = ClusterOptions {
        peers: cluster.network.join(id, &reachable),
        service,
        start,
        replicas: Arc::new(|_| (1..=5).map(NodeId).collect()),
        remove: Arc::new(move |partition| {
            removing.delete(&Journal::path(partition));
            Ok(())
        }),
        times: cluster.times,
        ..ClusterOptions::alone()
    };
    Ok(TestNode { running: try_start(sim, options).await?, _service: reachable })
}

/// Waits until `is_so` returns true.
async fn eventually(mut is_so: impl AsyncFnMut() -> bool) {
    let polled = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(SOON, polled).await.expect("it never came to be so");
}

/// Sleeps long enough for a leader to send `count` heartbeats.
async fn heartbeats(count: u32) {
    tokio::time::sleep(TIMES.heartbeat * 3 / 2 * count).await;
}

/// Checkpoints the group twice and purges its Raft log, retaining nothing for other members.
async fn drop_log_of(group: &Group) {
    let last = group.applied().latest().unwrap();
    group.checkpoint().await.unwrap();
    group.checkpoint().await.unwrap();
    eventually(async || {
        group.trim_log(u64::MAX, true).await;
        group.log_begins_after().is_some_and(|gone| gone >= last.index)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_acknowledged_by_a_quorum_and_reaches_all_replicas() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 2).await;
    for (at, command) in numbered(20).into_iter().enumerate() {
        assert_eq!(cluster.propose(NodeId(1), 1, command).await.unwrap(), (at + 1).to_string());
    }
    for node in [1, 2, 3] {
        cluster.wait_for_commands(NodeId(node), 1, &numbered(20)).await;
        assert!(cluster.commands(NodeId(node), 0).is_empty());
    }
    // Writes succeed with one node down.
    cluster.network.isolate(NodeId(3));
    cluster.propose(NodeId(1), 1, "with two").await.unwrap();
    // Writes fail with two nodes down.
    cluster.network.isolate(NodeId(2));
    let alone =
        cluster.node(NodeId(1)).propose(PartitionId(1), Bytes::from("alone"), patient(Duration::from_secs(1))).await;
    assert_eq!(alone.unwrap_err().retry(), RetryAdvice::IfIdempotent);
    cluster.network.heal();
    cluster.propose(NodeId(1), 1, "again").await.unwrap();
    let all = cluster.commands(cluster.leader(1).await, 1);
    assert_eq!(all[..20], numbered(20));
    assert_eq!(all[20], "with two");
    assert_eq!(all.last().unwrap(), "again");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_five_nodes_two_may_be_gone() {
    let mut cluster = TestCluster::of(&[1, 2, 3, 4, 5].map(NodeId), 1).await;
    cluster.propose(NodeId(4), 0, "before").await.unwrap();
    cluster.kill(NodeId(1), None).await;
    cluster.kill(NodeId(2), Some(7)).await;
    cluster.propose(NodeId(3), 0, "after").await.unwrap();
    for node in [3, 4, 5] {
        cluster.wait_for_commands(NodeId(node), 0, &[Bytes::from("before"), Bytes::from("after")]).await;
    }
    cluster.start_all(&[1, 2].map(NodeId)).await;
    for node in [1, 2] {
        cluster.wait_for_commands(NodeId(node), 0, &[Bytes::from("before"), Bytes::from("after")]).await;
    }
    cluster.stop().await;
}
