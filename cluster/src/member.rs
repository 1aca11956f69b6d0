//! A running member of a cluster: the parts of this crate put together.
//!
//! ```text
//! lock the directory -> network and join handler -> probe the others, decide (bootstrap) -> RaftNode::open -> tasks:
//!     replicas: opens what the placement gives this node      controller_loop: on whoever leads the metadata group
//!     announce: tells where this node is now; probes others while no leader is heard
//!     clocks: compares this node's with others                gossip: tells and learns who is alive and how busy
//! ```
//! What others ask of this node is [`peer_service`]'s; how a decided step is carried out, and when it is refused, [`step_executor`]'s.
//! A node that is to stay alone without a listener needs none of this: it opens its [`RaftNode`].

mod address_book;
mod announce;
mod clocks;
mod controller_loop;
mod messages;
mod options;
mod peer_service;
mod replicas;
mod report_collector;
mod start;
mod step_executor;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use pharos_fs::FileSystem;
use pharos_gossip::{Gossip, LocalNode};
use pharos_model::supervisor::Need;
use pharos_model::{Clock, NodeId};
use pharos_rpc::peers::Peers;
use pharos_rpc::{Network, StartError};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use crate::agreed_clock::AgreedClock;
use crate::controller::ControllerLimits;
use crate::group::Group;
use crate::liveness::Liveness;
use crate::meta::{MemberChange, MemberState, MetaError, Topology};
use crate::node::{DirError, NodeError, OpenPartition, RaftNode};
use crate::status::ClusterStatus;
use address_book::{AddressBook, addresses};
use clocks::Comparison;
use pharos_wal::entry::partition_of;
use report_collector::ReportCollector;

pub use options::{MemberOptions, MemberTimes, Phase};

/// All leads are handed over by then, or they are left to elections.
const HANDOVER_MAX: Duration = Duration::from_secs(10);
/// Leads that are handed over at once.
const HANDOVERS_AT_ONCE: usize = 8;

/// Why a node does not become a member.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error(transparent)]
    Network(#[from] StartError),
    /// Something is meant that cannot be; says what to do about it.
    #[error("{reason}")]
    Refused { reason: String },
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(
        "this node has joined cluster {expected}, but its storage path has data of cluster {found}: start it with another, empty one"
    )]
    OtherCluster { expected: String, found: String },
}

