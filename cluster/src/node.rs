//! This node's groups: opens them in order, makes their checkpoints, stops them.
//!
//! ```text
//! NodeDir::lock -> Node::open: log -> metadata group -> cluster and partition count agreed -> partition groups
//! ```
//! A node alone has all partitions and leads them when it is open. One among others opens the replicas that it had, and others
//! when it is told to ([`RaftNode::open_replica`]).
//!
//! The caller locks the directory before it opens anything in it, and opens a partition's store when it is asked to.

mod checkpointer;
mod dir;
mod open;
mod replicas;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{pending, select_all};
use parking_lot::Mutex;
use pharos_model::{Clock, NodeId, PartitionId, Supervisor};
use pharos_rpc::peers::{NoPeers, Peers};
use pharos_rpc::protocol::Versions;
use pharos_wal::entry::{META_GROUP, group_of, partition_of};
use pharos_wal::{LogOptions, OpenError, RecoveryReport};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::warn;

use crate::checkpoint::CheckpointPolicy;
use crate::election_gate::{ElectionGateTimes, has_quorum};
use crate::group::{Group, GroupContext, GroupError, RestoredStateMachine, StartMode, stop};
use crate::group_monitor::GroupStatuses;
use crate::groups::Groups;
use crate::leader_router::{LeaderRouter, Replicas, SendOptions};
use crate::meta::{Cluster, MetaClient, MetaError, NodeSpec, TopologyView};
use crate::metrics::Metrics;
use crate::proposer::{ProposeError, Proposer, ProposerOptions};
use crate::raft::RaftTimes;
use crate::read_error::ReadError;
use crate::read_index::ReadIndexer;
use crate::service::GroupService;
use crate::state_machine::CheckpointError;

pub use dir::{ClusterIdentity, DirError, NodeDir};

/// How a node is opened.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// Partitions of the cluster, fixed when it is first started.
    pub partitions: u16,
    /// Names for a first start, drawn by the caller.
    pub fresh: NewIds,
    pub log: LogOptions,
    pub proposer: ProposerOptions,
    pub checkpoints: CheckpointPolicy,
    /// Longest wait for the leader of a group of this node alone, and for the cluster's name, at the start.
    pub leader_wait_max: Duration,
    /// Longest wait for commands in flight at a stop; a log that cannot write would hold it up for ever.
    pub drain_max: Duration,
    pub cluster: ClusterOptions,
    pub clock: Arc<dyn Clock>,
    pub metrics: Metrics,
    /// Starts tasks of the node again that fail.
    pub supervisor: Supervisor,
}

/// How a node lives with others.
#[derive(Clone)]
pub struct ClusterOptions {
    pub peers: Arc<dyn Peers>,
    /// What others ask of this node goes there. Has to be reachable before the node is opened.
    pub service: Arc<GroupService>,
    /// What a node without anything does: bootstraps a cluster, or waits for one to take it in.
    pub start: StartMode,
    /// Where replicas should be.
    pub replicas: Replicas,
    /// Removes the store of a partition whose replica goes.
    pub remove: RemovePartition,
    pub times: RaftTimes,
    /// What a founded cluster is called, or one without a name from now on; may be empty.
    pub name: String,
    /// Where this node is, for the cluster that it bootstraps.
    pub addresses: NodeAddresses,
    /// Where the metadata can be seen before the node is open.
    pub topology: TopologyView,
    /// Versions of the protocol; tests have old nodes.
    pub spoken: Versions,
}

/// What a node says of itself beside its id; all may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeAddresses {
    pub peer: String,
    pub http: String,
    pub zone: String,
}

impl NodeAddresses {
    pub fn spec(&self, id: NodeId) -> NodeSpec {
        let Self { peer, http, zone } = self.clone();
        NodeSpec { id, peer, http, zone }
    }
}

impl ClusterOptions {
    /// A cluster of one.
    pub fn alone() -> Self {
        Self {
            peers: Arc::new(NoPeers),
            service: Arc::default(),
            start: StartMode::Bootstrap,
            replicas: Arc::new(|_| Vec::new()),
            remove: Arc::new(|_| Ok(())),
            times: RaftTimes::default(),
            name: String::new(),
            addresses: NodeAddresses::default(),
            topology: TopologyView::default(),
            spoken: Versions::default(),
        }
    }
}

impl fmt::Debug for ClusterOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterOptions").field("start", &self.start).field("times", &self.times).finish_non_exhaustive()
    }
}

/// Random numbers that name a node and a cluster if this is the first start.
#[derive(Clone, Copy, Debug)]
pub struct NewIds {
    /// Never used again by another node, nor by this one once its directory is gone.
    pub node: NodeId,
    pub cluster: u128,
}

/// What opening a partition's store may fail with.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Opens the store of a partition. Called on blocking threads, for several partitions at once.
pub type OpenPartition = Arc<dyn Fn(PartitionId) -> Result<RestoredStateMachine, BoxError> + Send + Sync>;

