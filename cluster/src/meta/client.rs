//! The client for reading and changing the metadata. It is linearizable: a read sees every change that was acknowledged
//! before the read started (promise M1 in `docs/promises.md`).

mod backfills;
mod deletions;
mod kubernetes;
mod layouts;
mod tenants;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use pharos_model::{Feature, NodeId, PartitionId, TenantId};
use pharos_watch::Latest;
use tokio::sync::watch;

use super::cell::Cells;
use super::command::{Bootstrap, Command, CommandResult, FirstMember, ManifestPointer, ManifestRow, PartitionMove};
use super::documents::{DocumentVersion, Documents};
use super::member::NodeSpec;
use super::silences::{SilenceWrite, Silences};
use super::state_machine::MetaStateMachine;
use super::stop_leases::LeaseChange;
use super::topology::{Cluster, PartitionPlacement, ReplicaMove, Topology};
use crate::group::Group;
use crate::leader_router::{LeaderRouter, OnUnknownOutcome, SendOptions};
use crate::proposer::ProposeError;
use crate::read_error::ReadError;
use crate::read_index::ReadIndexer;

/// The reason why the metadata could not be read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    #[error("cannot read the metadata")]
    Read(#[from] ReadError),
    #[error("cannot change the metadata")]
    Propose(#[from] ProposeError),
    #[error("rejected by the cluster: {reason}")]
    Refused { reason: String },
    #[error("the cluster is not created yet")]
    NoCluster,
    /// Nodes of an older release do not know this change, and their state would diverge.
    #[error(
        "this needs version {needed} of the cluster's protocol, and version {in_force} is in effect until all nodes run a release that supports the newer one"
    )]
    Protocol { needed: u32, in_force: u32 },
    #[error("cannot decode the response of the metadata leader: run the same release on all nodes")]
    UnexpectedResponse,
}

/// The reason why a manifest pointer was not swapped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwapError {
    #[error("the manifest changed meanwhile, it is at version {}", current.as_ref().map_or(0, |pointer| pointer.version))]
    Conflict { current: Option<ManifestPointer> },
    /// The outcome is unknown unless the cause says that nothing was written. Retrying is safe: the swap takes effect
    /// once.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// The reason why a partition's placement was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error("the placement changed meanwhile, it is at epoch {}", current.epoch)]
    Conflict { current: PartitionPlacement },
    /// The outcome is unknown unless the cause says that nothing was written. Retrying is safe: the change takes effect
    /// once.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// The reason why a document was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    #[error("document {name} changed meanwhile, it is at version {current}")]
    Conflict { name: String, current: u64 },
    /// The outcome is unknown: an earlier attempt may have succeeded, but the version that it would have created is no
    /// longer retained.
    #[error(
        "document {name} is at version {current}, and it is no longer known whether this change was applied earlier"
    )]
    Overtaken { name: String, current: u64 },
    /// The outcome is unknown unless the cause says that nothing was written. Retrying is safe: the change takes effect
    /// once.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// The reason why silences were not written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SilenceError {
    /// Another change came first. It may have followed an earlier, successful attempt of this write whose response was
    /// lost.
    #[error("silence {id} changed meanwhile, it is at version {current}")]
    Conflict { id: String, current: u64 },
    /// The outcome is unknown unless the cause says that nothing was written. Retrying is safe: the write takes effect
    /// once.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// A change to a partition's placement, applied only if the placement is still at the expected epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlacementChange {
    Begin(ReplicaMove),
    Finish(ReplicaMove),
    Cancel(ReplicaMove),
    /// Makes a replica the preferred leader.
    Prefer(NodeId),
    /// Restarts a partition that has lost its quorum on this node.
    Restart(NodeId),
}

/// A membership change. Repeating a successful change succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a node, or updates its addresses and zone. A new node may use another member's address only if it `replaces`
    /// that member, which is then removed, by force if that is necessary and `force` is set.
    Put { node: NodeSpec, replaces: Option<NodeId>, force: bool },
    /// Like `Put` for a query node.
    PutQuery { node: NodeSpec, replaces: Option<NodeId> },
    /// Moves the node's leaderships and then its replicas to other nodes. The node keeps running.
    Drain(NodeId),
    /// Allows a draining node to hold replicas again.
    Undrain(NodeId),
    /// Removes the node permanently. See [`Topology::partitions_without_quorum`] for the risk of `force`.
    Remove { node: NodeId, force: bool },
}

