//! Openraft's log storage traits, implemented on one group's part of the WAL.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend, RaftLogReader, StorageError, StorageIOError};
use pharos_model::NodeId;
use pharos_wal::entry::{Entry, Payload, Vote};
use pharos_wal::{GroupLog, LogError};
use tokio::sync::{oneshot, watch};

use super::TypeConfig;
use super::codec::{decode_membership, encode_membership, from_log_id, to_log_id};
use super::config::Commands;
use super::state_machine::{DurableIndex, StateMachineDriver};

type RaftEntry = openraft::Entry<TypeConfig>;
type LogId = openraft::LogId<NodeId>;
type RaftVote = openraft::Vote<NodeId>;
type Result<T> = std::result::Result<T, StorageError<NodeId>>;

/// Maximum size of the commands in one replication request, unless a single entry is larger. Two requests fit a node's
/// send window, so that one is on the wire while the other awaits its response.
const READ_BYTES_MAX: usize = 512 << 10;

/// The log store of the Raft core. The core reads entries only to apply them, so reading evicts them from memory.
/// Replication reads through [`LogReader`] instead.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    log: GroupLog,
    covered: Option<watch::Receiver<DurableIndex>>,
    /// See [`crate::state_machine::StateMachine::irrevocable_commands`].
    is_irrevocable: Option<fn(&[u8]) -> bool>,
    /// The node whose stored leadership is hidden from the Raft core.
    former_leader: Option<NodeId>,
}

/// Reads entries for replication to a peer.
#[derive(Clone, Debug)]
pub(crate) struct LogReader {
    log: GroupLog,
}

impl LogStore {
    pub(crate) fn new(log: GroupLog) -> Self {
        Self { log, covered: None, is_irrevocable: None, former_leader: None }
    }

    /// Keeps `node` from resuming a leadership from before its restart. Unlike [`resign`], this needs no room on the disk.
    pub(crate) fn without_leadership_of(self, node: NodeId) -> Self {
        Self { former_leader: Some(node), ..self }
    }

    /// Makes purges wait until the state machine has the purged entries on disk. When openraft installs a snapshot, it
    /// purges the log while the snapshot is still being written.
    pub(crate) fn purge_after(self, machine: &StateMachineDriver) -> Self {
        Self { covered: Some(machine.covered()), ..self }
    }

    /// Makes the committed position durable before an irrevocable command is applied. Otherwise it is written up to a
    /// second later, and a node that restarts without a quorum might not replay the command.
    pub(crate) fn sync_commits_for(self, machine: &StateMachineDriver) -> Self {
        Self { is_irrevocable: machine.state_machine().irrevocable_commands(), ..self }
    }

    /// Returns whether committing the entries up to `upto` commits an irrevocable command.
    fn commits_irrevocable(&self, upto: u64) -> Result<bool> {
        let Some(is_irrevocable) = self.is_irrevocable else { return Ok(false) };
        let from = self.log.hard_state().committed.map_or(0, |committed| committed.index + 1);
        let entries = self.log.read(from.min(upto + 1), upto + 1).map_err(read_error)?;
        Ok(entries.iter().any(|entry| match &entry.payload {
            Payload::Commands(commands) => commands.iter().any(|command| is_irrevocable(command)),
            _ => false,
        }))
    }

