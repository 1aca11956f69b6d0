//! One Raft group on this node: its Raft log, state machine, openraft core and proposer.
//!
//! If this node is the only voter, it is the leader by the time the group is open. A group with other voters opens
//! immediately; it follows the current leader, or holds an election when `election_gate` allows it. A fresh replica
//! waits for a leader to add it.

mod backlog;
mod leader_transfer;
mod membership;
mod opening;
mod replay;
mod report;
mod restart;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::Raft;
use parking_lot::Mutex;
use pharos_model::{Clock, NodeId};
use pharos_rpc::peers::Peers;
use pharos_wal::entry::{GroupId, LogId, META_GROUP};
use pharos_wal::{GroupLog, Log, LogError};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

use crate::disk_speed::SharedDiskHealth;
use crate::generation::Generation;
use crate::metrics::RaftMetrics;
use crate::proposer::{ProposeError, Proposer, ProposerOptions};
use crate::raft::{
    AppliedState, Checkpoints, IncomingSnapshot, LeaderSwitches, RaftTimes, SendWindows, SnapshotReceivers,
    StateMachineDriver, TypeConfig, to_log_id,
};
use crate::state_machine::{CheckpointError, StateMachine};

pub use backlog::Backlog;
use backlog::BacklogTracker;
pub use leader_transfer::LeaderTransferError;
pub use membership::{ConfigPosition, MembershipChange, MembershipError, RemovedVoters};
pub use report::GroupReport;
pub(crate) use restart::StoppedReplica;
pub use status::GroupStatus;
pub(crate) use status::StatusWatch;

type RaftLogId = openraft::LogId<NodeId>;

/// Timeout for openraft to report a checkpoint or a purge, which takes one iteration of its main loop.
const CORE_ROUND_MAX: Duration = Duration::from_secs(10);

/// Raft log entries are not retained for a snapshot receiver that has been silent for this long.
const SNAPSHOT_RECEIVER_SILENCE_MAX: Duration = Duration::from_secs(60);

/// A state machine restored from disk.
pub struct RestoredStateMachine {
    pub machine: Arc<dyn StateMachine>,
    /// The Raft state stored with the last checkpoint. `None` if there is no checkpoint and the state machine is empty.
    pub raft_state: Option<Bytes>,
}

impl std::fmt::Debug for RestoredStateMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Restored").field("raft_state", &self.raft_state).finish_non_exhaustive()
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
    pub node_id: NodeId,
    pub peers: Arc<dyn Peers>,
    pub times: RaftTimes,
    /// Limits the number of Raft snapshots that are sent concurrently.
    pub snapshots: Arc<Semaphore>,
    /// Limits the appends that are in flight to each node.
    pub windows: Arc<SendWindows>,
    pub disk: SharedDiskHealth,
    /// The protocol version in effect, as recorded in the node's directory.
    pub protocol: Arc<AtomicU32>,
    pub proposer: ProposerOptions,
    pub leader_wait_max: Duration,
    pub metrics: RaftMetrics,
    pub clock: Arc<dyn Clock>,
    /// Limits concurrent replays. Each uses one CPU core, so more of them would only use more memory.
    pub replays: Arc<Semaphore>,
}

/// The reason why a group could not be opened or why its Raft core stopped.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    #[error("the checkpoint of {group} is damaged: its position in the log cannot be read")]
    Position { group: GroupId },
    #[error(
        "the checkpoint of {group} is missing or too old: {}, and the log starts after entry {purged}. See \
         docs/manual/troubleshooting.md#a-checkpoint-is-missing",
        applied.map_or("there is none".to_owned(), |index| format!("it ends at entry {index}"))
    )]
    CheckpointLost { group: GroupId, purged: u64, applied: Option<u64> },
    #[error("cannot read the log of {group}")]
    Replay { group: GroupId, source: LogError },
    #[error("cannot replay the log of {group}: {reason}")]
    Apply { group: GroupId, reason: String },
    #[error("Raft of {group} stopped: {reason}")]
    Core { group: GroupId, reason: String },
    #[error("{group} has no leader after {waited:?}")]
    NoLeader { group: GroupId, waited: Duration },
    #[error(
        "the replica of {group} lost log entries or votes: it stays offline until it is copied again from another node"
    )]
    DataLost { group: GroupId },
    #[error("cannot restart {group}: {reason}")]
    Restart { group: GroupId, reason: String },
    #[error("cannot remove {group} from the log")]
    Drop { group: GroupId, source: LogError },
}

impl GroupError {
    /// Returns whether the replica should be rebuilt from other nodes. A standalone node has none to rebuild from.
    pub(crate) fn is_damage(&self, start: StartMode) -> bool {
        match self {
            Self::DataLost { .. } => true,
            Self::CheckpointLost { .. } => start == StartMode::Join,
            _ => false,
        }
    }
}