/// A running member.
pub struct Member {
    node: Arc<RaftNode>,
    network: Arc<Network>,
    book: Arc<AddressBook>,
    gatherer: Arc<ReportCollector>,
    gossip: Option<Arc<Gossip>>,
    limits: ControllerLimits,
    clock: Arc<AgreedClock>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Member {
    /// Returns when the node is open, which may take as long as those that it waits for; `options.phase` tells for whom. To give up, drop it.
    pub async fn start(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        open: OpenPartition,
        options: MemberOptions,
    ) -> Result<Self, MemberError> {
        let started = start::start(fs, dir, open, &options).await?;
        let start::Started { node, network, book, random } = started;
        let gossip = options.gossip.clone().map(|gossip| {
            let local_node = LocalNode {
                node: node.node_id(),
                process: options.flags.process,
                cluster: node.cluster().id.clone(),
                address: options.flags.address.clone(),
                zone: options.zone.clone(),
                members: book.members(),
                addresses: addresses(node.meta().topology()),
                clock: Arc::clone(&options.node.clock),
                seed: options.seed,
            };
            Arc::new(Gossip::new(local_node, gossip))
        });
        let peers: Arc<dyn Peers> = Arc::clone(&network) as _;
        let clock = Arc::clone(&options.clock);
        // Before anything is done by it.
        Comparison { node: Arc::clone(&node), peers: Arc::clone(&peers), clock: Arc::clone(&clock) }.round().await;
        let gatherer = Arc::new(ReportCollector {
            node: Arc::clone(&node),
            peers,
            began: clock.monotonic(),
            clock: Arc::clone(&clock),
        });
        let member = Self {
            node,
            network,
            book,
            gatherer,
            gossip,
            limits: options.limits.clone(),
            clock,
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        };
        member.begin(&options, random);
        options.start_phase.send_replace(Phase::Member);
        Ok(member)
    }

    fn begin(&self, options: &MemberOptions, random: fastrand::Rng) {
        let (node, network) = (&self.node, &self.network);
        let times = options.times;
        let supervisor = &options.node.supervisor;
        let keeping = Arc::clone(node);
        self.spawn(
            supervisor
                .run("replicas", Need::Vital, move || replicas::reconcile_replicas(Arc::clone(&keeping), times.retry)),
        );
        let (announcing, addresses, clock) = (Arc::clone(node), options.addresses(), Arc::clone(&options.node.clock));
        self.spawn(supervisor.run("announcement", Need::Optional, move || {
            announce::announce(Arc::clone(&announcing), addresses.clone(), Arc::clone(&clock), times.retry)
        }));
        let peers = Arc::clone(network) as _;
        let comparison = Comparison { node: Arc::clone(node), peers, clock: Arc::clone(&self.clock) };
        self.spawn(supervisor.run("clocks", Need::Optional, move || comparison.clone().run()));
        let refresher = Arc::new(announce::AddressRefresher {
            node: Arc::clone(node),
            network: Arc::clone(network),
            book: Arc::clone(&self.book),
            flags: options.flags.clone(),
            silence_max: options.node.cluster.times.election_max * 2,
        });
        self.spawn(
            supervisor
                .run("addresses", Need::Optional, move || Arc::clone(&refresher).run(times.retry, random.clone())),
        );
        let rounds = Arc::new(controller_loop::ControllerLoop {
            gatherer: Arc::clone(&self.gatherer),
            limits: self.limits.clone(),
            metrics: options.metrics.clone(),
            lead_silence: options.node.cluster.times.election_max * 2,
        });
        self.spawn(supervisor.run("controller", Need::Vital, move || Arc::clone(&rounds).run(times.round)));
        if let Some(gossip) = &self.gossip {
            let (watching, speaking, gossip) = (Arc::clone(gossip), Arc::clone(node), Arc::clone(gossip));
            self.spawn(supervisor.run("gossip-secrets", Need::Optional, move || Arc::clone(&watching).watch_secrets()));
            self.spawn(supervisor.run("gossip", Need::Optional, move || {
                let speaking = Arc::clone(&speaking);
                let leads = move || u64::try_from(speaking.led_partitions().len()).unwrap_or(u64::MAX);
                Arc::clone(&gossip).run(leads)
            }));
        }
        self.tasks.close();
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }

    pub fn node(&self) -> &Arc<RaftNode> {
        &self.node
    }

    /// Returns once the cluster has declared this node gone for ever, by its own metadata or by what another member says. It serves nothing
    /// then, and is refused when it starts again.
    pub async fn removed(&self) {
        let own = self.node.node_id();
        let mut topology = self.node.meta().topology();
        let by_metadata = async {
            let is_removed = |topology: &Arc<Topology>| topology.state(own) == Some(MemberState::Removed);
            if topology.wait_for(is_removed).await.is_err() {
                // The metadata has ended, and with it the node.
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = by_metadata => {}
            () = self.book.removed(own) => {}
        }
    }

    /// The way to other nodes, for the embedder's own methods.
    pub fn network(&self) -> &Arc<Network> {
        &self.network
    }

    /// Missing where the member was started without.
    pub fn gossip(&self) -> Option<&Arc<Gossip>> {
        self.gossip.as_ref()
    }

    /// Whom this node hears.
    pub fn liveness(&self) -> Liveness {
        Liveness {
            own: self.node.node_id(),
            peers: Arc::clone(&self.network) as _,
            topology: self.node.meta().topology(),
            gossip: self.gossip.clone(),
            silence_max: self.limits.alive_silence_max,
        }
    }

    /// The cluster as this node's metadata and all nodes' reports tell, with what this node hears in gossip.
    pub async fn status(&self) -> ClusterStatus {
        let topology = Arc::clone(&self.node.meta().topology().borrow());
        let observed = self.gatherer.collect(&topology).await;
        let status = ClusterStatus::of(&topology, &observed, &self.limits);
        match &self.gossip {
            Some(gossip) => status.with_gossip(gossip, self.clock.monotonic()),
            None => status,
        }
    }

    /// Drains, takes back, removes members. What follows from it is the controller's.
    pub async fn change_members(&self, change: MemberChange) -> Result<(), MetaError> {
        self.node.meta().change_members(change, self.clock.now_ms()).await
    }

    /// Hands all leads over, as far as there is somebody to take them, and gets none back. The node still works. Bounded.
    pub async fn resign(&self) {
        self.node.set_shutting_down();
        if tokio::time::timeout(HANDOVER_MAX, self.transfer_leaderships()).await.is_err() {
            info!(
                "not all leadership was transferred before the stop: elections follow, writes to these partitions pause for about 2 s"
            );
        }
    }

    /// Leaves and stops. Bounded.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.wait().await;
        self.resign().await;
        self.node.shutdown().await;
        self.network.close().await;
    }

    async fn transfer_leaderships(&self) {
        let groups = self.node.groups();
        let handed = stream::iter(groups.iter().map(|group| self.transfer_leadership(group)));
        handed.for_each_concurrent(HANDOVERS_AT_ONCE, |handed| handed).await;
    }

    async fn transfer_leadership(&self, group: &Group) {
        if let Some(to) = self.successor(group)
            && let Err(error) = group.transfer(to).await
        {
            warn!(group = %group.id(), %error, "leadership not transferred: an election follows, writes pause for about 2 s");
        }
    }

    /// Who should lead a group that this node leads: a voter that is heard, the preferred one first.
    fn successor(&self, group: &Group) -> Option<NodeId> {
        let status = group.status();
        if !status.is_leader {
            return None;
        }
        let topology = Arc::clone(&self.node.meta().topology().borrow());
        let placed = partition_of(group.id()).and_then(|at| topology.placement.get(usize::from(at.0)));
        let preferred = placed.into_iter().flat_map(|placed| placed.replicas.iter().copied());
        let own = self.node.node_id();
        let is_reachable = |node| self.network.is_reachable(node, self.limits.alive_silence_max);
        let mut candidates = preferred.chain(status.all_voters());
        candidates.find(|&node| node != own && status.is_voter(node) && is_reachable(node))
    }
}
