//! One Raft group of this node: its log, its state machine, its core and its proposer.
//!
//! A group of this node alone leads when it is open. One with other members is open at once, and follows whoever leads or is elected
//! when [`crate::election_gate`] lets it. A fresh replica waits for a leader that takes it in.

mod leader_transfer;
mod membership;
mod opening;
mod replay;
mod report;
mod status;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::Raft;
use parking_lot::Mutex;
use pharos_model::{Clock, NodeId};
use pharos_rpc::peers::Peers;
use pharos_wal::entry::{GroupId, LogId};
use pharos_wal::{GroupLog, Log, LogError};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

use crate::metrics::RaftMetrics;
use crate::proposer::{ProposeError, Proposer, ProposerOptions};
use crate::raft::{
    AppliedState, Arrival, Checkpoints, RaftTimes, SnapshotReceivers, StateMachineDriver, TypeConfig, to_log_id,
};
use crate::state_machine::{CheckpointError, StateMachine};

pub use leader_transfer::LeaderTransferError;
pub use membership::{ConfigPosition, MembershipChange, MembershipError, RemovedVoters};
pub use report::GroupReport;
pub use status::GroupStatus;
pub(crate) use status::StatusWatch;

type RaftLogId = openraft::LogId<NodeId>;

/// The library reports a checkpoint or a purge within one round of its core.
const CORE_ROUND_MAX: Duration = Duration::from_secs(10);

/// No log is kept for a copy to a member that was not heard for so long.
const COPY_SILENCE_MAX: Duration = Duration::from_secs(60);

/// A state machine as it comes back from disk.
pub struct RestoredStateMachine {
    pub machine: Arc<dyn StateMachine>,
    /// What its last checkpoint carried; `None` when it has none and is empty.
    pub raft_state: Option<Bytes>,
}

impl std::fmt::Debug for RestoredStateMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Restored").field("raft_state", &self.raft_state).finish_non_exhaustive()
    }
}

/// What a group without any log becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// One of this node alone. Only right where no other node may have a replica.
    Bootstrap,
    /// An empty replica that waits for the group's leader.
    Join,
}

/// What the groups of a node share.
#[derive(Clone)]
pub(crate) struct GroupContext {
    pub log: Arc<Log>,
    /// Whether nobody else may have a replica of the group, by all but its own log: that may have lost who has.
    pub is_sole: Arc<dyn Fn(GroupId) -> bool + Send + Sync>,
    pub node_id: NodeId,
    pub peers: Arc<dyn Peers>,
    pub times: RaftTimes,
    /// Copies of stores on their way to others.
    pub snapshots: Arc<Semaphore>,
    /// The version of the protocol in force, as far as the directory says so.
    pub protocol: Arc<AtomicU32>,
    pub proposer: ProposerOptions,
    pub leader_wait_max: Duration,
    pub metrics: RaftMetrics,
    pub clock: Arc<dyn Clock>,
    /// Replaying is work for a core each; more at once only take memory.
    pub replays: Arc<Semaphore>,
}

/// Why a group could not be opened, or lost its core.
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
    #[error("cannot remove {group} from the log")]
    Drop { group: GroupId, source: LogError },
}

impl GroupError {
    /// Whether this replica is to be made anew from others; a node alone has none.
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
    /// Where the log ended when the group was opened, and the term, if this node led in it.
    resumed_at: Option<LogId>,
    /// One change of members or leader at a time.
    changing: tokio::sync::Mutex<()>,
    /// Snapshots being taken in.
    installing: AtomicUsize,
    /// Members that get a snapshot from here.
    pub(crate) copies: SnapshotReceivers,
    clock: Arc<dyn Clock>,
    /// When a leader was last heard, by the monotonic clock.
    leader_contact_at: Mutex<Option<Duration>>,
    metrics: RaftMetrics,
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

    /// The term this node is in: it leads the group in it, or another node does.
    pub fn term(&self) -> u64 {
        self.raft.metrics().borrow().current_term
    }

    /// The library's handle, for requests of other members.
    pub(crate) fn raft(&self) -> &Raft<TypeConfig> {
        &self.raft
    }

    /// Begins to take a copy of the store in, beside what is here.
    pub(crate) async fn begin_arrival(&self, state: AppliedState) -> Result<Arrival, CheckpointError> {
        let machine = Arc::clone(&self.machine);
        let begun = crate::blocking::spawn(move || machine.begin_arrival(state)).await;
        begun.map_err(|panicked| CheckpointError::Store(panicked.into()))?
    }