/// A running group.
pub struct Group {
    id: GroupId,
    node_id: NodeId,
    peers: Arc<dyn Peers>,
    raft: Raft<TypeConfig>,
    machine: Arc<StateMachineDriver>,
    log: GroupLog,
    proposer: Proposer,
    worker: Mutex<Option<JoinHandle<()>>>,
    /// If this node was the leader before the restart: the end of the Raft log when the group was opened, with the term
    /// of that leadership.
    resumed_at: Option<LogId>,
    /// Serializes membership changes and leadership transfers.
    changing: tokio::sync::Mutex<()>,
    /// Number of Raft snapshots that are being installed.
    installing: AtomicUsize,
    /// The members that are receiving a Raft snapshot from this node.
    pub(crate) copies: SnapshotReceivers,
    clock: Arc<dyn Clock>,
    leader_contact: Mutex<Option<LeaderContact>>,
    switches: Arc<LeaderSwitches>,
    /// The progress of the other members while this node is the leader.
    backlogs: Mutex<BTreeMap<NodeId, BacklogTracker>>,
    metrics: RaftMetrics,
}

/// The last append from a leader.
#[derive(Clone, Copy, Debug)]
struct LeaderContact {
    /// The monotonic time of its arrival.
    at: Duration,
    /// The leader's commit index.
    committed: Option<u64>,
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

    pub fn proposer(&self) -> &Proposer {
        &self.proposer
    }

    /// Returns this replica's current term, whether or not it is the leader.
    pub fn term(&self) -> u64 {
        self.raft.metrics().borrow().current_term
    }

    /// Returns the openraft handle, for serving requests from other members.
    pub(crate) fn raft(&self) -> &Raft<TypeConfig> {
        &self.raft
    }

