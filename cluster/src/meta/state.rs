//! The content of the metadata: how commands change it, and its form in a checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use pharos_model::{Era, NodeId};
use serde::{Deserialize, Serialize};

use super::backfills::{BackfillChange, Backfills};
use super::cell::Cells;
use super::command::{
    Bootstrap, Command, CommandResult, ManifestPointer, ManifestRow, OBJECT_NAME_BYTES_MAX, STORE_MARK_BYTES_MAX,
};
use super::deletions::{TenantDeletion, TenantDeletions};
use super::documents::{DocumentRejection, DocumentVersion, Documents};
use super::kubernetes::KubernetesObjects;
use super::layouts::{LayoutChange, TenantLayouts};
use super::member::{CLUSTER_NAME_BYTES_MAX, Member};
use super::moves::PlacementRejection;
use super::outages::Outages;
use super::rule_ages::RuleAges;
use super::silences::{SilenceRejection, SilenceWrite, Silences};
use super::tenant_configs::TenantConfigs;
use super::topology::{Cluster, NextEra, PartitionPlacement, StopLease, Topology};
use crate::state_machine::CheckpointError;

/// Format version of the checkpoint document. Version 1 held only the cluster and the manifests.
const DOCUMENT_VERSION: u32 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    /// The members and the placement. The value is shared with readers, and copied on write while a reader holds it.
    pub topology: Arc<Topology>,
    pub documents: Arc<Documents>,
    pub silences: Arc<Silences>,
    pub backfills: Arc<Backfills>,
    pub rule_ages: Arc<RuleAges>,
    pub outages: Outages,
    pub tenant_configs: Arc<TenantConfigs>,
    pub kubernetes_objects: Arc<KubernetesObjects>,
    pub layouts: TenantLayouts,
    pub deletions: Arc<TenantDeletions>,
    pub manifests: BTreeMap<(u16, String), ManifestPointer>,
    /// The marker that identifies the cluster's object store.
    pub store: Option<String>,
    pub login_key: Option<[u8; 32]>,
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
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    stop_leases: BTreeMap<NodeId, StopLease>,
    #[serde(default)]
    documents: Documents,
    manifests: Vec<ManifestRow>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    store: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protocol: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    login_key: Option<[u8; 32]>,
    #[serde(default, skip_serializing_if = "Silences::is_empty")]
    silences: Silences,
    #[serde(default, skip_serializing_if = "Backfills::is_empty")]
    backfills: Arc<Backfills>,
    #[serde(default, skip_serializing_if = "RuleAges::is_empty")]
    rule_ages: Arc<RuleAges>,
    #[serde(default, skip_serializing_if = "Outages::is_empty")]
    outages: Outages,
    #[serde(default, skip_serializing_if = "TenantConfigs::is_unused")]
    tenant_configs: Arc<TenantConfigs>,
    #[serde(default, skip_serializing_if = "KubernetesObjects::is_unused")]
    kubernetes_objects: Arc<KubernetesObjects>,
    #[serde(default, skip_serializing_if = "TenantDeletions::is_empty")]
    deletions: Arc<TenantDeletions>,
    #[serde(default, skip_serializing_if = "TenantLayouts::is_off")]
    tenant_layouts: TenantLayouts,
    #[serde(default, skip_serializing_if = "<[Era]>::is_empty")]
    eras: Arc<[Era]>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next_era: Option<NextEra>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cells: Option<Cells>,
}

fn first_version() -> u32 {
    1
}

