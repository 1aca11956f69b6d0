//! Plans leadership transfers. The first eligible replica should lead, and a draining node or a damaged replica should
//! not lead if another can. Each node takes part in one transfer at a time, because a node that takes on many groups at
//! once becomes unresponsive in all of them.

use std::collections::BTreeSet;

use pharos_model::{NodeId, PartitionId};

use super::View;
use super::step::{GroupKey, Guard, Step};
use crate::group::GroupReport;
use crate::meta::PartitionPlacement;

/// Plans leadership transfers for the partitions in `at_rest`, which have no change in progress. Skips nodes that take
/// part in a transfer that is in `steps` or in flight.
pub(super) fn leader_transfers(view: View<'_>, at_rest: &BTreeSet<PartitionId>, steps: &[Step]) -> Vec<Step> {
    let mut busy: BTreeSet<NodeId> =
        steps.iter().chain(view.in_flight).flat_map(transfer).flat_map(|(guard, to)| [guard.leader, to]).collect();
    let mut transfers = Vec::new();
    for (partition, placed) in view.placement().filter(|(partition, _)| at_rest.contains(partition)) {
        let Some(report) = view.observed.partitions.get(&partition) else { continue };
        let Some(to) = better_leader(view, partition, placed, report) else { continue };
        if [report.leader, to].iter().all(|node| !busy.contains(node)) {
            busy.extend([report.leader, to]);
            transfers.push(Step::TransferLeader { guard: Guard::of_partition(partition, placed, report), to });
        }
    }
    transfers
}

fn transfer(step: &Step) -> Option<(Guard, NodeId)> {
    match step {
        Step::TransferLeader { guard, to } if guard.group != GroupKey::Meta => Some((*guard, *to)),
        _ => None,
    }
}

/// Returns the node that should replace the current leader, if any.
fn better_leader(
    view: View<'_>,
    partition: PartitionId,
    placed: &PartitionPlacement,
    report: &GroupReport,
) -> Option<NodeId> {
    let can_lead = |node: &NodeId| *node != report.leader && can_lead(view, report, *node);
    if view.topology.is_active(report.leader) && !view.is_damaged(report.leader, partition, placed) {
        // A healthy leader is replaced only by the preferred leader, and only once that node has caught up everywhere.
        // Until then, writes would share its link with the backlog.
        let is_behind = |node: &NodeId| {
            view.observed.partitions.values().any(|of| of.voters.contains(node) && of.behind.contains_key(node))
        };
        return placed.replicas.first().copied().filter(can_lead).filter(|node| !is_behind(node));
    }
    placed.replicas.iter().copied().find(can_lead)
}

/// Returns whether a transfer to the node would succeed soon, and the node is active rather than draining.
pub(super) fn can_lead(view: View<'_>, report: &GroupReport, node: NodeId) -> bool {
    can_accept_leadership(view, report, node) && view.topology.is_active(node)
}

/// Returns whether a transfer to the node would succeed soon.
pub(super) fn can_accept_leadership(view: View<'_>, report: &GroupReport, node: NodeId) -> bool {
    let caught_up = report.has_caught_up(node, view.limits.lag_entries_max);
    let leaving = view.observed.nodes.get(&node).is_some_and(|report| report.leaving);
    caught_up && report.voters.contains(&node) && view.is_alive(node) && !leaving
}
