//! The failure detector: the single source of truth about whether a node is alive, for all code that chooses a node to
//! call.
//!
//! [`crate::controller::ControllerLimits`] defines what a node loses when it is dead for long.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pharos_gossip::Gossip;
use pharos_model::NodeId;
use pharos_rpc::peers::Peers;
use pharos_watch::Latest;
use tokio::sync::watch;

use crate::meta::Topology;

/// One node's view of which other nodes are alive. Nodes that share a group with it are in constant contact, so their
/// silence means that they are down. For the other nodes, which may have nothing to send, gossip decides. Clones are
/// equivalent.
#[derive(Clone, Debug)]
pub struct Liveness {
    pub(crate) own: NodeId,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) topology: watch::Receiver<Arc<Topology>>,
    pub(crate) gossip: Option<Arc<Gossip>>,
    /// A node that was heard from within this time counts as alive.
    pub(crate) silence_max: Duration,
}

impl Liveness {
    /// Returns the failure detector of a standalone node.
    pub fn alone(own: NodeId, topology: watch::Receiver<Arc<Topology>>) -> Self {
        let peers = Arc::new(pharos_rpc::peers::NoPeers);
        Self { own, peers, topology, gossip: None, silence_max: Duration::ZERO }
    }

    /// Returns the client for calling other nodes.
    pub fn peers(&self) -> &Arc<dyn Peers> {
        &self.peers
    }

    /// Returns whether another node was heard from recently.
    pub fn is_alive(&self, node: NodeId) -> bool {
        !self.filter_alive([node]).is_empty()
    }

    /// Returns those of `nodes` that were heard from recently.
    pub fn filter_alive(&self, nodes: impl IntoIterator<Item = NodeId>) -> BTreeSet<NodeId> {
        let neighbours = group_peers(&self.topology.latest(), self.own);
        let called = |node: NodeId| self.peers.is_reachable(node, self.silence_max);
        let is_alive_in_gossip = |node: NodeId| self.gossip.as_ref().is_some_and(|gossip| gossip.is_alive(node));
        nodes.into_iter().filter(|node| is_alive(*node, &neighbours, called, is_alive_in_gossip)).collect()
    }
}

/// Combines contact over RPC with gossip. Gossip counts only for nodes that share no partition with this one.
fn is_alive(
    node: NodeId,
    neighbours: &BTreeSet<NodeId>,
    called: impl Fn(NodeId) -> bool,
    is_alive_in_gossip: impl Fn(NodeId) -> bool,
) -> bool {
    called(node) || !neighbours.contains(&node) && is_alive_in_gossip(node)
}

/// Returns the nodes that share a partition with this one.
fn group_peers(topology: &Topology, own: NodeId) -> BTreeSet<NodeId> {
    let shared = topology.placement.iter().filter(|placed| placed.replicas.contains(&own));
    shared.flat_map(|placed| placed.replicas.iter().copied()).filter(|node| *node != own).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::PartitionPlacement;

    #[test]
    fn gossip_decides_liveness_only_for_nodes_that_share_no_group() {
        let placed = |replicas: &[NodeId]| PartitionPlacement {
            epoch: 1,
            revision: 1,
            replicas: replicas.to_vec(),
            ..PartitionPlacement::default()
        };
        let placement =
            vec![placed(&[1, 2, 3].map(NodeId)), placed(&[3, 4, 5].map(NodeId)), placed(&[4, 1].map(NodeId))];
        let neighbours = group_peers(&Topology { placement, ..Topology::default() }, NodeId(1));
        assert_eq!(neighbours, BTreeSet::from([2, 3, 4].map(NodeId)));
        let alive =
            |node| is_alive(node, &neighbours, |node| [2, 6].contains(&node.0), |node| [3, 5].contains(&node.0));
        assert!(alive(NodeId(2)) && alive(NodeId(6)), "by a connection, whoever it is");
        assert!(!alive(NodeId(3)), "a neighbour that is silent is gone, whatever others still tell");
        assert!(alive(NodeId(5)) && !alive(NodeId(7)));
    }
}
