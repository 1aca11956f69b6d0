//! What a set of nodes can hold without spreading a partition over fewer zones than the cluster has.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::NodeId;

use crate::placement::{Candidate, REPLICATION_FACTOR_MAX};

/// The capacity of three nodes. With this unit, all capacities are whole numbers.
pub(super) const THREE_NODES: usize = 6;

pub(super) struct Zones<'a> {
    of_node: BTreeMap<NodeId, &'a str>,
    /// Maximum number of replicas of one partition in a zone.
    replicas_max: usize,
}

impl<'a> Zones<'a> {
    pub(super) fn new(hosts: &'a [Candidate]) -> Self {
        let of_node: BTreeMap<NodeId, &str> = hosts.iter().map(|host| (host.node, host.zone.as_str())).collect();
        let zones = of_node.values().collect::<BTreeSet<_>>().len();
        Self { of_node, replicas_max: REPLICATION_FACTOR_MAX.div_ceil(zones.max(1)) }
    }

    pub(super) fn nodes(&self) -> BTreeSet<NodeId> {
        self.of_node.keys().copied().collect()
    }

    /// Counts those of `nodes` that are in the zone of `node`.
    pub(super) fn count_beside(&self, node: NodeId, nodes: &BTreeSet<NodeId>) -> usize {
        nodes.iter().filter(|other| self.of_node[*other] == self.of_node[&node]).count()
    }

    /// Returns whether a partition that is on `nodes` may also be on `node`.
    pub(super) fn may_add(&self, node: NodeId, nodes: &BTreeSet<NodeId>) -> bool {
        !nodes.contains(&node) && self.count_beside(node, nodes) < self.replicas_max
    }

    /// Returns whether the nodes can hold all replicas of a partition.
    pub(super) fn is_complete(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.capacity(nodes) >= THREE_NODES
    }

    /// Returns a number that is proportional to the partitions that the nodes can hold at a given load of the fullest.
    /// Further nodes in the largest zones add nothing once the other zones are the limit.
    pub(super) fn capacity(&self, nodes: &BTreeSet<NodeId>) -> usize {
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        for node in nodes {
            *sizes.entry(self.of_node[node]).or_default() += 1;
        }
        let mut sizes: Vec<usize> = sizes.into_values().collect();
        sizes.sort_unstable_by(|one, other| other.cmp(one));

        let without_largest = |zones: usize| {
            let nodes_left: usize = sizes.iter().skip(zones).sum();
            let replicas_left = REPLICATION_FACTOR_MAX.checked_sub(zones * self.replicas_max)?;
            (THREE_NODES * nodes_left).checked_div(replicas_left)
        };
        (0..REPLICATION_FACTOR_MAX).filter_map(without_largest).min().unwrap_or(0)
    }
}
