//! Balances the measured memory of the nodes. [`crate::placement`] gives every node the same number of replicas, but
//! partitions differ in size, so a full node swaps a large replica for a small one of an emptier node.
//!
//! A swap keeps the numbers of replicas, the cells and the spread over zones. Each one narrows the gap between its two
//! nodes, so swapping ends while the sizes stay the same.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use pharos_model::{NodeId, PartitionId};

use super::View;
use crate::meta::ReplicaMove;

/// Number of the fullest nodes that are considered. More than one, because the fullest may have a partition that is
/// too large for any swap to help.
pub(super) const FULLEST_NODES: usize = 8;
/// A swap must narrow the gap by at least this fraction of the tolerated gap, so that it is worth copying two replicas.
pub(super) const GAIN_PARTS: u64 = 8;

/// The replicas of a node, and the memory of each.
type Held = Vec<(PartitionId, u64)>;

/// Returns the two moves of the most useful swap. There is none unless every partition has reported its memory.
pub(super) fn best(view: View<'_>) -> Option<[(PartitionId, ReplicaMove); 2]> {
    let mut held: BTreeMap<NodeId, Held> = BTreeMap::new();
    for (partition, placed) in view.placement() {
        let bytes = view.observed.partitions.get(&partition)?.memory_bytes?;
        placed.replicas.iter().for_each(|node| held.entry(*node).or_default().push((partition, bytes)));
    }
    let total = |held: &Held| held.iter().map(|(_, bytes)| bytes).sum::<u64>();
    let mean = held.values().map(total).sum::<u64>().checked_div(held.len() as u64)?;
    let gap_max = view.limits.memory_gap_max(mean);
    let mut nodes: Vec<(NodeId, u64)> = held.iter().map(|(node, held)| (*node, total(held))).collect();
    nodes.retain(|(node, _)| view.accepts_work(*node));
    nodes.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let cell = |node: NodeId| view.topology.cells.as_ref().and_then(|cells| cells.cell_of(node));
    nodes.iter().take(FULLEST_NODES).find_map(|&(full, most)| {
        let emptier = nodes.iter().rev().take_while(|(_, bytes)| bytes + gap_max < most);
        emptier
            .filter(|(empty, _)| cell(*empty) == cell(full))
            .find_map(|&(empty, least)| between(view, &held, full, empty, most - least, gap_max / GAIN_PARTS))
    })
}

/// Returns the swap that brings two nodes closest together, whose memory differs by `gap` bytes.
fn between(
    view: View<'_>,
    held: &BTreeMap<NodeId, Held>,
    full: NodeId,
    empty: NodeId,
    gap: u64,
    gain_min: u64,
) -> Option<[(PartitionId, ReplicaMove); 2]> {
    let movable = |from: NodeId, to: NodeId| -> Held {
        held[&from].iter().copied().filter(|(partition, _)| may_move(view, *partition, from, to)).collect()
    };
    let given = movable(full, empty);
    let taken = movable(empty, full);
    let pairs = given.iter().flat_map(|large| taken.iter().map(move |small| (large, small)));
    let remaining =
        pairs.filter_map(|(large, small)| Some((gap.abs_diff(2 * large.1.checked_sub(small.1)?), large.0, small.0)));
    let (_, large, small) = remaining.min().filter(|(left, ..)| left + gain_min < gap)?;
    let moving = |from, to| ReplicaMove { add: Some(to), remove: Some(from) };
    Some([(large, moving(full, empty)), (small, moving(empty, full))])
}

/// Returns whether the replica stays in its zone, or goes to a zone that has none of this partition.
fn may_move(view: View<'_>, partition: PartitionId, from: NodeId, to: NodeId) -> bool {
    let zone = |node: &NodeId| view.topology.members.get(node).map(|member| member.spec.zone.as_str());
    let replicas = &view.topology.placement[usize::from(partition.0)].replicas;
    !replicas.contains(&to) && (zone(&from) == zone(&to) || replicas.iter().all(|node| zone(node) != zone(&to)))
}
