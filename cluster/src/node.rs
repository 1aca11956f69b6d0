//! The Raft node, which opens this node's groups in order, checkpoints them and stops them.
//!
//! ```text
//! NodeDir::lock -> RaftNode::open: WAL -> metadata group -> cluster and protocol version -> partition groups
//! ```
//!
//! A standalone node has all partitions and leads them once it is open. A cluster member opens the replicas that it had
//! before, and further replicas on request ([`RaftNode::open_replica`]).
//!
//! The caller locks the directory before opening anything in it, and opens a partition's store when the node calls back
//! for it.

mod catch_up;
mod checkpointer;
mod dir;
mod disk_monitor;
mod diverged;
mod migration;
mod open;
mod replicas;
mod restart;
mod survivor;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{pending, select_all};
use parking_lot::Mutex;
use pharos_model::{Clock, Feature, NodeId, PartitionId, Supervisor};
use pharos_rpc::peers::{NoPeers, Peers};
use pharos_rpc::protocol::Versions;
use pharos_wal::entry::{META_GROUP, group_of, partition_of};
use pharos_wal::{LogOptions, OpenError, RecoveryReport};
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::warn;

use crate::checkpoint::CheckpointPolicy;
use crate::election_gate::ElectionGateTimes;
use crate::generation::Generation;
use crate::group::{Group, GroupContext, GroupError, RestoredStateMachine, StartMode, stop};
use crate::group_monitor::GroupStatuses;
use crate::groups::Groups;
use crate::health::{NodeHealth, ProblemSource};
use crate::leader_router::{LeaderRouter, Outbox, Replicas, SendOptions};
use crate::links::SharedLinks;
use crate::majority::has_quorum;
use crate::meta::{Cluster, MetaClient, MetaError, NodeSpec, TopologyView};
use crate::metrics::Metrics;
use crate::proposer::{ProposeError, Proposer, ProposerOptions};
use crate::raft::RaftTimes;
use crate::read_error::ReadError;
use crate::read_index::ReadIndexer;
use crate::service::GroupService;
use crate::state_machine::CheckpointError;

pub use dir::{ClusterIdentity, DirError, NodeDir};
pub use migration::FindMembers;
pub use restart::{PartitionRestart, PlanError, RestartError, RestartSource};
pub use survivor::{ReplicaCondition, Survivor, SurvivorError};

/// Options for opening a node.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The cluster's partition count, which is fixed at its first start.
    pub partitions: u16,
    /// Random ids that are used if this is the first start.
    pub fresh: NewIds,
    pub log: LogOptions,
    pub proposer: ProposerOptions,
    pub checkpoints: CheckpointPolicy,
    /// Startup timeout for electing the leader of a single-voter group, and for receiving the cluster's metadata.
    pub leader_wait_max: Duration,
    /// Shutdown timeout for commands in flight. Without it, a WAL that cannot write would block the shutdown forever.
    pub drain_max: Duration,
    pub cluster: ClusterOptions,
    pub clock: Arc<dyn Clock>,
    pub metrics: Metrics,
    /// Restarts the node's tasks when they fail.
    pub supervisor: Supervisor,
}

/// Options that concern the other nodes of the cluster.
#[derive(Clone)]
pub struct ClusterOptions {
    pub peers: Arc<dyn Peers>,
    /// The service that handles requests from other nodes. It must be reachable before the node is opened.
    pub service: Arc<GroupService>,
    /// Whether a fresh node bootstraps a cluster or waits to be added to one.
    pub start: StartMode,
    /// Looks up the placement of a group.
    pub replicas: Replicas,
    /// Removes the store of a partition whose replica is dropped.
    pub remove: RemovePartition,
    pub times: RaftTimes,
    /// The name for a newly bootstrapped cluster, or for an existing cluster without a name. May be empty.
    pub name: String,
    /// This node's addresses, which are recorded if it bootstraps the cluster.
    pub addresses: NodeAddresses,
    /// A view of the topology that is available before the node is open.
    pub topology: TopologyView,
    /// The supported protocol versions. Tests override them to simulate old nodes.
    pub spoken: Versions,
    /// Called while an outdated directory waits for its cluster to be upgraded.
    pub find_members: FindMembers,
    /// The time after which such a node opens anyway. It suits an Alertmanager, which must notify without a quorum.
    pub migration_wait_max: Option<Duration>,
    /// Whether the node reports that it is starting until the application calls [`RaftNode::set_starting`].
    pub is_starting: bool,
}

