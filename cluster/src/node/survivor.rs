//! Makes a cluster of one from the directory of a stopped member whose cluster has lost its quorum for good.
//!
//! The caller runs these steps in order, and can repeat all of them after a crash:
//!
//! ```text
//! Survivor::open -> begin -> (the caller takes over the object store) -> restart_partition, for each -> finish
//! ```
//!
//! Invariant: from `begin` until `finish` has completed, the node refuses to start.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_fs::FileSystem;
use pharos_model::{Clock, Era, NodeId, PartitionId};
use pharos_wal::entry::{LogId, META_GROUP, group_of};
use pharos_wal::{Log, LogOptions};
use pharos_watch::Latest;

use super::{BoxError, NodeDir, NodeError, OpenPartition, RemovePartition, blocking};
use crate::generation::Generation;
use crate::group::{RestoredStateMachine, StoppedReplica};
use crate::lineage;
use crate::meta::{Cluster, EraChange, ManifestRow, MetaStateMachine, Takeover, TenantLayouts, Topology};
use crate::metrics::Metrics;
use crate::state_machine::StateMachine;

/// The reason why a node cannot be recovered.
#[derive(Debug, thiserror::Error)]
pub enum SurvivorError {
    #[error("{dir} has no metadata of a cluster: check --storage.path, or recover from another node")]
    NoMetadata { dir: PathBuf },
    #[error("the node is running: stop it first")]
    Running(#[source] super::DirError),
    #[error("the cluster was recovered {} times, which is the limit", u16::MAX)]
    Generations,
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// What a node's disk has of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaCondition {
    Intact,
    /// The WAL has lost entries to corruption.
    Damaged,
    Missing,
}

/// The locked directory of a stopped node, with all of its metadata log applied in memory.
pub struct Survivor {
    dir: NodeDir,
    node_id: NodeId,
    cluster: Cluster,
    log: Arc<Log>,
    meta: Arc<MetaStateMachine>,
    meta_replica: StoppedReplica,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
}

impl std::fmt::Debug for Survivor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Survivor").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}

impl Survivor {
    /// Locks and reads the directory. It changes no more than the start of a node would.
    pub async fn open(
        fs: Arc<dyn FileSystem>,
        path: &Path,
        wal: LogOptions,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
    ) -> Result<Self, SurvivorError> {
        let no_metadata = || SurvivorError::NoMetadata { dir: path.to_owned() };
        // Locking creates a directory that is missing.
        if fs.list_files(path).is_err() {
            return Err(no_metadata());
        }
        let dir = NodeDir::lock(Arc::clone(&fs), path).map_err(|error| match error {
            super::DirError::Locked { .. } => SurvivorError::Running(error),
            error => NodeError::Dir(error).into(),
        })?;
        // Opening a WAL that is missing would create one, and hide the loss from the node's next start.
        let node_id = dir.stored_node_id().filter(|_| dir.has_log()).ok_or_else(no_metadata)?;
        let opened = Log::open(Arc::clone(&fs), &dir.log_dir(), wal, Arc::clone(&clock), metrics.log.clone());
        let log = Arc::new(opened.map_err(NodeError::Log)?.0);

        let opened = MetaStateMachine::open(fs, &dir.meta_dir(), metrics.meta.clone());
        let (meta, raft_state) = opened.map_err(NodeError::Metadata)?;
        let meta = Arc::new(meta);
        let restored = RestoredStateMachine { machine: Arc::clone(&meta) as _, raft_state };
        let opened = StoppedReplica::open(log.group(META_GROUP), restored, metrics.raft.clone(), Arc::clone(&clock));
        let meta_replica = opened.map_err(NodeError::Group)?;
        meta_replica.apply_whole_log().await.map_err(NodeError::Group)?;
        let cluster = meta.cluster().ok_or_else(no_metadata)?;
        Ok(Self { dir, node_id, cluster, log, meta, meta_replica, clock, metrics })
    }

    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the id of the new cluster, if an earlier attempt was interrupted.
    pub fn interrupted_as(&self) -> Option<&str> {
        self.dir.recovering_as()
    }

    pub fn topology(&self) -> Arc<Topology> {
        self.meta.topology().latest()
    }

    pub fn manifests(&self) -> Vec<ManifestRow> {
        self.meta.manifests()
    }

    /// Returns all partitions, including those of an era that is being prepared.
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = PartitionId> + use<> {
        (0..(self.topology().placement.len() as u16).max(self.cluster.partitions)).map(PartitionId)
    }

    /// Adds the eras that the node has missed. [`Self::finish`] saves the result.
    pub fn restore_eras(&self, eras: Arc<[Era]>) -> Result<(), String> {
        // Any member will do, because all partitions are then placed on the survivor.
        let founder = self.topology().storage_members().next().map_or(self.node_id, |member| member.spec.id);
        self.meta.restore_eras(EraChange::Restore { eras, founder })
    }

