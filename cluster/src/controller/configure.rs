//! Moves the configuration of a Raft group towards its target membership, one change at a time.
//!
//! Invariant: a change is planned only if a quorum of the new voters can commit it, so it cannot get stuck halfway
//! unless another node dies. No change promotes a node that does not have the data.

use std::collections::BTreeSet;

use pharos_model::NodeId;

use super::step::{Guard, Step};
use super::{View, leaders};
use crate::group::GroupReport;

/// The target membership of a group.
pub(super) struct TargetConfig {
    /// The voters, in order of preference for leadership.
    pub voters: Vec<NodeId>,
    pub learners: BTreeSet<NodeId>,
}

impl TargetConfig {
    fn voter_set(&self) -> BTreeSet<NodeId> {
        self.voters.iter().copied().collect()
    }

    fn has_member(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }

    /// Returns whether the group's configuration is stable and equals this target.
    pub(super) fn is_reached(&self, report: &GroupReport) -> bool {
        report.is_stable && report.voters == self.voter_set() && report.learners == self.learners
    }
}

/// Returns the next change, or `None` if the target is reached or progress depends on a node that is dead or lagging.
pub(super) fn next_config_change(
    view: View<'_>,
    guard: Guard,
    report: &GroupReport,
    goal: &TargetConfig,
) -> Option<Step> {
    let wanted = goal.voters.iter().chain(&goal.learners).copied();
    let missing = wanted.filter(|node| !report.has_member(*node) && view.is_alive(*node)).min();
    let superfluous = report.learners.iter().copied().find(|node| !goal.has_member(*node));
    if !report.is_stable || report.voters != goal.voter_set() {
        change_voters(view, guard, report, goal)
            .or_else(|| missing.map(|node| Step::AddLearner { guard, node }))
            .or_else(|| superfluous.map(|node| Step::RemoveLearner { guard, node }))
    } else {
        let missing = missing.map(|node| Step::AddLearner { guard, node });
        missing.or_else(|| superfluous.map(|node| Step::RemoveLearner { guard, node }))
    }
}

fn change_voters(view: View<'_>, guard: Guard, report: &GroupReport, goal: &TargetConfig) -> Option<Step> {
    let voters = goal.voter_set();
    if voters.contains(&report.leader) {
        return can_vote(view, report, &voters).then_some(Step::ChangeVoters { guard, voters });
    }
    // A leader that is leaving the group transfers leadership first, to avoid waiting for an election.
    let stay: Vec<NodeId> = goal.voters.iter().copied().filter(|node| report.voters.contains(node)).collect();
    if !stay.is_empty() {
        let best = stay.iter().find(|node| leaders::can_lead(view, report, **node));
        let to = best.or_else(|| stay.iter().find(|node| leaders::can_accept_leadership(view, report, **node)));
        return to.map(|to| Step::TransferLeader { guard, to: *to });
    }
    let both: BTreeSet<NodeId> = report.voters.union(&voters).copied().collect();
    can_vote(view, report, &both).then_some(Step::ChangeVoters { guard, voters: both })
}

/// Returns whether all new voters, and a quorum of `voters`, are alive and have caught up.
fn can_vote(view: View<'_>, report: &GroupReport, voters: &BTreeSet<NodeId>) -> bool {
    let ready = |node: &&NodeId| view.is_alive(**node) && report.has_caught_up(**node, view.limits.lag_entries_max);
    let ready: BTreeSet<NodeId> = voters.iter().filter(ready).copied().collect();
    let new_are_ready = voters.difference(&report.voters).all(|node| ready.contains(node));
    new_are_ready && ready.len() > voters.len() / 2
}
