//! The commands of the metadata group and their results. They are few and small, so they use JSON, which is readable in
//! the Raft log.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

use super::backfills::BackfillChange;
use super::cell::Cells;
use super::deletions::TenantDeletion;
use super::documents::DocumentVersion;
use super::eras::EraChange;
use super::kubernetes::ObjectChange;
use super::layouts::LayoutChange;
use super::member::NodeSpec;
use super::outages::Outage;
use super::rule_ages::LoadedRules;
use super::silences::SilenceWrite;
use super::stop_leases::LeaseChange;
use super::tenant_configs::TenantChange;
use super::topology::{Cluster, PartitionPlacement, ReplicaMove};

/// Maximum length of a manifest's object name, in bytes.
pub const OBJECT_NAME_BYTES_MAX: usize = 1024;
/// Maximum length of an object store marker, in bytes.
pub(super) const STORE_MARK_BYTES_MAX: usize = 64;

/// The first member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstMember {
    pub node: NodeSpec,
    pub at_ms: i64,
}

/// Points to the current manifest of one tenant in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestPointer {
    /// The version, which starts at 1 and is incremented by each swap. Adopting a manifest skips versions.
    pub version: u64,
    /// The manifest's name in the object store.
    pub object: String,
}

/// A manifest pointer with its partition and tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestRow {
    pub partition: u16,
    pub tenant: String,
    #[serde(flatten)]
    pub pointer: ManifestPointer,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Command {
    /// Creates the cluster, and returns the cluster that exists afterwards. A cluster created before clusters had names
    /// and members gets both.
    #[serde(rename = "found")]
    Bootstrap(Bootstrap),
    /// Swaps a manifest pointer if its version is still `expected` (0 if there is none).
    SwapManifest {
        partition: u16,
        tenant: String,
        expected: u64,
        object: String,
    },
    /// Like `SwapManifest`, but skips ahead to `version`, which continues the versions in the object store.
    AdoptManifest {
        partition: u16,
        tenant: String,
        expected: u64,
        version: u64,
        object: String,
    },
    /// Adds a node, or updates its addresses and zone.
    PutNode {
        node: NodeSpec,
        replaces: Option<NodeId>,
        force: bool,
        at_ms: i64,
    },
    /// Adds a query node, or updates its addresses and zone.
    PutQueryNode {
        node: NodeSpec,
        replaces: Option<NodeId>,
        at_ms: i64,
    },
    DrainNode {
        node: NodeId,
        at_ms: i64,
    },
    UndrainNode {
        node: NodeId,
        at_ms: i64,
    },
    RemoveNode {
        node: NodeId,
        force: bool,
        at_ms: i64,
    },
    ChangeStopLease(LeaseChange),
    BeginMove(PartitionMove),
    FinishMove(PartitionMove),
    CancelMove(PartitionMove),
    PreferLeader {
        partition: u16,
        epoch: u64,
        leader: NodeId,
    },
    SetCells(Cells),
    /// Restarts a partition that has lost its quorum, with `node` as its only replica.
    RestartPartition {
        partition: u16,
        epoch: u64,
        node: NodeId,
    },
    PutDocument {
        name: String,
        expected: u64,
        content: String,
        at_ms: i64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        author: Option<String>,
    },
    RollBackDocument {
        name: String,
        expected: u64,
        to: u64,
        at_ms: i64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        author: Option<String>,
    },
    /// Raises the protocol version in effect. `speakers` are the nodes that have reported support for the new version.
    RaiseProtocol {
        to: u32,
        speakers: BTreeSet<NodeId>,
    },
    /// Sets the marker that identifies the cluster's object store, unless one is already set.
    MarkStore {
        mark: String,
    },
    /// Sets the key that encrypts the tokens of logins, unless one is already set.
    CreateLoginKey {
        key: [u8; 32],
    },
    /// Writes all of these silences or none, and deletes those whose retention has expired.
    WriteSilences {
        writes: BTreeMap<String, SilenceWrite>,
        forget_before_ms: i64,
    },
    ChangeBackfill(BackfillChange),
    RecordRules(LoadedRules),
    RecordOutage(Outage),
    ChangeTenant {
        tenant: String,
        change: TenantChange,
        at_ms: i64,
    },
    /// Advances the deletion of a tenant, and removes what that covers.
    DeleteTenant {
        tenant: String,
        deletion: TenantDeletion,
    },
    /// Raises the revision of the tenants' configuration to that of a backup that has been restored.
    AdvanceTenantRevision {
        to: u64,
    },
    ChangeKubernetesObjects(ObjectChange),
    ChangeLayouts(LayoutChange),
    ChangeEras(EraChange),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bootstrap {
    #[serde(flatten)]
    pub cluster: Cluster,
    #[serde(rename = "founder", default, skip_serializing_if = "Option::is_none")]
    pub first_member: Option<FirstMember>,
}

/// A move of a partition, conditional on its placement epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PartitionMove {
    pub partition: u16,
    pub epoch: u64,
    #[serde(rename = "move")]
    pub moving: ReplicaMove,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum CommandResult {
    Cluster(Cluster),
    Swapped(ManifestPointer),
    /// The manifest pointer is at a different version. Holds the current pointer.
    Conflict(Option<ManifestPointer>),
    Done,
    Placed(PartitionPlacement),
    /// The placement is at a different epoch. Holds the current placement.
    PlacedElsewhere(PartitionPlacement),
    Written(DocumentVersion),
    /// The document is at a different version. Holds the current version.
    WrittenMeanwhile(u64),
    /// The document is at a different version, which this variant holds. It has advanced so far that it is unknown
    /// whether this command had already been applied.
    Overtaken(u64),
    /// The object store marker in effect.
    Store(String),
    /// A silence is at a different version, which is `current`.
    SilenceWrittenMeanwhile {
        id: String,
        current: u64,
    },
    /// The command is unknown or not allowed. Every replica rejects it.
    Refused(String),
}

impl CommandResult {
    /// Returns whether the command was rejected and changed nothing.
    pub(super) fn is_rejection(&self) -> bool {
        match self {
            Self::Conflict(_)
            | Self::PlacedElsewhere(_)
            | Self::WrittenMeanwhile(_)
            | Self::Overtaken(_)
            | Self::SilenceWrittenMeanwhile { .. }
            | Self::Refused(_) => true,
            Self::Cluster(_) | Self::Swapped(_) | Self::Done | Self::Placed(_) | Self::Written(_) | Self::Store(_) => {
                false
            }
        }
    }
}

/// Returns whether an encoded command changes what nodes rely on without a quorum: access, limits, silences, the
/// alerting of tenants, Kubernetes objects, and the manifests that partial reads use.
pub(super) fn is_irrevocable(command: &[u8]) -> bool {
    let names = [
        "swap_manifest",
        "adopt_manifest",
        "put_document",
        "roll_back_document",
        "write_silences",
        "change_tenant",
        "delete_tenant",
        "change_kubernetes_objects",
    ];
    let name = command.split(|byte| *byte == b'"').nth(1);
    names.iter().any(|known| name == Some(known.as_bytes()))
}
