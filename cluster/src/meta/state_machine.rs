//! The state machine of the metadata group, held in memory and checkpointed to one file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use pharos_fs::FileSystem;
use pharos_model::{PartitionId, Periods};
use pharos_watch::Latest;
use tokio::sync::watch;

use super::backfills::Backfills;
use super::checkpoint_file;
use super::command::{CommandResult, ManifestPointer, ManifestRow, is_irrevocable};
use super::deletions::TenantDeletions;
use super::documents::Documents;
use super::eras::EraChange;
use super::kubernetes::KubernetesObjects;
use super::layouts::{LayoutChange, RegistryStatus, TenantLayouts};
use super::recovery::Takeover;
use super::rule_ages::RuleAges;
use super::silences::Silences;
use super::state::{State, to_json};
use super::tenant_configs::TenantConfigs;
use super::topology::{Cluster, Topology};
use crate::metrics::MetaMetrics;
use crate::state_machine::{CheckpointError, Collected, Export, FinishCheckpoint, Import, StateMachine};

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

    pub(crate) fn login_key(&self) -> Option<[u8; 32]> {
        self.state.read().login_key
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

    pub(crate) fn rule_ages(&self) -> Arc<RuleAges> {
        Arc::clone(&self.state.read().rule_ages)
    }

    pub(crate) fn outages(&self) -> Periods {
        self.state.read().outages.periods()
    }

    pub(crate) fn tenant_configs(&self) -> watch::Receiver<Arc<TenantConfigs>> {
        self.tenant_configs.subscribe()
    }

    pub(super) fn kubernetes_objects(&self) -> Arc<KubernetesObjects> {
        Arc::clone(&self.state.read().kubernetes_objects)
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
        let topology = self.topology.latest();
        let documents = self.documents.latest();
        let present = topology.current_members().count();
        let moves = topology.placement.iter().filter(|placed| placed.replica_move.is_some()).count();
        self.metrics.members.set(present as i64);
        self.metrics.protocol.set(topology.protocol().into());
        self.metrics.tombstones.set((topology.members.len() - present) as i64);
        self.metrics.moves.set(moves as i64);
        self.metrics.stop_leases.set(topology.stop_leases.len() as i64);
        self.metrics.partitions.set(topology.partitions_in_use().into());
        self.metrics.eras.set(topology.eras.len() as i64 + 1);
        self.metrics.era_pending.set(topology.next_era.is_some().into());
        self.metrics.documents.set(documents.listed().count() as i64);
        self.metrics.document_bytes.set(documents.bytes() as i64);
        let silences = self.silences.latest();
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
        let result = |command: &Bytes| match serde_json::from_slice(command) {
            Ok(command) => state.apply_command(command),
            Err(error) => CommandResult::Refused(format!("this release does not know the command: {error}")),
        };
        let responses: Vec<CommandResult> = commands.iter().map(result).collect();
        self.publish(&state);
        self.metrics.commands.inc_by(responses.len() as u64);
        self.metrics.commands_rejected.inc_by(responses.iter().filter(|result| result.is_rejection()).count() as u64);
        responses.iter().map(to_json).collect()
    }

    fn irrevocable_commands(&self) -> Option<fn(&[u8]) -> bool> {
        Some(is_irrevocable)
    }

    fn begin_checkpoint(&self, raft_state: Bytes) -> Result<FinishCheckpoint, CheckpointError> {
        let content = self.state.read().to_json();
        let fs = Arc::clone(&self.fs);
        let path = self.path.clone();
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

    /// Changes the eras outside of the Raft log, on a node that is stopped.
    pub(crate) fn restore_eras(&self, change: EraChange) -> Result<(), String> {
        let mut state = self.state.write();
        Arc::make_mut(&mut state.topology).change_eras(change)?;
        self.publish(&state);
        Ok(())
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
