//! Routes proposals and other leader-only requests to a group's leader, on whichever node it is.
//!
//! No source knows the leader for certain. The router tries the local replica's view, then the last hint from another
//! node, then the placement, until it reaches the leader, finds that no quorum is reachable, or the caller's timeout
//! expires. It skips the nodes that may not lead because their network is slow or lossy.

mod outbox;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::{NodeId, PartitionId};
use pharos_rpc::peers::{CallError, Method, Peers};
use pharos_wal::entry::{GroupId, META_GROUP, partition_of};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

pub use self::outbox::Outbox;
use crate::generation::Generation;
use crate::group::Group;
pub use crate::group::Replicas;
use crate::group_messages::{self, Propose};
use crate::groups::Groups;
use crate::links::{SAMPLE_INTERVAL, SharedLinks};
use crate::method;
use crate::metrics::RaftMetrics;
use crate::proposer::ProposeError;
use crate::quorum::{NoQuorum, QuorumWatch};

/// Maximum backoff before all candidates are retried after none of them was the leader.
const PAUSE_MAX: Duration = Duration::from_millis(200);
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// A search gives up for lack of a quorum only once its backoff has reached this, so that callers cannot spin.
const PAUSE_BEFORE_NO_QUORUM: Duration = Duration::from_millis(40);
/// Interval at which a request that waits on this node's leadership checks that it can still succeed.
const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum total size of the commands that are being forwarded to other nodes.
const FORWARD_BYTES_MAX: usize = 64 << 20;
/// Added to the remote timeout to allow for the network round trip.
const CALL_MARGIN: Duration = Duration::from_millis(500);

/// What to do when a proposal's outcome is unknown. This depends on whether the command is idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnUnknownOutcome {
    /// Send the command again.
    Retry,
    /// Return the unknown outcome to the caller.
    Report,
}

/// Options for proposing a command.
#[derive(Clone, Copy, Debug)]
pub struct SendOptions {
    /// How long the command may wait on the leader to be batched into one entry with others.
    pub linger: Duration,
    /// The overall timeout, including retries.
    pub timeout: Duration,
    pub repeat: OnUnknownOutcome,
}

/// The router's means of finding and calling other nodes.
pub(crate) struct Routes {
    pub peers: Arc<dyn Peers>,
    pub links: SharedLinks,
    pub replicas: Replicas,
    /// Looks up the current generation of a partition.
    pub generation: Box<dyn Fn(PartitionId) -> Generation + Send + Sync>,
    /// Names a node in an error.
    pub describe: Box<dyn Fn(NodeId) -> String + Send + Sync>,
    /// A node that has been silent for this long is not called, and calls to it that are in flight are abandoned.
    pub silence_max: Duration,
}

pub(crate) struct LeaderRouter {
    pub own: NodeId,
    pub groups: Arc<Groups>,
    pub metrics: RaftMetrics,
    routes: Routes,
    /// For each group, the leader according to the last response.
    hints: Mutex<BTreeMap<GroupId, NodeId>>,
    forwarding: Semaphore,
    quorum: QuorumWatch,
}

/// A search for a group's leader, which yields the candidates one at a time.
pub(crate) struct LeaderSearch<'a> {
    router: &'a LeaderRouter,
    group: GroupId,
    deadline: Instant,
    candidates: VecDeque<NodeId>,
    /// The leader that a non-leader redirected to.
    leader_hint: Option<NodeId>,
    /// Backoff before the next round of candidates. Zero before the first round.
    pause: Duration,
    /// Set if the search has ended because no quorum is reachable.
    pub no_quorum: Option<NoQuorum>,
}

