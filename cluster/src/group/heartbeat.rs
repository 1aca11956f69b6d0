//! A group's side of [shared heartbeats](crate::heartbeats).
//!
//! They bypass the Raft core of a follower, so this module extends the two timers that an append would have reset: the
//! leader's lease and the election timeout.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use pharos_model::NodeId;
use pharos_wal::entry::LogId;
use pharos_watch::Latest;

use super::{Group, GroupStatus, LeaderContact};
use crate::group_messages::Heartbeat;
use crate::raft::{Vote, from_log_id, send_or_drop};

impl Group {
    pub(crate) fn set_resting(&self, rests: bool) {
        self.is_resting.store(rests, Ordering::Relaxed);
    }

    /// Makes the Raft core of a leader send its own heartbeats, unless the group rests or must fall silent.
    pub(crate) fn send_own_heartbeats(&self) {
        if !self.is_resting.load(Ordering::Relaxed) && !self.is_silent.load(Ordering::Relaxed) {
            send_or_drop(self.raft.trigger().heartbeat());
        }
    }

    /// Returns this leader's heartbeat, unless it must fall silent or a member needs more than a heartbeat.
    pub(crate) fn next_shared_heartbeat(&self, status: &GroupStatus) -> Option<Heartbeat> {
        let is_healthy = self.probe_core() && !self.is_silent.load(Ordering::Relaxed);
        let applied = self.applied().latest().filter(|it| it.term == status.term && it.node == self.node_id)?;
        let is_stable = status.voters.len() == 1 && status.is_voter(self.node_id);
        let is_replicated = status.members().all(|node| node == self.node_id || self.matched(node) >= Some(applied));
        let heartbeat = Heartbeat { group: self.id, term: status.term, index: applied.index };
        (is_healthy && is_stable && is_replicated).then_some(heartbeat)
    }

    /// Returns whether the Raft core has responded to the last probe, and if so sends the next.
    fn probe_core(&self) -> bool {
        if self.is_probing.swap(true, Ordering::Relaxed) {
            return false;
        }
        let is_probing = Arc::clone(&self.is_probing);
        send_or_drop(self.raft.external_request(move |_| is_probing.store(false, Ordering::Relaxed)));
        true
    }

    /// Returns whether this replica already follows `leader` and has its entry. Otherwise nothing changes.
    pub(crate) fn accept_shared_heartbeat(self: &Arc<Self>, leader: NodeId, heartbeat: Heartbeat) -> bool {
        let Heartbeat { term, index, .. } = heartbeat;
        let committed = LogId { term, node: leader, index };
        let follows = self.log.hard_state().vote.is_some_and(|it| it.committed && it.node == leader && it.term == term);
        if !follows || self.excludes(leader) || self.is_ended() || self.log.last() < Some(committed) {
            return false;
        }
        let contact = LeaderContact { at: self.clock.monotonic(), committed: Some(index), is_shared: true };
        *self.leader_contact.lock() = Some(contact);
        self.set_elections(false);
        if self.applied().latest() < Some(committed) {
            // A core that waits for its disk must not delay the response for the other groups.
            tokio::spawn(Arc::clone(self).commit(committed));
        }
        true
    }

    /// Passes the core the empty append that a heartbeat stands for. The next heartbeat repeats it after a failure.
    async fn commit(self: Arc<Self>, committed: LogId) {
        let id = Some(from_log_id(committed));
        let vote = Vote::new_committed(committed.term, committed.node);
        let append = AppendEntriesRequest { vote, prev_log_id: id, entries: Vec::new(), leader_commit: id };
        drop(tokio::time::timeout(self.times.election_max, self.raft.append_entries(append)).await);
    }

    /// Returns whether a shared heartbeat is so recent that this replica may not vote for another leader.
    pub(crate) fn is_within_shared_lease(&self) -> bool {
        self.has_shared_heartbeat_within(self.times.election_max)
    }

    /// Returns whether a shared heartbeat is so recent that this replica may not start an election.
    pub(crate) fn awaits_shared_heartbeat(&self) -> bool {
        self.has_shared_heartbeat_within(self.times.election_max + self.election_timeout)
    }

    fn has_shared_heartbeat_within(&self, time: Duration) -> bool {
        let contact = *self.leader_contact.lock();
        // A replica that has voted since then no longer follows that leader.
        contact.is_some_and(|contact| contact.is_shared && self.clock.monotonic() < contact.at + time)
            && self.log.hard_state().vote.is_some_and(|vote| vote.committed && vote.node != self.node_id)
    }
}
