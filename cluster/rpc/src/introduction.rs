//! The information that nodes exchange before they are in the same cluster. The client side is
//! [`super::Network::probe`] and [`super::Network::request_join`].

use async_trait::async_trait;
use bytes::Bytes;
use pharos_model::NodeId;

use super::wire;
use crate::peers::CallError;
use crate::protocol::Versions;

/// A node's description of itself, which it returns to any caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// Random id that the process chose at startup. A node uses it to recognize that it has probed itself.
    pub process: u64,
    /// The name of the cluster that the node belongs to or wants to join.
    pub name: String,
    pub node: NodeId,
    /// The node's advertised address, `host:port`.
    pub address: String,
    /// The value of `--cluster.initial-nodes`, in the given order. Empty if the flag is not set.
    pub initial_nodes: Vec<String>,
    /// The id of the node's cluster, as 32 hexadecimal digits. `None` while its storage directory is fresh.
    pub cluster: Option<String>,
    /// The members that the node knows, with their addresses. Empty while it is not in a cluster. A node that was down
    /// learns the current addresses from this list.
    pub members: Vec<(NodeId, String)>,
    /// The nodes that were removed from the cluster.
    pub removed: Vec<NodeId>,
    /// The metadata revision that `members` and `removed` come from. Within one cluster, the higher revision is the
    /// more recent.
    pub revision: u64,
    /// A digest of the configuration file, in the response of a node that is only an Alertmanager.
    pub configuration: Option<u64>,
}

/// Handles probes and join requests, which are served before the caller is authenticated as a member.
#[async_trait]
pub trait JoinHandler: Send + Sync + 'static {
    fn introduction(&self) -> Introduction;

    /// Is told of each node that probes this one.
    fn probed_by(&self, _caller: Introduction) {}

    /// Handles a node's request to join the cluster. The application defines the format of `details` and of the
    /// response. The request may be repeated if a response is lost.
    async fn handle_join(&self, applicant: Introduction, details: Bytes) -> Result<Bytes, CallError>;
}

impl Introduction {
    pub(super) fn to_wire(&self, spoken: Versions) -> wire::Introduction {
        wire::Introduction {
            protocol_min: spoken.oldest,
            protocol_max: spoken.newest,
            process: self.process,
            name: self.name.clone(),
            node: self.node.0,
            address: self.address.clone(),
            initial_nodes: self.initial_nodes.clone(),
            cluster: self.cluster.clone(),
            removed: self.removed.iter().map(|node| node.0).collect(),
            revision: self.revision,
            configuration: self.configuration,
            members: self
                .members
                .iter()
                .map(|(node, address)| wire::Member { node: node.0, address: address.clone() })
                .collect(),
        }
    }

    /// Decodes an introduction. Fails with the peer's protocol versions if this node supports none of them.
    pub(super) fn from_wire(wire: wire::Introduction, spoken: Versions) -> Result<Self, Versions> {
        let theirs = Versions { oldest: wire.protocol_min, newest: wire.protocol_max };
        if !spoken.have_one_in_common(theirs) {
            return Err(theirs);
        }
        Ok(Self {
            process: wire.process,
            name: wire.name,
            node: NodeId(wire.node),
            address: wire.address,
            initial_nodes: wire.initial_nodes,
            cluster: wire.cluster,
            members: wire.members.into_iter().map(|member| (NodeId(member.node), member.address)).collect(),
            removed: wire.removed.into_iter().map(NodeId).collect(),
            revision: wire.revision,
            configuration: wire.configuration,
        })
    }
}
