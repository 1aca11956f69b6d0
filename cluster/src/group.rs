//! One Raft group on this node: its Raft log, state machine, openraft core and proposer.
//!
//! If this node is the only member, it is the leader by the time the group is open. A group with other members opens
//! immediately; it follows the current leader, or holds an election when `election_gate` allows it. A fresh replica
//! waits for a leader to add it.

mod backlog;
mod closing;
mod error;
mod hashing;
mod heartbeat;
mod leader_transfer;
mod log_trimming;
mod membership;
mod opening;
mod replay;
mod report;
mod restart;
mod rollback;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::Fatal;
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;
use pharos_model::{Clock, NodeId, Opaque};
use pharos_rpc::peers::Peers;
use pharos_wal::entry::{GroupId, LogId, META_GROUP};
use pharos_wal::{GroupLog, Log};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;

use crate::disk_speed::SharedDiskHealth;
use crate::generation::Generation;
use crate::links::SharedLinks;
use crate::metrics::RaftMetrics;
use crate::proposer::{ProposeError, Proposer, ProposerOptions};
use crate::raft::{
    AppliedState, AwaitedNodes, CommitNotices, IncomingSnapshot, LeaderSwitches, LogId as RaftLogId, Peek, Raft,
    RaftTimes, SendWindows, SnapshotReceivers, StateMachineDriver, TypeConfig, Vote, handle_vote, send_notice,
};
use crate::rollback_guard::RollbackGuard;
use crate::state_machine::{CheckpointError, StateMachine};

pub use backlog::Backlog;
use backlog::BacklogTracker;
pub(crate) use closing::{drop_log, stop};
pub use error::GroupError;
pub use leader_transfer::LeaderTransferError;
pub use membership::{ConfigPosition, MembershipChange, MembershipError, RemovedVoters};
pub use report::{GroupReport, LeaderCost};
pub(crate) use restart::StoppedReplica;
pub use status::GroupStatus;
pub(crate) use status::StatusWatch;

/// A callback that returns a group's placement, preferred leader first. It is the fallback when the local replica does
/// not know the leader.
pub type Replicas = Arc<dyn Fn(GroupId) -> Vec<NodeId> + Send + Sync>;

/// A state machine restored from disk.
pub struct RestoredStateMachine {
    pub machine: Arc<dyn StateMachine>,
    /// The Raft state stored with the last checkpoint. `None` if there is no checkpoint and the state machine is empty.
    pub raft_state: Option<Bytes>,
}

impl std::fmt::Debug for RestoredStateMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RestoredStateMachine").field("raft_state", &self.raft_state).finish_non_exhaustive()
    }
}

/// How a group without a Raft log is initialized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// As a group with this node as its only member. This is safe only if no other node can have a replica.
    Bootstrap,
    /// As an empty replica that waits for the group's leader.
    Join,
}

/// Resources shared by all groups of a node.
#[derive(Clone)]
pub(crate) struct GroupContext {
    pub log: Arc<Log>,
    /// Returns whether no other node can have a replica of the group. It does not consult the group's Raft log, which
    /// may have lost its membership entries.
    pub is_sole: Arc<dyn Fn(GroupId) -> bool + Send + Sync>,
    pub placement: Replicas,
    pub node_id: NodeId,
    pub peers: Arc<dyn Peers>,
    pub times: RaftTimes,
    /// Limits the number of Raft snapshots that are sent concurrently.
    pub snapshots: Arc<Semaphore>,
    /// Limits the appends that are in flight to each node.
    pub windows: Arc<SendWindows>,
    pub disk: SharedDiskHealth,
    pub links: SharedLinks,
    pub proposer: ProposerOptions,
    pub leader_wait_max: Duration,
    pub metrics: RaftMetrics,
    pub clock: Arc<dyn Clock>,
    /// Limits concurrent replays. Each uses one CPU core, so more of them would only use more memory.
    pub replays: Arc<Semaphore>,
}

