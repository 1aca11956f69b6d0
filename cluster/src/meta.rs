//! The metadata group, which holds the state that all nodes agree on: the cluster's name and partition count, its
//! members, the placement, configuration documents, silences, and the manifest pointer of each partition and tenant. It
//! never holds samples or series, and handles fewer than a hundred entries per second at any cluster size.
//!
//! Commands are validated when they are applied, by pure functions of the state: [`Topology`], [`Documents`],
//! [`Silences`] and [`TenantConfigs`]. Every command is safe to retry: it either succeeds again or returns the current
//! state. The exception is a change of a tenant's configuration, where the last write wins.

mod cell;
mod member;
mod topology;

mod eras;
mod members;
mod moves;
mod recovery;
mod resolve;
mod stop_leases;

mod backfills;
mod deletions;
mod documents;
mod kubernetes;
mod layouts;
mod outages;
mod rule_ages;
mod silences;
mod tenant_configs;

mod checkpoint_file;
mod client;
mod command;
mod state;
mod state_machine;
#[cfg(test)]
mod tests;

pub use backfills::{
    Backfill, BackfillChange, BackfillMode, BackfillProgress, BackfillState, Backfills, GroupSchedule, RuleChanges,
    SkippedPeriod,
};
pub use cell::{Cell, Cells};
pub use client::{
    DocumentError, MemberChange, MetaClient, MetaError, PlacementChange, PlacementError, SilenceError, SwapError,
};
pub use command::{FirstMember, ManifestPointer, ManifestRow, OBJECT_NAME_BYTES_MAX};
pub use deletions::{TenantDeletion, TenantDeletions};
pub use documents::{
    DOCUMENT_BYTES_MAX, DOCUMENT_NAME_BYTES_MAX, DOCUMENT_VERSIONS_MAX, DOCUMENTS_BYTES_MAX, DOCUMENTS_MAX, Document,
    DocumentVersion, Documents, RETENTION_RECORD_DOCUMENT, RULE_DOCUMENT_PREFIX,
};
pub use eras::{EraChange, SPREAD_TARGETS_MAX};
pub use kubernetes::{KubernetesObjects, OBJECT_CHANGE_BYTES_MAX, OBJECTS_BYTES_MAX, ObjectChange};
pub use layouts::{LayoutChange, LayoutRecord, Registration, RegistryStatus, TenantLayouts};
pub use member::{
    ADDRESS_BYTES_MAX, CLUSTER_NAME_BYTES_MAX, MEMBERS_MAX, Member, MemberState, NodeSpec, TOMBSTONES_MAX,
    ZONE_BYTES_MAX,
};
pub(crate) use recovery::Takeover;
#[cfg(test)]
pub(crate) use recovery::tests::topology as recovery_test_topology;
pub use resolve::{PREFIX_DIGITS_MIN, ResolveError};
pub use rule_ages::{LoadedRules, RuleAges};
pub use silences::{
    SILENCE_BYTES_MAX, SILENCE_ID_BYTES_MAX, SILENCE_WRITES_MAX, SILENCES_BYTES_MAX, SILENCES_MAX, SilenceText,
    SilenceWrite, Silences,
};
pub(crate) use state_machine::MetaStateMachine;
pub(crate) use stop_leases::LeaseChange;
pub use tenant_configs::{StoredGroup, TENANT_TEXT_BYTES_MAX, TenantChange, TenantConfig, TenantConfigs};
pub use topology::{Cluster, NextEra, PartitionPlacement, ReplicaMove, StopLease, Topology, TopologyView};
