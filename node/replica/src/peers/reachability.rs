//! Which storage nodes this node can reach, and which partitions have no quorum among them.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_cluster::majority::is_majority;
use pharos_cluster::meta::Topology;
use pharos_model::{NodeId, PartitionId};
use pharos_watch::Latest;

use super::partition_locator::PartitionLocator;

/// The view of the failure detector at one moment.
#[derive(Debug)]
pub struct Reachability {
    pub own: NodeId,
    pub topology: Arc<Topology>,
    /// The other storage nodes that are alive.
    pub peers: BTreeSet<NodeId>,
}

impl PartitionLocator {
    /// Calls no other node.
    pub fn reachability(&self) -> Reachability {
        let topology = self.topology.latest();
        let others = topology.storage_members().map(|member| member.spec.id).filter(|node| *node != self.own);
        let peers = self.liveness.filter_alive(others);
        Reachability { own: self.own, topology, peers }
    }

    pub fn live_query_nodes(&self) -> BTreeSet<NodeId> {
        self.liveness.filter_alive(self.topology.latest().query_nodes().map(|member| member.spec.id))
    }
}

impl Reachability {
    pub fn reaches(&self, node: NodeId) -> bool {
        node == self.own || self.peers.contains(&node)
    }

    /// Returns each partition with its replicas. Those that growth is still creating have no samples, and do not count.
    pub fn partitions_without_quorum(&self) -> impl Iterator<Item = (PartitionId, &[NodeId])> {
        (0..self.topology.partitions_in_use())
            .zip(&self.topology.placement)
            .map(|(partition, placed)| (PartitionId(partition), &*placed.replicas))
            .filter(|(_, replicas)| !replicas.is_empty() && !is_majority(*replicas, |node| self.reaches(node)))
    }

    /// Returns whether any partition has no quorum.
    pub fn lacks_quorum(&self) -> bool {
        self.partitions_without_quorum().next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use pharos_cluster::meta::{Cluster, PartitionPlacement};

    use super::*;

    #[test]
    fn a_partition_can_lose_its_quorum_while_most_nodes_are_alive() {
        let placed = |replicas: [u64; 3]| PartitionPlacement {
            replicas: replicas.map(NodeId).to_vec(),
            ..PartitionPlacement::default()
        };
        // The last partition is not in use yet.
        let placement = vec![placed([1, 2, 3]), placed([3, 4, 5]), placed([6, 7, 8])];
        let cluster = Some(Cluster { id: String::new(), name: String::new(), partitions: 2 });
        let topology = Arc::new(Topology { cluster, placement, ..Topology::default() });
        let count = |peers: &[u64]| {
            let peers = peers.iter().copied().map(NodeId).collect();
            Reachability { own: NodeId(1), topology: topology.clone(), peers }.partitions_without_quorum().count()
        };
        assert_eq!([count(&[2, 4, 5]), count(&[2, 3]), count(&[])], [0, 1, 2]);
    }
}