/// A running group.
pub struct Group {
    id: GroupId,
    node_id: NodeId,
    peers: Arc<dyn Peers>,
    raft: Opaque<Raft>,
    machine: Arc<StateMachineDriver>,
    log: GroupLog,
    proposer: Proposer,
    worker: Mutex<Option<JoinHandle<()>>>,
    status_changes: watch::Receiver<()>,
    /// `None` once the replica has caught up after it was opened, or if it was the only member then.
    rollback_guard: Mutex<Option<RollbackGuard>>,
    placement: Replicas,
    /// Serializes membership changes and leadership transfers.
    changing: tokio::sync::Mutex<()>,
    /// Number of Raft snapshots that are being installed.
    installing: AtomicUsize,
    /// The members that are receiving a Raft snapshot from this node.
    pub(crate) copies: SnapshotReceivers,
    /// The index up to which the Raft core has been told to purge its log.
    purging: watch::Sender<Option<u64>>,
    clock: Arc<dyn Clock>,
    leader_contact: Mutex<Option<LeaderContact>>,
    times: RaftTimes,
    /// The random time for which this replica waits for a shared heartbeat after the lease.
    election_timeout: Duration,
    allows_elections: watch::Sender<bool>,
    _election_timer: AbortOnDropHandle<()>,
    /// Whether shared heartbeats replace those of the Raft core.
    is_resting: AtomicBool,
    /// Whether this replica sends no heartbeats at all, because its WAL cannot be written.
    is_silent: AtomicBool,
    /// Whether the Raft core has yet to respond to a probe.
    is_probing: Arc<AtomicBool>,
    leader_cost: Mutex<Option<LeaderCost>>,
    switches: Arc<LeaderSwitches>,
    notices: Arc<CommitNotices>,
    pub(crate) awaited: Arc<AwaitedNodes>,
    links: SharedLinks,
    /// The progress of the other members while this node is the leader.
    backlogs: Mutex<BTreeMap<NodeId, BacklogTracker>>,
    metrics: RaftMetrics,
}

/// The last append or heartbeat from a leader.
#[derive(Clone, Copy, Debug)]
struct LeaderContact {
    /// The monotonic time of its arrival.
    at: Duration,
    /// The leader's commit index.
    committed: Option<u64>,
    /// Whether it was a shared heartbeat, which the Raft core has not seen.
    is_shared: bool,
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Group {
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Tells the other members that a read index is committed, so that a read on them does not wait for a heartbeat.
    pub(crate) fn announce_read_index(&self, index: u64) {
        for (to, notice) in self.notices.release(index) {
            tokio::spawn(send_notice(Arc::clone(&self.peers), self.id, to, notice));
        }
    }

    pub fn proposer(&self) -> &Proposer {
        &self.proposer
    }

    /// Returns this replica's current term, whether or not it is the leader.
    pub fn term(&self) -> u64 {
        self.raft.metrics().peek(|metrics| metrics.current_term)
    }

    /// Returns the openraft handle, for serving requests from other members.
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Starts to receive a Raft snapshot alongside the current state.
    pub(crate) async fn begin_snapshot_import(&self, state: AppliedState) -> Result<IncomingSnapshot, CheckpointError> {
        let machine = Arc::clone(&self.machine);
        let begun = pharos_blocking::spawn(move || machine.begin_snapshot_import(state)).await;
        begun.map_err(|panicked| CheckpointError::Store(panicked.into()))?
    }

    /// Marks the group as installing a snapshot until the guard is dropped.
    pub(crate) fn begin_install(&self) -> Installing<'_> {
        self.installing.fetch_add(1, Ordering::SeqCst);
        Installing(self)
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.installing.load(Ordering::SeqCst) > 0
    }