/// A client of the metadata group.
#[derive(Clone, Debug)]
pub struct MetaClient {
    group: Arc<Group>,
    machine: Arc<MetaStateMachine>,
    router: Arc<LeaderRouter>,
    reads: Arc<ReadIndexer>,
    /// Timeout of each read or change.
    timeout: Duration,
}

impl MetaClient {
    pub(crate) fn new(
        group: Arc<Group>,
        machine: Arc<MetaStateMachine>,
        router: Arc<LeaderRouter>,
        reads: Arc<ReadIndexer>,
        timeout: Duration,
    ) -> Self {
        Self { group, machine, router, reads, timeout }
    }

    /// Waits until the local replica has applied everything that was acknowledged before this call.
    async fn read_barrier(&self) -> Result<(), ReadError> {
        let index = self.reads.read_index(self.group.id(), self.timeout).await?;
        self.group.wait_applied(index, self.timeout).await
    }

    /// Returns the cluster's name and partition count.
    pub async fn cluster(&self) -> Result<Cluster, MetaError> {
        self.read_barrier().await?;
        self.machine.cluster().ok_or(MetaError::NoCluster)
    }

    /// Creates the cluster, or returns the existing one. A cluster without members gets `first_member`.
    pub(crate) async fn bootstrap(&self, cluster: Cluster, first_member: FirstMember) -> Result<Cluster, MetaError> {
        match self.change(Command::Bootstrap(Bootstrap { cluster, first_member: Some(first_member) })).await? {
            CommandResult::Cluster(cluster) => Ok(cluster),
            _ => Err(MetaError::UnexpectedResponse),
        }
    }

    /// Returns a watch on the locally applied members and placement. Not linearizable.
    pub fn topology(&self) -> watch::Receiver<Arc<Topology>> {
        self.machine.topology()
    }

