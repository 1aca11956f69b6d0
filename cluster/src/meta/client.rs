//! Reads and changes of the metadata. Linearizable: a read sees every change that was answered before it began (M1).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pharos_model::{NodeId, PartitionId, TenantId};
use tokio::sync::watch;

use super::command::{Answer, Bootstrap, Command, FirstMember, ManifestPointer, ManifestRow, PartitionMove};
use super::documents::{DocumentVersion, Documents};
use super::member::NodeSpec;
use super::silences::{SilenceWrite, Silences};
use super::state_machine::MetaStateMachine;
use super::topology::{Cluster, PartitionPlacement, ReplicaMove, Topology};
use crate::group::Group;
use crate::leader_router::{LeaderRouter, OnUnknownOutcome, SendOptions};
use crate::proposer::ProposeError;
use crate::read_error::ReadError;
use crate::read_index::ReadIndexer;

/// The protocol version since which there are silences in the metadata.
const SILENCES_SINCE: u32 = 4;

/// Why the metadata could not be read or changed.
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
    /// Nodes of an older release do not know this change, and would come to another state by it.
    #[error(
        "this needs version {needed} of the cluster's protocol, and version {in_force} is in force until all nodes run a release \
         that speaks the newer one"
    )]
    Protocol { needed: u32, in_force: u32 },
    #[error("the answer of the metadata leader cannot be read: run the same release on all nodes")]
    UnexpectedAnswer,
}

/// Why a manifest pointer was not swapped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwapError {
    #[error("the manifest changed meanwhile, it is at version {}", current.as_ref().map_or(0, |pointer| pointer.version))]
    Conflict { current: Option<ManifestPointer> },
    /// Unless the cause says that nothing was written, the same swap may be tried again: it succeeds once.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// Why a partition's placement was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error("the placement changed meanwhile, it is at epoch {}", current.epoch)]
    Conflict { current: PartitionPlacement },
    /// Unless the cause says that nothing was written, the same change may be tried again: it succeeds once.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// Why a document was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    #[error("document {name} changed meanwhile, it is at version {current}")]
    Conflict { name: String, current: u64 },
    /// Perhaps it was: of an attempt before this one nobody would know any more.
    #[error(
        "document {name} is at version {current}, and it is not known any more whether this change is an older one"
    )]
    Overtaken { name: String, current: u64 },
    /// Unless the cause says that nothing was written, the same change may be tried again: it succeeds once.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// Why silences were not written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SilenceError {
    /// Another change came first, perhaps after this one was written by an attempt whose answer was lost.
    #[error("silence {id} changed meanwhile, it is at version {current}")]
    Conflict { id: String, current: u64 },
    /// Unless the cause says that nothing was written, the same may be tried again: it is written once.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// A change of who holds a partition, if its placement is still at `epoch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlacementChange {
    Begin(ReplicaMove),
    Finish(ReplicaMove),
    Cancel(ReplicaMove),
    /// Makes a replica the preferred leader.
    Prefer(NodeId),
}

/// A change of members. Repeating one that succeeded succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Takes a node in, or takes note of what it says about itself. At the address of another member only in its place: that one
    /// is removed, by force if that is needed and allowed.
    Put { node: NodeSpec, replaces: Option<NodeId>, force: bool },
    /// What the node holds goes elsewhere, leaders first; it still works.
    Drain(NodeId),
    /// The node may hold replicas again.
    Undrain(NodeId),
    /// The node is gone for ever. What `force` risks is told at [`Topology::partitions_without_quorum`].
    Remove { node: NodeId, force: bool },
}

/// Talks to the metadata group.
#[derive(Clone, Debug)]
pub struct MetaClient {
    group: Arc<Group>,
    machine: Arc<MetaStateMachine>,
    router: Arc<LeaderRouter>,
    reads: Arc<ReadIndexer>,
    /// A read or a change that takes longer is given up.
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

