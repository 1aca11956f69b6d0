//! The state machine of the metadata group, held in memory and checkpointed to one file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use pharos_fs::FileSystem;
use pharos_model::PartitionId;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::backfills::{BackfillChange, Backfills};
use super::checkpoint_file;
use super::command::{
    Answer, Bootstrap, Command, ManifestPointer, ManifestRow, OBJECT_NAME_BYTES_MAX, STORE_MARK_BYTES_MAX,
};
use super::deletions::{TenantDeletion, TenantDeletions};
use super::documents::{DocumentRejection, DocumentVersion, Documents};
use super::layouts::{LayoutChange, RegistryStatus, TenantLayouts};
use super::member::{CLUSTER_NAME_BYTES_MAX, Member};
use super::moves::PlacementRejection;
use super::recovery::Takeover;
use super::silences::{SilenceRejection, SilenceWrite, Silences};
use super::tenant_configs::TenantConfigs;
use super::topology::{Cluster, PartitionPlacement, Topology};
use crate::metrics::MetaMetrics;
use crate::state_machine::{CheckpointError, Collected, Export, FinishCheckpoint, Import, StateMachine};

/// Format version of the checkpoint document. Version 1 held only the cluster and the manifests.
const DOCUMENT_VERSION: u32 = 2;

/// All metadata. It can be read concurrently with applying entries.
#[derive(Debug)]
pub(crate) struct MetaStateMachine {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    state: RwLock<State>,
    topology: watch::Sender<Arc<Topology>>,
    documents: watch::Sender<Arc<Documents>>,
    silences: watch::Sender<Arc<Silences>>,
    tenant_configs: watch::Sender<Arc<TenantConfigs>>,
    backfills: watch::Sender<Arc<Backfills>>,
    deletions: watch::Sender<Arc<TenantDeletions>>,
    registry: watch::Sender<RegistryStatus>,
    metrics: MetaMetrics,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    /// The members and the placement. The value is shared with readers, and copied on write while a reader holds it.
    pub topology: Arc<Topology>,
    pub documents: Arc<Documents>,
    pub silences: Arc<Silences>,
    pub backfills: Arc<Backfills>,
    tenant_configs: Arc<TenantConfigs>,
    layouts: TenantLayouts,
    deletions: Arc<TenantDeletions>,
    manifests: BTreeMap<(u16, String), ManifestPointer>,
    /// The marker that identifies the cluster's object store.
    store: Option<String>,
}

/// The serialized form of the state, in which maps become lists of rows.
#[derive(Serialize, Deserialize)]
struct CheckpointDocument {
    #[serde(default = "first_version")]
    version: u32,
    cluster: Option<Cluster>,
    #[serde(default)]
    revision: u64,
    #[serde(default)]
    members: Vec<Member>,
    #[serde(default)]
    placement: Vec<PartitionPlacement>,
    #[serde(default)]
    documents: Documents,
    manifests: Vec<ManifestRow>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    store: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protocol: Option<u32>,
    #[serde(default, skip_serializing_if = "Silences::is_empty")]
    silences: Silences,
    #[serde(default, skip_serializing_if = "Backfills::is_empty")]
    backfills: Arc<Backfills>,
    #[serde(default, skip_serializing_if = "TenantConfigs::is_unused")]
    tenant_configs: Arc<TenantConfigs>,
    #[serde(default, skip_serializing_if = "TenantDeletions::is_empty")]
    deletions: Arc<TenantDeletions>,
    #[serde(default, skip_serializing_if = "TenantLayouts::is_off")]
    tenant_layouts: TenantLayouts,
}

fn first_version() -> u32 {
    1
}