    /// Reads the members and placement linearizably.
    pub async fn read_topology(&self) -> Result<Arc<Topology>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.topology().latest())
    }

    /// Applies a membership change. `at_ms` is the current time in milliseconds since the Unix epoch.
    pub async fn change_members(&self, change: MemberChange, at_ms: i64) -> Result<(), MetaError> {
        let command = match change {
            MemberChange::Put { node, replaces, force } => Command::PutNode { node, replaces, force, at_ms },
            MemberChange::PutQuery { node, replaces } => Command::PutQueryNode { node, replaces, at_ms },
            MemberChange::Drain(node) => Command::DrainNode { node, at_ms },
            MemberChange::Undrain(node) => Command::UndrainNode { node, at_ms },
            MemberChange::Remove { node, force } => Command::RemoveNode { node, force, at_ms },
        };
        match self.change(command).await? {
            CommandResult::Done => Ok(()),
            _ => Err(MetaError::UnexpectedResponse),
        }
    }

    /// Grants or ends a node's permission to stop.
    pub(crate) async fn change_stop_lease(&self, change: LeaseChange) -> Result<(), MetaError> {
        self.change(Command::ChangeStopLease(change)).await.map(drop)
    }

    /// Replaces the cells if `cells` is their next version. With the first version, the cluster starts to use cells.
    pub async fn set_cells(&self, cells: Cells) -> Result<(), MetaError> {
        self.change(Command::SetCells(cells)).await.map(drop)
    }

    /// Fails unless all nodes know the metadata commands of the feature.
    fn require(&self, feature: Feature) -> Result<(), MetaError> {
        let in_force = self.machine.topology().latest().protocol();
        if feature.is_in(in_force) { Ok(()) } else { Err(MetaError::Protocol { needed: feature.since(), in_force }) }
    }

    /// Raises the protocol version in effect to `to`. `speakers` are the nodes that support it, and the call fails if
    /// the cluster has any member that is not among them.
    pub(crate) async fn raise_protocol(&self, to: u32, speakers: BTreeSet<NodeId>) -> Result<(), MetaError> {
        match self.change(Command::RaiseProtocol { to, speakers }).await? {
            CommandResult::Done => Ok(()),
            _ => Err(MetaError::UnexpectedResponse),
        }
    }

    /// Changes a partition's placement if it is still at `epoch`. Repeating a change that succeeded succeeds.
    pub async fn change_placement(
        &self,
        partition: PartitionId,
        epoch: u64,
        change: PlacementChange,
    ) -> Result<PartitionPlacement, PlacementError> {
        let partition = partition.0;
        let placing = |moving| PartitionMove { partition, epoch, moving };
        let command = match change {
            PlacementChange::Begin(moving) => Command::BeginMove(placing(moving)),
            PlacementChange::Finish(moving) => Command::FinishMove(placing(moving)),
            PlacementChange::Cancel(moving) => Command::CancelMove(placing(moving)),
            PlacementChange::Prefer(leader) => Command::PreferLeader { partition, epoch, leader },
            PlacementChange::Restart(node) => Command::RestartPartition { partition, epoch, node },
        };

        match self.change(command).await? {
            CommandResult::Placed(placed) => Ok(placed),
            CommandResult::PlacedElsewhere(current) => Err(PlacementError::Conflict { current }),
            _ => Err(MetaError::UnexpectedResponse.into()),
        }
    }

    /// Returns a watch on the locally applied documents. Not linearizable.
    pub fn documents(&self) -> watch::Receiver<Arc<Documents>> {
        self.machine.documents()
    }

    /// Reads the documents linearizably.
    pub async fn read_documents(&self) -> Result<Arc<Documents>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.documents().latest())
    }

    /// Stores `content` as a document's new version if the document is still at version `expected` (0 if it does not
    /// exist). Repeating a successful change succeeds.
    pub async fn put_document(
        &self,
        name: &str,
        expected: u64,
        content: String,
        at_ms: i64,
    ) -> Result<DocumentVersion, DocumentError> {
        self.put_document_by(None, name, expected, content, at_ms).await
    }

    /// Like [`Self::put_document`], and records the author once all nodes can store it.
    pub async fn put_document_by(
        &self,
        author: Option<String>,
        name: &str,
        expected: u64,
        content: String,
        at_ms: i64,
    ) -> Result<DocumentVersion, DocumentError> {
        let name = name.to_owned();
        let author = author.filter(|_| self.require(Feature::DocumentAuthors).is_ok());
        self.write(Command::PutDocument { name: name.clone(), expected, content, at_ms, author }, name).await
    }

    /// Makes the content of version `to` current again, as a new version, if the document is still at version
    /// `expected`.
    pub async fn roll_back_document(
        &self,
        author: Option<String>,
        name: &str,
        expected: u64,
        to: u64,
        at_ms: i64,
    ) -> Result<DocumentVersion, DocumentError> {
        let name = name.to_owned();
        let author = author.filter(|_| self.require(Feature::DocumentAuthors).is_ok());
        self.write(Command::RollBackDocument { name: name.clone(), expected, to, at_ms, author }, name).await
    }

    async fn write(&self, command: Command, name: String) -> Result<DocumentVersion, DocumentError> {
        match self.change(command).await? {
            CommandResult::Written(version) => Ok(version),
            CommandResult::WrittenMeanwhile(current) => Err(DocumentError::Conflict { name, current }),
            CommandResult::Overtaken(current) => Err(DocumentError::Overtaken { name, current }),
            _ => Err(MetaError::UnexpectedResponse.into()),
        }
    }

    /// Returns a watch on the locally applied silences. Not linearizable, and does not need a quorum.
    pub fn silences(&self) -> watch::Receiver<Arc<Silences>> {
        self.machine.silences()
    }

    /// Reads the silences linearizably.
    pub async fn read_silences(&self) -> Result<Arc<Silences>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.silences().latest())
    }

    /// Writes all of these silences atomically, or none if any is not at its expected version. Also deletes the
    /// silences whose retention ends before `forget_before_ms`, in milliseconds since the Unix epoch. Repeating a
    /// successful change succeeds.
    pub async fn write_silences(
        &self,
        writes: BTreeMap<String, SilenceWrite>,
        forget_before_ms: i64,
    ) -> Result<(), SilenceError> {
        match self.change(Command::WriteSilences { writes, forget_before_ms }).await? {
            CommandResult::Done => Ok(()),
            CommandResult::SilenceWrittenMeanwhile { id, current } => Err(SilenceError::Conflict { id, current }),
            _ => Err(MetaError::UnexpectedResponse.into()),
        }
    }

    /// Returns the locally applied marker that identifies the cluster's object store. Once set, it never changes.
    pub fn store(&self) -> Option<String> {
        self.machine.store()
    }

    /// Sets the marker that identifies the object store, unless one is already set. Returns the marker in effect.
    pub async fn mark_store(&self, mark: String) -> Result<String, MetaError> {
        match self.change(Command::MarkStore { mark }).await? {
            CommandResult::Store(mark) => Ok(mark),
            _ => Err(MetaError::UnexpectedResponse),
        }
    }

    /// Returns the key that encrypts the tokens of logins. It never changes, so a node that has it needs no quorum.
    pub async fn login_key(&self) -> Result<Option<[u8; 32]>, MetaError> {
        if self.machine.login_key().is_none() {
            self.read_barrier().await?;
        }
        Ok(self.machine.login_key())
    }

    /// Returns the login key, which becomes `key` if there is none yet.
    pub async fn login_key_or(&self, key: [u8; 32]) -> Result<[u8; 32], MetaError> {
        if self.machine.login_key().is_none() {
            self.change(Command::CreateLoginKey { key }).await?;
        }
        self.login_key().await?.ok_or(MetaError::UnexpectedResponse)
    }

    /// Returns a consistent snapshot of a tenant's manifest pointers in the given partitions.
    pub async fn manifests_of(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<Option<ManifestPointer>>, MetaError> {
        self.read_barrier().await?;
        Ok(self.local_manifests_of(tenant, partitions))
    }

    /// Returns a tenant's locally applied manifest pointers. Not linearizable, and does not need a quorum.
    pub fn local_manifests_of(&self, tenant: &TenantId, partitions: &[PartitionId]) -> Vec<Option<ManifestPointer>> {
        self.machine.manifests_of(tenant.as_str(), partitions)
    }

    /// Returns the sorted tenants that have a manifest in the partition, each with its current version.
    pub async fn manifest_versions(&self, partition: PartitionId) -> Result<Vec<(String, u64)>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.manifest_versions(partition))
    }

    /// Returns all manifest pointers, ordered by partition and tenant.
    pub async fn manifests(&self) -> Result<Vec<ManifestRow>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.manifests())
    }

    /// Returns the locally applied manifest pointers. Not linearizable, and does not need a quorum.
    pub fn local_manifests(&self) -> Vec<ManifestRow> {
        self.machine.manifests()
    }

    /// Sets the manifest pointer to `object` if it is still at version `expected` (0 if there is none). Repeating a
    /// successful swap succeeds.
    pub async fn swap_manifest(
        &self,
        partition: PartitionId,
        tenant: &TenantId,
        expected: u64,
        object: String,
    ) -> Result<ManifestPointer, SwapError> {
        let tenant = tenant.as_str().to_owned();
        self.swap(Command::SwapManifest { partition: partition.0, tenant, expected, object }).await
    }

    /// Like [`Self::swap_manifest`], but `next` may have any version above `expected`.
    pub async fn adopt_manifest(
        &self,
        partition: PartitionId,
        tenant: &TenantId,
        expected: u64,
        next: ManifestPointer,
    ) -> Result<ManifestPointer, SwapError> {
        let tenant = tenant.as_str().to_owned();
        let ManifestPointer { version, object } = next;
        self.swap(Command::AdoptManifest { partition: partition.0, tenant, expected, version, object }).await
    }

    async fn swap(&self, command: Command) -> Result<ManifestPointer, SwapError> {
        match self.change(command).await? {
            CommandResult::Swapped(pointer) => Ok(pointer),
            CommandResult::Conflict(current) => Err(SwapError::Conflict { current }),
            _ => Err(MetaError::UnexpectedResponse.into()),
        }
    }

    async fn change(&self, command: Command) -> Result<CommandResult, MetaError> {
        self.propose(command, OnUnknownOutcome::Retry).await
    }

    fn propose(&self, command: Command, repeat: OnUnknownOutcome) -> BoxFuture<'_, Result<CommandResult, MetaError>> {
        Box::pin(async move {
            let command = serde_json::to_vec(&command).map_err(|_| MetaError::UnexpectedResponse)?;
            let sending = SendOptions { linger: Duration::ZERO, timeout: self.timeout, repeat };
            let result = self.router.propose(self.group.id(), Bytes::from(command), sending).await?;
            match serde_json::from_slice(&result) {
                Ok(CommandResult::Refused(reason)) => Err(MetaError::Refused { reason }),
                Ok(result) => Ok(result),
                Err(_) => Err(MetaError::UnexpectedResponse),
            }
        })
    }
}