    /// Marks the group as one that takes a snapshot in, until the guard is dropped.
    pub(crate) fn begin_install(&self) -> Installing<'_> {
        self.installing.fetch_add(1, Ordering::SeqCst);
        Installing(self)
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.installing.load(Ordering::SeqCst) > 0
    }

    /// Lets the core tell the others that it leads, or not.
    pub(crate) fn set_heartbeats(&self, enabled: bool) {
        self.raft.runtime_config().heartbeat(enabled);
    }

    /// Lets the core stand for election by itself, or not.
    pub(crate) fn set_elections(&self, elects: bool) {
        self.raft.runtime_config().elect(elects && !self.is_vote_suspended());
    }

    /// Whether this replica was dropped before and made anew, and has not come further than to configurations from before that. It
    /// may have had a vote by them, and has forgotten which entries it agreed to: it neither votes nor elects.
    pub(crate) fn is_vote_suspended(&self) -> bool {
        is_vote_suspended(&self.log, &self.raft)
    }

    /// Log index of the configuration that is in force: of the newest in the log, committed or not.
    pub(crate) fn config(&self) -> u64 {
        config(&self.raft)
    }

    /// A leader of the group was heard.
    pub(crate) fn record_leader_contact(&self) {
        *self.leader_contact_at.lock() = Some(self.clock.monotonic());
    }

    /// How long ago a leader of the group was heard; `None` when none was since it was opened.
    pub(crate) fn since_leader_contact(&self) -> Option<Duration> {
        let led_at = (*self.leader_contact_at.lock())?;
        Some(self.clock.monotonic().saturating_sub(led_at))
    }

    /// Proposes a command if this node leads; a command that could only be refused does not wait for others first.
    pub(crate) async fn propose_if_leader(
        &self,
        command: Bytes,
        linger: Duration,
        timeout: Duration,
    ) -> Result<Bytes, ProposeError> {
        let status = self.status();
        if self.is_ended() {
            return Err(ProposeError::Stopped { reason: "Raft of this replica has ended".to_owned() });
        }
        if !status.is_leader {
            return Err(ProposeError::NotLeader { leader: status.leader });
        }
        self.proposer.propose_within(command, linger, timeout).await
    }

    /// Bytes of log that no checkpoint covers.
    pub fn log_bytes(&self) -> u64 {
        self.log.live_bytes()
    }

    /// Whether a checkpoint, another one of the same state too, would make the log shorter.
    pub(crate) fn has_log_to_cover(&self) -> bool {
        let Checkpoints { older, newest } = self.machine.checkpoints();
        self.log_bytes() > 0 || older != newest
    }

    /// Index of the newest entry that the log has no more.
    pub fn log_begins_after(&self) -> Option<u64> {
        self.log.gone().map(|gone| gone.index)
    }

    /// The oldest segment that the group needs.
    pub fn oldest_segment(&self) -> Option<u64> {
        self.log.oldest_segment()
    }

    /// Makes everything applied durable in the state machine. The log before the checkpoint that was the newest so far may go then, see
    /// [`Group::trim_log`]: should the new one be damaged, that one and the log have everything.
    pub async fn checkpoint(&self) -> Result<(), CheckpointError> {
        let Checkpoints { older, newest } = self.machine.checkpoints();
        // The same state is saved again where the log is kept for an older checkpoint only. Nothing was saved, but is to be covered,
        // where the process that made the checkpoint ended before.
        let is_covered = self.log_bytes() == 0;
        let saves = self.machine.applied() != newest || (is_covered && older != newest);
        let upto = if saves { self.save_checkpoint().await? } else { newest };
        // From here on nothing can be lost: what fails leaves more log than is needed.
        if let Some(upto) = upto
            && let Err(reason) = self.cover_log(upto).await
        {
            info!(group = %self.id, %reason, "cannot shorten the log after a checkpoint, the next one tries again");
        }
        Ok(())
    }

    async fn save_checkpoint(&self) -> Result<Option<RaftLogId>, CheckpointError> {
        let machine = Arc::clone(&self.machine);
        let done = crate::blocking::spawn(move || machine.checkpoint()).await;
        done.map_err(|panicked| CheckpointError::Store(panicked.into()))?
    }

    /// Notes in the log what a checkpoint covers, once the library knows of the checkpoint.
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

    /// Drops the log before the older of two checkpoints, but for what others get from there: what is in segments from `window` on, for
    /// members that were away, and unless the disk `is_short`, what comes after copies of the store that are on their way.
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
            info!(group = %self.id, %error, "cannot shorten the log after a checkpoint, the next one tries again");
        }
    }

    /// Up to where a member has the log that gets a copy of the store from here; `None` when it is gone, or this node leads no more.
    fn reached(&self, member: NodeId) -> Option<u64> {
        let waits = self.status().is_leader && self.peers.is_reachable(member, COPY_SILENCE_MAX);
        waits.then(|| self.matched(member).map_or(0, |matched| matched.index))
    }

    /// Whether log is kept for copies of the store.
    pub(crate) fn has_copies(&self) -> bool {
        !self.copies.is_empty()
    }

    /// Returns the reason when the core has ended, by a failure or because the node was stopped.
    pub async fn ended(&self) -> String {
        // A core's status ends with it. What the library calls its metrics tells that it ended as well, but also every step of
        // it: whoever waits there is woken ten times for each entry.
        let mut statuses = self.watch_status();
        while statuses.next().await {}
        let metrics = self.raft.metrics();
        let reason = metrics.borrow().running_state.as_ref().err().map(ToString::to_string);
        reason.unwrap_or_else(|| "the core is gone".to_owned())
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.raft.metrics().borrow().running_state.is_err()
    }

    /// Takes no more commands and finishes those that wait.
    async fn finish_proposals(&self) {
        self.proposer.close();
        let worker = self.worker.lock().take();
        if let Some(worker) = worker {
            // It catches its own panics.
            drop(worker.await);
        }
    }

    /// Whether it was done in time.
    async fn finish_proposals_within(&self, most: Duration) -> bool {
        tokio::time::timeout(most, self.finish_proposals()).await.is_ok()
    }

    /// Finishes what was proposed and stops the core, and waits until nothing is written to the store; the log goes on for others.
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

