//! Plans the next step for one partition: advances its move if it has one, and otherwise aligns its group's
//! configuration with the placement.

use std::collections::BTreeSet;

use pharos_model::{NodeId, PartitionId};

use super::View;
use super::configure::{self, TargetConfig};
use super::step::{Guard, Step};
use crate::group::GroupReport;
use crate::meta::{PartitionPlacement, ReplicaMove};

/// The result of planning for one partition.
pub(super) enum Progress {
    Step(Step),
    /// A change is in progress, or the group's state is unknown.
    Blocked,
    /// There is no move, and the group matches the placement as closely as it currently can.
    Idle,
}

pub(super) fn next(view: View<'_>, partition: PartitionId, placed: &PartitionPlacement) -> Progress {
    let Some(report) = view.observed.partitions.get(&partition) else { return Progress::Blocked };
    let step = match placed.replica_move {
        Some(moving) => advance_move(view, partition, placed, moving, report),
        None => {
            let goal = TargetConfig { voters: placed.replicas.clone(), learners: BTreeSet::new() };
            configure::next_config_change(view, Guard::of_partition(partition, placed, report), report, &goal)
        }
    };
    match step {
        Some(step) => Progress::Step(step),
        // The partition also counts as idle if a missing replica cannot be added at the moment, so that a move can
        // start and replace that replica.
        None if placed.replica_move.is_none() && report.is_stable => Progress::Idle,
        None => Progress::Blocked,
    }
}

fn advance_move(
    view: View<'_>,
    partition: PartitionId,
    placed: &PartitionPlacement,
    replica_move: ReplicaMove,
    report: &GroupReport,
) -> Option<Step> {
    let guard = Guard::of_partition(partition, placed, report);
    let epoch = placed.epoch;
    let after = TargetConfig { voters: placed.after_move(), learners: BTreeSet::new() };
    if after.is_reached(report) {
        return Some(Step::FinishMove { partition, epoch, replica_move });
    }

    // If a replica that stays in the group is damaged, rebuild it before any other change, because the group needs all
    // its healthy replicas in the meantime.
    let stays = placed.replicas.iter().filter(|node| Some(**node) != replica_move.remove);
    let hurt = stays.copied().any(|node| view.is_damaged(node, partition, placed));

    // Once the new node may have become a voter, the move can no longer be cancelled.
    let coming = replica_move.add.filter(|node| !report.voters.contains(node));
    let Some(coming) = coming else {
        let as_before =
            report.is_stable && report.voters.iter().eq(&placed.replicas.iter().copied().collect::<BTreeSet<_>>());

        // Without a quorum, the move is stuck until a node returns. If that node returns under a new id, it can be
        // added only after the move is cancelled.
        let silent = |node: &&NodeId| view.is_silent_for(**node, view.limits.move_silence_max);
        let too_few = after.voters.iter().filter(silent).count() >= after.voters.len().div_ceil(2);
        if (hurt || too_few) && as_before {
            return Some(Step::CancelMove { partition, epoch, replica_move });
        }
        return configure::next_config_change(view, guard, report, &after);
    };

    let lost = view.is_silent_for(coming, view.limits.move_silence_max) || view.is_damaged(coming, partition, placed);
    if !view.topology.is_active(coming) || lost || hurt {
        // Remove the learner from the group first. That step fails if it has become a voter in the meantime.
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

/// Plans the deletion of replicas on nodes that are in neither the placement nor the Raft group.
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
