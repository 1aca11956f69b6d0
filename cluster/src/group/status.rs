//! A group's status (term, leader and members) and its replication progress.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft_rt_tokio::TokioWatchReceiver;
use pharos_model::NodeId;
use pharos_wal::entry::{LogId, META_GROUP};
use pharos_watch::Latest;
use tokio::sync::watch;

use super::{BacklogTracker, Group, GroupReport, LeaderCost, LeaderTerm, has_applied_own_entry};
use crate::raft::{Peek, Raft, TypeConfig, to_log_id};
use crate::read_error::ReadError;

/// A group as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    pub term: u64,
    /// The leader as far as this node knows. May be stale.
    pub leader: Option<NodeId>,
    /// Whether this node was elected in this term and knows of no later term, and is not giving up its leadership.
    pub is_leader: bool,
    /// One voter set, or two during joint consensus.
    pub voters: Vec<BTreeSet<NodeId>>,
    pub learners: BTreeSet<NodeId>,
}

impl GroupStatus {
    pub(super) fn of(metrics: &RaftServerMetrics<TypeConfig>) -> Self {
        let members = metrics.membership_config.membership();
        // The vote comes from disk and the leader from memory, so they can briefly belong to different terms.
        let elected = metrics.vote.committed.then_some(metrics.vote.leader_id.node_id);
        Self {
            term: metrics.vote.leader_id.term,
            leader: metrics.current_leader.filter(|leader| elected == Some(*leader)),
            is_leader: is_elected(metrics),
            voters: members.get_joint_config().clone(),
            learners: members.non_write_voter_ids().collect(),
        }
    }

    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.iter().any(|voters| voters.contains(&node))
    }

    pub fn is_member(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.contains(&node)
    }

    pub(crate) fn is_sole_voter(&self, node: NodeId) -> bool {
        self.voters.iter().all(|voters| voters.iter().eq([&node])) && !self.voters.is_empty()
    }

    /// Returns whether `node` is the only member.
    pub(crate) fn is_alone(&self, node: NodeId) -> bool {
        self.is_sole_voter(node) && self.learners.is_empty()
    }

    /// Returns the voters and learners. A voter appears once for each set that it is in.
    pub(crate) fn members(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().flatten().chain(&self.learners).copied()
    }

    /// Returns the union of all voter sets.
    pub fn all_voters(&self) -> BTreeSet<NodeId> {
        self.voters.iter().flatten().copied().collect()
    }
}

/// Waits for changes of a group's status.
pub(crate) struct StatusWatch {
    changes: watch::Receiver<()>,
    metrics: TokioWatchReceiver<RaftServerMetrics<TypeConfig>>,
}

impl StatusWatch {
    /// Waits for the next change. Returns `false` if the group has stopped.
    pub(crate) async fn next(&mut self) -> bool {
        self.changes.changed().await.is_ok()
    }

    pub(crate) fn status(&self) -> GroupStatus {
        self.metrics.peek(GroupStatus::of)
    }
}

/// Returns a watch on the changes of the status, which closes when the Raft core stops. Openraft's own would also wake all
/// its readers at each append, because it has the time of the last contact with the leader.
pub(super) fn status_changes(raft: &Raft) -> watch::Receiver<()> {
    let essence = |now: &RaftServerMetrics<TypeConfig>| {
        (now.vote, now.state, now.current_leader, *now.membership_config.log_id())
    };
    let mut metrics = raft.server_metrics();
    let mut known = metrics.peek(essence);

    let (changed, changes) = watch::channel(());
    tokio::spawn(async move {
        while metrics.changed().await.is_ok() {
            let now = metrics.peek(essence);
            changed.send_if_modified(|()| std::mem::replace(&mut known, now) != now);
        }
    });
    changes
}

impl Group {
    pub fn status(&self) -> GroupStatus {
        let status = status(&self.raft);
        // With a hung disk, the Raft core cannot record that another leader has been elected.
        if status.is_leader && self.is_yielding() {
            return GroupStatus { is_leader: false, leader: None, ..status };
        }
        status
    }

    /// Returns [`GroupStatus::is_leader`] without copying the members.
    pub(crate) fn is_leader(&self) -> bool {
        self.raft.server_metrics().peek(is_elected) && !self.is_yielding()
    }

    /// Samples the progress of the other members for [`GroupReport::behind`].
    pub(crate) fn sample_backlogs(&self, status: &GroupStatus, now: Duration) {
        let mut backlogs = self.backlogs.lock();
        backlogs.retain(|node, _| status.is_leader && status.is_member(*node));
        if !status.is_leader {
            return;
        }
        let last = self.last().map(|last| last.index);
        for node in status.members().filter(|node| *node != self.node_id) {
            let matched = self.matched(node).map(|matched| matched.index);
            backlogs.entry(node).or_insert_with(|| BacklogTracker::new(now)).sample(matched, last, now);
        }
    }

    pub(crate) fn watch_status(&self) -> StatusWatch {
        let mut changes = self.status_changes.clone();
        changes.mark_unchanged();
        StatusWatch { changes, metrics: self.raft.server_metrics() }
    }

    /// Returns a watch on the id of the newest entry applied on this replica.
    pub fn applied(&self) -> watch::Receiver<Option<LogId>> {
        self.machine.progress()
    }

