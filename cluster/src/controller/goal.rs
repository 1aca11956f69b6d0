//! The placement that the controller works towards in one round, and the state of the repairs that are part of it.

use std::time::Duration;

use pharos_model::NodeId;

use super::repair::{self, Hosts, RepairObstacle};
use super::step::Step;
use super::{ControllerLimits, Observed, View, leader_costs};
use crate::majority::is_majority;
use crate::meta::{PartitionPlacement, Topology};
use crate::placement::{Replicas, Target};

pub(super) struct Goal {
    pub hosts: Hosts,
    pub target: Target,
    /// Why the dead nodes keep their replicas and votes for now.
    pub obstacle: Option<RepairObstacle>,
    /// Whether an obstacle holds up replicas. Only the moves that would be needed without any dead node then start.
    pub is_paused: bool,
}

impl Goal {
    pub(super) fn of(view: View<'_>) -> Self {
        let hosts = Hosts::of(view);
        let mut target = Target::of(view.topology, &hosts.remaining);
        let current: Vec<Replicas> = view.topology.placement.iter().map(PartitionPlacement::after_move).collect();
        let leaders = leader_costs::preferred_leaders(view, &current).unwrap_or_default();
        for (replicas, leader) in target.replicas.iter_mut().zip(leaders) {
            replicas.sort_by_key(|node| *node != leader);
        }

        let obstacle = if hosts.dead.is_empty() { None } else { repair::obstacle(view, &target.replicas) };
        let is_paused = obstacle.is_some() && hosts.dead.iter().any(|node| view.topology.replicas_on(*node) > 0);
        Self { hosts, target, obstacle, is_paused }
    }

    /// Records the cells if they have changed. A repair that waits changes nothing, because the node may still return.
    pub(super) fn record_cells(&self, view: View<'_>) -> Option<Step> {
        let recorded = view.topology.cells.as_ref()?;
        (recorded.list != self.target.cells && !self.is_paused)
            .then(|| Step::SetCells(recorded.next(self.target.cells.clone())))
    }
}

/// What happens to the replicas of a node from which no member hears.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// They will be rebuilt if the node does not return within this time.
    Waiting(Duration),
    Blocked(RepairObstacle),
    Rebuilding,
    Done,
}

/// Returns the repair of each active member that is absent.
pub fn repairs(topology: &Topology, observed: &Observed, limits: &ControllerLimits) -> Vec<(NodeId, Repair)> {
    if observed.absences.is_empty() {
        return Vec::new();
    }
    let view = View { topology, observed, limits, in_flight: &[] };
    let goal = Goal::of(view);
    let absent = observed.absences.iter().filter(|(node, _)| topology.is_active(**node));
    absent.filter_map(|(node, absence)| Some((*node, repair_of(view, &goal, *node, *absence)?))).collect()
}

fn repair_of(view: View<'_>, goal: &Goal, node: NodeId, absence: Duration) -> Option<Repair> {
    let delay = repair::delay(view);
    let is_due = delay.is_ok_and(|delay| absence >= delay);
    if view.topology.replicas_on(node) == 0 {
        return is_due.then_some(Repair::Done);
    }

    if goal.hosts.dead.contains(&node) {
        let has_quorum = |placed: &PartitionPlacement| is_majority(&placed.replicas, |node| view.is_alive(node));
        let can_move = view.topology.placement.iter().filter(|placed| placed.includes(node)).any(has_quorum);
        let obstacle = goal.obstacle.or((!can_move).then_some(RepairObstacle::NoQuorum));
        return Some(obstacle.map_or(Repair::Rebuilding, Repair::Blocked));
    }

    match (goal.hosts.need_of(node), delay) {
        // Nobody expects a repair from a cluster of three, so this would only clutter the status during each restart.
        (Some(RepairObstacle::TooFewNodes), _) if !is_due => None,
        (Some(obstacle), _) | (None, Err(obstacle)) => Some(Repair::Blocked(obstacle)),
        (None, Ok(delay)) => Some(Repair::Waiting(delay.saturating_sub(absence))),
    }
}