impl MetaStateMachine {
    /// Opens the metadata in `dir`, which is empty if there is no checkpoint yet. Also returns the Raft state stored
    /// with the checkpoint.
    pub(crate) fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        metrics: MetaMetrics,
    ) -> Result<(Self, Option<Bytes>), CheckpointError> {
        fs.create_dir_all(dir)?;
        if let Some(parent) = dir.parent() {
            fs.sync_dir(parent)?;
        }
        let path = dir.join("checkpoint");
        let (state, raft_state) = match checkpoint_file::newest(&*fs, &path)? {
            Some(found) => (State::from_json(&found.content)?, Some(found.raft_state)),
            None => (State::default(), None),
        };
        let topology = watch::Sender::new(Arc::clone(&state.topology));
        let documents = watch::Sender::new(Arc::clone(&state.documents));
        let silences = watch::Sender::new(Arc::clone(&state.silences));
        let deletions = watch::Sender::new(Arc::clone(&state.deletions));
        let tenant_configs = watch::Sender::new(Arc::clone(&state.tenant_configs));
        let registry = watch::Sender::new(state.layouts.status());
        let machine = Self {
            fs,
            path,
            backfills: watch::Sender::new(Arc::clone(&state.backfills)),
            state: RwLock::new(state),
            deletions,
            registry,
            topology,
            documents,
            silences,
            tenant_configs,
            metrics,
        };
        machine.count();
        machine.publish(&machine.state.read());
        Ok((machine, raft_state))
    }

    pub(crate) fn cluster(&self) -> Option<Cluster> {
        self.state.read().topology.cluster.clone()
    }

    pub(crate) fn store(&self) -> Option<String> {
        self.state.read().store.clone()
    }

    pub(crate) fn manifests_of(&self, tenant: &str, partitions: &[PartitionId]) -> Vec<Option<ManifestPointer>> {
        let state = self.state.read();
        let of = |partition: &PartitionId| state.manifests.get(&(partition.0, tenant.to_owned())).cloned();
        partitions.iter().map(of).collect()
    }

    pub(crate) fn manifest_versions(&self, partition: PartitionId) -> Vec<(String, u64)> {
        let state = self.state.read();
        let rows = state.manifests.range((partition.0, String::new())..).take_while(|((of, _), _)| *of == partition.0);
        rows.map(|((_, tenant), pointer)| (tenant.clone(), pointer.version)).collect()
    }

    pub(crate) fn manifests(&self) -> Vec<ManifestRow> {
        self.state.read().rows()
    }

    /// Returns a watch on the locally applied members and placement.
    pub(crate) fn topology(&self) -> watch::Receiver<Arc<Topology>> {
        self.topology.subscribe()
    }

    /// Returns a watch on the locally applied documents.
    pub(crate) fn documents(&self) -> watch::Receiver<Arc<Documents>> {
        self.documents.subscribe()
    }

    /// Returns a watch on the locally applied silences.
    pub(crate) fn silences(&self) -> watch::Receiver<Arc<Silences>> {
        self.silences.subscribe()
    }

    pub(crate) fn deletions(&self) -> &watch::Sender<Arc<TenantDeletions>> {
        &self.deletions
    }

    pub(crate) fn backfills(&self) -> watch::Receiver<Arc<Backfills>> {
        self.backfills.subscribe()
    }

    pub(crate) fn tenant_configs(&self) -> watch::Receiver<Arc<TenantConfigs>> {
        self.tenant_configs.subscribe()
    }

    pub(super) fn registry(&self) -> &watch::Sender<RegistryStatus> {
        &self.registry
    }

    /// Calls `read` with the tenant registry and the number of partitions.
    pub(super) fn with_layouts<T>(&self, read: impl FnOnce(&TenantLayouts, u16) -> T) -> T {
        let state = self.state.read();
        read(&state.layouts, state.partitions())
    }

    #[cfg(test)]
    pub(super) fn metrics(&self) -> &MetaMetrics {
        &self.metrics
    }

    /// Notifies watchers of changes. It is called with the state locked, so that they see the changes in order.
    fn publish(&self, state: &State) {
        // The registry comes first, so that whoever has seen a placement sees layouts that are at least as new.
        let status = state.layouts.status();
        self.registry.send_if_modified(|seen| std::mem::replace(seen, status) != status);
        self.metrics.registered_tenants.set(status.tenants as i64);
        self.metrics.census_pending.set(status.needs_census.into());
        let members = publish(&self.topology, &state.topology);
        let documents = publish(&self.documents, &state.documents);
        let silences = publish(&self.silences, &state.silences);
        // Whoever sees a configuration disappear must already see the deletion that removed it.
        publish(&self.deletions, &state.deletions);
        publish(&self.tenant_configs, &state.tenant_configs);
        publish(&self.backfills, &state.backfills);
        if members || documents || silences {
            self.count();
        }
    }

    fn count(&self) {
        let (topology, documents) = (self.topology.borrow(), self.documents.borrow());
        let present = topology.current_members().count();
        let moves = topology.placement.iter().filter(|placed| placed.replica_move.is_some()).count();
        self.metrics.members.set(present as i64);
        self.metrics.protocol.set(topology.protocol().into());
        self.metrics.tombstones.set((topology.members.len() - present) as i64);
        self.metrics.moves.set(moves as i64);
        self.metrics.documents.set(documents.iter().count() as i64);
        self.metrics.document_bytes.set(documents.bytes() as i64);
        let silences = self.silences.borrow();
        self.metrics.silences.set(silences.len() as i64);
        self.metrics.silence_bytes.set(silences.bytes() as i64);
    }
}

