//! The metadata group: what all nodes agree on. The cluster's name and partition count, its members, who holds which
//! partition, configuration documents, silences, and for each partition and tenant the pointer to its current manifest. Never samples,
//! never series; under a hundred entries a second at any size.
//!
//! What may happen is decided where a command is applied, by pure functions of the state: [`Topology`],
//! [`Documents`] and [`Silences`]. Every command may be repeated: it succeeds again or tells what is there now.

mod member;
mod topology;

mod members;
mod moves;
mod resolve;

mod documents;
mod silences;

mod checkpoint_file;
mod client;
mod command;
mod state_machine;
#[cfg(test)]
mod tests;

pub use client::{
    DocumentError, MemberChange, MetaClient, MetaError, PlacementChange, PlacementError, SilenceError, SwapError,
};
pub use command::{FirstMember, ManifestPointer, ManifestRow, OBJECT_NAME_BYTES_MAX};
pub use documents::{
    DOCUMENT_BYTES_MAX, DOCUMENT_NAME_BYTES_MAX, DOCUMENT_VERSIONS_MAX, DOCUMENTS_BYTES_MAX, DOCUMENTS_MAX, Document,
    DocumentVersion, Documents,
};
pub use member::{
    ADDRESS_BYTES_MAX, CLUSTER_NAME_BYTES_MAX, MEMBERS_MAX, Member, MemberState, NodeSpec, TOMBSTONES_MAX,
    ZONE_BYTES_MAX,
};
pub use resolve::{PREFIX_DIGITS_MIN, ResolveError};
pub use silences::{
    SILENCE_BYTES_MAX, SILENCE_ID_BYTES_MAX, SILENCE_WRITES_MAX, SILENCES_BYTES_MAX, SILENCES_MAX, SilenceText,
    SilenceWrite, Silences,
};
pub(crate) use state_machine::MetaStateMachine;
pub use topology::{Cluster, PartitionPlacement, ReplicaMove, Topology, TopologyView};
