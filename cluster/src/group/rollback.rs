//! A group's side of the [guard against an old disk](crate::rollback_guard): it asks the peers, and ends the guard.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::NodeId;
use pharos_rpc::peers::CallError;
use pharos_wal::entry::{LogId, META_GROUP, Vote};
use tracing::warn;

use super::Group;
use crate::method;
use crate::raft::{ReplicaState, VOTE_TIMEOUT, decode_replica_state, encode_state_request};
use crate::rollback_guard::{NoState, PeerView, RollbackGuard};

impl Group {
    /// Asks the peers that have not responded yet, and gives the guard up if it keeps the group without a leader.
    pub(crate) fn advance_rollback_guard(self: &Arc<Self>) {
        let has_leader = self.since_leader_contact().is_some_and(|silence| silence < self.times.election_max);
        let step = self.with_rollback_guard(|guard, view| {
            view.reachable.keys().for_each(|peer| self.peers.keep_alive(*peer));
            (guard.begin_requests(view), guard.has_waited_too_long(self.node_id, has_leader, view))
        });
        let Some((peers, has_waited_too_long)) = step else { return };

        if has_waited_too_long {
            *self.rollback_guard.lock() = None;
            self.metrics.peer_waits_expired.inc();
            warn!(group = %self.id, "no longer waiting for the replica with the longest Raft log to be elected");
            return;
        }
        for peer in peers {
            tokio::spawn(Arc::clone(self).ask_for_state(peer));
        }
    }

    /// Returns whether this replica may accept entries from a leader.
    pub(crate) fn may_follow(&self) -> bool {
        self.with_rollback_guard(|guard, view| guard.may_follow(view)).unwrap_or(true)
    }

    /// Returns a vote that this replica may have cast and forgotten, and that is newer than one for `node` in `term`.
    pub(crate) fn newer_vote_of_peer(&self, node: NodeId, term: u64) -> Option<Vote> {
        self.rollback_guard.lock().as_ref()?.newer_vote(node, term)
    }

    /// Returns whether this replica may vote for a candidate whose Raft log ends at `last`.
    pub(crate) fn may_elect(&self, last: Option<LogId>) -> bool {
        self.with_rollback_guard(|guard, view| guard.may_elect(last, view)).unwrap_or(true)
    }

    /// Returns whether this replica may start an election.
    pub(crate) fn may_campaign(&self) -> bool {
        !self.is_vote_suspended() && self.may_elect(self.log.last())
    }

    /// Calls `decide` unless the guard has ended, which it does once the replica has caught up.
    fn with_rollback_guard<T>(&self, decide: impl FnOnce(&mut RollbackGuard, &PeerView) -> T) -> Option<T> {
        self.rollback_guard.lock().as_ref()?;
        let view = self.peer_view();
        let vote = self.log.hard_state().vote.unwrap_or_default();
        // The disk of a restarted leader still says that it leads.
        let committed = vote.committed && (vote.node != self.node_id || self.status().is_leader);
        let own = ReplicaState { vote: Vote { committed, ..vote }, last: self.log.last() };

        let mut guard = self.rollback_guard.lock();
        guard.take_if(|guard| guard.has_caught_up(self.node_id, own, &view));
        guard.as_mut().map(|guard| decide(guard, &view))
    }

    /// The configuration on an old disk may be outdated or missing, so the placement counts too, and so do the learners
    /// of a sole voter.
    fn peer_view(&self) -> PeerView {
        let status = self.status();
        let mut peers: BTreeSet<NodeId> = status.all_voters();
        if status.is_sole_voter(self.node_id) {
            peers.extend(&status.learners);
        }
        if self.id != META_GROUP {
            peers.extend((self.placement)(self.id));
        }
        let voters = if status.all_voters().is_empty() { vec![peers.clone()] } else { status.voters };
        peers.remove(&self.node_id);

        let reachable =
            peers.into_iter().map(|peer| (peer, self.peers.is_reachable(peer, self.times.election_max))).collect();
        PeerView { now: self.clock.monotonic(), reachable, voters }
    }

    async fn ask_for_state(self: Arc<Self>, peer: NodeId) {
        let request = encode_state_request(self.id, self.node_id);
        let outcome = match self.peers.call(peer, method::VOTE, request, VOTE_TIMEOUT).await {
            Ok(response) => decode_replica_state(&response).map_err(|_| NoState::Rejected),
            Err(CallError::Rejected { .. }) => Err(NoState::Rejected),
            Err(CallError::Unreachable { .. } | CallError::NoResponse { .. }) => Err(NoState::Silent),
        };
        if let Some(guard) = self.rollback_guard.lock().as_mut() {
            guard.record(peer, outcome);
        }
    }
}