/// Removes the store of a partition; one that is not there is removed. Called on blocking threads.
pub type RemovePartition = Arc<dyn Fn(PartitionId) -> Result<(), BoxError> + Send + Sync>;

/// Why a node could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error("cannot open the write-ahead log")]
    Log(#[from] OpenError),
    #[error(
        "write-ahead log missing in {dir}, but node {node_id} was in use before. Check that the right disk is mounted. Delete nothing: \
         see docs/manual/troubleshooting.md#log-missing"
    )]
    LogMissing { dir: String, node_id: NodeId },
    #[error("entries of {entry_bytes_max} bytes do not fit records of {record_bytes_max}")]
    Limits { entry_bytes_max: usize, record_bytes_max: u64 },
    #[error("cannot read the metadata of the cluster")]
    Metadata(#[source] CheckpointError),
    #[error("cannot read or write the name of the cluster")]
    Cluster(#[from] MetaError),
    #[error(
        "the cluster was created with {stored} partitions, which cannot be changed to {asked}: correct --cluster.partitions"
    )]
    Partitions { stored: u16, asked: u16 },
    #[error("cannot open the data of partition {partition}")]
    Store { partition: PartitionId, source: BoxError },
    #[error("cannot remove the data of partition {partition}")]
    RemoveStore { partition: PartitionId, source: BoxError },
    #[error("cannot write down which replicas are damaged")]
    Damage { source: std::io::Error },
    #[error(
        "no metadata from the cluster within {waited:?}: check that more than half of its nodes run and reach this one"
    )]
    JoinTimeout { waited: Duration },
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error("a task of the start failed: {reason}")]
    Task { reason: String },
}

/// A running node.
pub struct RaftNode {
    node_id: NodeId,
    cluster: Cluster,
    meta: MetaClient,
    context: GroupContext,
    groups: Arc<Groups>,
    router: Arc<LeaderRouter>,
    reads: Arc<ReadIndexer>,
    open: OpenPartition,
    remove: RemovePartition,
    /// One replica comes or goes at a time.
    moving: tokio::sync::Mutex<()>,
    /// Replicas whose stores have lost something, see [`RaftNode::set_unreadable`].
    unreadable: Mutex<BTreeSet<PartitionId>>,
    recovery: RecoveryReport,
    statuses: watch::Receiver<GroupStatuses>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    stopping: watch::Sender<bool>,
    shutting_down: AtomicBool,
    spoken: Versions,
    /// Why a store cannot be trusted any more.
    store_lost: watch::Receiver<Option<String>>,
    drain_max: Duration,
    /// Held to the end: the lock goes last.
    dir: Mutex<NodeDir>,
}

impl NodeError {
    /// Whether this node's part of the metadata is gone or not what others count on: it can go on as another node only.
    pub(crate) fn needs_new_identity(&self) -> bool {
        match self {
            Self::LogMissing { .. } => true,
            Self::Group(GroupError::DataLost { group } | GroupError::CheckpointLost { group, .. }) => {
                *group == META_GROUP
            }
            _ => false,
        }
    }
}

impl fmt::Debug for RaftNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("node_id", &self.node_id).field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

impl RaftNode {
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub fn meta(&self) -> &MetaClient {
        &self.meta
    }

    /// What opening the log found: damage is for the operator to know.
    pub fn recovery(&self) -> &RecoveryReport {
        &self.recovery
    }

    /// The group of a partition. Panics when this node has no replica of it; see [`RaftNode::replica`].
    pub fn partition(&self, partition: PartitionId) -> Arc<Group> {
        let replica = self.replica(partition);
        replica.unwrap_or_else(|| panic!("partition {partition} of {} has no replica here", self.cluster.partitions))
    }

    /// The group of a partition, if this node has a replica.
    pub fn replica(&self, partition: PartitionId) -> Option<Arc<Group>> {
        self.groups.get(group_of(partition))
    }

    /// The metadata group.
    pub fn meta_group(&self) -> Arc<Group> {
        self.groups.get(META_GROUP).expect("the metadata group is open as long as its node")
    }

    /// Takes commands for a partition that this node leads. Panics when it has no replica of it.
    pub fn proposer(&self, partition: PartitionId) -> Proposer {
        self.partition(partition).proposer().clone()
    }

    /// Proposes a command for a partition at its leader, wherever that is.
    pub async fn propose(
        &self,
        partition: PartitionId,
        command: Bytes,
        sending: SendOptions,
    ) -> Result<Bytes, ProposeError> {
        self.router.propose(group_of(partition), command, sending).await
    }

    /// Has a partition's leader, wherever it is, do something that is the embedder's: `ask` asks one node, this one among them, and gives
    /// `None` when that does not lead the partition or cannot be reached. `None` when nobody answers in time.
    pub async fn call_leader<T, F: Future<Output = Option<T>>>(
        &self,
        partition: PartitionId,
        timeout: Duration,
        ask: impl Fn(NodeId) -> F,
    ) -> Option<T> {
        self.router.call_leader(group_of(partition), timeout, ask).await
    }

