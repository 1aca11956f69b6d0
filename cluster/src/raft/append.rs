//! Sends the appends of one group to one member, over a link of any speed.
//!
//! Openraft abandons an append after one heartbeat interval and then requests it again. An append therefore stays in
//! flight here, and the next attempt waits for it instead of sending it twice. Heartbeats are sent in the meantime.
//! Large appends first find out which of their entries the member lacks, and then wait for the node's [`SendWindow`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use openraft::error::Unreachable;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::{AnyError, Entry, EntryPayload, LogId, Vote};
use parking_lot::Mutex;
use pharos_model::NodeId;
use pharos_rpc::peers::Peers;
use pharos_wal::entry::{GroupId, META_GROUP};
use prometheus::IntCounter;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::send_window::SendWindow;
use super::{CommitNotices, TypeConfig, wire};
use crate::method;

type Request = AppendEntriesRequest<TypeConfig>;
type Response = AppendEntriesResponse<NodeId>;
type Outcome = Result<Response, Unreachable>;

/// Timeout of an append with entries. The transport detects a dead connection much sooner.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of a heartbeat. It bounds how many are in flight, because one is sent per heartbeat interval.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(3);
/// A commit notice may be held for this fraction of the heartbeat interval after the start of an append. Openraft counts
/// a held notice as a heartbeat, so the gap between two messages to a member grows by as much.
const HOLD_WITHIN_DIVISOR: u32 = 5;

/// Switches that move the leadership away from a node with a sick disk or network.
#[derive(Debug, Default)]
pub(crate) struct LeaderSwitches {
    /// No heartbeats are sent while an append or a snapshot is in flight.
    pub without_heartbeats: AtomicBool,
    /// No appends are sent at all.
    pub yielding: AtomicBool,
    /// The nodes that may not lead; see [`crate::links`].
    pub excluded: Mutex<BTreeSet<NodeId>>,
}

impl LeaderSwitches {
    pub(crate) fn excludes(&self, node: NodeId) -> bool {
        self.excluded.lock().contains(&node)
    }
}

/// The route from a group's leader to one member.
#[derive(Clone)]
pub(super) struct Link {
    pub group: GroupId,
    pub to: NodeId,
    pub peers: Arc<dyn Peers>,
    pub window: SendWindow,
    pub switches: Arc<LeaderSwitches>,
    pub heartbeat: Duration,
    pub notices: Arc<CommitNotices>,
    pub notices_held: IntCounter,
}

/// The appends that are in flight to one member. Dropping it cancels them.
pub(super) struct Appender {
    link: Link,
    delivery: Option<Delivery>,
    /// The heartbeats in flight, each with its number.
    heartbeats: FuturesUnordered<BoxFuture<'static, (u64, Outcome)>>,
    heartbeats_sent: u64,
    /// The entry after which the member is known to lack everything.
    member_ends_at: Option<LogId<NodeId>>,
    /// Set if the last call was a successful append whose commit notice may be held.
    delivered: Option<Delivered>,
}

/// What a member knows after an append of commands.
#[derive(Clone, Copy)]
struct Delivered {
    last: LogId<NodeId>,
    committed: Option<u64>,
    hold_until: Instant,
}

/// An append with entries that is in flight.
struct Delivery {
    prev: Option<LogId<NodeId>>,
    last: LogId<NodeId>,
    /// The number of snapshots that the group had sent. After another one, a conflict may no longer be true.
    snapshots_sent: u64,
    /// Whether a success proves that the member's Raft log ends at `last`.
    finds_end: bool,
    outcome: BoxFuture<'static, Outcome>,
}

impl Appender {
    pub(super) fn new(link: Link) -> Self {
        let heartbeats = FuturesUnordered::new();
        Self { link, delivery: None, heartbeats, heartbeats_sent: 0, member_ends_at: None, delivered: None }
    }