/// Publishes `now` to the watchers and returns whether it differs from the previous value.
fn publish<T: PartialEq>(readers: &watch::Sender<Arc<T>>, now: &Arc<T>) -> bool {
    readers.send_if_modified(|seen| {
        let changed = !Arc::ptr_eq(seen, now) && seen != now;
        seen.clone_from(now);
        changed
    })
}

impl StateMachine for MetaStateMachine {
    fn apply(&self, commands: &[Bytes]) -> Vec<Bytes> {
        let mut state = self.state.write();
        let answer = |command: &Bytes| match serde_json::from_slice(command) {
            Ok(command) => state.apply_command(command),
            Err(error) => Answer::Refused(format!("this release does not know the command: {error}")),
        };
        let answers: Vec<Answer> = commands.iter().map(answer).collect();
        self.publish(&state);
        self.metrics.commands.inc_by(answers.len() as u64);
        self.metrics.commands_rejected.inc_by(answers.iter().filter(|answer| answer.is_rejection()).count() as u64);
        answers.iter().map(to_json).collect()
    }

    fn begin_checkpoint(&self, raft_state: Bytes) -> Result<FinishCheckpoint, CheckpointError> {
        let content = self.state.read().to_json();
        let (fs, path) = (Arc::clone(&self.fs), self.path.clone());
        Ok(Box::new(move || checkpoint_file::write(&*fs, &path, &raft_state, &content)))
    }

    fn export(&self) -> Result<Box<dyn Export>, CheckpointError> {
        Ok(Box::new(Bytes::from(self.state.read().to_json().to_vec())))
    }

    fn import(self: Arc<Self>) -> Result<Box<dyn Import>, CheckpointError> {
        Ok(Collected::import(move |content, raft_state| self.install(content, &raft_state)))
    }
}

impl MetaStateMachine {
    /// Changes the state outside of the Raft log, on a node that is stopped. `manifests` replaces all pointers.
    pub(crate) fn take_over(&self, takeover: &Takeover, manifests: Vec<ManifestRow>) {
        let mut state = self.state.write();
        Arc::make_mut(&mut state.topology).take_over(takeover);
        state.manifests = manifests.into_iter().map(|row| ((row.partition, row.tenant), row.pointer)).collect();
        self.publish(&state);
    }

    /// Restores the tenant registry outside of the Raft log, on a node that is stopped.
    pub(crate) fn restore_layouts(&self, backup: TenantLayouts) -> Result<(), String> {
        let mut state = self.state.write();
        LayoutChange::of_backup(backup).into_iter().try_for_each(|change| state.change_layouts(change))
    }

    fn install(&self, content: &[u8], raft_state: &[u8]) -> Result<(), CheckpointError> {
        let installed = State::from_json(content)?;
        checkpoint_file::write(&*self.fs, &self.path, raft_state, content)?;
        let mut state = self.state.write();
        *state = installed;
        self.publish(&state);
        Ok(())
    }
}

