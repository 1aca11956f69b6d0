//! Linearizable reads with Raft's ReadIndex. A replica that has applied up to the read index sees everything that was
//! acknowledged before the read started.
//!
//! The read index is the leader's applied index, once a quorum of voters has confirmed that their votes are still for
//! this leader. A later leader would have been elected by a quorum, so at least one of these voters would have voted
//! for it. The metadata group uses the committed index instead, so that its reads never go back in time.
//!
//! The leader must first have applied an entry of its own, which follows everything that earlier leaders acknowledged.
//! A leader that restarted within its term must have applied its whole Raft log.
//!
//! Calls are batched: requests for a node that arrive while a call to it is in flight are sent in the next call, for
//! all groups together.
//!
//! In the usual case, [`votes`] gets the index and the confirmation in one round trip. This module handles all other
//! cases: it searches for the leader, which then calls all of its voters.

mod search_delay;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use pharos_model::NodeId;
use pharos_rpc::peers::CallError;
use pharos_wal::entry::GroupId;
use tokio::time::Instant;

use self::search_delay::SearchDelay;
use self::votes::{OwnVote, VoteChecker};
use crate::call_batcher::CallBatcher;
use crate::group::{Group, GroupStatus};
use crate::group_messages::{self, ConfirmLeadership, VoteCheck, VoteChecked};
use crate::leader_router::LeaderRouter;
use crate::majority::has_quorum;
use crate::method;
use crate::read_error::ReadError;

/// A voter that does not respond within this time, plus the grace, counts as not confirming.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// A leader that cannot provide a read index within this time returns an error.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(5);

type ReadIndexes = BTreeMap<GroupId, Result<u64, ReadError>>;
type Confirms = CallBatcher<(GroupId, u64), bool, CallError>;
type Points = CallBatcher<GroupId, Result<u64, ReadError>, CallError>;

#[derive(Debug)]
pub(crate) struct ReadIndexer {
    router: Arc<LeaderRouter>,
    votes: VoteChecker,
    search_delay: Mutex<SearchDelay>,
    shared: Mutex<BTreeMap<NodeId, NodeBatches>>,
}

/// The call batchers for one node.
#[derive(Clone, Default)]
struct NodeBatches {
    confirms: Arc<Confirms>,
    read_indexes: Arc<Points>,
}

impl std::fmt::Debug for NodeBatches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NodeBatches")
    }
}

impl ReadIndexer {
    pub(crate) fn new(router: Arc<LeaderRouter>) -> Self {
        let votes = VoteChecker::new(Arc::clone(&router));
        Self { router, votes, search_delay: Mutex::default(), shared: Mutex::default() }
    }

    /// Returns the read index of each group, within `timeout`.
    pub(crate) async fn read_indexes(&self, groups: Vec<GroupId>, timeout: Duration) -> ReadIndexes {
        let plan = self.votes.plan(&groups);
        let checks = plan.by_peers.iter().map(|(peers, votes)| self.confirm_with(peers, votes, timeout));
        let (checked, mut indexes) = join(join_all(checks), self.request_from_leaders(plan.unchecked, timeout)).await;
        indexes.extend(checked.into_iter().flatten());
        indexes
    }

    /// Returns the read index of one group.
    pub(crate) async fn read_index(&self, group: GroupId, timeout: Duration) -> Result<u64, ReadError> {
        if let Some(index) = self.votes.index_of_sole_voter(group) {
            return Ok(index);
        }
        // The future is large, and every query of a single node would otherwise copy it.
        Box::pin(self.read_indexes(vec![group], timeout)).await.remove(&group).expect("each group has a result")
    }

    /// Responds to a node that needs this node's part of a confirmation.
    pub(crate) fn check_vote(&self, from: NodeId, check: VoteCheck) -> VoteChecked {
        self.votes.check(from, check)
    }

    /// Lets `peers` confirm the votes, and asks the leaders of the groups for which they do not.
    async fn confirm_with(&self, peers: &[NodeId], votes: &[OwnVote], timeout: Duration) -> ReadIndexes {
        let began = Instant::now();
        let groups = || votes.iter().map(|vote| vote.check.group);
        let fall_back = |groups: Vec<GroupId>| {
            self.router.metrics.read_fallbacks.inc_by(groups.len() as u64);
            self.request_from_leaders(groups, timeout.saturating_sub(began.elapsed()))
        };

        let mut confirming = pin!(async {
            let confirmed = self.votes.confirm(peers, votes).await;
            if !confirmed.is_empty() {
                self.search_delay.lock().record(began.elapsed());
            }
            confirmed
        });

        let delay = self.search_delay.lock().get() + self.router.grace();
        let Ok(confirmed) = tokio::time::timeout(delay.min(timeout / 2), &mut confirming).await else {
            // A late response ends the searches only if it confirms all groups, so that no search starts twice.
            let searching = fall_back(groups().collect());
            let all_confirmed = async { Some(confirming.await).filter(|confirmed| confirmed.len() == votes.len()) };
            return tokio::select! {
                biased;
                Some(confirmed) = all_confirmed => confirmed.into_iter().map(|(group, at)| (group, Ok(at))).collect(),
                indexes = searching => indexes,
            };
        };

        let mut indexes = fall_back(groups().filter(|group| !confirmed.contains_key(group)).collect()).await;
        indexes.extend(confirmed.into_iter().map(|(group, index)| (group, Ok(index))));
        indexes
    }