    /// After this returns, the local copy has everything that was answered when it was called.
    async fn read_barrier(&self) -> Result<(), ReadError> {
        let index = self.reads.read_index(self.group.id(), self.timeout).await?;
        self.group.wait_applied(index, self.timeout).await
    }

    /// The cluster's name and partition count.
    pub async fn cluster(&self) -> Result<Cluster, MetaError> {
        self.read_barrier().await?;
        self.machine.cluster().ok_or(MetaError::NoCluster)
    }

    /// Founds the cluster, or tells what it was founded as. A cluster without members gets this one.
    pub(crate) async fn bootstrap(&self, cluster: Cluster, first_member: FirstMember) -> Result<Cluster, MetaError> {
        match self.change(Command::Bootstrap(Bootstrap { cluster, first_member: Some(first_member) })).await? {
            Answer::Cluster(cluster) => Ok(cluster),
            _ => Err(MetaError::UnexpectedAnswer),
        }
    }

    /// Members and placement as far as this node has applied them, and each change from then on. Not linearizable.
    pub fn topology(&self) -> watch::Receiver<Arc<Topology>> {
        self.machine.topology()
    }

    /// Members and placement with every change that was answered before.
    pub async fn read_topology(&self) -> Result<Arc<Topology>, MetaError> {
        self.read_barrier().await?;
        Ok(Arc::clone(&self.machine.topology().borrow()))
    }

    /// Changes members; `at_ms` is what the clock says, in milliseconds since 1970.
    pub async fn change_members(&self, change: MemberChange, at_ms: i64) -> Result<(), MetaError> {
        let command = match change {
            MemberChange::Put { node, replaces, force } => Command::PutNode { node, replaces, force, at_ms },
            MemberChange::Drain(node) => Command::DrainNode { node, at_ms },
            MemberChange::Undrain(node) => Command::UndrainNode { node, at_ms },
            MemberChange::Remove { node, force } => Command::RemoveNode { node, force, at_ms },
        };
        match self.change(command).await? {
            Answer::Done => Ok(()),
            _ => Err(MetaError::UnexpectedAnswer),
        }
    }

    /// Raises the protocol in force to a version that these members speak, if there are no others.
    pub(crate) async fn raise_protocol(&self, to: u32, speakers: BTreeSet<NodeId>) -> Result<(), MetaError> {
        match self.change(Command::RaiseProtocol { to, speakers }).await? {
            Answer::Done => Ok(()),
            _ => Err(MetaError::UnexpectedAnswer),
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
        };
        match self.change(command).await? {
            Answer::Placed(placed) => Ok(placed),
            Answer::PlacedElsewhere(current) => Err(PlacementError::Conflict { current }),
            _ => Err(MetaError::UnexpectedAnswer.into()),
        }
    }

    /// Documents as far as this node has applied them, and each change from then on. Not linearizable.
    pub fn documents(&self) -> watch::Receiver<Arc<Documents>> {
        self.machine.documents()
    }

    /// Documents with every change that was answered before.
    pub async fn read_documents(&self) -> Result<Arc<Documents>, MetaError> {
        self.read_barrier().await?;
        Ok(Arc::clone(&self.machine.documents().borrow()))
    }

    /// Makes `content` a document's current version if it is still at version `expected` (0 when there is none). Repeating a
    /// change that succeeded succeeds.
    pub async fn put_document(
        &self,
        name: &str,
        expected: u64,
        content: String,
        at_ms: i64,
    ) -> Result<DocumentVersion, DocumentError> {
        let name = name.to_owned();
        self.write(Command::PutDocument { name: name.clone(), expected, content, at_ms }, name).await
    }

    /// Makes the content of version `to` current again, as a new version, if the document is still at version `expected`.
    pub async fn roll_back_document(
        &self,
        name: &str,
        expected: u64,
        to: u64,
        at_ms: i64,
    ) -> Result<DocumentVersion, DocumentError> {
        let name = name.to_owned();
        self.write(Command::RollBackDocument { name: name.clone(), expected, to, at_ms }, name).await
    }