impl LeaderSearch<'_> {
    /// Returns the next node to try, or `None` when the deadline is reached or no quorum is reachable.
    pub(crate) async fn next(&mut self) -> Option<NodeId> {
        if self.leader_hint.is_some() {
            self.candidates.clear();
        }

        while self.candidates.is_empty() {
            let redirect = self.leader_hint.take();
            if self.pause > Duration::ZERO {
                self.router.cache_leader(self.group, redirect);
                if self.has_lost_quorum() {
                    return None;
                }
                if Instant::now() + self.pause >= self.deadline {
                    return None;
                }
                sleep(self.pause).await;
            }

            self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            self.candidates = self.router.candidates(self.group).into();
            // A redirect is newer than the local replica's view, which does not change while its disk hangs.
            if let Some(leader) = redirect {
                self.candidates.retain(|node| *node != leader);
                self.candidates.push_front(leader);
            }

            self.router.routes.links.lock().watch(self.candidates.iter().copied());
            let excluded = self.router.excluded(self.group);
            self.candidates.retain(|node| !excluded.contains(node));
        }

        self.candidates.pop_front()
    }

    fn has_lost_quorum(&mut self) -> bool {
        let lost = self.router.check_quorum(self.group).err();
        self.no_quorum = lost.filter(|_| self.pause >= PAUSE_BEFORE_NO_QUORUM);
        self.router.metrics.no_quorum.inc_by(u64::from(self.no_quorum.is_some()));
        self.no_quorum.is_some()
    }

    /// Records that `node` is not the leader and redirected to `leader`.
    pub(crate) fn not_leader(&mut self, node: NodeId, leader: Option<NodeId>) {
        self.leader_hint = leader.filter(|&leader| leader != node);
    }

    /// Records that `node` is the leader.
    pub(crate) fn found(&self, node: NodeId) {
        self.router.cache_leader(self.group, Some(node));
    }

    pub(crate) fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

impl std::fmt::Debug for LeaderRouter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeaderRouter").field("own", &self.own).finish_non_exhaustive()
    }
}

impl LeaderRouter {
    pub(crate) fn new(own: NodeId, groups: Arc<Groups>, routes: Routes, metrics: RaftMetrics) -> Self {
        let forwarding = Semaphore::new(FORWARD_BYTES_MAX);
        let quorum = QuorumWatch::new(own, Arc::clone(&routes.peers), Arc::clone(&routes.links));
        Self { own, groups, metrics, routes, hints: Mutex::default(), forwarding, quorum }
    }

    /// Fails if this node cannot reach a quorum of the group. The voters of a partition are known from the local
    /// replica and from the placement. Either may be outdated, so both must lack a quorum.
    fn check_quorum(&self, group: GroupId) -> Result<(), NoQuorum> {
        let voters = self.groups.get(group).map(|group| group.status().voters).unwrap_or_default();
        let by_replica = self.quorum.check(group, &voters, &self.routes.describe);
        if group == META_GROUP {
            return by_replica;
        }
        let by_placement =
            self.quorum.check(group, &[(self.routes.replicas)(group).into_iter().collect()], &self.routes.describe);
        if voters.is_empty() { by_placement } else { by_placement.or(by_replica) }
    }

    /// Returns the nodes that may not lead the group because of their network.
    fn excluded(&self, group: GroupId) -> BTreeSet<NodeId> {
        if !self.routes.links.lock().has_suspects() {
            return BTreeSet::new();
        }
        let voters = self.groups.get(group).map(|group| group.status().voters).filter(|voters| !voters.is_empty());
        let voters = voters.unwrap_or_else(|| vec![(self.routes.replicas)(group).into_iter().collect()]);
        self.routes.links.lock().excluded(&voters)
    }