    /// Returns the read indexes without a check of votes.
    pub(crate) async fn request_from_leaders(&self, groups: Vec<GroupId>, timeout: Duration) -> ReadIndexes {
        let requests =
            groups.into_iter().map(|group| async move { (group, self.request_from_leader(group, timeout).await) });
        join_all(requests).await.into_iter().collect()
    }

    /// Searches for the leader of a group, and requests the read index from it.
    async fn request_from_leader(&self, group: GroupId, timeout: Duration) -> Result<u64, ReadError> {
        let mut last = ReadError::NotLeader { group, leader: None };
        let request = async {
            let mut search = self.router.search(group, timeout);
            while let Some(node) = search.next().await {
                let own = node == self.router.own;
                let point = if own {
                    self.leader_read_index(group, search.remaining()).await
                } else {
                    self.remote_read_index(node, group).await
                };

                match point {
                    Ok(index) => {
                        search.found(node);
                        return Some(index);
                    }
                    Err(ReadError::NotLeader { leader, .. }) => search.not_leader(node, leader),
                    Err(error) => {
                        let stopped = own && matches!(error, ReadError::Stopped { .. });
                        last = error;
                        if stopped {
                            break;
                        }
                    }
                }
            }

            if let Some(lost) = search.no_quorum {
                last = ReadError::NoQuorum(lost);
            }
            None
        };

        let found = tokio::time::timeout(timeout, request).await.ok().flatten();
        found.ok_or(last)
    }

    async fn remote_read_index(&self, node: NodeId, group: GroupId) -> Result<u64, ReadError> {
        let router = Arc::clone(&self.router);
        let call = move |groups: Vec<GroupId>| async move {
            let request = group_messages::ReadIndexRequest { timeout: READ_INDEX_TIMEOUT, groups: groups.clone() };
            let response =
                router.call(node, method::READ_INDEXES, request.encode(), READ_INDEX_TIMEOUT + CONFIRM_TIMEOUT).await?;
            group_messages::decode_read_indexes(&response, &groups)
                .map_err(|_| CallError::NoResponse { node, reason: UNREADABLE.to_owned() })
        };
        let points = self.shared.lock().entry(node).or_default().read_indexes.clone();
        match self.router.unless_excluded(node, group, points.submit(group, call)).await {
            Ok(point) => point.unwrap_or(Err(ReadError::NotLeader { group, leader: None })),
            Err(error) => Err(ReadError::LeadershipUnconfirmed { group, reason: error.to_string() }),
        }
    }

    /// Returns the read index of a group that this node leads.
    pub(crate) async fn leader_read_index(&self, group: GroupId, timeout: Duration) -> Result<u64, ReadError> {
        let Some(group) = self.router.groups.get(group) else {
            return Err(ReadError::NotLeader { group, leader: None });
        };
        if group.is_ended() {
            return Err(ReadError::Stopped { group: group.id() });
        }
        let status = group.status();
        let refused = || ReadError::NotLeader { group: group.id(), leader: status.leader };
        if !status.is_leader || !group.has_voted_for(self.router.own, status.term) {
            return Err(refused());
        }
        let index = self.router.while_leading(&group, Duration::ZERO, group.wait_read_index(status.term, timeout));
        let index = index.await.map_err(|reason| ReadError::LeadershipUnconfirmed { group: group.id(), reason })??;
        self.router.metrics.read_indexes.inc();
        group.announce_read_index(index);
        self.confirm_leadership(&group, &status).await?;
        Ok(index)
    }

    /// Waits until a quorum of voters has confirmed, in calls that start after this one, that their votes are for this
    /// leader.
    async fn confirm_leadership(&self, group: &Group, status: &GroupStatus) -> Result<(), ReadError> {
        let own = self.router.own;
        let voters = status.all_voters();
        let mut confirmed = BTreeSet::from([own]);
        let mut denied = BTreeSet::new();
        let mut requests: FuturesUnordered<_> = voters
            .into_iter()
            .filter(|&voter| voter != own)
            .map(|voter| async move { (voter, self.confirm_by(voter, group.id(), status.term).await) })
            .collect();

        while !has_quorum(&status.voters, |voter| confirmed.contains(&voter)) {
            let possible = has_quorum(&status.voters, |voter| !denied.contains(&voter));
            match requests.next().await.filter(|_| possible) {
                Some((voter, true)) => confirmed.insert(voter),
                Some((voter, false)) => denied.insert(voter),
                None => {
                    self.router.metrics.read_points_unconfirmed.inc();
                    let reason = format!("{} of {} voters confirm it", confirmed.len(), status.all_voters().len());
                    return Err(ReadError::LeadershipUnconfirmed { group: group.id(), reason });
                }
            };
        }
        Ok(())
    }

    async fn confirm_by(&self, voter: NodeId, group: GroupId, term: u64) -> bool {
        let router = Arc::clone(&self.router);
        let call = move |requested: Vec<(GroupId, u64)>| async move {
            router.metrics.confirm_calls.inc();
            let request = ConfirmLeadership(requested).encode();
            let response = router.call(voter, method::CONFIRM, request, CONFIRM_TIMEOUT + router.grace()).await?;
            group_messages::decode_bools(&response)
                .map_err(|_| CallError::NoResponse { node: voter, reason: UNREADABLE.to_owned() })
        };
        let confirms = self.shared.lock().entry(voter).or_default().confirms.clone();
        matches!(confirms.submit((group, term), call).await, Ok(Some(true)))
    }
}

const UNREADABLE: &str = "its response cannot be decoded";