impl State {
    /// Applies a command. The new state and the result depend only on the current state and the command.
    pub(super) fn apply_command(&mut self, command: Command) -> Answer {
        match command {
            Command::Bootstrap(bootstrap) => self.bootstrap(bootstrap),
            Command::SwapManifest { partition, tenant, expected, object } => {
                let wanted = ManifestPointer { version: expected.saturating_add(1), object };
                self.swap_manifest(partition, tenant, expected, wanted)
            }
            Command::AdoptManifest { expected, version, .. } if version <= expected => {
                Answer::Refused(format!("manifest version {version} is not above {expected}"))
            }
            Command::AdoptManifest { partition, tenant, expected, version, object } => {
                self.swap_manifest(partition, tenant, expected, ManifestPointer { version, object })
            }
            Command::PutNode { node, replaces, force, at_ms } => {
                self.member(|topology| topology.put_member(node, replaces, force, at_ms))
            }
            Command::DrainNode { node, at_ms } => self.member(|topology| topology.drain(node, at_ms)),
            Command::UndrainNode { node, at_ms } => self.member(|topology| topology.undrain(node, at_ms)),
            Command::RemoveNode { node, force, at_ms } => self.member(|topology| topology.remove(node, force, at_ms)),
            Command::BeginMove(at) => {
                self.change_placement(at.partition, |topology| topology.begin_move(at.partition, at.epoch, at.moving))
            }
            Command::FinishMove(at) => {
                self.change_placement(at.partition, |topology| topology.finish_move(at.partition, at.epoch, at.moving))
            }
            Command::CancelMove(at) => {
                self.change_placement(at.partition, |topology| topology.cancel_move(at.partition, at.epoch, at.moving))
            }
            Command::PreferLeader { partition, epoch, leader } => {
                self.change_placement(partition, |topology| topology.set_preferred_leader(partition, epoch, leader))
            }
            Command::RestartPartition { partition, epoch, node } => {
                self.change_placement(partition, |topology| topology.restart_partition(partition, epoch, node))
            }
            Command::PutDocument { name, expected, content, at_ms } => {
                written(Arc::make_mut(&mut self.documents).put(&name, expected, content, at_ms))
            }
            Command::RollBackDocument { name, expected, to, at_ms } => {
                written(Arc::make_mut(&mut self.documents).roll_back(&name, expected, to, at_ms))
            }
            Command::RaiseProtocol { to, speakers } => self.member(|topology| topology.raise_protocol(to, &speakers)),
            Command::MarkStore { mark } if mark.len() > STORE_MARK_BYTES_MAX => {
                let bytes = mark.len();
                Answer::Refused(format!("mark of {bytes} bytes, the limit is {STORE_MARK_BYTES_MAX}"))
            }
            Command::MarkStore { mark } => Answer::Store(self.store.get_or_insert(mark).clone()),
            Command::WriteSilences { writes, forget_before_ms } => self.write_silences(writes, forget_before_ms),
            Command::DeleteTenant { tenant, deletion } => self.delete_tenant(&tenant, deletion),
            Command::ChangeTenant { tenant, .. } if self.deletions.is_deleting(&tenant) => {
                Answer::Refused(format!("tenant {tenant} is being deleted"))
            }
            Command::ChangeTenant { tenant, change, at_ms } => Arc::make_mut(&mut self.tenant_configs)
                .change(tenant, change, at_ms)
                .map_or_else(rejected, |()| Answer::Done),
            Command::ChangeLayouts(change) => {
                self.change_layouts(change).map_or_else(Answer::Refused, |()| Answer::Done)
            }
            Command::ChangeBackfill(BackfillChange::Create(job)) if self.deletions.is_deleting(&job.tenant) => {
                Answer::Refused(format!("tenant {} is being deleted", job.tenant))
            }
            Command::ChangeBackfill(change) => {
                Arc::make_mut(&mut self.backfills).change(change).map_or_else(Answer::Refused, |()| Answer::Done)
            }
            Command::AdvanceTenantRevision { to } => {
                let configs = Arc::make_mut(&mut self.tenant_configs);
                configs.revision = configs.revision.max(to);
                Answer::Done
            }
        }
    }

