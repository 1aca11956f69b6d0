//! Tests of clusters with several members in one process. They use the real RPC code over an in-memory transport, and a
//! simulated disk per member.

mod damage;
mod degraded;
mod divergence;
mod joins;
mod protocols;
mod refusals;
mod removals;
mod silences;
mod slow_link;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use pharos_fs::sim::Sim;
use pharos_model::{NodeId, PartitionId};
use pharos_rpc::metrics::RpcMetrics;
use pharos_rpc::options::RpcOptions;
use pharos_rpc::peers::{ByteStream, CallError, Method, Service};
use pharos_rpc::protocol::Versions;
use pharos_rpc::tls::Security;
use pharos_rpc::transport::memory::Memory;
use pharos_watch::Latest;
use prometheus::Registry;
use tokio::sync::watch;

use super::*;
use crate::agreed_clock::{AgreedClock, ClockMetrics};
use crate::bootstrap::BootstrapFlags;
use crate::controller::{ControllerLimits, Imbalance};
use crate::group::RestoredStateMachine;
use crate::leader_router::{OnUnknownOutcome, SendOptions};
use crate::meta::MemberState;
use crate::metrics::{ControllerMetrics, Metrics};
use crate::node::tests::journal::Journal;
use crate::node::tests::options as node_options;
use crate::raft::RaftTimes;
use crate::status::PartitionState;

/// Timeout for any expected event. It is generous because the machine may be busy.
const SOON: Duration = Duration::from_secs(120);
const PARTITIONS: u16 = 4;

type Stores = Arc<Mutex<BTreeMap<PartitionId, Arc<Journal>>>>;

type Adjust = Box<dyn Fn(&mut MemberOptions)>;

/// A test cluster, with its members keyed by port.
#[derive(Default)]
struct TestCluster {
    /// The protocol versions of the nodes that are started next.
    spoken: Versions,
    /// Changes the options of each node that is started.
    adjust: Option<Adjust>,
    memory: Memory,
    sims: BTreeMap<u16, Sim>,
    members: BTreeMap<u16, Member>,
    stores: BTreeMap<u16, Stores>,
    started: u64,
}

/// An application service without any methods.
struct NoApplication;

#[async_trait::async_trait]
impl Service for NoApplication {
    async fn call(&self, _: NodeId, _: Method, _: Bytes) -> Result<Bytes, CallError> {
        Err(messages::rejected("no such method"))
    }

    async fn upload(&self, _: NodeId, _: Method, _: Bytes, _: ByteStream) -> Result<Bytes, CallError> {
        Err(messages::rejected("no such method"))
    }