/// A node's addresses and zone. All may be empty.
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
    /// Returns the options for a standalone node.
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
            find_members: Arc::new(|| {
                let reason = "this node lacks the flags of its cluster".to_owned();
                Box::pin(async { Err(NodeError::Outdated { reason }) })
            }),
            migration_wait_max: None,
            is_starting: false,
        }
    }
}

impl fmt::Debug for ClusterOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterOptions").field("start", &self.start).field("times", &self.times).finish_non_exhaustive()
    }
}

/// Random ids for the node and the cluster, used if this is the first start.
#[derive(Clone, Copy, Debug)]
pub struct NewIds {
    /// The node id. It is never reused, not even by this node if its directory is lost.
    pub node: NodeId,
    pub cluster: u128,
}

impl NewIds {
    fn cluster_id(self) -> String {
        format!("{:032x}", self.cluster)
    }
}

/// The error type of the callbacks for partition stores.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Opens the store of a partition. Called on blocking threads, for several partitions at once.
pub type OpenPartition = Arc<dyn Fn(PartitionId) -> Result<RestoredStateMachine, BoxError> + Send + Sync>;

/// Removes the store of a partition, and succeeds if it does not exist. Called on blocking threads.
pub type RemovePartition = Arc<dyn Fn(PartitionId) -> Result<(), BoxError> + Send + Sync>;

/// The reason why a node could not be opened.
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
        "the cluster was created with {stored} partitions, which cannot be changed to {requested}: correct --cluster.partitions"
    )]
    Partitions { stored: u16, requested: u16 },
    #[error("cannot open the data of partition {partition}")]
    Store { partition: PartitionId, source: BoxError },
    #[error("cannot remove the data of partition {partition}")]
    RemoveStore { partition: PartitionId, source: BoxError },
    #[error("cannot record which replicas are damaged")]
    Damage { source: std::io::Error },
    #[error(
        "no metadata from the cluster within {waited:?}: check that more than half of its nodes run and reach this one. If their disks are lost, see `pharos cluster recover`"
    )]
    JoinTimeout { waited: Duration },
    #[error(
        "{reason}. The data is of an earlier release, and has not been upgraded. A rolling upgrade works only from the previous release: \
         stop all nodes and start them with this one, or upgrade one release at a time"
    )]
    Outdated { reason: String },
    #[error(
        "the cluster has gone on without this node: to join it as a new node, start with another, empty --storage.path"
    )]
    Removed,
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error("a startup task failed: {reason}")]
    Task { reason: String },
}

/// A running node.
pub struct RaftNode {
    node_id: NodeId,
    cluster: Cluster,
    has_created_cluster: bool,
    meta: MetaClient,
    context: GroupContext,
    groups: Arc<Groups>,
    router: Arc<LeaderRouter>,
    reads: Arc<ReadIndexer>,
    open: OpenPartition,
    remove: RemovePartition,
    /// Serializes opening and dropping replicas.
    moving: tokio::sync::Mutex<()>,
    /// The replicas whose stores have lost data; see [`RaftNode::set_unreadable`].
    unreadable: Mutex<BTreeSet<PartitionId>>,
    /// The replicas against which the others agree; see [`crate::log_hash`].
    outvoted: Mutex<BTreeMap<PartitionId, diverged::Outvoted>>,
    /// The parts of the health that only the application knows.
    reported_health: Mutex<NodeHealth>,
    refuses_new_series: AtomicBool,
    recovery: RecoveryReport,
    statuses: watch::Receiver<GroupStatuses>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    stopping: watch::Sender<bool>,
    starting: AtomicBool,
    shutting_down: AtomicBool,
    spoken: Versions,
    /// The protocol version in effect, as recorded in the directory.
    protocol: AtomicU32,
    /// Set to the reason when a store can no longer be trusted.
    store_lost: watch::Receiver<Option<String>>,
    drain_max: Duration,
    /// The monotonic time at which the node was opened.
    opened_at: Duration,
    /// The locked directory. It is declared last, so that the lock is released last.
    dir: Mutex<NodeDir>,
}

