//! What is proposed to the metadata group, and what it answers. JSON: few, small, and readable in a log.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

use super::documents::DocumentVersion;
use super::member::NodeSpec;
use super::silences::SilenceWrite;
use super::topology::{Cluster, PartitionPlacement, ReplicaMove};

/// Longest name of a manifest object in bytes.
pub const OBJECT_NAME_BYTES_MAX: usize = 1024;
/// Longest mark of an object store in bytes.
pub(super) const STORE_MARK_BYTES_MAX: usize = 64;

/// The first member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstMember {
    pub node: NodeSpec,
    pub at_ms: i64,
}

/// The current manifest of one partition's and tenant's data files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestPointer {
    /// 1 for the first manifest, one more with each swap.
    pub version: u64,
    /// Name in the object store.
    pub object: String,
}

/// A pointer with whose it is.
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
    /// Bootstraps the cluster; answered with the cluster that there is. One from before clusters had names and members gets both.
    #[serde(rename = "found")]
    Bootstrap(Bootstrap),
    /// Points to another manifest if the version is still `expected`; 0 when there is none.
    SwapManifest {
        partition: u16,
        tenant: String,
        expected: u64,
        object: String,
    },
    /// Takes a node in, or takes note of what it says about itself.
    PutNode {
        node: NodeSpec,
        replaces: Option<NodeId>,
        force: bool,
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
    BeginMove(PartitionMove),
    FinishMove(PartitionMove),
    CancelMove(PartitionMove),
    PreferLeader {
        partition: u16,
        epoch: u64,
        leader: NodeId,
    },
    PutDocument {
        name: String,
        expected: u64,
        content: String,
        at_ms: i64,
    },
    RollBackDocument {
        name: String,
        expected: u64,
        to: u64,
        at_ms: i64,
    },
    /// Raises the protocol in force to a version that these members speak.
    RaiseProtocol {
        to: u32,
        speakers: BTreeSet<NodeId>,
    },
    /// Says by which mark the object store of the cluster is known, unless one was said before.
    MarkStore {
        mark: String,
    },
    /// Writes all of these silences by their ids, or none, and forgets those that need not be kept any more.
    WriteSilences {
        writes: BTreeMap<String, SilenceWrite>,
        forget_before_ms: i64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bootstrap {
    #[serde(flatten)]
    pub cluster: Cluster,
    #[serde(rename = "founder", default, skip_serializing_if = "Option::is_none")]
    pub first_member: Option<FirstMember>,
}

/// A move of a partition that is at an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PartitionMove {
    pub partition: u16,
    pub epoch: u64,
    #[serde(rename = "move")]
    pub moving: ReplicaMove,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Answer {
    Cluster(Cluster),
    Swapped(ManifestPointer),
    /// The version was another one; the pointer that there is.
    Conflict(Option<ManifestPointer>),
    Done,
    Placed(PartitionPlacement),
    /// The epoch was another one; the placement that there is.
    PlacedElsewhere(PartitionPlacement),
    Written(DocumentVersion),
    /// The document was at another version; the one that it is at.
    WrittenMeanwhile(u64),
    /// The same, and so far on that nobody knows any more whether this command was the next one.
    Overtaken(u64),
    /// The mark in force.
    Store(String),
    /// A silence was at another version; the one that it is at.
    SilenceWrittenMeanwhile {
        id: String,
        current: u64,
    },
    /// The command is not understood or not allowed, on any replica.
    Refused(String),
}

impl Answer {
    /// Whether nothing was changed.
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