impl State {
    /// Applies a command. The new state and the result depend only on the current state and the command.
    pub(super) fn apply_command(&mut self, command: Command) -> CommandResult {
        match command {
            Command::Bootstrap(bootstrap) => self.bootstrap(bootstrap),
            Command::SwapManifest { partition, tenant, expected, object } => {
                let wanted = ManifestPointer { version: expected.saturating_add(1), object };
                self.swap_manifest(partition, tenant, expected, wanted)
            }
            Command::AdoptManifest { expected, version, .. } if version <= expected => {
                CommandResult::Refused(format!("manifest version {version} is not above {expected}"))
            }
            Command::AdoptManifest { partition, tenant, expected, version, object } => {
                self.swap_manifest(partition, tenant, expected, ManifestPointer { version, object })
            }
            Command::PutNode { node, replaces, force, at_ms } => {
                self.member(|topology| topology.put_member(node, replaces, force, at_ms))
            }
            Command::PutQueryNode { node, replaces, at_ms } => {
                self.member(|topology| topology.put_query_node(node, replaces, at_ms))
            }
            Command::ChangeEras(change) => self.member(|topology| topology.change_eras(change)),
            Command::DrainNode { node, at_ms } => self.member(|topology| topology.drain(node, at_ms)),
            Command::UndrainNode { node, at_ms } => self.member(|topology| topology.undrain(node, at_ms)),
            Command::RemoveNode { node, force, at_ms } => self.member(|topology| topology.remove(node, force, at_ms)),
            Command::ChangeStopLease(change) => self.member(|topology| topology.change_stop_lease(change)),
            Command::SetCells(cells) => self.member(|topology| topology.set_cells(cells)),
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
            Command::PutDocument { name, expected, content, at_ms, author } => {
                written(Arc::make_mut(&mut self.documents).put(&name, expected, content, at_ms, author))
            }
            Command::RollBackDocument { name, expected, to, at_ms, author } => {
                written(Arc::make_mut(&mut self.documents).roll_back(&name, expected, to, at_ms, author))
            }
            Command::RaiseProtocol { to, speakers } => self.member(|topology| topology.raise_protocol(to, &speakers)),
            Command::MarkStore { mark } if mark.len() > STORE_MARK_BYTES_MAX => {
                let bytes = mark.len();
                CommandResult::Refused(format!("mark of {bytes} bytes, the limit is {STORE_MARK_BYTES_MAX}"))
            }
            Command::MarkStore { mark } => CommandResult::Store(self.store.get_or_insert(mark).clone()),
            Command::CreateLoginKey { key } => {
                self.login_key.get_or_insert(key);
                CommandResult::Done
            }
            Command::WriteSilences { writes, forget_before_ms } => self.write_silences(writes, forget_before_ms),
            Command::DeleteTenant { tenant, deletion } => self.delete_tenant(&tenant, deletion),
            Command::ChangeTenant { tenant, .. } if self.deletions.is_deleting(&tenant) => {
                CommandResult::Refused(format!("tenant {tenant} is being deleted"))
            }
            Command::ChangeTenant { tenant, change, at_ms } => Arc::make_mut(&mut self.tenant_configs)
                .change(tenant, change, at_ms)
                .map_or_else(rejected, |()| CommandResult::Done),
            Command::ChangeKubernetesObjects(change) => Arc::make_mut(&mut self.kubernetes_objects)
                .change(change)
                .map_or_else(CommandResult::Refused, |()| CommandResult::Done),
            Command::ChangeLayouts(change) => {
                self.change_layouts(change).map_or_else(CommandResult::Refused, |()| CommandResult::Done)
            }
            Command::ChangeBackfill(BackfillChange::Create(job)) if self.deletions.is_deleting(&job.tenant) => {
                CommandResult::Refused(format!("tenant {} is being deleted", job.tenant))
            }
            Command::RecordRules(loaded) => {
                if !self.deletions.is_deleting(&loaded.tenant) {
                    Arc::make_mut(&mut self.rule_ages).record(loaded);
                }
                CommandResult::Done
            }
            Command::RecordOutage(outage) => {
                self.outages.record(outage);
                CommandResult::Done
            }
            Command::ChangeBackfill(change) => Arc::make_mut(&mut self.backfills)
                .change(change)
                .map_or_else(CommandResult::Refused, |()| CommandResult::Done),
            Command::AdvanceTenantRevision { to } => {
                let configs = Arc::make_mut(&mut self.tenant_configs);
                configs.revision = configs.revision.max(to);
                CommandResult::Done
            }
        }
    }

    pub(super) fn partitions(&self) -> u16 {
        self.topology.partitions_in_use()
    }

    pub(super) fn change_layouts(&mut self, change: LayoutChange) -> Result<(), String> {
        let partitions = self.partitions();
        self.layouts.change(change, partitions)
    }