impl NodeError {
    /// Returns whether this node's metadata replica is missing or has lost data that other nodes rely on. The node can
    /// then continue only under a new id.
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
        f.debug_struct("RaftNode")
            .field("node_id", &self.node_id)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

impl RaftNode {
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the number of partitions that can have samples, according to the local metadata.
    pub fn partitions(&self) -> u16 {
        self.meta.topology().latest().partitions_in_use()
    }

    pub fn meta(&self) -> &MetaClient {
        &self.meta
    }

    /// Returns the report of the WAL recovery. Any damage in it should be shown to the operator.
    pub fn recovery(&self) -> &RecoveryReport {
        &self.recovery
    }

    /// Returns the group of a partition. Panics if this node has no replica of it; see [`RaftNode::replica`].
    pub fn partition(&self, partition: PartitionId) -> Arc<Group> {
        let replica = self.replica(partition);
        replica.unwrap_or_else(|| panic!("partition {partition} of {} has no replica here", self.partitions()))
    }

    /// Returns the group of a partition, if this node has a replica.
    pub fn replica(&self, partition: PartitionId) -> Option<Arc<Group>> {
        self.groups.get(group_of(partition))
    }

    /// Returns the metadata group.
    pub fn meta_group(&self) -> Arc<Group> {
        self.groups.get(META_GROUP).expect("the metadata group is open as long as its node")
    }

    /// Returns the proposer for a partition that this node leads. Panics if it has no replica of the partition.
    pub fn proposer(&self, partition: PartitionId) -> Proposer {
        self.partition(partition).proposer().clone()
    }

    /// Proposes a command on a partition's leader, whichever node that is.
    pub async fn propose(
        &self,
        partition: PartitionId,
        command: Bytes,
        sending: SendOptions,
    ) -> Result<Bytes, ProposeError> {
        self.router.propose(group_of(partition), command, sending).await
    }

    /// Proposes a command like [`RaftNode::propose`], unless the partition is restarted after `generation`. This is for
    /// commands that refer to state which a restart may lose.
    pub async fn propose_in(
        &self,
        partition: PartitionId,
        generation: Generation,
        command: Bytes,
        sending: SendOptions,
    ) -> Result<Bytes, ProposeError> {
        self.router.propose_in(group_of(partition), generation, command, sending, None).await
    }

    /// Returns an outbox for the proposals of one write.
    pub fn outbox(&self) -> Outbox {
        Outbox::new(Arc::clone(&self.router))
    }

    /// Runs an application request on a partition's leader, whichever node that is. `call` calls one node, possibly this
    /// one, and returns `None` if that node is not the leader or is unreachable. Returns `None` if no node responds in
    /// time.
    pub async fn call_leader<T, F: Future<Output = Option<T>>>(
        &self,
        partition: PartitionId,
        timeout: Duration,
        call: impl Fn(NodeId) -> F,
    ) -> Option<T> {
        self.router.call_leader(group_of(partition), timeout, call).await
    }

    /// Returns the read index of each partition. A replica that has applied up to that index sees everything that was
    /// acknowledged before this call. See [`Group::wait_applied`].
    pub async fn read_indexes(
        &self,
        partitions: impl IntoIterator<Item = PartitionId>,
        timeout: Duration,
    ) -> BTreeMap<PartitionId, Result<u64, ReadError>> {
        let points = self.reads.read_indexes(partitions.into_iter().map(group_of).collect(), timeout).await;
        points.into_iter().filter_map(|(group, point)| Some((partition_of(group)?, point))).collect()
    }

    /// Returns a watch on the leader, term and members of each group that has a replica on this node.
    pub fn statuses(&self) -> watch::Receiver<GroupStatuses> {
        self.statuses.clone()
    }