    /// Sends an append, or waits for the one that an earlier call has started. Cancel-safe.
    pub(super) async fn append(&mut self, request: Request, snapshots_sent: u64) -> Outcome {
        if self.link.switches.yielding.load(Ordering::Relaxed) {
            *self = Self::new(self.link.clone());
            return Err(unreachable("this node is giving up its leadership"));
        }

        let Some(request) = self.hold_if_notice(request) else { return Ok(Response::Success) };
        self.delivered = None;
        self.link.notices.supersede(self.link.to);
        let Some(last) = request.entries.last().map(|entry| entry.log_id) else { return self.heartbeat(request).await };

        if let Some(Delivery { prev, last: sent, snapshots_sent: snapshots_then, .. }) = self.delivery {
            self.keep_alive(request.vote, request.leader_commit);
            let outcome = self.finish_delivery().await;
            if prev == request.prev_log_id && sent <= last && snapshots_then == snapshots_sent {
                return match outcome {
                    Ok(Response::Success) => Ok(Response::PartialSuccess(Some(sent))),
                    other => other,
                };
            }
        }

        let delivered = self.link.may_apply_late(&request).then(|| Delivered {
            last,
            committed: request.leader_commit.map(|committed| committed.index.min(last.index)),
            hold_until: Instant::now() + self.link.heartbeat / HOLD_WITHIN_DIVISOR,
        });
        self.delivery = Some(self.begin_delivery(request, last, snapshots_sent));
        let outcome = self.finish_delivery().await;
        self.delivered = delivered.filter(|_| matches!(outcome, Ok(Response::Success)));
        outcome
    }

    /// Holds an empty append that closely follows a successful one, because the member has just confirmed all that its
    /// response would. Returns the append if it has to be sent.
    fn hold_if_notice(&self, request: Request) -> Option<Request> {
        let follows = |it: &Delivered| request.prev_log_id == Some(it.last) && Instant::now() < it.hold_until;
        let Some(delivered) = self.delivered.filter(|it| request.entries.is_empty() && follows(it)) else {
            return Some(request);
        };
        let needed = self.link.notices.hold(self.link.to, request, delivered.committed);
        self.link.notices_held.inc_by(needed.is_none().into());
        needed
    }

    /// Sends a heartbeat at every `interval`. Openraft sends none while a snapshot is waiting or in flight.
    pub(super) async fn keep_alive_forever(
        &mut self,
        vote: Vote<NodeId>,
        committed: Option<LogId<NodeId>>,
        interval: Duration,
    ) -> std::convert::Infallible {
        loop {
            self.keep_alive(vote, committed);
            let drain = async {
                while self.heartbeats.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            let _ = tokio::time::timeout(interval, drain).await;
        }
    }

    fn begin_delivery(&self, request: Request, last: LogId<NodeId>, snapshots_sent: u64) -> Delivery {
        let link = self.link.clone();
        let prev = request.prev_log_id;
        let continues = prev.is_some() && prev == self.member_ends_at;
        let is_small = link.window.is_small(payload_bytes(&request.entries));
        let outcome = if is_small {
            async move { link.call(request, APPEND_TIMEOUT).await }.boxed()
        } else {
            // A task releases its share of the window even if openraft never asks for this append again.
            let task = AbortOnDropHandle::new(tokio::spawn(link.send_large(request, continues)));
            task.map(|joined| joined.unwrap_or_else(|error| Err(Unreachable::new(&error)))).boxed()
        };
        Delivery { prev, last, snapshots_sent, finds_end: continues || !is_small, outcome }
    }

    async fn finish_delivery(&mut self) -> Outcome {
        let delivery = self.delivery.as_mut().expect("the caller has checked that an append is in flight");
        let outcome = loop {
            tokio::select! {
                biased;
                outcome = &mut delivery.outcome => break outcome,
                Some((_, outcome)) = self.heartbeats.next() => if is_deposed(&outcome) { break outcome },
            }
        };
        self.member_ends_at = (delivery.finds_end && matches!(outcome, Ok(Response::Success))).then_some(delivery.last);
        self.delivery = None;
        outcome
    }

    async fn heartbeat(&mut self, request: Request) -> Outcome {
        let own = self.begin_heartbeat(request);
        loop {
            let (number, outcome) = self.heartbeats.next().await.expect("this call's heartbeat is in flight");
            if number == own || is_deposed(&outcome) {
                return outcome;
            }
        }
    }

    /// Starts a heartbeat that makes no claim about the member's Raft log.
    fn keep_alive(&mut self, vote: Vote<NodeId>, leader_commit: Option<LogId<NodeId>>) {
        let LeaderSwitches { without_heartbeats, yielding, .. } = &*self.link.switches;
        if !without_heartbeats.load(Ordering::Relaxed) && !yielding.load(Ordering::Relaxed) {
            self.begin_heartbeat(Request { vote, prev_log_id: None, entries: Vec::new(), leader_commit });
        }
    }

    fn begin_heartbeat(&mut self, request: Request) -> u64 {
        self.heartbeats_sent += 1;
        let link = self.link.clone();
        let number = self.heartbeats_sent;
        self.heartbeats.push(async move { (number, link.call(request, HEARTBEAT_TIMEOUT).await) }.boxed());
        number
    }
}

impl Link {
    /// Returns whether the entries can wait to be applied. Nodes act on metadata and memberships without reading first.
    fn may_apply_late(&self, request: &Request) -> bool {
        self.group != META_GROUP && request.entries.iter().all(|it| matches!(it.payload, EntryPayload::Normal(_)))
    }

