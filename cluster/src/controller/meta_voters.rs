//! Chooses the voters of the metadata group: three nodes, or five in clusters of at least five, spread over zones. All
//! other members are learners.
//!
//! Voters are kept while they are suitable. A voter is replaced if it is removed or silent, if it is draining and an
//! active node can take its place, or if it shares a zone with another voter and a node in another zone is available. A
//! draining node without a replacement keeps its vote, because two voters cannot tolerate a failure. It leads only if
//! no other node can. A dead node no longer counts, so five nodes of which one is dead have three voters.

use std::collections::BTreeMap;

use pharos_model::NodeId;

use super::configure::{self, TargetConfig};
use super::goal::Goal;
use super::step::{GroupKey, Guard, Step};
use super::{View, leaders};
use crate::group::GroupReport;
use crate::meta::Member;
use crate::placement::REPLICATION_FACTOR_MAX;

pub(super) fn next(view: View<'_>, placement: &Goal) -> Vec<Step> {
    let Some(report) = view.observed.meta.as_ref().filter(|_| view.topology.active().next().is_some()) else {
        return Vec::new();
    };
    let voters = voters(view, placement, report);
    let others = view.topology.current_members().map(|member| member.spec.id).filter(|node| !voters.contains(node));
    let goal = TargetConfig { learners: others.collect(), voters };
    let GroupReport { leader, term, config_index, .. } = *report;
    let guard = Guard { group: GroupKey::Meta, leader, term, config: config_index, epoch: 0 };
    let step = configure::next_config_change(view, guard, report, &goal).or_else(|| {
        let leads = !view.topology.is_active(leader) && report.is_stable;
        let to = goal.voters.iter().copied().find(|node| leads && leaders::can_lead(view, report, *node))?;
        Some(Step::TransferLeader { guard, to })
    });
    step.into_iter().collect()
}

/// Returns the number of voters for a cluster of `nodes` nodes.
fn voter_count(nodes: usize) -> usize {
    match nodes {
        0..=2 => nodes,
        3..=4 => 3,
        _ => 5,
    }
}

/// Chooses among the current voters and the nodes that could vote immediately. A new node becomes a learner first.
fn voters(view: View<'_>, placement: &Goal, report: &GroupReport) -> Vec<NodeId> {
    let ready = |node| view.is_alive(node) && report.has_caught_up(node, view.limits.lag_entries_max);
    let may_vote = |member: &&Member| {
        let node = member.spec.id;
        report.voters.contains(&node) || (view.topology.is_active(node) && ready(node))
    };
    let mut left: BTreeMap<NodeId, &Member> =
        view.topology.current_members().filter(may_vote).map(|member| (member.spec.id, member)).collect();
    for node in &placement.hosts.dead {
        if placement.obstacle.is_none() && left.len() > REPLICATION_FACTOR_MAX {
            left.remove(node);
        }
    }

    let count = voter_count(left.len());
    let mut chosen: Vec<&Member> = Vec::new();
    while chosen.len() < count {
        let order = |member: &&Member| {
            let node = member.spec.id;
            let silent = view.is_silent_for(node, view.limits.meta_voter_silence_max);
            let in_zone = chosen.iter().filter(|other| other.spec.zone == member.spec.zone).count();
            // A live quorum matters more than spreading over zones, which matters more than keeping the current voters.
            let stays = report.voters.contains(&node);
            (silent, !view.topology.is_active(node), in_zone, !stays, node != report.leader, node)
        };

        let Some(best) = left.values().copied().min_by_key(order) else { break };
        left.remove(&best.spec.id);
        chosen.push(best);
    }

    chosen.into_iter().map(|member| member.spec.id).collect()
}