    /// Starts to receive a Raft snapshot alongside the current state.
    pub(crate) async fn begin_snapshot_import(&self, state: AppliedState) -> Result<IncomingSnapshot, CheckpointError> {
        let machine = Arc::clone(&self.machine);
        let begun = crate::blocking::spawn(move || machine.begin_snapshot_import(state)).await;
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

    /// Enables or disables the leader's heartbeats.
    pub(crate) fn set_heartbeats(&self, enabled: bool) {
        self.raft.runtime_config().heartbeat(enabled);
        self.switches.without_heartbeats.store(!enabled, Ordering::Relaxed);
    }

    /// Makes this replica give up its leadership without the help of its disk: it falls silent, so that the others hold
    /// an election, and no longer claims to lead. Returns whether this changes anything.
    pub(crate) fn set_yielding(&self, yields: bool) -> bool {
        self.switches.yielding.swap(yields, Ordering::Relaxed) != yields
    }

    pub(crate) fn is_yielding(&self) -> bool {
        self.switches.yielding.load(Ordering::Relaxed)
    }

    /// Enables or disables automatic elections. They stay disabled while a recreated replica may not vote; see
    /// `is_vote_suspended`.
    pub(crate) fn set_elections(&self, elects: bool) {
        self.raft.runtime_config().elect(elects && !self.is_vote_suspended());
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

    /// Records that an append has arrived, unless its sender has been deposed.
    pub(crate) fn record_leader_contact(&self, vote: &openraft::Vote<NodeId>, committed: Option<RaftLogId>) {
        let sender = (vote.leader_id.term, vote.leader_id.node_id);
        if self.log.hard_state().vote.is_none_or(|own| (own.term, own.node) <= sender) {
            let committed = committed.map(|id| id.index);
            *self.leader_contact.lock() = Some(LeaderContact { at: self.clock.monotonic(), committed });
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

    /// Returns the bytes of Raft log that no checkpoint covers.
    pub fn log_bytes(&self) -> u64 {
        self.log.live_bytes()
    }

    /// Returns whether a checkpoint would shorten the Raft log, even if the state is unchanged.
    pub(crate) fn has_log_to_cover(&self) -> bool {
        let Checkpoints { older, newest } = self.machine.checkpoints();
        self.log_bytes() > 0 || older != newest
    }

    /// Returns the index of the newest purged entry.
    pub fn log_begins_after(&self) -> Option<u64> {
        self.log.gone().map(|gone| gone.index)
    }

    /// Returns the oldest WAL segment that the group needs.
    pub fn oldest_segment(&self) -> Option<u64> {
        self.log.oldest_segment()
    }

    /// Makes everything that has been applied durable in the state machine. The Raft log before the previous checkpoint
    /// may then be purged (see `trim_log`). If the new checkpoint turns out to be corrupt, the previous one and the
    /// Raft log still have everything.
    pub async fn checkpoint(&self) -> Result<(), CheckpointError> {
        let Checkpoints { older, newest } = self.machine.checkpoints();
        // Unchanged state is saved again if the Raft log is retained only for an older checkpoint. If the process
        // exited between saving a checkpoint and recording it in the WAL, nothing is saved and only the record is
        // written.
        let is_covered = self.log_bytes() == 0;
        let saves = self.machine.applied() != newest || (is_covered && older != newest);
        let upto = if saves { self.save_checkpoint().await? } else { newest };
        // The checkpoint is saved at this point, so a failure to trim loses no data and only leaves more Raft log than
        // is needed.
        if let Some(upto) = upto
            && let Err(reason) = self.cover_log(upto).await
        {
            info!(group = %self.id, %reason, "cannot trim the Raft log after a checkpoint, retrying at the next one");
        }
        Ok(())
    }

    async fn save_checkpoint(&self) -> Result<Option<RaftLogId>, CheckpointError> {
        let machine = Arc::clone(&self.machine);
        let done = crate::blocking::spawn(move || machine.checkpoint()).await;
        done.map_err(|panicked| CheckpointError::Store(panicked.into()))?
    }

    /// Informs openraft of a checkpoint, then records in the WAL which entries it covers.
    async fn cover_log(&self, upto: RaftLogId) -> Result<(), String> {
        let known = self.raft.metrics().borrow().snapshot;
        if known < Some(upto) {
            self.raft.trigger().snapshot().await.map_err(|fatal| fatal.to_string())?;
            let wait = self.raft.wait(Some(CORE_ROUND_MAX));
            let known = wait.metrics(|metrics| metrics.snapshot >= Some(upto), "checkpoint known").await;
            known.map_err(|error| error.to_string())?;
        }
        let (done, covered) = oneshot::channel();
        self.log.cover(to_log_id(&upto), Box::new(|outcome| drop(done.send(outcome))));
        covered.await.unwrap_or(Err(LogError::Stopped)).map_err(|error| error.to_string())
    }

    /// Purges the Raft log before the older of the two checkpoints, except for entries that other members may need.
    /// Entries in segments from `window` on are retained for members that were down. Entries after snapshots in flight
    /// are retained too, unless the disk is low on space (`is_short`).
    pub(crate) async fn trim_log(&self, window: u64, is_short: bool) {
        let Some(older) = self.machine.checkpoints().older else { return };
        let mut upto = older.index;
        if !self.status().is_alone(self.node_id) {
            let Some(before) = self.log.last_before(window) else { return };
            upto = upto.min(before.index);
            if !is_short {
                upto = self.copies.spare(upto, |member| self.reached(member));
            }
        }
        if self.log.gone().is_none_or(|gone| gone.index < upto)
            && let Err(error) = self.raft.trigger().purge_log(upto).await
        {
            info!(group = %self.id, %error, "cannot trim the Raft log after a checkpoint, retrying at the next one");
        }
    }

    /// Returns the match index of a snapshot receiver, or `None` if it is unreachable or this node is no longer the
    /// leader.
    fn reached(&self, member: NodeId) -> Option<u64> {
        let waits = self.status().is_leader && self.peers.is_reachable(member, SNAPSHOT_RECEIVER_SILENCE_MAX);
        waits.then(|| self.matched(member).map_or(0, |matched| matched.index))
    }

    /// Returns whether Raft log entries are being retained for snapshot receivers.
    pub(crate) fn has_snapshot_receivers(&self) -> bool {
        !self.copies.is_empty()
    }

    /// Waits until the Raft core has stopped, because of a failure or a shutdown, and returns the reason.
    pub async fn ended(&self) -> String {
        // The status channel closes when the core stops. Openraft's metrics channel would show that too, but it would
        // wake the waiter ten times per entry.
        let mut statuses = self.watch_status();
        while statuses.next().await {}
        let metrics = self.raft.metrics();
        let reason = metrics.borrow().running_state.as_ref().err().map(ToString::to_string);
        reason.unwrap_or_else(|| "the core is gone".to_owned())
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.raft.metrics().borrow().running_state.is_err()
    }

    /// Stops accepting commands and waits for the queued ones to finish.
    async fn finish_proposals(&self) {
        self.proposer.close();
        let worker = self.worker.lock().take();
        if let Some(worker) = worker {
            // The result is ignored, because the proposer's task catches and reports its own panics.
            drop(worker.await);
        }
    }

    /// Finishes the queued commands. Returns whether that completed within `most`.
    async fn finish_proposals_within(&self, most: Duration) -> bool {
        tokio::time::timeout(most, self.finish_proposals()).await.is_ok()
    }

    /// Finishes pending proposals, stops the Raft core and waits for writes to the state machine to end. The WAL stays
    /// open for the other groups.
    pub(crate) async fn close(&self, drain_max: Duration) {
        if !self.finish_proposals_within(drain_max).await {
            info!(group = %self.id, waited = ?drain_max, "replica closed before all writes to it were confirmed: senders retry them");
        }
        stop_core(&self.raft).await;
        let machine = Arc::clone(&self.machine);
        if crate::blocking::spawn(move || machine.close()).await.is_err() {
            error!(group = %self.id, "closing the data of a replica panicked");
        }
        self.metrics.groups.dec();
    }
}

/// A guard that marks a group as installing a Raft snapshot until it is dropped; see [`Group::begin_install`].
pub(crate) struct Installing<'a>(&'a Group);

impl Drop for Installing<'_> {
    fn drop(&mut self) {
        self.0.installing.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Deletes the Raft log of a closed group. Only the vote and `config`, the configuration index at the drop, are
/// retained.
pub(crate) async fn drop_log(log: &GroupLog, config: u64) -> Result<(), GroupError> {
    let (done, dropped) = oneshot::channel();
    log.drop_group(config, Box::new(|outcome| drop(done.send(outcome))));
    let dropped = dropped.await.unwrap_or(Err(LogError::Stopped));
    dropped.map_err(|source| GroupError::Drop { group: log.id(), source })
}

/// Stops the groups and their shared WAL: rejects new commands, finishes the queued ones, closes the WAL and stops the
/// Raft cores.
pub(crate) async fn stop(groups: &[Arc<Group>], log: &Arc<Log>, drain_max: Duration) {
    let drained = groups.iter().map(async |group| (group.id, group.finish_proposals_within(drain_max).await));
    let unconfirmed: Vec<String> =
        join_all(drained).await.into_iter().filter(|(_, drained)| !drained).map(|(id, _)| id.to_string()).collect();
    if !unconfirmed.is_empty() {
        let groups = unconfirmed.join(", ");
        match log.space().check() {
            Err(reason) => {
                error!(groups, %reason, "stopping with writes that are not stored because the WAL cannot be written: senders retry them")
            }
            Ok(()) => warn!(
                groups,
                waited = ?drain_max,
                "stopping with writes that no quorum confirmed in time: senders retry them, which is safe"
            ),
        }
    }
    stop_log(log).await;
    join_all(groups.iter().map(|group| stop_core(&group.raft))).await;
}

async fn stop_log(log: &Arc<Log>) {
    let log = Arc::clone(log);
    if crate::blocking::spawn(move || log.stop()).await.is_err() {
        error!("closing the write-ahead log panicked");
    }
}

async fn stop_core(raft: &Raft<TypeConfig>) {
    if let Err(error) = raft.shutdown().await {
        error!(%error, "Raft of a replica did not stop cleanly");
    }
}

/// Returns the log index of the Raft configuration in effect; see [`Group::config`].
fn config(raft: &Raft<TypeConfig>) -> u64 {
    raft.server_metrics().borrow().membership_config.log_id().map_or(0, |id| id.index)
}

/// Returns whether a recreated replica may not vote yet; see [`Group::is_vote_suspended`].
fn is_vote_suspended(log: &GroupLog, raft: &Raft<TypeConfig>) -> bool {
    log.hard_state().dropped.is_some_and(|dropped| config(raft) <= dropped)
}

/// Returns whether a leader at `applied` has applied everything that was acknowledged before its leadership. The
/// leader's first own entry follows all of that, unless it `resumed` its term after a restart with a log that may
/// extend beyond what it knows to be committed.
///
/// A term alone does not identify a leader. Openraft lets a node with a higher id become leader in the same term, and
/// the entries of its predecessor do not count as its own.
fn has_applied_own_entry(applied: Option<LogId>, leader: LeaderTerm, resumed: Option<LogId>) -> bool {
    let Some(applied) = applied else { return false };
    let floor = resumed.filter(|resumed| resumed.term == leader.term).map(|resumed| resumed.index);
    (applied.term, applied.node) >= (leader.term, leader.node) && Some(applied.index) >= floor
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
    fn what_another_leader_of_the_term_wrote_is_not_ones_own() {
        let id = |term, node, index| Some(LogId { term, node, index });
        let leader = LeaderTerm { term: 2, node: NodeId(7) };
        assert!(!has_applied_own_entry(None, leader, None));
        assert!(!has_applied_own_entry(id(1, NodeId(7), 9), leader, None));
        assert!(!has_applied_own_entry(id(2, NodeId(6), 9), leader, None), "node 6 led in term 2 before");
        assert!(has_applied_own_entry(id(2, NodeId(7), 10), leader, None));
        assert!(
            !has_applied_own_entry(id(2, NodeId(7), 10), leader, id(2, NodeId(7), 11)),
            "it was answered to before the restart"
        );
        assert!(has_applied_own_entry(id(2, NodeId(7), 11), leader, id(2, NodeId(7), 11)));
        assert!(has_applied_own_entry(id(2, NodeId(7), 10), leader, id(1, NodeId(7), 11)), "that was another term");
    }
}