    async fn write(&self, command: Command, name: String) -> Result<DocumentVersion, DocumentError> {
        match self.change(command).await? {
            Answer::Written(version) => Ok(version),
            Answer::WrittenMeanwhile(current) => Err(DocumentError::Conflict { name, current }),
            Answer::Overtaken(current) => Err(DocumentError::Overtaken { name, current }),
            _ => Err(MetaError::UnexpectedAnswer.into()),
        }
    }

    /// Silences as far as this node has applied them, and each change from then on. Not linearizable, and needs no majority.
    pub fn silences(&self) -> watch::Receiver<Arc<Silences>> {
        self.machine.silences()
    }

    /// Silences with every change that was answered before.
    pub async fn read_silences(&self) -> Result<Arc<Silences>, MetaError> {
        self.read_barrier().await?;
        Ok(Arc::clone(&self.machine.silences().borrow()))
    }

    /// Writes all of these silences by their ids, or none if one is at another version than expected. Those that are to be kept until
    /// before `forget_before_ms` are forgotten, in milliseconds since 1970. Repeating a change that succeeded succeeds.
    pub async fn write_silences(
        &self,
        writes: BTreeMap<String, SilenceWrite>,
        forget_before_ms: i64,
    ) -> Result<(), SilenceError> {
        let in_force = self.machine.topology().borrow().protocol();
        if in_force < SILENCES_SINCE {
            return Err(MetaError::Protocol { needed: SILENCES_SINCE, in_force }.into());
        }
        match self.change(Command::WriteSilences { writes, forget_before_ms }).await? {
            Answer::Done => Ok(()),
            Answer::SilenceWrittenMeanwhile { id, current } => Err(SilenceError::Conflict { id, current }),
            _ => Err(MetaError::UnexpectedAnswer.into()),
        }
    }

    /// By which mark the cluster's object store is known, as far as this node has applied it. Never changes.
    pub fn store(&self) -> Option<String> {
        self.machine.store()
    }

    /// Says by which mark the object store is known, unless one was said before. Returns the one in force.
    pub async fn mark_store(&self, mark: String) -> Result<String, MetaError> {
        match self.change(Command::MarkStore { mark }).await? {
            Answer::Store(mark) => Ok(mark),
            _ => Err(MetaError::UnexpectedAnswer),
        }
    }

    /// The current manifests of a tenant's data files in some partitions, all at one moment.
    pub async fn manifests_of(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<Option<ManifestPointer>>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.manifests_of(tenant.as_str(), partitions))
    }

    /// All manifests, by partition and tenant.
    pub async fn manifests(&self) -> Result<Vec<ManifestRow>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.manifests())
    }

    /// Points to `object` if the manifest is still at version `expected` (0 when there is none). Repeating a swap that
    /// succeeded succeeds.
    pub async fn swap_manifest(
        &self,
        partition: PartitionId,
        tenant: &TenantId,
        expected: u64,
        object: String,
    ) -> Result<ManifestPointer, SwapError> {
        let tenant = tenant.as_str().to_owned();
        match self.change(Command::SwapManifest { partition: partition.0, tenant, expected, object }).await? {
            Answer::Swapped(pointer) => Ok(pointer),
            Answer::Conflict(current) => Err(SwapError::Conflict { current }),
            _ => Err(MetaError::UnexpectedAnswer.into()),
        }
    }

    async fn change(&self, command: Command) -> Result<Answer, MetaError> {
        let command = serde_json::to_vec(&command).map_err(|_| MetaError::UnexpectedAnswer)?;
        let sending = SendOptions { linger: Duration::ZERO, timeout: self.timeout, repeat: OnUnknownOutcome::Retry };
        let answer = self.router.propose(self.group.id(), Bytes::from(command), sending).await?;
        match serde_json::from_slice(&answer) {
            Ok(Answer::Refused(reason)) => Err(MetaError::Refused { reason }),
            Ok(answer) => Ok(answer),
            Err(_) => Err(MetaError::UnexpectedAnswer),
        }
    }
}