    fn partitions(&self) -> u16 {
        self.topology.cluster.as_ref().map_or(0, |cluster| cluster.partitions)
    }

    fn change_layouts(&mut self, change: LayoutChange) -> Result<(), String> {
        let partitions = self.partitions();
        self.layouts.change(change, partitions)
    }

    fn bootstrap(&mut self, bootstrap: Bootstrap) -> Answer {
        let Bootstrap { cluster, first_member } = bootstrap;
        if cluster.name.len() > CLUSTER_NAME_BYTES_MAX {
            let bytes = cluster.name.len();
            return Answer::Refused(format!("cluster name of {bytes} bytes, the limit is {CLUSTER_NAME_BYTES_MAX}"));
        }
        let topology = Arc::make_mut(&mut self.topology);
        let name = cluster.name.clone();
        let bootstrapped = topology.cluster.get_or_insert(cluster);
        if bootstrapped.name.is_empty() {
            bootstrapped.name = name;
        }
        let bootstrapped = bootstrapped.clone();
        if let Some(first_member) = first_member {
            topology.bootstrap(first_member.node, first_member.at_ms);
        }
        Answer::Cluster(bootstrapped)
    }

    fn member(&mut self, change: impl FnOnce(&mut Topology) -> Result<(), String>) -> Answer {
        match change(Arc::make_mut(&mut self.topology)) {
            Ok(()) => Answer::Done,
            Err(reason) => Answer::Refused(reason),
        }
    }

    fn change_placement(
        &mut self,
        partition: u16,
        change: impl FnOnce(&mut Topology) -> Result<(), PlacementRejection>,
    ) -> Answer {
        let changed = change(Arc::make_mut(&mut self.topology));
        let now = || self.topology.placement[usize::from(partition)].clone();
        match changed {
            Ok(()) => Answer::Placed(now()),
            Err(PlacementRejection::Conflict) => Answer::PlacedElsewhere(now()),
            Err(PlacementRejection::Refused(reason)) => Answer::Refused(reason),
        }
    }

    fn swap_manifest(&mut self, partition: u16, tenant: String, expected: u64, wanted: ManifestPointer) -> Answer {
        let bytes = wanted.object.len();
        if bytes > OBJECT_NAME_BYTES_MAX {
            return Answer::Refused(format!("object name of {bytes} bytes, the limit is {OBJECT_NAME_BYTES_MAX}"));
        }
        let partitions = self.partitions();
        if partition >= partitions {
            return Answer::Refused(format!("there is no partition {partition}, the cluster has {partitions}"));
        }
        if wanted.version <= self.deletions.version_floor(&tenant) {
            return Answer::Refused(format!("tenant {tenant} has been deleted"));
        }
        let key = (partition, tenant);
        let current = self.manifests.get(&key);
        // Treat a retry of a swap that has already been applied as a success. The caller missed the first result.
        if current == Some(&wanted) {
            return Answer::Swapped(wanted);
        }
        if current.map_or(0, |current| current.version) != expected {
            return Answer::Conflict(current.cloned());
        }
        if current.is_none() && !self.layouts.allows_manifest(&key.1, partition, partitions) {
            return Answer::Refused(format!("tenant {} is not registered in partition {partition}", key.1));
        }
        self.manifests.insert(key, wanted.clone());
        Answer::Swapped(wanted)
    }

    fn delete_tenant(&mut self, tenant: &str, deletion: TenantDeletion) -> Answer {
        let was_deleting = self.deletions.is_deleting(tenant);
        if Arc::make_mut(&mut self.deletions).advance(tenant, deletion) {
            self.manifests.retain(|(_, of), pointer| of != tenant || pointer.version > deletion.version_floor());
            Arc::make_mut(&mut self.tenant_configs).drop_tenant(tenant, deletion);
            Arc::make_mut(&mut self.backfills).drop_tenant(tenant);
            // If the metadata learns of a deletion only afterwards, the layout may be that of the tenant's successor.
            if was_deleting && deletion.is_finished {
                self.layouts.remove(tenant);
            }
        }
        Answer::Done
    }