    /// Adds what the node has missed of the tenant registry. [`Self::finish`] saves the result.
    pub fn restore_layouts(&self, backup: TenantLayouts) -> Result<(), String> {
        self.meta.restore_layouts(backup)
    }

    /// Returns the marker that identifies the cluster's object store.
    pub fn store_mark(&self) -> Option<String> {
        self.meta.store()
    }

    pub fn document_count(&self) -> usize {
        self.meta.documents().latest().listed().count()
    }

    pub fn silence_count(&self) -> usize {
        self.meta.silences().latest().len()
    }

    /// Returns the index of the newest entry of the metadata group. Of two nodes, the one with the greater index has
    /// the newer metadata.
    pub fn metadata_index(&self) -> u64 {
        self.log.group(META_GROUP).last().map_or(0, |id| id.index)
    }

    pub fn replica(&self, partition: PartitionId) -> ReplicaCondition {
        let group = group_of(partition);
        let damage = self.log.damage();
        let has_log = self.log.group(group).last().is_some();
        // Damage that cannot be attributed may have taken all entries of a replica.
        let is_placed = || {
            let topology = self.topology();
            topology.placement.get(usize::from(partition.0)).is_some_and(|placed| placed.includes(self.node_id))
        };
        match (has_log, damage.has(group)) {
            (true, false) => ReplicaCondition::Intact,
            (_, true) if has_log || is_placed() => ReplicaCondition::Damaged,
            _ => ReplicaCondition::Missing,
        }
    }

    /// Returns a generation that is later than all that this node knows, and than that of `term_in_store`.
    pub fn next_generation(&self, term_in_store: u64) -> Result<Generation, SurvivorError> {
        let groups = self.partitions().map(group_of).chain([META_GROUP]);
        let terms = groups.filter_map(|group| Some(self.log.group(group).hard_state().vote?.term));
        let placed = self.topology().placement.iter().map(|placed| placed.generation).max();
        let newest = terms.chain([term_in_store]).map(Generation::of_term).chain(placed).max();
        newest.unwrap_or_default().next().ok_or(SurvivorError::Generations)
    }

    /// Records that the recovery has begun, and returns the id of the new cluster. A repeated attempt keeps the id.
    pub fn begin(&mut self, random: u64) -> Result<String, SurvivorError> {
        if let Some(id) = self.interrupted_as() {
            return Ok(id.to_owned());
        }
        let id = lineage::successor(&self.cluster.id, random);
        self.dir.begin_recovery(&id).map_err(NodeError::Dir)?;
        Ok(id)
    }

    /// Restarts a partition from what the disk has of it, which may be nothing. `prepare` may apply commands to the
    /// state machine before it is saved.
    pub async fn restart_partition<F: Future<Output = Result<(), BoxError>>>(
        &self,
        partition: PartitionId,
        generation: Generation,
        (open, remove): (OpenPartition, RemovePartition),
        prepare: impl FnOnce(Arc<dyn StateMachine>, Option<LogId>) -> F,
    ) -> Result<(), NodeError> {
        if self.replica(partition) == ReplicaCondition::Missing {
            // An interrupted drop may have left a part of a store.
            let removed = blocking(move || remove(partition)).await?;
            removed.map_err(|source| NodeError::RemoveStore { partition, source })?;
        }

        let restored = blocking(move || open(partition)).await?;
        let restored = restored.map_err(|source| NodeError::Store { partition, source })?;
        let log = self.log.group(group_of(partition));
        let replica = StoppedReplica::open(log, restored, self.metrics.raft.clone(), Arc::clone(&self.clock))?;

        replica.apply_whole_log().await?;
        prepare(replica.machine(), replica.applied()).await.map_err(|source| NodeError::Store { partition, source })?;
        replica.restart(self.node_id, generation).await?;
        Ok(())
    }

    /// Makes this node the only member of the cluster `cluster_id`, with these manifest pointers.
    pub async fn finish(
        mut self,
        cluster_id: String,
        generation: Generation,
        manifests: Vec<ManifestRow>,
    ) -> Result<(), NodeError> {
        let takeover = Takeover { survivor: self.node_id, cluster_id, generation, at_ms: self.clock.now_ms() };
        self.meta.take_over(&takeover, manifests);
        self.meta_replica.restart(self.node_id, generation).await?;
        self.log.clear_all_damaged().map_err(|source| NodeError::Damage { source })?;
        self.log.stop();
        Ok(self.dir.finish_recovery(&Cluster { id: takeover.cluster_id, ..self.cluster })?)
    }
}
