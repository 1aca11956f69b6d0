//! Gets read indexes in one round trip where this node and one other node are a quorum, as in a group of three.
//!
//! This node checks its own vote, and the other node checks its vote. If one of the two is the leader that both have
//! voted for, that is the confirmation which a read index needs, so the leader makes no calls of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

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

type Checks = CallBatcher<VoteCheck, VoteChecked, CallError>;

/// Exchanges the checks of votes with other nodes.
pub(super) struct PairReader {
    router: Arc<LeaderRouter>,
    calls: Mutex<BTreeMap<NodeId, Arc<Checks>>>,
}

impl std::fmt::Debug for PairReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PairReader").finish_non_exhaustive()
    }
}

/// A vote that this node held after a read had started, and that another node has to confirm.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnVote {
    pub check: VoteCheck,
    /// The read index, if this node is the leader.
    index: Option<u64>,
}

/// The groups of a read, divided by the way in which they get their read indexes.
#[derive(Debug, Default)]
pub(super) struct Pairs {
    pub by_peer: BTreeMap<NodeId, Vec<OwnVote>>,
    /// The groups in which no single node completes a quorum, or whose leader is not known.
    pub unpaired: Vec<GroupId>,
}

impl PairReader {
    pub(super) fn new(router: Arc<LeaderRouter>) -> Self {
        Self { router, calls: Mutex::default() }
    }

    /// Checks this node's vote in each group, and chooses the node that has to confirm it.
    pub(super) fn pairs(&self, groups: impl IntoIterator<Item = GroupId>) -> Pairs {
        // A query calls the leader of the metadata group anyway, so confirmations by that node cost no further call.
        let preferred = self.router.groups.get(META_GROUP).and_then(|meta| meta.status().leader);
        let mut pairs = Pairs::default();
        for id in groups {
            match self.router.groups.get(id).and_then(|group| self.own_vote(&group, preferred)) {
                Some((peer, vote)) => pairs.by_peer.entry(peer).or_default().push(vote),
                None => pairs.unpaired.push(id),
            }
        }
        pairs
    }

    /// Returns the read index if this node is a quorum by itself and need not wait.
    pub(super) fn index_of_sole_voter(&self, group: GroupId) -> Option<u64> {
        let (own, group) = (self.router.own, self.router.groups.get(group)?);
        let status = group.status();
        let index = leader_index(&group, &status)
            .filter(|_| status.is_sole_voter(own) && group.has_voted_for(own, status.term))?;
        self.router.metrics.read_indexes.inc();
        group.announce_read_index(index);
        Some(index)
    }

    fn own_vote(&self, group: &Group, preferred: Option<NodeId>) -> Option<(NodeId, OwnVote)> {
        let (own, status) = (self.router.own, group.status());
        let check = VoteCheck { group: group.id(), leader: status.leader?, term: status.term };
        if !group.has_voted_for(check.leader, check.term) || status.is_sole_voter(own) {
            return None;
        }
        if check.leader != own {
            return is_quorum(&status, own, check.leader).then_some((check.leader, OwnVote { check, index: None }));
        }
        let index = Some(leader_index(group, &status)?);
        let peers = status.voters.iter().flatten().copied().filter(|peer| is_quorum(&status, own, *peer));
        let peer = peers.min_by_key(|peer| (Some(*peer) != preferred, self.router.silence_of(*peer)))?;
        Some((peer, OwnVote { check, index }))
    }

    /// Returns the read index of each group in which `peer` confirms the vote.
    pub(super) async fn confirm(&self, peer: NodeId, votes: &[OwnVote]) -> BTreeMap<GroupId, u64> {
        let router = Arc::clone(&self.router);
        let call = move |checks: Vec<VoteCheck>| async move {
            router.metrics.confirm_calls.inc();
            let request = group_messages::encode_vote_checks(&checks);
            let response = router.call(peer, method::CHECK_VOTES, request, CONFIRM_TIMEOUT).await?;
            group_messages::decode_votes_checked(&response)
                .map_err(|_| CallError::NoResponse { node: peer, reason: UNREADABLE.to_owned() })
        };
        let calls = Arc::clone(self.calls.lock().entry(peer).or_default());
        let checked = calls.submit_all(votes.iter().map(|vote| vote.check).collect(), call).await.unwrap_or_default();
        let confirmed = |vote: &OwnVote| match (checked.get(&vote.check)?, vote.index) {
            (VoteChecked::Leads { index }, None) => Some((vote.check.group, *index)),
            (VoteChecked::Same, Some(index)) => {
                self.router.metrics.read_indexes.inc();
                Some((vote.check.group, index))
            }
            _ => None,
        };
        votes.iter().filter_map(confirmed).collect()
    }

    /// Compares a vote that the node `from` holds with the vote of this node.
    pub(super) fn check(&self, from: NodeId, check: VoteCheck) -> VoteChecked {
        let group = self.router.groups.get(check.group).filter(|group| group.has_voted_for(check.leader, check.term));
        let Some(group) = group else { return VoteChecked::Unconfirmed };
        if check.leader != self.router.own {
            return VoteChecked::Same;
        }
        // The caller may not know of a membership change yet, so the leader decides whether the two are a quorum.
        let status = group.status();
        let is_confirmed = status.term == check.term && is_quorum(&status, self.router.own, from);
        let Some(index) = leader_index(&group, &status).filter(|_| is_confirmed) else {
            return VoteChecked::Unconfirmed;
        };
        self.router.metrics.read_indexes.inc();
        group.announce_read_index(index);
        VoteChecked::Leads { index }
    }
}

/// Returns whether two different nodes are a quorum of a group.
fn is_quorum(status: &GroupStatus, own: NodeId, peer: NodeId) -> bool {
    own != peer && has_quorum(&status.voters, |voter| voter == own || voter == peer)
}

/// Returns the read index, if this node leads the group and has applied an entry of its own.
fn leader_index(group: &Group, status: &GroupStatus) -> Option<u64> {
    group.try_read_index(status.term).filter(|_| status.is_leader && !group.is_ended())
}