    async fn wait_covered(&mut self, index: u64) -> std::result::Result<(), String> {
        let Some(covered) = &mut self.covered else { return Ok(()) };
        let known = covered.wait_for(|covered| covered.as_ref().map_or(true, |upto| *upto >= Some(index))).await;
        known.map_err(|_| "the state machine is gone".to_owned())?.clone().map(drop)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<RaftEntry>> {
        let (from, to) = bounds(&range);
        from_entries(self.log.take_applied(from, to))
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<RaftEntry>> {
        let (from, to) = bounds(&range);
        from_entries(self.log.read(from, to))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<RaftEntry>> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for index in start..end {
            let read = self.log.read(index, index + 1).map_err(read_error)?;
            let Some(entry) = read.into_iter().next() else { break };
            bytes += entry.payload.bytes();
            if bytes > READ_BYTES_MAX && !entries.is_empty() {
                break;
            }
            entries.push(from_entry(entry)?);
        }
        Ok(entries)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>> {
        Ok(LogState {
            last_purged_log_id: self.log.gone().map(from_log_id),
            last_log_id: self.log.last().map(from_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { log: self.log.clone() }
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> Result<()> {
        let vote = Vote { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed };
        let (done, saved) = oneshot::channel();
        self.log.save_vote(vote, Box::new(|outcome| drop(done.send(outcome))));
        wait(saved).await.map_err(|error| StorageIOError::write_vote(&error).into())
    }

    async fn read_vote(&mut self) -> Result<Option<RaftVote>> {
        let vote = self.log.hard_state().vote;
        Ok(vote.map(|vote| {
            if vote.committed && self.former_leader != Some(vote.node) {
                RaftVote::new_committed(vote.term, vote.node)
            } else {
                RaftVote::new(vote.term, vote.node)
            }
        }))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        let must_sync = committed.map_or(Ok(false), |upto| self.commits_irrevocable(upto.index))?;
        self.log.set_committed(committed.as_ref().map(to_log_id));
        if !must_sync {
            return Ok(());
        }
        let (done, saved) = oneshot::channel();
        self.log.save_committed(Box::new(|outcome| drop(done.send(outcome))));
        wait(saved).await.map_err(|error| StorageIOError::write_logs(&error).into())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>> {
        Ok(self.log.hard_state().committed.map(from_log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().map(to_entry).collect();
        self.log.append(entries, Box::new(|outcome| callback.log_io_completed(outcome.map_err(io::Error::other))));
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<()> {
        let (done, truncated) = oneshot::channel();
        self.log.truncate(log_id.index, Box::new(|outcome| drop(done.send(outcome))));
        wait(truncated).await.map_err(|error| StorageIOError::write_logs(&error).into())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<()> {
        let covered = self.wait_covered(log_id.index).await;
        covered.map_err(|reason| StorageIOError::write_logs(openraft::AnyError::error(reason)))?;
        let upto = to_log_id(&log_id);
        if self.log.hard_state().purged.is_some_and(|covered| upto.index <= covered.index) {
            self.log.trim(upto);
            return Ok(());
        }
        if self.log.last().is_some_and(|last| last.index >= upto.index) {
            self.log.purge(upto);
            return Ok(());
        }
        let (done, skipped) = oneshot::channel();
        self.log.purge_past_end(upto, Box::new(|outcome| drop(done.send(outcome))));
        wait(skipped).await.map_err(|error| StorageIOError::write_logs(&error).into())
    }
}

/// Permanently gives up the leadership of the vote's term. The next leadership needs a new term.
pub(crate) async fn resign(store: &mut LogStore) -> std::result::Result<(), String> {
    let Some(vote) = store.read_vote().await.map_err(|error| error.to_string())? else { return Ok(()) };
    let vote = RaftVote::new(vote.leader_id.term, vote.leader_id.node_id);
    store.save_vote(&vote).await.map_err(|error| error.to_string())
}

/// Resets this node's vote. This is safe only in a group that never had another voter.
pub(crate) async fn reset_vote(store: &mut LogStore) -> std::result::Result<(), String> {
    store.save_vote(&RaftVote::default()).await.map_err(|error| error.to_string())
}

/// Waits for the WAL writer's response. The writer responds to every request, so a closed channel means that the WAL
/// has stopped.
async fn wait(response: oneshot::Receiver<std::result::Result<(), LogError>>) -> std::result::Result<(), LogError> {
    response.await.unwrap_or(Err(LogError::Stopped))
}

/// Converts `range` to a half-open range of indexes.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(&from) => from,
        Bound::Excluded(&before) => before + 1,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(&last) => last + 1,
        Bound::Excluded(&to) => to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

pub(super) fn to_entry(entry: RaftEntry) -> Entry {
    let payload = match entry.payload {
        EntryPayload::Blank => Payload::Blank,
        EntryPayload::Normal(Commands(commands)) => Payload::Commands(commands),
        EntryPayload::Membership(membership) => Payload::Membership(encode_membership(&membership)),
    };
    Entry { id: to_log_id(&entry.log_id), payload }
}

pub(crate) fn from_entry(entry: Entry) -> Result<RaftEntry> {
    let log_id = from_log_id(entry.id);
    let payload = match entry.payload {
        Payload::Blank => EntryPayload::Blank,
        Payload::Commands(commands) => EntryPayload::Normal(Commands(commands)),
        Payload::Membership(bytes) => match decode_membership(&bytes) {
            Ok(membership) => EntryPayload::Membership(membership),
            Err(_) => {
                let error = io::Error::other("the entry's membership cannot be decoded");
                return Err(StorageIOError::read_log_entry(log_id, &error).into());
            }
        },
    };
    Ok(RaftEntry { log_id, payload })
}

fn from_entries(entries: std::result::Result<Vec<Entry>, LogError>) -> Result<Vec<RaftEntry>> {
    entries.map_err(read_error)?.into_iter().map(from_entry).collect()
}

fn read_error(error: LogError) -> StorageError<NodeId> {
    StorageIOError::read_logs(&error).into()
}