    /// Returns the partitions that this node leads while in contact with a quorum of their voters. The contact matters
    /// because an isolated leader keeps its role until it hears of a newer term, even if another node has been elected.
    pub fn led_partitions(&self) -> BTreeSet<PartitionId> {
        let silence_max = ElectionGateTimes::of(self.context.times).silence_max;
        let is_alive = |voter: NodeId| {
            voter == self.node_id
                || self.context.peers.is_reachable(voter, silence_max) && !self.links().lock().is_unresponsive(voter)
        };
        let leads = |group: &Arc<Group>| {
            let status = group.status();
            status.is_leader && has_quorum(&status.voters, is_alive)
        };
        self.groups.all().into_iter().filter(leads).filter_map(|group| partition_of(group.id())).collect()
    }

    /// Returns the partitions of which this node has any data on disk, whether or not they are open, including damaged
    /// replicas.
    pub fn replicas(&self) -> BTreeSet<PartitionId> {
        let open = self.groups.all().into_iter().map(|group| group.id());
        let damaged = self.context.log.damage();
        open.chain(self.context.log.groups()).chain(damaged.groups()).filter_map(partition_of).collect()
    }

    /// Records on disk that the cluster has other members.
    pub(crate) fn record_other_members(&self) -> Result<(), DirError> {
        self.dir.lock().note_others()
    }

    /// Returns whether this process has bootstrapped the cluster, or created it for a restore.
    pub fn has_created_cluster(&self) -> bool {
        self.has_created_cluster
    }

    /// Returns the protocol version in effect: every member understands all features up to that version. It never
    /// decreases. It is recorded in the directory before it is returned here, so an older binary can no longer open the
    /// directory.
    pub fn protocol(&self) -> u32 {
        self.protocol.load(Ordering::Relaxed)
    }

    /// Returns whether every member understands the feature, according to [`Self::protocol`].
    pub fn supports(&self, feature: Feature) -> bool {
        feature.is_in(self.protocol())
    }

    pub(crate) fn spoken(&self) -> Versions {
        self.spoken
    }

