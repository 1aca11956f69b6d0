//! The controller, which plans the next steps that bring replicas, voters and leaders to their targets. It is a pure
//! function that the leader of the metadata group calls repeatedly.
//!
//! ```text
//! members, placement (metadata) --\
//!                                  plan_steps -> steps -> executor; then the next round
//! reports of groups and nodes ----/
//! ```
//!
//! The controller keeps no state between rounds. Work in progress is recorded in the metadata (a partition's `move`)
//! and in the configurations of the Raft groups, so a new leader continues where the previous one crashed. A move
//! consists of these steps:
//!
//! ```text
//! BeginMove -> (the new node opens an empty replica) -> AddLearner -> it catches up -> ChangeVoters -> FinishMove -> DropReplica
//! ```
//!
//! `CancelMove` replaces `ChangeVoters` if the new node dies during the move.
//!
//! # Requirements on the executor
//!
//! Steps may arrive late, twice, or from a deposed leader. The executor must therefore:
//! - Start a round with a linearizable read of the metadata ([`crate::meta::MetaClient::read_topology`]), collect the
//!   reports after that read, and pass in the steps of earlier rounds that are still in flight. No new step is planned
//!   for their groups until they have finished.
//! - Propose placement changes unmodified. They are compare-and-swap operations on the epoch.
//! - Send a step with a [`Guard`] to the leader that the guard names. That node rejects the step if it is not the
//!   leader in that term, if its group's configuration has a different index, or if its metadata has a different
//!   placement epoch.
//! - Send a [`Step::DropReplica`] to its node. The node rejects the step if its metadata has a different epoch or still
//!   names the node, if the replica's Raft log has a newer configuration than the step, or if a leader of the group has
//!   recently contacted it.
//!
//! A failed step is retried in a later round.
//!
//! # Dropped replicas
//!
//! A node opens a replica when its metadata names it, and never drops one without being instructed to. **It remembers
//! the configuration at which it dropped a replica** (the step's index). If it gets the partition again, the new
//! replica neither votes nor campaigns until its Raft log has a newer configuration. While catching up it replays old
//! configurations in which it was a voter, and it no longer remembers the votes that it cast then.
//!
//! # Damaged replicas
//!
//! **A damaged replica is rebuilt.** Its node reports that it has lost data that other nodes rely on, and the replica
//! stops participating. As long as a quorum of the group's voters works without it, a move removes it without adding a
//! replacement. It is then dropped, with the voting restriction above, because it may also have forgotten votes. The
//! next move adds the missing replica, usually on the same node. Only one replica per group is rebuilt at a time,
//! because a group has at most one move in progress.
//!
//! # Dead nodes
//!
//! **A node that stays away for long loses its replicas, but remains a member.** The target placement then leaves it out,
//! and ordinary moves do the rest. When it returns, its old replicas are dropped and it gets its share again. [`repairs`]
//! returns the state of this, and [`RepairObstacle`] lists the reasons to wait.

mod limits;
mod observed;
mod step;

mod cell_swaps;
mod configure;
mod goal;
mod imbalance;
mod leader_costs;
mod leaders;
mod meta_voters;
mod moves;
mod progress;
mod protocol;
mod repair;
mod swaps;

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use pharos_model::{NodeId, PartitionId};

pub use goal::{Repair, repairs};
pub use imbalance::{Imbalance, imbalance};
pub(crate) use leader_costs::KnownCosts;
pub use limits::ControllerLimits;
pub use observed::{NodeReport, Observed};
pub use repair::RepairObstacle;
pub use step::{GroupKey, Guard, Step};

pub use crate::group::GroupReport;
use crate::meta::{MemberState, PartitionPlacement, Topology};
use goal::Goal;

/// The inputs from which the controller plans one round of steps.
#[derive(Clone, Copy)]
struct View<'a> {
    topology: &'a Topology,
    observed: &'a Observed,
    limits: &'a ControllerLimits,
    /// Steps of earlier rounds that have not finished.
    in_flight: &'a [Step],
}

/// Plans one round: at most one step per group, plus replica drops and a change of the cells. The result is empty if the
/// cluster is at its target or no progress is possible.
pub fn plan_steps(
    topology: &Topology,
    observed: &Observed,
    limits: &ControllerLimits,
    in_flight: &[Step],
) -> Vec<Step> {
    let observed = &observed.without_damaged();
    let view = View { topology, observed, limits, in_flight };
    let goal = Goal::of(view);
    let mut steps = Vec::new();
    if !view.is_busy(GroupKey::Meta) {
        steps = meta_voters::next(view, &goal);
        if steps.is_empty() {
            steps.extend(
                view.silent_query_node().map(|node| Step::RemoveQueryNode { node }).or_else(|| protocol::next(view)),
            );
        }
        steps.extend(goal.record_cells(view));
    }

    let mut at_rest = BTreeSet::new();
    for (partition, placed) in view.placement() {
        if view.is_busy(GroupKey::Partition(partition)) {
            continue;
        }
        match progress::next(view, partition, placed) {
            progress::Progress::Step(step) => steps.push(step),
            progress::Progress::Blocked => (),
            progress::Progress::Idle => drop(at_rest.insert(partition)),
        }
        steps.extend(progress::stale_replicas(view, partition, placed));
    }

    for step in leaders::leader_transfers(view, &at_rest, &steps) {
        at_rest.retain(|partition| step.group() != GroupKey::Partition(*partition));
        steps.push(step);
    }

    steps.extend(moves::next(view, &goal, &at_rest));
    steps
}

impl<'a> View<'a> {
    fn placement(self) -> impl Iterator<Item = (PartitionId, &'a PartitionPlacement)> {
        (0..).map(PartitionId).zip(&self.topology.placement)
    }

    /// Returns whether a controller step is in flight for the group.
    fn is_busy(self, group: GroupKey) -> bool {
        self.in_flight.iter().any(|step| step.group() == group)
    }

    /// Returns whether the node was heard from recently. A removed node is never alive, whatever a stale report says,
    /// because its disk may be gone.
    fn is_alive(self, node: NodeId) -> bool {
        let removed = self.topology.state(node).is_none_or(|state| state == MemberState::Removed);
        !removed && self.observed.is_alive(node, self.limits)
    }

    /// Returns whether the node can take over replicas or leaderships to relieve another.
    fn accepts_work(self, node: NodeId) -> bool {
        self.topology.is_active(node)
            && self.is_alive(node)
            && self.observed.nodes.get(&node).is_some_and(|it| !it.leaving)
    }

    /// Returns whether the node reports its replica as damaged, as of this placement. Such a replica does not
    /// participate, although its node is alive.
    fn is_damaged(self, node: NodeId, partition: PartitionId, placed: &PartitionPlacement) -> bool {
        let node_report = self.observed.nodes.get(&node);
        node_report.is_some_and(|node_report| {
            node_report.revision >= placed.revision && node_report.damaged.contains(&partition)
        })
    }

    /// Returns whether the node is alive and its replica is not damaged.
    fn is_healthy(self, node: NodeId, partition: PartitionId, placed: &PartitionPlacement) -> bool {
        self.is_alive(node) && !self.is_damaged(node, partition, placed)
    }

    /// Returns whether the node has been silent for at least `least`.
    fn is_silent_for(self, node: NodeId, least: std::time::Duration) -> bool {
        self.observed.nodes.get(&node).is_some_and(|report| report.silence >= least)
    }

    fn silent_query_node(self) -> Option<NodeId> {
        let mut nodes = self.topology.query_nodes().map(|member| member.spec.id);
        nodes.find(|node| self.is_silent_for(*node, self.limits.query_node_silence_max))
    }
}
