//! Gets read indexes in one round trip, by checking the votes of a quorum that includes the leader.
//!
//! This node checks its own vote, and asks the leader and as few other voters as it needs. If all have voted for that
//! leader, this is the confirmation which a read index needs, so the leader makes no calls of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use pharos_model::NodeId;
use pharos_rpc::peers::CallError;
use pharos_wal::entry::{GroupId, META_GROUP};

use super::{CONFIRM_TIMEOUT, UNREADABLE};
use crate::call_batcher::CallBatcher;
use crate::group::{Group, GroupStatus};
use crate::group_messages::{self, VoteCheck, VoteChecked};
use crate::leader_router::LeaderRouter;
use crate::majority::has_quorum;
use crate::method;

/// A voter that has been silent for longer has missed a heartbeat, and is asked last.
const RESPONSIVE_SILENCE_MAX: Duration = Duration::from_secs(1);

type Checks = CallBatcher<VoteCheck, VoteChecked, CallError>;

/// Exchanges the checks of votes with other nodes.
pub(super) struct VoteChecker {
    router: Arc<LeaderRouter>,
    calls: Mutex<BTreeMap<NodeId, Arc<Checks>>>,
    /// The leaders in the last read of partitions. Its query also reads the metadata, and can share these calls.
    last_leaders: Mutex<BTreeSet<NodeId>>,
}

impl std::fmt::Debug for VoteChecker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VoteChecker").finish_non_exhaustive()
    }
}

/// A vote that this node held after a read had started, and that other nodes have to confirm.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnVote {
    pub check: VoteCheck,
    /// The read index, if this node is the leader.
    index: Option<u64>,
}

/// The groups of a read, divided by the way in which they get their read indexes.
#[derive(Debug, Default)]
pub(super) struct CheckPlan {
    pub by_peers: BTreeMap<Vec<NodeId>, Vec<OwnVote>>,
    /// The groups whose leader has to be searched for.
    pub unchecked: Vec<GroupId>,
}

impl VoteChecker {
    pub(super) fn new(router: Arc<LeaderRouter>) -> Self {
        Self { router, calls: Mutex::default(), last_leaders: Mutex::default() }
    }

    /// Checks this node's vote in each group, and chooses the nodes that have to confirm it.
    pub(super) fn plan(&self, groups: &[GroupId]) -> CheckPlan {
        let mut plan = CheckPlan::default();
        let mut votes = Vec::with_capacity(groups.len());
        for &id in groups {
            match self.router.groups.get(id).and_then(|group| self.own_vote(&group)) {
                Some(vote) => votes.push(vote),
                None => plan.unchecked.push(id),
            }
        }

        let mut called = if groups == [META_GROUP] {
            self.last_leaders.lock().clone()
        } else {
            let leaders: BTreeSet<NodeId> = votes.iter().map(|(vote, _)| vote.check.leader).collect();
            self.last_leaders.lock().clone_from(&leaders);
            leaders
        };
        called.extend(self.router.groups.get(META_GROUP).and_then(|meta| meta.status().leader));
        let cost = |peer: NodeId| {
            let silence = self.router.silence_of(peer);
            (silence > RESPONSIVE_SILENCE_MAX, !called.contains(&peer), silence)
        };

        for (vote, status) in votes {
            match complete_quorum(&status.voters, self.router.own, vote.check.leader, cost) {
                Some(peers) => plan.by_peers.entry(peers).or_default().push(vote),
                None => plan.unchecked.push(vote.check.group),
            }
        }
        plan
    }

    /// Returns the read index if this node is a quorum by itself and need not wait.
    pub(super) fn index_of_sole_voter(&self, group: GroupId) -> Option<u64> {
        let own = self.router.own;
        let group = self.router.groups.get(group)?;
        let status = group.status();
        let index = leader_index(&group, &status)
            .filter(|_| status.is_sole_voter(own) && group.has_voted_for(own, status.term))?;
        self.router.metrics.read_indexes.inc();
        group.announce_read_index(index);
        Some(index)
    }

    fn own_vote(&self, group: &Group) -> Option<(OwnVote, GroupStatus)> {
        let own = self.router.own;
        let status = group.status();
        let check = VoteCheck { group: group.id(), leader: status.leader?, term: status.term };
        if !group.has_voted_for(check.leader, check.term) || status.is_sole_voter(own) {
            return None;
        }
        let index = if check.leader == own { Some(leader_index(group, &status)?) } else { None };
        Some((OwnVote { check, index }, status))
    }

    /// Returns the read index of each group in which `peers` confirm the vote.
    pub(super) async fn confirm(&self, peers: &[NodeId], votes: &[OwnVote]) -> BTreeMap<GroupId, u64> {
        let responses = join_all(peers.iter().map(|peer| self.send_checks(*peer, votes))).await;
        let confirmed = |vote: &OwnVote| {
            let responses = responses.iter().map(|checked| checked.get(&vote.check));
            let index = confirmed_index(self.router.own, vote.index, peers, responses)?;
            self.router.metrics.read_indexes.inc_by(vote.index.is_some().into());
            Some((vote.check.group, index))
        };
        votes.iter().filter_map(confirmed).collect()
    }

