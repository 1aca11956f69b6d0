//! Routes proposals and other leader-only requests to a group's leader, on whichever node it is.
//!
//! No source knows the leader for certain. The router tries the local replica's view, then the last hint from another
//! node, then the placement, until it reaches the leader or the caller's timeout expires.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::NodeId;
use pharos_rpc::peers::{CallError, Method, Peers};
use pharos_wal::entry::GroupId;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::group_messages::{self, Propose};
use crate::groups::Groups;
use crate::method;
use crate::metrics::RaftMetrics;
use crate::proposer::ProposeError;

/// A callback that returns a group's placement, preferred leader first. It is the fallback when the local replica does
/// not know the leader.
pub type Replicas = Arc<dyn Fn(GroupId) -> Vec<NodeId> + Send + Sync>;

/// Maximum backoff before all candidates are retried after none of them was the leader.
const PAUSE_MAX: Duration = Duration::from_millis(200);
const PAUSE_MIN: Duration = Duration::from_millis(5);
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
    pub replicas: Replicas,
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
}

impl LeaderSearch<'_> {
    /// Returns the next node to try, or `None` when the deadline is reached.
    pub(crate) async fn next(&mut self) -> Option<NodeId> {
        if self.leader_hint.is_some() {
            self.candidates.clear();
        }
        while self.candidates.is_empty() {
            if self.pause > Duration::ZERO {
                self.router.cache_leader(self.group, self.leader_hint.take());
                if Instant::now() + self.pause >= self.deadline {
                    return None;
                }
                sleep(self.pause).await;
            }
            self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            self.candidates = self.router.candidates(self.group).into();
        }
        self.candidates.pop_front()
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
        f.debug_struct("Router").field("own", &self.own).finish_non_exhaustive()
    }
}

impl LeaderRouter {
    pub(crate) fn new(own: NodeId, groups: Arc<Groups>, routes: Routes, metrics: RaftMetrics) -> Self {
        let forwarding = Semaphore::new(FORWARD_BYTES_MAX);
        Self { own, groups, metrics, routes, hints: Mutex::default(), forwarding }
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
            answer = self.routes.peers.call(to, method, body, timeout) => answer,
            () = falls_silent => Err(CallError::NoAnswer { node: to, reason: reason() }),
        }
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
        }
    }

    /// Calls `ask` for one node after another, the most likely leader first, until one responds. Returns `None` if none
    /// does in time. `ask` must return `None` only if the node certainly did nothing, because it is not the leader or
    /// is unreachable.
    pub(crate) async fn call_leader<T, F: Future<Output = Option<T>>>(
        &self,
        group: GroupId,
        timeout: Duration,
        ask: impl Fn(NodeId) -> F,
    ) -> Option<T> {
        let mut search = self.search(group, timeout);
        while let Some(node) = search.next().await {
            if let Some(answer) = ask(node).await {
                search.found(node);
                return Some(answer);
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
        let mut search = self.search(group, sending.timeout);
        let mut last = ProposeError::NotLeader { leader: None };
        // After an unknown outcome, a later rejection does not prove that nothing was written.
        let mut unknown = None;
        while let Some(node) = search.next().await {
            let sending = SendOptions { timeout: search.remaining(), ..sending };
            match self.propose_at(node, group, &command, sending).await {
                Ok(answer) => {
                    search.found(node);
                    return Ok(answer);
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
        Err(unknown.unwrap_or(last))
    }

    async fn propose_at(
        &self,
        node: NodeId,
        group: GroupId,
        command: &Bytes,
        sending: SendOptions,
    ) -> Result<Bytes, ProposeError> {
        let SendOptions { linger, timeout, .. } = sending;
        if node == self.own {
            let Some(group) = self.groups.get(group) else { return Err(ProposeError::NotLeader { leader: None }) };
            return group.propose_if_leader(command.clone(), linger, timeout).await;
        }
        let bytes = command.len();
        let permit = self.forwarding.try_acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX));
        let _permit = permit.map_err(|_| {
            self.metrics.proposals_rejected.inc();
            ProposeError::ForwardLimit { max: FORWARD_BYTES_MAX }
        })?;
        self.metrics.proposals_forwarded.inc();
        let request = Propose { group, linger, timeout, command: command.clone() };
        match self.call(node, method::PROPOSE, request.encode(), timeout + CALL_MARGIN).await {
            Ok(answer) => group_messages::decode_proposed(&answer).unwrap_or_else(|error| {
                Err(ProposeError::OutcomeUnknown {
                    reason: format!("cannot decode the response of node {node}: {error}"),
                })
            }),
            Err(error @ CallError::NoAnswer { .. }) => Err(ProposeError::OutcomeUnknown { reason: error.to_string() }),
            // The command was certainly not executed, so the next candidate is tried.
            Err(CallError::Unreachable { .. } | CallError::Rejected { .. }) => {
                Err(ProposeError::NotLeader { leader: None })
            }
        }
    }
}