    fn write_silences(&mut self, writes: BTreeMap<String, SilenceWrite>, forget_before_ms: i64) -> Answer {
        match self.silences.check(&writes, forget_before_ms) {
            Ok(()) => {
                Arc::make_mut(&mut self.silences).write(writes, forget_before_ms);
                Answer::Done
            }
            Err(rejection) => rejected(rejection),
        }
    }

    fn rows(&self) -> Vec<ManifestRow> {
        let rows = self.manifests.iter();
        rows.map(|((partition, tenant), pointer)| ManifestRow {
            partition: *partition,
            tenant: tenant.clone(),
            pointer: pointer.clone(),
        })
        .collect()
    }

    pub(super) fn to_json(&self) -> Bytes {
        to_json(&CheckpointDocument {
            version: DOCUMENT_VERSION,
            cluster: self.topology.cluster.clone(),
            revision: self.topology.revision,
            members: self.topology.members.values().cloned().collect(),
            placement: self.topology.placement.clone(),
            documents: Documents::clone(&self.documents),
            manifests: self.rows(),
            store: self.store.clone(),
            protocol: self.topology.raised_to,
            silences: Silences::clone(&self.silences),
            tenant_configs: Arc::clone(&self.tenant_configs),
            backfills: Arc::clone(&self.backfills),
            deletions: Arc::clone(&self.deletions),
            tenant_layouts: self.layouts.clone(),
        })
    }

    pub(super) fn from_json(bytes: &[u8]) -> Result<Self, CheckpointError> {
        let damaged = |reason: String| CheckpointError::Damaged { reason };
        let document: CheckpointDocument = serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
        if document.version > DOCUMENT_VERSION {
            let version = document.version;
            return Err(damaged(format!("version {version}, this program knows those up to {DOCUMENT_VERSION}")));
        }
        let members = document.members.into_iter().map(|member| (member.spec.id, member)).collect();
        let topology = Topology {
            cluster: document.cluster,
            revision: document.revision,
            members,
            placement: document.placement,
            raised_to: document.protocol,
        };
        if let Some(reason) =
            topology.check().or_else(|| document.documents.invalid()).or_else(|| document.silences.invalid())
        {
            return Err(damaged(reason));
        }
        let manifests = document.manifests.into_iter().map(|row| ((row.partition, row.tenant), row.pointer)).collect();
        let partitions = topology.cluster.as_ref().map_or(0, |cluster| cluster.partitions);
        let store = document.store;
        let (documents, silences) = (Arc::new(document.documents), Arc::new(document.silences));
        Ok(Self {
            topology: Arc::new(topology),
            documents,
            silences,
            tenant_configs: document.tenant_configs,
            backfills: document.backfills,
            deletions: document.deletions,
            layouts: document.tenant_layouts.opened(partitions).map_err(damaged)?,
            manifests,
            store,
        })
    }
}

fn rejected(rejection: SilenceRejection) -> Answer {
    match rejection {
        SilenceRejection::Conflict(id, current) => Answer::SilenceWrittenMeanwhile { id, current },
        SilenceRejection::Refused(reason) => Answer::Refused(reason),
    }
}

fn written(written: Result<DocumentVersion, DocumentRejection>) -> Answer {
    match written {
        Ok(version) => Answer::Written(version),
        Err(DocumentRejection::Conflict(current)) => Answer::WrittenMeanwhile(current),
        Err(DocumentRejection::HistoryLost(current)) => Answer::Overtaken(current),
        Err(DocumentRejection::Refused(reason)) => Answer::Refused(reason),
    }
}

fn to_json(value: &impl Serialize) -> Bytes {
    Bytes::from(serde_json::to_vec(value).expect("strings, numbers and lists of them always have a JSON form"))
}