    /// Stops or resumes the leader's heartbeats.
    pub(crate) fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, Ordering::Relaxed);
    }

    /// Makes this replica give up its leadership without the help of its disk: it falls silent, so that the others hold
    /// an election, and no longer claims to lead. Returns whether this changes anything.
    pub(crate) fn set_yielding(&self, yields: bool) -> bool {
        self.switches.yielding.swap(yields, Ordering::Relaxed) != yields
    }

    pub(crate) fn is_yielding(&self) -> bool {
        self.switches.yielding.load(Ordering::Relaxed)
    }

    /// Sets the nodes that may not lead this group because of their network; see [`crate::links`].
    pub(crate) fn set_excluded(&self, nodes: BTreeSet<NodeId>) {
        *self.switches.excluded.lock() = nodes;
    }

    pub(crate) fn excluded(&self) -> BTreeSet<NodeId> {
        self.switches.excluded.lock().clone()
    }

    pub(crate) fn excludes(&self, node: NodeId) -> bool {
        self.switches.excludes(node)
    }

    /// Enables or disables automatic elections. They stay disabled while the replica may not campaign.
    pub(crate) fn set_elections(&self, elects: bool) {
        let allows = elects && self.may_campaign();
        self.allows_elections.send_if_modified(|allowed| std::mem::replace(allowed, allows) != allows);
    }

    pub(crate) async fn vote(
        &self,
        request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, Fatal<TypeConfig>> {
        handle_vote(&self.raft, request, self.times).await
    }

    /// Returns whether this replica was dropped and recreated, and has not yet caught up to a configuration newer than
    /// the drop. It may have been a voter in the older configurations and has forgotten which entries it acknowledged,
    /// so it neither votes nor campaigns.
    pub(crate) fn is_vote_suspended(&self) -> bool {
        is_vote_suspended(&self.log, &self.raft)
    }

    /// Returns the log index of the configuration in effect, which is the newest in the Raft log whether or not it is
    /// committed.
    pub(crate) fn config(&self) -> u64 {
        config(&self.raft)
    }

    /// Returns whether this replica has a newer vote than one for `node` in `term`.
    pub(crate) fn has_newer_vote(&self, node: NodeId, term: u64) -> bool {
        self.log.hard_state().vote.is_some_and(|own| (own.term, own.node) > (term, node))
    }

    /// Records that an append has arrived, unless its sender has been deposed.
    pub(crate) fn record_leader_contact(&self, vote: &Vote, committed: Option<RaftLogId>) {
        if !self.has_newer_vote(vote.leader_id.node_id, vote.leader_id.term) {
            let committed = committed.map(|id| id.index);
            *self.leader_contact.lock() =
                Some(LeaderContact { at: self.clock.monotonic(), committed, is_shared: false });
        }
    }

    /// Returns whether a leader has committed entries that this replica does not have.
    pub(crate) fn lacks_committed_entries(&self) -> bool {
        let committed = self.leader_contact.lock().and_then(|contact| contact.committed);
        self.last().map(|last| last.index) < committed
    }

    /// Returns the time since the last message from a leader, or `None` if there has been none since the group was
    /// opened.
    pub(crate) fn since_leader_contact(&self) -> Option<Duration> {
        let led_at = (*self.leader_contact.lock())?.at;
        Some(self.clock.monotonic().saturating_sub(led_at))
    }

    /// Proposes a command if this node is the leader in `generation`. Otherwise fails immediately instead of queueing
    /// it.
    pub(crate) async fn propose_if_leader(
        &self,
        generation: Generation,
        command: Bytes,
        linger: Duration,
        timeout: Duration,
    ) -> Result<Bytes, ProposeError> {
        let status = self.status();
        if self.is_ended() {
            return Err(ProposeError::Stopped { reason: "Raft has stopped on this replica".to_owned() });
        }
        if !status.is_leader {
            return Err(ProposeError::NotLeader { leader: status.leader });
        }
        if self.id != META_GROUP && Generation::of_term(status.term) != generation {
            return Err(ProposeError::NotLeader { leader: None });
        }
        self.proposer.propose_within(command, linger, timeout).await
    }
}

/// A guard that marks a group as installing a Raft snapshot until it is dropped; see [`Group::begin_install`].
pub(crate) struct Installing<'a>(&'a Group);

impl Drop for Installing<'_> {
    fn drop(&mut self) {
        self.0.installing.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Returns the log index of the Raft configuration in effect; see [`Group::config`].
fn config(raft: &Raft) -> u64 {
    raft.server_metrics().peek(|metrics| metrics.membership_config.log_id().map_or(0, |id| id.index))
}

/// Returns whether a recreated replica may not vote yet; see [`Group::is_vote_suspended`].
fn is_vote_suspended(log: &GroupLog, raft: &Raft) -> bool {
    log.hard_state().dropped.is_some_and(|dropped| config(raft) <= dropped)
}

/// Returns whether a leader at `applied` has applied everything that was acknowledged before its leadership. The
/// leader's first own entry follows all of that.
///
/// A term alone does not identify a leader. Openraft lets a node with a higher id become leader in the same term, and
/// the entries of its predecessor do not count as its own.
fn has_applied_own_entry(applied: Option<LogId>, leader: LeaderTerm) -> bool {
    applied.is_some_and(|applied| (applied.term, applied.node) >= (leader.term, leader.node))
}

/// Identifies a leadership by its term and node.
#[derive(Clone, Copy, Debug)]
struct LeaderTerm {
    term: u64,
    node: NodeId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_of_another_leader_in_the_same_term_does_not_count_as_own() {
        let id = |term, node, index| Some(LogId { term, node, index });
        let leader = LeaderTerm { term: 2, node: NodeId(7) };
        assert!(!has_applied_own_entry(None, leader));
        assert!(!has_applied_own_entry(id(1, NodeId(7), 9), leader));
        assert!(!has_applied_own_entry(id(2, NodeId(6), 9), leader), "node 6 led in term 2 before");
        assert!(has_applied_own_entry(id(2, NodeId(7), 10), leader));
    }
}