    /// Records the protocol version in effect on disk.
    pub(crate) fn note_protocol(&self) -> Result<(), DirError> {
        let protocol = self.meta.topology().latest().protocol();
        if protocol > self.protocol() {
            self.dir.lock().note_protocol(protocol)?;
            self.protocol.store(protocol, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Records whether the application is not ready to serve yet.
    pub fn set_starting(&self, is_starting: bool) {
        self.starting.store(is_starting, Ordering::Relaxed);
    }

    pub fn is_starting(&self) -> bool {
        self.starting.load(Ordering::Relaxed)
    }

    /// Makes this node report that it is shutting down. It then gets no leadership, and counts as down when another
    /// node asks whether it can stop.
    pub fn set_shutting_down(&self) {
        self.shutting_down.store(true, Ordering::Relaxed);
    }

    pub fn is_leaving(&self) -> bool {
        self.shutting_down.load(Ordering::Relaxed)
    }

    /// Returns the faults that this node reports to the others.
    pub fn health(&self) -> NodeHealth {
        let disk = self.context.disk.lock().clone();
        NodeHealth {
            disk_error: self.context.log.space().shortage().or(disk.low_space),
            disk_free_bytes: disk.free_bytes,
            disk_slow: disk.speed.is_slow(),
            disk_latency_ms: u64::try_from(disk.speed.peak().as_millis()).unwrap_or(u64::MAX),
            // Only the other nodes can tell.
            network_slow: false,
            starting: self.is_starting(),
            stopping: self.is_leaving(),
            refuses_new_series: self.refuses_new_series.load(Ordering::Relaxed),
            ..self.reported_health.lock().clone()
        }
    }

    /// Returns the time to add to a timeout while this node is short of CPU. It is zero otherwise, and a few seconds at most.
    pub fn grace(&self) -> Duration {
        self.router.grace()
    }

    /// Tells the peers that probe this node on which machine its work is late for lack of CPU, if it is.
    pub fn set_needs_cpu_on(&self, machine: Option<String>) {
        self.links().lock().set_needs_cpu_on(machine);
    }

    /// Returns whether a node that shares a group with this one, or takes its requests, says so of this machine.
    pub fn peer_needs_cpu_on(&self, machine: &str) -> bool {
        self.links().lock().peer_needs_cpu_on(machine)
    }

    pub(crate) fn uptime(&self) -> Duration {
        self.context.clock.monotonic().saturating_sub(self.opened_at)
    }

    pub(crate) fn since_last_message(&self, node: NodeId) -> Option<Duration> {
        self.context.peers.since_last_message(node)
    }

    pub(crate) fn links(&self) -> &SharedLinks {
        &self.context.links
    }

    /// Compares this node's disk with those of the `others`. It yields in each group that has a much faster quorum.
    pub(crate) fn compare_disks<'a>(&self, others: impl Iterator<Item = (NodeId, &'a NodeHealth)>) {
        let mut disk = self.context.disk.lock();
        disk.faster_nodes = disk.speed.faster_nodes(others, &disk.faster_nodes);
    }

    /// Returns whether this node is giving up leaderships, because its WAL cannot be written or its disk is too slow.
    pub(crate) fn is_yielding(&self) -> bool {
        self.context.log.space().check().is_err() || self.groups().iter().any(|group| group.is_yielding())
    }

    /// Records the result of the application's latest check of the object store.
    pub fn set_object_store_error(&self, error: Option<String>) {
        self.reported_health.lock().object_store_error = error;
    }

    pub(crate) fn set_certificate_error(&self, error: Option<String>) {
        self.reported_health.lock().certificate_error = error;
    }

    /// Replaces the problems that a part of the application reports, each as the predicate of a sentence.
    pub fn set_problems(&self, source: ProblemSource, problems: Vec<String>) {
        self.reported_health.lock().set_problems(source, problems);
    }

    pub fn set_ships_wal(&self, ships: bool) {
        self.reported_health.lock().ships_wal = Some(ships);
    }

    pub fn set_alerts_dry_run(&self, is_dry_run: bool) {
        self.reported_health.lock().alerts_dry_run = is_dry_run;
    }

    pub(crate) fn set_repair_after(&self, delay: Option<Duration>) {
        self.reported_health.lock().repair_after_ms = Some(delay.map_or(0, |delay| delay.as_millis() as u64));
    }

    /// Records how much memory further replicas may take.
    pub fn set_head_room(&self, bytes: u64) {
        self.reported_health.lock().head_room_bytes = Some(bytes);
    }

    pub fn set_era_obstacle(&self, obstacle: Option<String>) {
        self.reported_health.lock().era_obstacle = obstacle;
    }

    /// Records whether the application refuses new series for lack of memory.
    pub fn set_refuses_new_series(&self, refuses: bool) {
        self.refuses_new_series.store(refuses, Ordering::Relaxed);
    }

    /// Records whether the application holds back queries for lack of memory.
    pub fn set_sheds_queries(&self, sheds: bool) {
        self.reported_health.lock().sheds_queries = sheds;
    }

    /// Returns the open groups, including the metadata group.
    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        self.groups.all()
    }

    /// Returns the total size of the WAL segments in use, in bytes.
    pub fn log_bytes(&self) -> u64 {
        self.context.log.live_bytes()
    }

    /// Waits until the WAL or a group has failed, or a store may have lost data, and returns the reason. The process
    /// must then be restarted.
    pub async fn failed(&self) -> String {
        let mut store_lost = self.store_lost.clone();
        let store_lost = async {
            match store_lost.wait_for(Option::is_some).await {
                Ok(reason) => reason.clone().unwrap_or_default(),
                // The checkpointer has stopped because the node is shutting down.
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

    /// Waits until a group stops that was not dropped, and returns the reason.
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

    /// Finishes pending proposals, stops all groups and closes the WAL.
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
    pharos_blocking::spawn(work).await.map_err(|error| NodeError::Task { reason: error.to_string() })
}