    /// Sends those entries of `request` that the member lacks. `continues` means that it is known to lack them all.
    async fn send_large(self, mut request: Request, continues: bool) -> Outcome {
        if !continues && let Some(response) = self.skip_present_entries(&mut request).await? {
            return Ok(response);
        }
        let _share = self.window.reserve(payload_bytes(&request.entries)).await;
        self.call(request, APPEND_TIMEOUT).await
    }

    /// Removes from `request` the entries that the member already has, except for a small rest. Returns the response if
    /// nothing needs to be sent. Openraft searches for the end of a member's Raft log by sending entries, which would
    /// resend up to half of the log after every election.
    async fn skip_present_entries(&self, request: &mut Request) -> Result<Option<Response>, Unreachable> {
        // The member has the first `present` entries, and does not have all of the first `absent`.
        let mut present = 0;
        let mut absent = request.entries.len();
        match self.probe(request, absent).await? {
            Response::Conflict => {}
            Response::Success => return Ok(Some(Response::PartialSuccess(id_after(request, absent)))),
            other => return Ok(Some(other)),
        }
        match self.probe(request, present).await? {
            Response::Success => {}
            other => return Ok(Some(other)),
        }

        while !self.window.is_small(payload_bytes(&request.entries[present..absent - 1])) {
            let middle = present.midpoint(absent);
            match self.probe(request, middle).await? {
                Response::Success => present = middle,
                Response::Conflict => absent = middle,
                other => return Ok(Some(other)),
            }
        }

        request.prev_log_id = id_after(request, present);
        request.entries.drain(..present);
        Ok(None)
    }

    /// Asks whether the member has the first `count` entries of `request`, and with them all earlier ones.
    async fn probe(&self, request: &Request, count: usize) -> Outcome {
        let vote = request.vote;
        let leader_commit = request.leader_commit;
        let probe = Request { vote, prev_log_id: id_after(request, count), entries: Vec::new(), leader_commit };
        self.call(probe, APPEND_TIMEOUT).await
    }

    async fn call(&self, request: Request, timeout: Duration) -> Outcome {
        let body = wire::encode_append(self.group, request);
        let reply = self.peers.call(self.to, method::APPEND, body, timeout).await;
        let reply = reply.map_err(|error| Unreachable::new(&error))?;
        let response = wire::decode_append_response(&reply);
        match response.map_err(|_| unreachable("cannot decode the response to an append"))? {
            // A member that misses heartbeats may campaign in vain. If it has really seen a newer leader, so have others.
            Response::HigherVote(_) if self.switches.excludes(self.to) => {
                Err(unreachable("a member with a slow or lossy network has a newer term"))
            }
            response => Ok(response),
        }
    }
}

/// Sends a commit notice that was held. If it is lost, the next heartbeat repeats it.
pub(crate) async fn send_notice(peers: Arc<dyn Peers>, group: GroupId, to: NodeId, notice: Request) {
    drop(peers.call(to, method::APPEND, wire::encode_append(group, notice), HEARTBEAT_TIMEOUT).await);
}

/// Returns the id at which a Raft log ends after the first `count` entries of `request`.
fn id_after(request: &Request, count: usize) -> Option<LogId<NodeId>> {
    request.entries[..count].last().map(|entry| entry.log_id).or(request.prev_log_id)
}

fn payload_bytes(entries: &[Entry<TypeConfig>]) -> usize {
    let bytes = |entry: &Entry<TypeConfig>| match &entry.payload {
        EntryPayload::Normal(commands) => commands.0.iter().map(|command| command.len()).sum(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0_usize,
    };
    entries.iter().map(bytes).sum()
}

fn is_deposed(outcome: &Outcome) -> bool {
    matches!(outcome, Ok(Response::HigherVote(_)))
}

fn unreachable(reason: &str) -> Unreachable {
    Unreachable::new(&AnyError::error(reason))
}