    /// Waits until the entry at `index` is applied here.
    pub async fn wait_applied(&self, index: u64, timeout: Duration) -> Result<(), ReadError> {
        // A query waits for every partition, and nearly all of them need no timer.
        if self.machine.applied().is_some_and(|applied| applied.index >= index) {
            return Ok(());
        }
        let mut applied = self.applied();
        let reached = applied.wait_for(|applied| applied.is_some_and(|applied| applied.index >= index));
        match tokio::time::timeout(timeout, reached).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(ReadError::NotCaughtUp { group: self.id, index, waited: timeout }),
        }
    }

    /// Waits until this node, as the leader of `term`, has applied everything that was acknowledged before its
    /// leadership. Returns the read index.
    pub(crate) async fn wait_read_index(&self, term: u64, timeout: Duration) -> Result<u64, ReadError> {
        let mut applied = self.applied();
        let leader = LeaderTerm { term, node: self.node_id };
        let own = applied.wait_for(|applied| has_applied_own_entry(*applied, leader));
        let applied = tokio::time::timeout(timeout, own).await.ok().and_then(|applied| *applied.ok()?);
        if let Some(applied) = applied {
            return Ok(self.read_index_after(applied));
        }
        let reason =
            format!("the leader of term {term} has not applied the entries of its predecessors within {timeout:?}");
        Err(ReadError::LeadershipUnconfirmed { group: self.id, reason })
    }

    /// Returns what [`Self::wait_read_index`] would return at once, or `None` if it would wait.
    pub(crate) fn try_read_index(&self, term: u64) -> Option<u64> {
        let applied = self.applied().latest()?;
        let leader = LeaderTerm { term, node: self.node_id };
        has_applied_own_entry(Some(applied), leader).then(|| self.read_index_after(applied))
    }

    /// Returns the index that a read must wait for. The applied index covers all acknowledged writes. A read of the metadata
    /// must also see what any earlier read has seen, and other members can apply an entry while the leader syncs its commit.
    fn read_index_after(&self, applied: LogId) -> u64 {
        if self.id != META_GROUP {
            return applied.index;
        }
        let has_others = || self.status().members().any(|node| node != self.node_id);
        let committed = self.log.hard_state().committed;
        committed.filter(|committed| committed.index > applied.index && has_others()).unwrap_or(applied).index
    }

    /// Returns whether this node's current vote is for `leader` in `term`. If so, its vote has not elected a later
    /// leader.
    pub(crate) fn has_voted_for(&self, leader: NodeId, term: u64) -> bool {
        self.log.hard_state().vote.is_some_and(|vote| (vote.node, vote.term) == (leader, term))
            && self.may_follow()
            && self.newer_vote_of_peer(leader, term).is_none()
    }

    /// Sets the cost that this node reports while it leads in that term.
    pub fn set_leader_cost(&self, cost: LeaderCost) {
        *self.leader_cost.lock() = Some(cost);
    }

    /// Returns the leader's report, or `None` if this node is not the leader.
    pub fn report(&self) -> Option<GroupReport> {
        let status = self.status();
        if !status.is_leader || self.is_ended() {
            return None;
        }

        let is_stable = status.voters.len() == 1 && self.members_committed();
        let members = status.all_voters().into_iter().chain(status.learners.iter().copied());
        let match_index = members.filter_map(|node| Some((node, self.matched(node)?.index))).collect();
        let behind = self.backlogs.lock().iter().filter_map(|(node, of)| Some((*node, of.backlog()?))).collect();

        Some(GroupReport {
            leader: self.node_id,
            term: status.term,
            config_index: self.config(),
            voters: status.all_voters(),
            learners: status.learners,
            is_stable,
            last_index: self.last().map_or(0, |last| last.index),
            match_index,
            behind,
            memory_bytes: Some(self.machine.state_machine().memory_bytes()),
            leader_microcores: self
                .leader_cost
                .lock()
                .filter(|cost| cost.term == status.term)
                .map(|cost| cost.microcores),
        })
    }

    /// Returns the id of the last entry in the Raft log.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.raft.data_metrics().peek(|metrics| metrics.last_log.as_ref().map(to_log_id))
    }

    /// Returns the newest entry that a member is known to have. Only the leader knows this.
    pub(super) fn matched(&self, member: NodeId) -> Option<LogId> {
        self.raft.data_metrics().peek(|metrics| metrics.replication.as_ref()?.get(&member)?.as_ref().map(to_log_id))
    }
}

fn is_elected(metrics: &RaftServerMetrics<TypeConfig>) -> bool {
    metrics.state.is_leader() && metrics.vote.committed
}

fn status(raft: &Raft) -> GroupStatus {
    raft.server_metrics().peek(GroupStatus::of)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::ServerState;

    use super::*;
    use crate::raft::Vote;

    #[test]
    fn a_leader_is_named_with_its_own_term_alone() {
        let status = |vote, current_leader: u64| {
            GroupStatus::of(&RaftServerMetrics {
                id: NodeId(1),
                vote,
                state: ServerState::Follower,
                current_leader: Some(NodeId(current_leader)),
                last_leader_contact: None,
                membership_config: Arc::default(),
                committed_membership_config: Arc::default(),
            })
        };
        let named = |vote, leader| (status(vote, leader).term, status(vote, leader).leader);
        assert_eq!(named(Vote::new_committed(4, NodeId(2)), 2), (4, Some(NodeId(2))));
        // The vote for the leader of term 5 is not on disk yet.
        assert_eq!(named(Vote::new_committed(4, NodeId(2)), 3), (4, None));
        assert_eq!(named(Vote::new(5, NodeId(3)), 3), (5, None));
    }
}
