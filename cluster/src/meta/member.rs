//! The types that describe current and former cluster members.

use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

/// Maximum length of a node's address, in bytes.
pub const ADDRESS_BYTES_MAX: usize = 256;
/// Maximum length of a zone name, in bytes.
pub const ZONE_BYTES_MAX: usize = 64;
/// Maximum length of a cluster name, in bytes.
pub const CLUSTER_NAME_BYTES_MAX: usize = 64;
/// Maximum number of members, not counting removed ones.
pub const MEMBERS_MAX: usize = 1000;
/// Maximum number of removed members, which amounts to about 10 MiB of metadata. Tombstones are never deleted.
pub const TOMBSTONES_MAX: usize = 65_536;

/// A node's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpec {
    pub id: NodeId,
    /// The node's advertised peer address, `host:port`. Empty while the node is standalone.
    pub peer: String,
    /// The advertised address of the node's HTTP API. Empty if not configured.
    pub http: String,
    /// The node's zone. Nodes in one zone are expected to fail together. Empty if not configured.
    pub zone: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// The node holds replicas.
    Active,
    /// The node is running, and its replicas are being moved to other nodes.
    Draining,
    /// The node only runs queries. It never votes, holds no replicas, and leaves no tombstone.
    Query,
    /// The node was removed permanently. Its id is never admitted again.
    Removed,
}

/// A node of the cluster, or the tombstone of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    #[serde(flatten)]
    pub spec: NodeSpec,
    pub state: MemberState,
    /// When the member entered this state, in milliseconds since the Unix epoch by the clock of the node that requested
    /// the change.
    pub since_ms: i64,
}

impl Member {
    pub fn is_removed(&self) -> bool {
        self.state == MemberState::Removed
    }
}

impl NodeSpec {
    /// Returns the reason why this spec is invalid, if it is.
    pub(super) fn invalid(&self) -> Option<String> {
        let fields = [
            ("peer address", &self.peer, ADDRESS_BYTES_MAX),
            ("http address", &self.http, ADDRESS_BYTES_MAX),
            ("zone", &self.zone, ZONE_BYTES_MAX),
        ];
        let too_long = fields.into_iter().find(|(_, value, most)| value.len() > *most);
        too_long.map(|(field, value, most)| format!("{field} of {} bytes, the limit is {most}", value.len()))
    }
}
