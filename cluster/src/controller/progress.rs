//! Takes a partition one step on: its move if there is one, and its group's configuration to what the placement says.

use std::collections::BTreeSet;

use pharos_model::{NodeId, PartitionId};

use super::View;
use super::configure::{self, TargetConfig};
use super::step::{Guard, Step};
use crate::group::GroupReport;
use crate::meta::{PartitionPlacement, ReplicaMove};

/// Where a partition is on its way.
pub(super) enum Progress {
    Step(Step),
    /// Something is under way, or it is unknown.
    Blocked,
    /// Nothing moves, and its group is what the placement says or as near as it gets.
    Idle,
}

pub(super) fn next(view: View<'_>, partition: PartitionId, placed: &PartitionPlacement) -> Progress {
    let Some(report) = view.observed.partitions.get(&partition) else { return Progress::Blocked };
    let step = match placed.replica_move {
        Some(moving) => advance_move(view, partition, placed, (moving, report)),
        None => {
            let goal = TargetConfig { voters: placed.replicas.clone(), learners: BTreeSet::new() };
            configure::next_config_change(view, Guard::of_partition(partition, placed, report), report, &goal)
        }
    };
    match step {
        Some(step) => Progress::Step(step),
        // Also when a replica is missing that cannot come now: a move that replaces it is the way on.
        None if placed.replica_move.is_none() && report.is_stable => Progress::Idle,
        None => Progress::Blocked,
    }
}

fn advance_move(
    view: View<'_>,
    partition: PartitionId,
    placed: &PartitionPlacement,
    (replica_move, report): (ReplicaMove, &GroupReport),
) -> Option<Step> {
    let (guard, epoch) = (Guard::of_partition(partition, placed, report), placed.epoch);
    let after = TargetConfig { voters: placed.after_move(), learners: BTreeSet::new() };
    if after.is_reached(report) {
        return Some(Step::FinishMove { partition, epoch, replica_move });
    }
    // One who stays is damaged: it is made anew before anything else changes, for the others are needed as they are.
    let stays = placed.replicas.iter().filter(|node| Some(**node) != replica_move.remove);
    let hurt = stays.copied().any(|node| view.is_damaged(node, partition, placed));
    // Once it may have a vote, there is only the way forward.
    let coming = replica_move.add.filter(|node| !report.voters.contains(node));
    let Some(coming) = coming else {
        let as_before =
            report.is_stable && report.voters.iter().eq(&placed.replicas.iter().copied().collect::<BTreeSet<_>>());
        // Too few could agree until somebody comes back; should that one come under another name, it is let in once the move is given up.
        let silent = |node: &&NodeId| view.is_silent_for(**node, view.limits.move_silence_max);
        let too_few = after.voters.iter().filter(silent).count() >= after.voters.len().div_ceil(2);
        if (hurt || too_few) && as_before {
            return Some(Step::CancelMove { partition, epoch, replica_move });
        }
        return configure::next_config_change(view, guard, report, &after);
    };
    let lost = view.is_silent_for(coming, view.limits.move_silence_max) || view.is_damaged(coming, partition, placed);
    if !view.topology.is_active(coming) || lost || hurt {
        // Out of the group first: that fails if it has a vote meanwhile.
        return Some(match report.has_member(coming) {
            true => Step::RemoveLearner { guard, node: coming },
            false => Step::CancelMove { partition, epoch, replica_move },
        });
    }
    if view.is_alive(coming) && report.has_caught_up(coming, view.limits.lag_entries_max) {
        return configure::next_config_change(view, guard, report, &after);
    }
    let goal = TargetConfig { voters: placed.replicas.clone(), learners: BTreeSet::from([coming]) };
    configure::next_config_change(view, guard, report, &goal)
}

/// Replicas on nodes that neither the placement nor the group knows any more.
pub(super) fn stale_replicas(view: View<'_>, partition: PartitionId, placed: &PartitionPlacement) -> Vec<Step> {
    let report = view.observed.partitions.get(&partition).filter(|report| report.is_stable);
    let Some(report) = report else { return Vec::new() };
    let superfluous = |node: &NodeId| {
        let node_report = &view.observed.nodes[node];
        let knows = node_report.revision >= placed.revision && view.is_alive(*node);
        knows && node_report.replicas.contains(&partition) && !placed.includes(*node) && !report.has_member(*node)
    };
    let drop = |node| Step::DropReplica { partition, node, epoch: placed.epoch, config: report.config_index };
    view.observed.nodes.keys().copied().filter(superfluous).map(drop).collect()
}