    async fn download(&self, _: NodeId, _: Method, _: Bytes) -> Result<ByteStream, CallError> {
        Err(messages::rejected("no such method"))
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn addresses(ports: &[u16]) -> Vec<String> {
    ports.iter().copied().map(address).collect()
}

/// Returns the flags of a node that bootstraps a cluster with other nodes.
fn listed(port: u16, list: &[u16]) -> BootstrapFlags {
    BootstrapFlags {
        name: "main".to_owned(),
        address: address(port),
        initial_nodes: addresses(list),
        ..BootstrapFlags::default()
    }
}

/// Returns the flags of a node that joins later.
fn coming(port: u16, through: u16) -> BootstrapFlags {
    BootstrapFlags {
        name: "main".to_owned(),
        address: address(port),
        join: addresses(&[through]),
        ..BootstrapFlags::default()
    }
}

impl TestCluster {
    fn options(&mut self, flags: BootstrapFlags) -> MemberOptions {
        self.started += 1;
        let ms = Duration::from_millis;
        let mut node = node_options(PARTITIONS);
        node.fresh =
            crate::node::NewIds { node: NodeId(100 + self.started), cluster: u128::from(self.started) << 64 | 7 };
        node.leader_wait_max = SOON;
        node.drain_max = ms(50);
        node.metrics = Metrics::register(&Registry::new()).unwrap();
        let clock = Arc::clone(&node.clock);
        node.cluster.spoken = self.spoken;
        node.cluster.times = RaftTimes { heartbeat: ms(150), election_min: ms(600), election_max: ms(1200) };
        MemberOptions {
            is_query_node: false,
            listen: flags.address.clone(),
            flags: BootstrapFlags { process: self.started, ..flags },
            http: String::new(),
            zone: String::new(),
            clock: Arc::new(AgreedClock::new(clock, ClockMetrics::register(&Registry::new()).unwrap())),
            node,
            limits: ControllerLimits::default(),
            times: MemberTimes { probe: ms(20), round: ms(50), retry: ms(50), admission: SOON, alone_after: None },
            security: Security::PlainOnLoopback,
            certificates: None,
            read_store_proof: Arc::new(|| Box::pin(async { StoreProof::Unclaimed })),
            configuration: None,
            transport: Arc::new(self.memory.clone()),
            rpc: RpcOptions::default(),
            rpc_metrics: RpcMetrics::register(&Registry::new()).unwrap(),
            metrics: ControllerMetrics::register(&Registry::new()).unwrap(),
            gossip: None,
            embedder: Arc::new(NoApplication),
            seed: self.started,
            start_phase: watch::Sender::default(),
        }
    }

    /// Starts nodes concurrently, without waiting for one to open before starting the next.
    async fn try_start(&mut self, all: Vec<BootstrapFlags>) -> Vec<Result<u16, MemberError>> {
        let mut starting = Vec::new();
        for flags in all {
            let port: u16 = flags.address.rsplit_once(':').unwrap().1.parse().unwrap();
            let sim = self.sims.entry(port).or_default().clone();
            let mut options = self.options(flags);
            self.adjust.iter().for_each(|adjust| adjust(&mut options));
            let removing = sim.clone();
            options.node.cluster.remove = Arc::new(move |partition| {
                removing.delete(&Journal::path(partition));
                Ok(())
            });
            let stores = Stores::default();
            let opened = Arc::clone(&stores);
            let opening = sim.clone();
            let open: OpenPartition = Arc::new(move |partition| {
                let (machine, raft_state) = Journal::open(&opening, partition);
                opened.lock().insert(partition, Arc::clone(&machine));
                Ok(RestoredStateMachine { machine, raft_state })
            });
            starting.push(async move {
                (port, stores, Member::start(Arc::new(sim), Path::new("/node"), open, options).await)
            });
        }
        let started = tokio::time::timeout(SOON, join_all(starting)).await.expect("all start or fail");
        let mut outcomes = Vec::new();
        for (port, stores, started) in started {
            outcomes.push(started.map(|member| {
                self.members.insert(port, member);
                self.stores.insert(port, stores);
                port
            }));
        }
        outcomes
    }

    async fn start(&mut self, all: Vec<BootstrapFlags>) {
        for started in self.try_start(all).await {
            started.unwrap();
        }
    }

    /// Starts a cluster of these nodes and waits for it to converge.
    async fn of(ports: &[u16]) -> Self {
        let mut cluster = Self::default();
        cluster.start(ports.iter().map(|&port| listed(port, ports)).collect()).await;
        cluster.rests(ports).await;
        cluster
    }

    /// Kills a node without a graceful shutdown.
    async fn kill(&mut self, port: u16) {
        let member = self.members.remove(&port).unwrap();
        // The node keeps running on its old disk for a moment. Its peers must not see what it writes there, because
        // the restarted node would have forgotten it.
        member.network.close().await;
        let left = self.sims[&port].kill();
        self.sims.insert(port, left);
        member.stop.cancel();
        member.tasks.wait().await;
        member.node.shutdown().await;
    }

    async fn stop(self) {
        for member in self.members.values() {
            member.stop.cancel();
        }
        join_all(self.members.values().map(async |member| {
            member.tasks.wait().await;
            member.network.close().await;
            member.node.shutdown().await;
        }))
        .await;
    }

    fn id(&self, port: u16) -> NodeId {
        self.members[&port].node().node_id()
    }

    /// Waits until the cluster is healthy and balanced, with every partition on three of exactly these nodes, or on all
    /// of them if there are fewer.
    async fn rests(&self, ports: &[u16]) {
        let nodes: BTreeSet<NodeId> = ports.iter().map(|port| self.id(*port)).collect();
        let factor = nodes.len().min(3);
        let resting = async || {
            let status = self.members[&ports[0]].status().await;
            let holders = |at: &crate::status::PartitionStatus| {
                at.replicas.iter().filter_map(|replica| replica.node.id()).collect::<BTreeSet<_>>()
            };
            let placed = status.partitions.len() == usize::from(PARTITIONS)
                && status.partitions.iter().all(|at| {
                    let held = holders(at);
                    at.state == PartitionState::Ok
                        && at.moving.is_none()
                        && held.len() == factor
                        && held.is_subset(&nodes)
                });
            let mut held: Vec<usize> = nodes.iter().map(|node| self.held(&status, *node)).collect();
            held.sort_unstable();
            let voters = status.metadata.voters.iter().filter_map(|node| node.id());
            placed
                && held[held.len() - 1] <= held[0] + 1
                && voters.clone().count() == factor
                && voters.clone().all(|node| nodes.contains(&node))
        };
        eventually("the cluster comes to rest", resting).await;
    }

    fn held(&self, status: &ClusterStatus, node: NodeId) -> usize {
        let of = status.nodes.iter().find(|known| known.id.id() == Some(node));
        of.map_or(0, |known| known.replicas)
    }

    /// Writes a command to every partition, through one node.
    async fn write(&self, port: u16, command: &str) {
        let sending = SendOptions { linger: Duration::ZERO, timeout: SOON, repeat: OnUnknownOutcome::Report };
        for partition in 0..PARTITIONS {
            let written =
                self.members[&port].node().propose(PartitionId(partition), Bytes::from(command.to_owned()), sending);
            written.await.unwrap();
        }
    }

    /// Waits until each of these nodes has these commands in every partition that is placed on it.
    async fn has(&self, ports: &[u16], commands: &[&str]) {
        for port in ports {
            let topology = self.members[port].node().meta().topology();
            let own = self.id(*port);
            let all = async || {
                let placement = topology.latest().placement.clone();
                let own = (0..).map(PartitionId).zip(placement).filter(|(_, placed)| placed.replicas.contains(&own));
                let stores = self.stores[port].lock().clone();
                own.into_iter()
                    .all(|(partition, _)| stores.get(&partition).is_some_and(|store| store.commands() == commands))
            };
            eventually("all commands are there", all).await;
        }
    }
}

/// Waits until `is_so` returns true.
async fn eventually(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let polled = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(SOON, polled).await.unwrap_or_else(|_| panic!("it never came to be so: {what}"));
}