    /// Returns the responses of `peer`, or none if the call fails.
    async fn send_checks(&self, peer: NodeId, votes: &[OwnVote]) -> Arc<BTreeMap<VoteCheck, VoteChecked>> {
        let router = Arc::clone(&self.router);
        let call = move |checks: Vec<VoteCheck>| async move {
            router.metrics.confirm_calls.inc();
            let request = group_messages::encode_vote_checks(&checks);
            let response = router.call(peer, method::CHECK_VOTES, request, CONFIRM_TIMEOUT + router.grace()).await?;
            group_messages::decode_votes_checked(&response)
                .map_err(|_| CallError::NoResponse { node: peer, reason: UNREADABLE.to_owned() })
        };
        let calls = Arc::clone(self.calls.lock().entry(peer).or_default());
        calls.submit_all(votes.iter().map(|vote| vote.check).collect(), call).await.unwrap_or_default()
    }

    /// Compares a vote that the node `from` holds with the vote of this node.
    pub(super) fn check(&self, from: NodeId, check: VoteCheck) -> VoteChecked {
        let group = self.router.groups.get(check.group).filter(|group| group.has_voted_for(check.leader, check.term));
        let Some(group) = group else { return VoteChecked::Unconfirmed };
        if check.leader != self.router.own {
            return VoteChecked::Same;
        }
        // The caller may not know of a membership change yet, so the leader's voters decide what a quorum is.
        let status = group.status();
        let is_quorum = has_quorum(&status.voters, |voter| voter == check.leader || voter == from);
        let Some(index) = leader_index(&group, &status).filter(|_| status.term == check.term) else {
            return VoteChecked::Unconfirmed;
        };
        self.router.metrics.read_indexes.inc();
        group.announce_read_index(index);
        if is_quorum { VoteChecked::Leads { index } } else { VoteChecked::LeadsVoters { index, voters: status.voters } }
    }
}

/// Returns the cheapest nodes that form a quorum together with `own`. The leader is always part of it.
fn complete_quorum<C: Ord>(
    voters: &[BTreeSet<NodeId>],
    own: NodeId,
    leader: NodeId,
    cost: impl Fn(NodeId) -> C,
) -> Option<Vec<NodeId>> {
    let mut peers = Vec::from_iter((leader != own).then_some(leader));
    while !has_quorum(voters, |voter| voter == own || peers.contains(&voter)) {
        let others = voters.iter().flatten().copied().filter(|voter| *voter != own && !peers.contains(voter));
        peers.push(others.min_by_key(|voter| cost(*voter))?);
    }
    Some(peers)
}

/// Returns the read index if the responses of all `peers` confirm it. `own_index` is set if this node is the leader.
fn confirmed_index<'a>(
    own: NodeId,
    own_index: Option<u64>,
    peers: &[NodeId],
    responses: impl IntoIterator<Item = Option<&'a VoteChecked>>,
) -> Option<u64> {
    let is_asked = |voter: NodeId| voter == own || peers.contains(&voter);
    let mut found = own_index;
    for response in responses {
        match response? {
            VoteChecked::Same => {}
            VoteChecked::Leads { index } => found = Some(*index),
            VoteChecked::LeadsVoters { index, voters } if has_quorum(voters, is_asked) => found = Some(*index),
            VoteChecked::LeadsVoters { .. } | VoteChecked::Unconfirmed => return None,
        }
    }
    found
}

/// Returns the read index, if this node leads the group and has applied an entry of its own.
fn leader_index(group: &Group, status: &GroupStatus) -> Option<u64> {
    group.try_read_index(status.term).filter(|_| status.is_leader && !group.is_ended())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::majority::tests::voters;

    #[test]
    fn the_leader_and_the_cheapest_voters_complete_a_quorum() {
        let peers = |sets: &[&[u64]], own, leader| {
            let peers = complete_quorum(&voters(sets), NodeId(own), NodeId(leader), std::cmp::Reverse)?;
            Some(Vec::from_iter(peers.iter().map(|peer| peer.0)))
        };
        assert_eq!(peers(&[&[1, 2, 3]], 2, 1), Some(vec![1]));
        assert_eq!(peers(&[&[1, 2, 3]], 1, 1), Some(vec![3]));
        assert_eq!(peers(&[&[1, 2, 3, 4, 5]], 2, 1), Some(vec![1, 5]));
        assert_eq!(peers(&[&[1, 2, 3, 4, 5]], 9, 1), Some(vec![1, 5, 4]), "a learner does not count");
        assert_eq!(peers(&[&[1, 2, 3], &[3, 4, 5]], 2, 1), Some(vec![1, 5, 4]));
        assert_eq!(peers(&[], 2, 1), None);
    }

    #[test]
    fn an_index_needs_a_quorum_of_the_voters_that_the_leader_knows() {
        let index = |sets: &[&[u64]], third: Option<&VoteChecked>| {
            let leader = VoteChecked::LeadsVoters { index: 7, voters: voters(sets) };
            confirmed_index(NodeId(2), None, &[NodeId(1), NodeId(3)], [Some(&leader), third])
        };
        assert_eq!(index(&[&[1, 2, 3, 4, 5]], Some(&VoteChecked::Same)), Some(7));
        assert_eq!(index(&[&[1, 2, 3, 4, 5]], Some(&VoteChecked::Unconfirmed)), None);
        assert_eq!(index(&[&[1, 2, 3, 4, 5]], None), None);
        assert_eq!(index(&[&[1, 3, 4, 5, 6]], Some(&VoteChecked::Same)), None);
        assert_eq!(index(&[&[1, 2, 3, 4, 5], &[1, 2, 4, 5, 6]], Some(&VoteChecked::Same)), None);
    }
}
