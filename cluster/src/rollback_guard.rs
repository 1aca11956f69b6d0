//! Decides what a replica may do after it was opened, in case its disk is an old copy. This is a pure decision;
//! [`crate::group`] asks the peers and carries it out.
//!
//! Raft assumes that a replica remembers its votes and entries. An old disk has forgotten some, and looks like one that
//! was merely stopped. Every replica therefore asks its peers once for their votes and the ends of their Raft logs, and
//! then acts as if it had the newest of each. `docs/adr/0064-old-disks-of-members.md` has the reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::NodeId;
use pharos_wal::entry::{LogId, Vote};

use crate::majority::has_quorum;
use crate::raft::{RaftTimes, ReplicaState};

/// The number of maximum election timeouts for which a group stays without a leader for the sake of one peer. That is 30
/// seconds by default, in which the peer can open its WAL and replay it.
const LEADERLESS_TIMEOUTS_MAX: u32 = 20;

/// The other replicas of the group at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerView {
    /// The monotonic time.
    pub now: Duration,
    /// Each peer, and whether its node is in contact with this one.
    pub reachable: BTreeMap<NodeId, bool>,
    /// The voter sets of this replica's configuration. The other peers, such as the target of a move, cannot elect anyone.
    pub voters: Vec<BTreeSet<NodeId>>,
}

#[derive(Debug)]
pub(crate) struct RollbackGuard {
    /// Until this time, a silent peer may merely not be connected yet.
    connecting_until: Duration,
    leaderless_max: Duration,
    /// A replica that starts empty is a new one, or needs longer to catch up than its peers need to respond.
    had_entries: bool,
    /// The first response of each peer.
    states: BTreeMap<NodeId, ReplicaState>,
    /// The peers that have rejected the request, as one does that has not opened its WAL yet.
    rejected: BTreeSet<NodeId>,
    /// The peers to which a request is in flight.
    asking: BTreeSet<NodeId>,
    /// Since when the group has had a quorum in contact, but no leader.
    leaderless_since: Option<Duration>,
}

impl RollbackGuard {
    pub(crate) fn new(now: Duration, times: RaftTimes, had_entries: bool) -> Self {
        Self {
            connecting_until: now + times.election_max,
            leaderless_max: times.election_max * LEADERLESS_TIMEOUTS_MAX,
            had_entries,
            states: BTreeMap::new(),
            rejected: BTreeSet::new(),
            asking: BTreeSet::new(),
            leaderless_since: None,
        }
    }

    /// Returns the peers to ask now. The caller must [record](Self::record) the outcome of each request.
    pub(crate) fn begin_requests(&mut self, view: &PeerView) -> Vec<NodeId> {
        let awaited = self.awaited(view).filter(|peer| !self.asking.contains(peer));
        let peers: Vec<NodeId> = awaited.collect();
        self.asking.extend(&peers);
        peers
    }

    pub(crate) fn record(&mut self, peer: NodeId, outcome: Result<ReplicaState, NoState>) {
        self.asking.remove(&peer);
        match outcome {
            Ok(state) => drop(self.states.insert(peer, state)),
            Err(NoState::Rejected) => drop(self.rejected.insert(peer)),
            Err(NoState::Silent) => {}
        }
    }

    /// Returns a peer's vote that is newer than one for `node` in `term`. This replica may have cast it too.
    pub(crate) fn newer_vote(&self, node: NodeId, term: u64) -> Option<Vote> {
        let newest = self.states.values().map(|state| state.vote).max_by_key(|vote| (vote.term, vote.node));
        newest.filter(|newest| (newest.term, newest.node) > (term, node))
    }

    /// Returns whether the peers have had their chance to name a newer vote. Until then, the replica follows no leader.
    pub(crate) fn may_follow(&self, view: &PeerView) -> bool {
        let has_responded = |peer: &NodeId| self.states.contains_key(peer) || self.rejected.contains(peer);
        !self.had_entries || view.now >= self.connecting_until || view.reachable.keys().all(has_responded)
    }

    /// Returns whether the replica may help to elect a candidate whose Raft log ends at `last`, which may be itself. It
    /// may not while a reachable peer has more, because this replica may once have acknowledged those entries.
    pub(crate) fn may_elect(&self, last: Option<LogId>, view: &PeerView) -> bool {
        let is_ahead = |(peer, state): (&NodeId, &ReplicaState)| view.is_reachable(*peer) && state.last > last;
        self.awaited(view).next().is_none() && !self.states.iter().any(is_ahead)
    }

    /// Returns whether the replica `own` on `node` has regained all that it can have forgotten. It then leads, or has
    /// all that its leader had.
    pub(crate) fn has_caught_up(&self, node: NodeId, own: ReplicaState, view: &PeerView) -> bool {
        let leader = own.vote.node;
        let has_entry_of_leader = own.last.is_some_and(|last| (last.term, last.node) == (own.vote.term, leader));
        let has_all = leader == node || self.states.get(&leader).is_some_and(|state| own.last >= state.last);
        let is_current = own.vote.committed && self.newer_vote(leader, own.vote.term).is_none();
        is_current && has_entry_of_leader && has_all && self.may_follow(view)
    }

    /// Tracks for how long the group has been able to elect a leader without doing so. Returns whether that is too long,
    /// as it is if the peer with the longest Raft log cannot lead.
    pub(crate) fn has_waited_too_long(&mut self, node: NodeId, has_leader: bool, view: &PeerView) -> bool {
        let can_elect = has_quorum(&view.voters, |voter| voter == node || view.is_reachable(voter));
        if has_leader || !can_elect || view.reachable.is_empty() {
            self.leaderless_since = None;
            return false;
        }
        let since = *self.leaderless_since.get_or_insert(view.now);
        view.now.saturating_sub(since) >= self.leaderless_max
    }