/// See [`Group::begin_install`].
pub(crate) struct Installing<'a>(&'a Group);

impl Drop for Installing<'_> {
    fn drop(&mut self) {
        self.0.installing.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Drops the log of a group that is closed, at a configuration; only the vote and that stay.
pub(crate) async fn drop_log(log: &GroupLog, config: u64) -> Result<(), GroupError> {
    let (done, dropped) = oneshot::channel();
    log.drop_group(config, Box::new(|outcome| drop(done.send(outcome))));
    let dropped = dropped.await.unwrap_or(Err(LogError::Stopped));
    dropped.map_err(|source| GroupError::Drop { group: log.id(), source })
}

/// Stops groups and the log they share: takes no more commands, finishes those that wait, closes the log, ends the cores.
pub(crate) async fn stop(groups: &[Arc<Group>], log: &Arc<Log>, drain_max: Duration) {
    let drained = groups.iter().map(async |group| (group.id, group.finish_proposals_within(drain_max).await));
    let unconfirmed: Vec<String> =
        join_all(drained).await.into_iter().filter(|(_, drained)| !drained).map(|(id, _)| id.to_string()).collect();
    if !unconfirmed.is_empty() {
        let groups = unconfirmed.join(", ");
        match log.space().check() {
            Err(reason) => {
                error!(groups, %reason, "stopping with writes that are not stored, the log cannot be written: senders retry them")
            }
            Ok(()) => warn!(
                groups,
                waited = ?drain_max,
                "stopping with writes that no majority confirmed in time: senders retry them, which is safe"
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

/// See [`Group::config`].
fn config(raft: &Raft<TypeConfig>) -> u64 {
    raft.server_metrics().borrow().membership_config.log_id().map_or(0, |id| id.index)
}

/// See [`Group::is_vote_suspended`].
fn is_vote_suspended(log: &GroupLog, raft: &Raft<TypeConfig>) -> bool {
    log.hard_state().dropped.is_some_and(|dropped| config(raft) <= dropped)
}

/// Whether a leader that has applied so much has applied everything that was answered before it led. Its first entry comes after all of
/// that, unless it `resumed` the term with a log that may hold more than it knows to be committed.
///
/// A term alone does not name a leader: the library lets a node of a higher id take over in the same term, and what it applied of the
/// one before is not its own.
fn has_applied_own_entry(applied: Option<LogId>, leader: LeaderTerm, resumed: Option<LogId>) -> bool {
    let Some(applied) = applied else { return false };
    let floor = resumed.filter(|resumed| resumed.term == leader.term).map(|resumed| resumed.index);
    (applied.term, applied.node) >= (leader.term, leader.node) && Some(applied.index) >= floor
}

/// A leader in its term.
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
