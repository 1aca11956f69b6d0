//! Sends the appends of one group to one member, over a link of any speed.
//!
//! Large appends first find out which of their entries the member lacks, and then wait for the node's [`SendWindow`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::{EntryPayload, LogIdOptionExt};
use parking_lot::Mutex;
use pharos_model::NodeId;
use pharos_rpc::peers::Peers;
use pharos_wal::entry::{GroupId, META_GROUP};
use prometheus::IntCounter;
use tokio::sync::watch;
use tokio::time::Instant;

use super::send_window::SendWindow;
use super::{AppendResponse, CommitNotices, LogId, RaftEntry, TypeConfig, wire};
use crate::method;

type Request = AppendEntriesRequest<TypeConfig>;
type Unreachable = openraft::errors::Unreachable<TypeConfig>;
type Outcome = Result<AppendResponse, Unreachable>;

/// Timeout of an append with entries. The transport detects a dead connection much sooner.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of an append without entries. Openraft sends the next heartbeat only after the last has ended.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(3);
/// A commit notice may be held for this fraction of the heartbeat interval after the start of an append.
const HOLD_WITHIN_DIVISOR: u32 = 5;

/// Switches that move the leadership away from a node with a sick disk or network.
#[derive(Debug, Default)]
pub(crate) struct LeaderSwitches {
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
pub(super) struct Link {
    pub group: GroupId,
    pub to: NodeId,
    pub peers: Arc<dyn Peers>,
    pub window: SendWindow,
    pub switches: Arc<LeaderSwitches>,
    pub heartbeat: Duration,
    pub notices: Arc<CommitNotices>,
    pub notices_held: IntCounter,
    /// The index up to which the Raft log is being purged.
    pub purging: watch::Receiver<Option<u64>>,
}

/// Sends appends to one member, one at a time.
pub(super) struct Appender {
    link: Link,
    /// The entry after which the member is known to lack everything.
    member_ends_at: Option<LogId>,
    /// Set if the last call was a successful append whose commit notice may be held.
    delivered: Option<Delivered>,
}

/// What a member knows after an append of commands.
#[derive(Clone, Copy)]
struct Delivered {
    last: LogId,
    committed: Option<u64>,
    hold_until: Instant,
}

impl Appender {
    pub(super) fn new(link: Link) -> Self {
        Self { link, member_ends_at: None, delivered: None }
    }

    pub(super) async fn append(&mut self, request: Request) -> Result<AppendResult<TypeConfig>, Unreachable> {
        let prev = request.prev_log_id;
        let last = request.last_log_id();
        Ok(match self.send_or_hold(request).await? {
            AppendResponse::Success => Ok(last),
            AppendResponse::PartialSuccess(upto) => Ok(upto.clamp(prev, last)),
            AppendResponse::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
            AppendResponse::Conflict => {
                let log_id = prev.ok_or_else(|| Unreachable::from_string("the member has lost entries meanwhile"))?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
        })
    }

    async fn send_or_hold(&mut self, request: Request) -> Outcome {
        if self.link.switches.yielding.load(Ordering::Relaxed) {
            return Err(Unreachable::from_string("this node is giving up its leadership"));
        }

        let Some(request) = self.hold_if_notice(request) else { return Ok(AppendResponse::Success) };
        if self.delivered.take().is_some() {
            self.link.notices.supersede(self.link.to);
        }

        let Some(last) = request.entries.last().map(|entry| entry.log_id) else {
            return self.link.call(request, HEARTBEAT_TIMEOUT).await;
        };

        // Openraft purges no entry that it is still sending, so a member that never catches up would fill this disk.
        // After an error, it purges them and sends a snapshot.
        let first = request.prev_log_id.next_index();
        let mut purging = self.link.purging.clone();
        tokio::select! {
            biased;
            _ = purging.wait_for(|upto| *upto >= Some(first)) => Err(Unreachable::from_string("the entries are being purged")),
            outcome = self.send_entries(request, last) => outcome,
        }
    }

    async fn send_entries(&mut self, request: Request, last: LogId) -> Outcome {
        let delivered = self.link.may_apply_late(&request).then(|| Delivered {
            last,
            committed: request.leader_commit.map(|committed| committed.index.min(last.index)),
            hold_until: Instant::now() + self.link.heartbeat / HOLD_WITHIN_DIVISOR,
        });
        let continues = self.member_ends_at.take().is_some_and(|end| request.prev_log_id == Some(end));
        let is_small = self.link.window.is_small(payload_bytes(&request.entries));

        let response = if is_small {
            self.link.call(request, APPEND_TIMEOUT).await?
        } else {
            Box::pin(self.link.send_large(request, continues)).await?
        };

        if response == AppendResponse::Success {
            // A small append may have repeated entries in the middle of the member's Raft log.
            self.member_ends_at = (continues || !is_small).then_some(last);
            self.delivered = delivered;
        }
        Ok(response)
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
}

impl Link {
    /// Returns whether the entries can wait to be applied. Nodes act on metadata and memberships without reading first.
    fn may_apply_late(&self, request: &Request) -> bool {
        self.group != META_GROUP && request.entries.iter().all(|it| matches!(it.payload, EntryPayload::Normal(_)))
    }

    /// Sends those entries of `request` that the member lacks. `continues` means that it is known to lack them all.
    async fn send_large(&self, mut request: Request, continues: bool) -> Outcome {
        if !continues && let Some(response) = self.skip_present_entries(&mut request).await? {
            return Ok(response);
        }
        let _share = self.window.reserve(payload_bytes(&request.entries)).await;
        self.call(request, APPEND_TIMEOUT).await
    }

    /// Removes from `request` the entries that the member already has, except for a small rest. Returns the response if
    /// nothing needs to be sent. Openraft searches for the end of a member's Raft log by sending entries, most of which
    /// the member already has.
    async fn skip_present_entries(&self, request: &mut Request) -> Result<Option<AppendResponse>, Unreachable> {
        // The member has the first `present` entries, and does not have all of the first `absent`.
        let mut present = 0;
        let mut absent = request.entries.len();
        match self.probe(request, absent).await? {
            AppendResponse::Conflict => {}
            AppendResponse::Success => return Ok(Some(AppendResponse::PartialSuccess(id_after(request, absent)))),
            other => return Ok(Some(other)),
        }
        match self.probe(request, present).await? {
            AppendResponse::Success => {}
            other => return Ok(Some(other)),
        }

        while !self.window.is_small(payload_bytes(&request.entries[present..absent - 1])) {
            let middle = present.midpoint(absent);
            match self.probe(request, middle).await? {
                AppendResponse::Success => present = middle,
                AppendResponse::Conflict => absent = middle,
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
        match response.map_err(|_| Unreachable::from_string("cannot decode the response to an append"))? {
            // A member that misses heartbeats may campaign in vain. If it has really seen a newer leader, so have others.
            AppendResponse::HigherVote(_) if self.switches.excludes(self.to) => {
                Err(Unreachable::from_string("a member with a slow or lossy network has a newer term"))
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
fn id_after(request: &Request, count: usize) -> Option<LogId> {
    request.entries[..count].last().map(|entry| entry.log_id).or(request.prev_log_id)
}

fn payload_bytes(entries: &[RaftEntry]) -> usize {
    let bytes = |entry: &RaftEntry| match &entry.payload {
        EntryPayload::Normal(commands) => commands.0.iter().map(|command| command.len()).sum(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0_usize,
    };
    entries.iter().map(bytes).sum()
}