    /// Returns the peers whose state is unknown and can be expected.
    fn awaited<'a>(&'a self, view: &'a PeerView) -> impl Iterator<Item = NodeId> + 'a {
        let can_respond = move |peer: &NodeId| view.now < self.connecting_until || view.is_reachable(*peer);
        view.reachable.keys().copied().filter(can_respond).filter(|peer| !self.states.contains_key(peer))
    }
}

/// The reason why a request did not return the state of a peer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NoState {
    Rejected,
    Silent,
}

impl PeerView {
    fn is_reachable(&self, peer: NodeId) -> bool {
        self.reachable.get(&peer) == Some(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: NodeId = NodeId(1);
    const LAGGING: NodeId = NodeId(2);
    const AHEAD: NodeId = NodeId(3);

    fn guard() -> RollbackGuard {
        RollbackGuard::new(Duration::ZERO, RaftTimes::DEFAULT, true)
    }

    fn view(seconds: u64, reachable: &[NodeId]) -> PeerView {
        let reachable = [LAGGING, AHEAD].map(|peer| (peer, reachable.contains(&peer))).into();
        PeerView { now: Duration::from_secs(seconds), reachable, voters: vec![[OWN, LAGGING, AHEAD].into()] }
    }

    fn state(term: u64, leader: NodeId, index: u64) -> ReplicaState {
        let vote = Vote { term, node: leader, committed: true };
        ReplicaState { vote, last: Some(LogId { term, node: leader, index }) }
    }

    #[test]
    fn no_candidate_is_elected_while_a_reachable_peer_has_more_or_has_not_responded() {
        let mut guard = guard();
        let short = state(1, OWN, 5);
        let long = state(1, OWN, 9);
        guard.record(LAGGING, Ok(short));
        assert!(!guard.may_elect(short.last, &view(1, &[LAGGING])), "the other peer may be connecting");
        assert!(guard.may_elect(short.last, &view(2, &[LAGGING])), "the other peer is dead");

        guard.record(AHEAD, Err(NoState::Rejected));
        assert!(!guard.may_elect(short.last, &view(2, &[LAGGING, AHEAD])), "the other peer is starting");

        guard.record(AHEAD, Ok(long));
        assert!(!guard.may_elect(short.last, &view(2, &[LAGGING, AHEAD])));
        assert!(guard.may_elect(long.last, &view(2, &[LAGGING, AHEAD])));
        assert!(guard.may_elect(short.last, &view(2, &[LAGGING])), "the other peer has died");
    }

    #[test]
    fn a_deposed_leader_is_not_followed() {
        let mut guard = guard();
        let deposed = state(1, LAGGING, 5);
        let current = state(2, AHEAD, 9);
        let both = view(0, &[LAGGING, AHEAD]);
        guard.record(LAGGING, Ok(deposed));
        assert!(!guard.may_follow(&both) && guard.may_follow(&view(2, &[LAGGING])));

        guard.record(AHEAD, Ok(current));
        assert!(guard.may_follow(&both));
        assert_eq!(guard.newer_vote(LAGGING, 1), Some(current.vote));
        assert_eq!(guard.newer_vote(AHEAD, 2), None);
        assert!(!guard.has_caught_up(OWN, deposed, &both));
        assert!(!guard.has_caught_up(OWN, state(2, AHEAD, 8), &both));
        assert!(guard.has_caught_up(OWN, current, &both));
    }

    #[test]
    fn a_peer_is_asked_until_it_responds_and_only_while_it_can() {
        let mut guard = guard();
        assert_eq!(guard.begin_requests(&view(0, &[])), [LAGGING, AHEAD]);
        assert_eq!(guard.begin_requests(&view(1, &[])), []);
        guard.record(LAGGING, Ok(ReplicaState::default()));
        guard.record(AHEAD, Err(NoState::Silent));
        assert_eq!(guard.begin_requests(&view(2, &[LAGGING])), []);
        assert_eq!(guard.begin_requests(&view(3, &[LAGGING, AHEAD])), [AHEAD]);
    }

    #[test]
    fn the_wait_is_bounded_and_counts_only_time_in_which_an_election_is_possible() {
        let mut guard = guard();
        assert!(!guard.has_waited_too_long(OWN, false, &view(0, &[])));
        assert!(!guard.has_waited_too_long(OWN, true, &view(50, &[AHEAD])));
        assert!(!guard.has_waited_too_long(OWN, false, &view(100, &[AHEAD])));
        assert!(!guard.has_waited_too_long(OWN, false, &view(129, &[AHEAD])));
        assert!(guard.has_waited_too_long(OWN, false, &view(130, &[AHEAD])));
    }

    #[test]
    fn the_target_of_a_move_does_not_count_towards_the_quorum() {
        let has_expired = |voters: &[NodeId], is_target_reachable: bool| {
            let mut guard = guard();
            let [_, later] = [0, 30].map(|seconds| {
                let mut view = view(seconds, voters);
                view.reachable.insert(NodeId(4), is_target_reachable);
                guard.has_waited_too_long(OWN, false, &view)
            });
            later
        };
        assert!(has_expired(&[AHEAD], false), "two of three voters could elect a leader");
        assert!(!has_expired(&[], true));
    }
}