    /// Waits for a call to `node` as the leader of `group`. Abandons it if the node becomes excluded, so that the caller
    /// can use its remaining time to find the next leader.
    pub(crate) async fn unless_excluded<T>(
        &self,
        node: NodeId,
        group: GroupId,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let is_excluded = async {
            while !self.excluded(group).contains(&node) {
                sleep(SAMPLE_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            response = call => response,
            () = is_excluded => Err(CallError::NoResponse { node, reason: "its network is slow or lossy".to_owned() }),
        }
    }

    /// Waits for `work`, which needs this node to lead `group` and takes at least `delay`. Returns the reason if the
    /// leader loses its quorum or yields first, because the Raft core would not notice either.
    pub(crate) async fn while_leading<T>(
        &self,
        group: &Group,
        delay: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, String> {
        let ends = async {
            sleep(delay + LEADERSHIP_CHECK_INTERVAL).await;
            loop {
                if group.is_yielding() {
                    return format!("node {} has a slow disk and gives up its leadership", self.own);
                }
                if let Err(lost) = self.check_quorum(group.id()) {
                    return lost.to_string();
                }
                sleep(LEADERSHIP_CHECK_INTERVAL / 2).await;
            }
        };

        tokio::select! {
            biased;
            done = work => Ok(done),
            reason = ends => Err(reason),
        }
    }

    /// Proposes a command if this node leads `group` and can reach a quorum of it.
    pub(crate) async fn propose_here(
        &self,
        group: &Group,
        generation: Generation,
        command: Bytes,
        linger: Duration,
        timeout: Duration,
    ) -> Result<Bytes, ProposeError> {
        if self.quorum.has_suspects() && group.status().is_leader && self.check_quorum(group.id()).is_err() {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let proposed =
            self.while_leading(group, linger, group.propose_if_leader(generation, command, linger, timeout)).await;
        proposed.unwrap_or_else(|reason| {
            self.metrics.proposals_unknown.inc();
            Err(ProposeError::OutcomeUnknown { reason })
        })
    }

    /// Returns the nodes to try, the most likely leader first.
    fn candidates(&self, group: GroupId) -> Vec<NodeId> {
        let local = self.groups.get(group).map(|group| group.status());
        let hint = self.hints.lock().get(&group).copied();
        let leads = local.as_ref().filter(|status| status.is_leader).map(|_| self.own);
        let known = local.as_ref().and_then(|status| status.leader);
        let voters = local.iter().flat_map(|status| status.all_voters());
        let all = leads.into_iter().chain(known).chain(hint).chain((self.routes.replicas)(group)).chain(voters);
        let mut candidates = Vec::new();
        for node in all {
            if !candidates.contains(&node) {
                candidates.push(node);
            }
        }
        candidates
    }

    fn cache_leader(&self, group: GroupId, leader: Option<NodeId>) {
        let mut hints = self.hints.lock();
        match leader {
            Some(leader) => hints.insert(group, leader),
            None => hints.remove(&group),
        };
    }

    /// Calls a node, and abandons the call if the node goes silent, so that the caller can use its remaining time to
    /// try another node.
    pub(crate) async fn call(
        &self,
        to: NodeId,
        method: Method,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let silent =
            || self.routes.peers.since_last_message(to).is_some_and(|silence| silence > self.routes.silence_max);
        let reason = || format!("no contact for {:?}", self.routes.silence_max);
        if silent() {
            return Err(CallError::Unreachable { node: to, reason: reason() });
        }

        let falls_silent = async {
            while !silent() {
                sleep(self.routes.silence_max / 4).await;
            }
        };
        tokio::select! {
            response = self.routes.peers.call(to, method, body, timeout) => response,
            () = falls_silent => Err(CallError::NoResponse { node: to, reason: reason() }),
        }
    }

    /// Returns the time that this node adds to its timeouts, because it is [short of CPU](crate::cpu_delay).
    pub(crate) fn grace(&self) -> Duration {
        self.routes.links.lock().grace()
    }

    /// Returns the time since the last message from a node, or the longest possible time if there was none.
    pub(crate) fn silence_of(&self, node: NodeId) -> Duration {
        self.routes.peers.since_last_message(node).unwrap_or(Duration::MAX)
    }

    pub(crate) fn search(&self, group: GroupId, timeout: Duration) -> LeaderSearch<'_> {
        let deadline = Instant::now() + timeout;
        LeaderSearch {
            router: self,
            group,
            deadline,
            candidates: VecDeque::new(),
            leader_hint: None,
            pause: Duration::ZERO,
            no_quorum: None,
        }
    }

    /// Calls `call` for one node after another, the most likely leader first, until one responds. Returns `None` if none
    /// does in time. `call` must return `None` only if the node certainly did nothing, because it is not the leader or
    /// is unreachable.
    pub(crate) async fn call_leader<T, F: Future<Output = Option<T>>>(
        &self,
        group: GroupId,
        timeout: Duration,
        call: impl Fn(NodeId) -> F,
    ) -> Option<T> {
        let mut search = self.search(group, timeout);
        while let Some(node) = search.next().await {
            if let Some(response) = call(node).await {
                search.found(node);
                return Some(response);
            }
        }
        None
    }

    /// Proposes a command on its group's leader and returns the result.
    pub(crate) async fn propose(
        &self,
        group: GroupId,
        command: Bytes,
        sending: SendOptions,
    ) -> Result<Bytes, ProposeError> {
        self.propose_in(group, self.generation(group), command, sending, None).await
    }

    fn generation(&self, group: GroupId) -> Generation {
        partition_of(group).map_or(Generation::FIRST, &self.routes.generation)
    }

    /// Proposes a command that only the leader of `generation` may accept.
    pub(crate) async fn propose_in(
        &self,
        group: GroupId,
        generation: Generation,
        command: Bytes,
        sending: SendOptions,
        outbox: Option<&Outbox>,
    ) -> Result<Bytes, ProposeError> {
        let mut search = self.search(group, sending.timeout);
        let mut last = ProposeError::NotLeader { leader: None };
        // After an unknown outcome, a later rejection does not prove that nothing was written.
        let mut unknown = None;

        while let Some(node) = search.next().await {
            if self.generation(group) > generation {
                last = ProposeError::Stopped { reason: format!("{group} was restarted meanwhile") };
                break;
            }

            let linger = sending.linger;
            let timeout = search.remaining();
            let proposal = Propose { group, generation, linger, timeout, command: command.clone() };
            match self.propose_at(node, proposal, outbox).await {
                Ok(response) => {
                    search.found(node);
                    return Ok(response);
                }
                Err(error @ ProposeError::NotLeader { leader }) => {
                    search.not_leader(node, leader);
                    last = error;
                }
                Err(error @ ProposeError::Stopped { .. }) if node != self.own => last = error,
                Err(error @ ProposeError::OutcomeUnknown { .. }) if sending.repeat == OnUnknownOutcome::Retry => {
                    unknown = Some(error);
                }
                Err(ProposeError::DiskFull { reason }) => {
                    let reason = format!("node {node} leads {group}: {reason}");
                    return Err(unknown.unwrap_or(ProposeError::DiskFull { reason }));
                }
                Err(error) => return Err(unknown.unwrap_or(error)),
            }
        }

        Err(match (search.no_quorum, unknown) {
            (Some(lost), Some(_)) => ProposeError::OutcomeUnknown { reason: lost.to_string() },
            (Some(lost), None) => ProposeError::NoQuorum(lost),
            (None, unknown) => unknown.unwrap_or(last),
        })
    }

    async fn propose_at(
        &self,
        node: NodeId,
        proposal: Propose,
        outbox: Option<&Outbox>,
    ) -> Result<Bytes, ProposeError> {
        let Propose { group, generation, linger, timeout, .. } = proposal;
        if node == self.own {
            let Some(group) = self.groups.get(group) else { return Err(ProposeError::NotLeader { leader: None }) };
            return self.propose_here(&group, generation, proposal.command, linger, timeout).await;
        }

        let bytes = proposal.command.len();
        let permit = self.forwarding.try_acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX));
        let _permit = permit.map_err(|_| {
            self.metrics.proposals_rejected.inc();
            ProposeError::ForwardLimit { max: FORWARD_BYTES_MAX }
        })?;
        self.metrics.proposals_forwarded.inc();

        let call = async {
            match outbox {
                Some(outbox) => outbox.send(node, proposal.encode(), timeout + CALL_MARGIN).await,
                None => self.call(node, method::PROPOSE, proposal.encode(), timeout + CALL_MARGIN).await,
            }
        };

        match self.unless_excluded(node, group, call).await {
            Ok(response) => group_messages::decode_proposed(&response).unwrap_or_else(|error| {
                Err(ProposeError::OutcomeUnknown {
                    reason: format!("cannot decode the response of node {node}: {error}"),
                })
            }),
            Err(error @ CallError::NoResponse { .. }) => {
                Err(ProposeError::OutcomeUnknown { reason: error.to_string() })
            }
            // The command was certainly not executed, so the next candidate is tried.
            Err(CallError::Unreachable { .. } | CallError::Rejected { .. }) => {
                Err(ProposeError::NotLeader { leader: None })
            }
        }
    }
}