    /// For each partition the entry up to which a replica has to be, for a read that begins now to see everything that was answered
    /// before. See [`Group::wait_applied`].
    pub async fn read_indexes(
        &self,
        partitions: impl IntoIterator<Item = PartitionId>,
        timeout: Duration,
    ) -> BTreeMap<PartitionId, Result<u64, ReadError>> {
        let points = self.reads.read_indexes(partitions.into_iter().map(group_of), timeout).await;
        points.into_iter().filter_map(|(group, point)| Some((partition_of(group)?, point))).collect()
    }

    /// Who leads which of the groups that this node has a replica of, in which term, and every change of it.
    pub fn statuses(&self) -> watch::Receiver<GroupStatuses> {
        self.statuses.clone()
    }

    /// Partitions that this node leads while it hears a majority of their voters. Who is cut off goes on in its term for as long as it hears of
    /// no other, when others may lead already.
    pub fn led_partitions(&self) -> BTreeSet<PartitionId> {
        let silence_max = ElectionGateTimes::of(self.context.times).silence_max;
        let is_alive = |voter: NodeId| voter == self.node_id || self.context.peers.is_reachable(voter, silence_max);
        let leads = |group: &Arc<Group>| {
            let status = group.status();
            status.is_leader && has_quorum(&status.voters, is_alive)
        };
        self.groups.all().into_iter().filter(leads).filter_map(|group| partition_of(group.id())).collect()
    }

    /// Partitions of which this node has anything on disk, open or not, or had before it was damaged.
    pub fn replicas(&self) -> BTreeSet<PartitionId> {
        let open = self.groups.all().into_iter().map(|group| group.id());
        let damaged = self.context.log.damage();
        open.chain(self.context.log.groups()).chain(damaged.groups()).filter_map(partition_of).collect()
    }

    /// Takes note on disk that the cluster has other members.
    pub(crate) fn record_other_members(&self) -> Result<(), DirError> {
        self.dir.lock().note_others()
    }

    /// The version of the protocol in force: every member reads what came with it or before. Never falls. By then the directory says so
    /// too, and no older program opens it any more.
    pub fn protocol(&self) -> u32 {
        self.context.protocol.load(Ordering::Relaxed)
    }

    pub(crate) fn spoken(&self) -> Versions {
        self.spoken
    }

    /// Takes note on disk of the protocol in force.
    pub(crate) fn note_protocol(&self) -> Result<(), DirError> {
        let protocol = self.meta.topology().borrow().protocol();
        if protocol > self.protocol() {
            self.dir.lock().note_protocol(protocol)?;
            self.context.protocol.store(protocol, Ordering::Relaxed);
        }
        Ok(())
    }

    /// From now on this node reports that it is about to stop, so that nobody makes it a leader.
    pub fn set_shutting_down(&self) {
        self.shutting_down.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.shutting_down.load(Ordering::Relaxed)
    }

    /// The groups that are open, the metadata's among them.
    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        self.groups.all()
    }

    /// Bytes of all log segments in use.
    pub fn log_bytes(&self) -> u64 {
        self.context.log.live_bytes()
    }

    /// Returns the reason when the log or a group has ended by a failure, or a store may have lost something: the process has to be
    /// started again.
    pub async fn failed(&self) -> String {
        let mut store_lost = self.store_lost.clone();
        let store_lost = async {
            match store_lost.wait_for(Option::is_some).await {
                Ok(reason) => reason.clone().unwrap_or_default(),
                // The checkpoints have ended with the node.
                Err(_) => pending().await,
            }
        };
        let mut log = self.context.log.failed();
        let log_failed = async {
            match log.wait_for(Option::is_some).await {
                Ok(reason) => reason.clone().unwrap_or_default(),
                Err(_) => "the log is closed".to_owned(),
            }
        };
        tokio::select! {
            reason = log_failed => reason,
            reason = store_lost => reason,
            reason = self.group_ended() => reason,
        }
    }

    /// Returns when a group ends that was not dropped.
    async fn group_ended(&self) -> String {
        let mut changes = self.groups.changes();
        loop {
            let groups = self.groups.all();
            let ended = groups.iter().map(|group| Box::pin(async move { (group.ended().await, group) }));
            tokio::select! {
                ((reason, group), ..) = select_all(ended) => {
                    if self.groups.get(group.id()).is_some_and(|open| Arc::ptr_eq(&open, group)) {
                        return format!("{} stopped: {reason}", group.id());
                    }
                }
                changed = changes.changed() => if changed.is_err() { pending().await },
            }
        }
    }

    /// Finishes what was proposed, stops all groups and closes the log.
    pub async fn shutdown(&self) {
        self.stopping.send_replace(true);
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            if task.await.is_err() {
                warn!("a task of the node panicked");
            }
        }
        stop(&self.groups.all(), &self.context.log, self.drain_max).await;
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, NodeError> {
    crate::blocking::spawn(work).await.map_err(|error| NodeError::Task { reason: error.to_string() })
}