    fn bootstrap(&mut self, bootstrap: Bootstrap) -> CommandResult {
        let Bootstrap { cluster, first_member } = bootstrap;
        if cluster.name.len() > CLUSTER_NAME_BYTES_MAX {
            let bytes = cluster.name.len();
            return CommandResult::Refused(format!(
                "cluster name of {bytes} bytes, the limit is {CLUSTER_NAME_BYTES_MAX}"
            ));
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
        CommandResult::Cluster(bootstrapped)
    }

    fn member(&mut self, change: impl FnOnce(&mut Topology) -> Result<(), String>) -> CommandResult {
        match change(Arc::make_mut(&mut self.topology)) {
            Ok(()) => CommandResult::Done,
            Err(reason) => CommandResult::Refused(reason),
        }
    }

    fn change_placement(
        &mut self,
        partition: u16,
        change: impl FnOnce(&mut Topology) -> Result<(), PlacementRejection>,
    ) -> CommandResult {
        let changed = change(Arc::make_mut(&mut self.topology));
        let now = || self.topology.placement[usize::from(partition)].clone();
        match changed {
            Ok(()) => CommandResult::Placed(now()),
            Err(PlacementRejection::Conflict) => CommandResult::PlacedElsewhere(now()),
            Err(PlacementRejection::Refused(reason)) => CommandResult::Refused(reason),
        }
    }

    fn swap_manifest(
        &mut self,
        partition: u16,
        tenant: String,
        expected: u64,
        wanted: ManifestPointer,
    ) -> CommandResult {
        let bytes = wanted.object.len();
        if bytes > OBJECT_NAME_BYTES_MAX {
            return CommandResult::Refused(format!(
                "object name of {bytes} bytes, the limit is {OBJECT_NAME_BYTES_MAX}"
            ));
        }
        let partitions = self.partitions();
        if partition >= partitions {
            return CommandResult::Refused(format!("there is no partition {partition}, the cluster has {partitions}"));
        }
        if wanted.version <= self.deletions.version_floor(&tenant) {
            return CommandResult::Refused(format!("tenant {tenant} has been deleted"));
        }

        let key = (partition, tenant);
        let current = self.manifests.get(&key);
        // Treat a retry of a swap that has already been applied as a success. The caller missed the first result.
        if current == Some(&wanted) {
            return CommandResult::Swapped(wanted);
        }
        if current.map_or(0, |current| current.version) != expected {
            return CommandResult::Conflict(current.cloned());
        }
        if current.is_none() && !self.layouts.allows_manifest(&key.1, partition, partitions) {
            return CommandResult::Refused(format!("tenant {} is not registered in partition {partition}", key.1));
        }

        self.manifests.insert(key, wanted.clone());
        CommandResult::Swapped(wanted)
    }

    fn delete_tenant(&mut self, tenant: &str, deletion: TenantDeletion) -> CommandResult {
        let was_deleting = self.deletions.is_deleting(tenant);
        if Arc::make_mut(&mut self.deletions).advance(tenant, deletion) {
            self.manifests.retain(|(_, of), pointer| of != tenant || pointer.version > deletion.version_floor());
            Arc::make_mut(&mut self.tenant_configs).drop_tenant(tenant, deletion);
            Arc::make_mut(&mut self.backfills).drop_tenant(tenant);
            Arc::make_mut(&mut self.rule_ages).drop_tenant(tenant);
            // If the metadata learns of a deletion only afterwards, the layout may be that of the tenant's successor.
            if was_deleting && deletion.is_finished {
                self.layouts.remove(tenant);
            }
        }
        CommandResult::Done
    }

    fn write_silences(&mut self, writes: BTreeMap<String, SilenceWrite>, forget_before_ms: i64) -> CommandResult {
        match self.silences.check(&writes, forget_before_ms) {
            Ok(()) => {
                Arc::make_mut(&mut self.silences).write(writes, forget_before_ms);
                CommandResult::Done
            }
            Err(rejection) => rejected(rejection),
        }
    }

    pub(super) fn rows(&self) -> Vec<ManifestRow> {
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
            stop_leases: self.topology.stop_leases.clone(),
            documents: Documents::clone(&self.documents),
            manifests: self.rows(),
            store: self.store.clone(),
            login_key: self.login_key,
            protocol: self.topology.raised_to,
            silences: Silences::clone(&self.silences),
            tenant_configs: Arc::clone(&self.tenant_configs),
            kubernetes_objects: Arc::clone(&self.kubernetes_objects),
            backfills: Arc::clone(&self.backfills),
            rule_ages: Arc::clone(&self.rule_ages),
            outages: self.outages.clone(),
            deletions: Arc::clone(&self.deletions),
            tenant_layouts: self.layouts.clone(),
            eras: Arc::clone(&self.topology.eras),
            next_era: self.topology.next_era.clone(),
            cells: self.topology.cells.clone(),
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
            stop_leases: document.stop_leases,
            raised_to: document.protocol,
            eras: document.eras,
            next_era: document.next_era,
            cells: document.cells,
        };
        if let Some(reason) =
            topology.check().or_else(|| document.documents.invalid()).or_else(|| document.silences.invalid())
        {
            return Err(damaged(reason));
        }

        let manifests = document.manifests.into_iter().map(|row| ((row.partition, row.tenant), row.pointer)).collect();
        let partitions = topology.partitions_in_use();
        let store = document.store;
        let documents = Arc::new(document.documents);
        let silences = Arc::new(document.silences);
        Ok(Self {
            topology: Arc::new(topology),
            documents,
            silences,
            tenant_configs: document.tenant_configs,
            kubernetes_objects: document.kubernetes_objects,
            backfills: document.backfills,
            rule_ages: document.rule_ages,
            outages: document.outages,
            deletions: document.deletions,
            layouts: document.tenant_layouts.opened(partitions).map_err(damaged)?,
            manifests,
            store,
            login_key: document.login_key,
        })
    }
}

fn rejected(rejection: SilenceRejection) -> CommandResult {
    match rejection {
        SilenceRejection::Conflict(id, current) => CommandResult::SilenceWrittenMeanwhile { id, current },
        SilenceRejection::Refused(reason) => CommandResult::Refused(reason),
    }
}

fn written(written: Result<DocumentVersion, DocumentRejection>) -> CommandResult {
    match written {
        Ok(version) => CommandResult::Written(version),
        Err(DocumentRejection::Conflict(current)) => CommandResult::WrittenMeanwhile(current),
        Err(DocumentRejection::HistoryLost(current)) => CommandResult::Overtaken(current),
        Err(DocumentRejection::Refused(reason)) => CommandResult::Refused(reason),
    }
}

pub(super) fn to_json(value: &impl Serialize) -> Bytes {
    Bytes::from(serde_json::to_vec(value).expect("strings, numbers and lists of them always have a JSON form"))
}
