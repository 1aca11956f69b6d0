//! Openraft's log storage traits, implemented on one group's part of the WAL.

use std::fmt::Debug;
use std::io::{Error, Result};
use std::ops::{Bound, RangeBounds};

use futures::{Stream, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend, RaftLogReader};
use pharos_model::NodeId;
use pharos_wal::entry::{self, Entry, Payload};
use pharos_wal::{GroupLog, LogError, OnDurable};
use tokio::sync::{oneshot, watch};

use super::codec::{decode_membership, encode_membership, from_log_id, to_log_id};
use super::config::Commands;
use super::state_machine::{DurableIndex, StateMachineDriver};
use super::{LogId, RaftEntry, TypeConfig, Vote};

/// Maximum size of the commands in one replication request, unless a single entry is larger. Two requests fit a node's
/// send window, so that one is on the wire while the other awaits its response.
const READ_BYTES_MAX: usize = 512 << 10;

/// The log store of the Raft core.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    log: GroupLog,
    covered: Option<watch::Receiver<DurableIndex>>,
    /// See [`crate::state_machine::StateMachine::irrevocable_commands`].
    is_irrevocable: Option<fn(&[u8]) -> bool>,
    /// The node whose stored leadership is hidden from the Raft core.
    former_leader: Option<NodeId>,
}

impl LogStore {
    pub(crate) fn new(log: GroupLog) -> Self {
        Self { log, covered: None, is_irrevocable: None, former_leader: None }
    }

    /// Keeps `node` from resuming a leadership from before its restart. This needs no room on the disk.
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
        let entries = self.log.read(from.min(upto + 1), upto + 1).map_err(Error::other)?;
        Ok(entries.iter().any(|entry| match &entry.payload {
            Payload::Commands(commands) => commands.iter().any(|command| is_irrevocable(command)),
            _ => false,
        }))
    }

    async fn wait_covered(&mut self, index: u64) -> Result<()> {
        let Some(covered) = &mut self.covered else { return Ok(()) };
        let known = covered.wait_for(|covered| covered.as_ref().map_or(true, |upto| *upto >= Some(index))).await;
        known.map_err(|_| Error::other("the state machine is gone"))?.clone().map(drop).map_err(Error::other)
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<RaftEntry>> {
        let (from, to) = bounds(&range);
        self.log.read(from, to).map_err(Error::other)?.into_iter().map(from_entry).collect()
    }

    /// Openraft streams entries only to apply them, so this evicts them from memory.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<RaftEntry>> + OptionalSend {
        let (from, to) = bounds(&range);
        stream::iter(match self.log.take_applied(from, to) {
            Ok(entries) => entries.into_iter().map(from_entry).collect(),
            Err(error) => vec![Err(Error::other(error))],
        })
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<RaftEntry>> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for index in start..end {
            let read = self.log.read(index, index + 1).map_err(Error::other)?;
            let Some(entry) = read.into_iter().next() else { break };
            bytes += entry.payload.bytes();
            if bytes > READ_BYTES_MAX && !entries.is_empty() {
                break;
            }
            entries.push(from_entry(entry)?);
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>> {
        let vote = self.log.hard_state().vote;
        Ok(vote.map(|vote| {
            let committed = vote.committed && self.former_leader != Some(vote.node);
            Vote { committed, ..Vote::new(vote.term, vote.node) }
        }))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>> {
        Ok(LogState {
            last_purged_log_id: self.log.gone().map(from_log_id),
            last_log_id: self.log.last().map(from_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<()> {
        let vote = entry::Vote { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed };
        durable(|done| self.log.save_vote(vote, done)).await.map_err(Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        let must_sync = committed.map_or(Ok(false), |upto| self.commits_irrevocable(upto.index))?;
        self.log.set_committed(committed.as_ref().map(to_log_id));
        if !must_sync {
            return Ok(());
        }
        durable(|done| self.log.save_committed(done)).await.map_err(Error::other)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>> {
        Ok(self.log.hard_state().committed.map(from_log_id))
    }

    /// Waits for the sync, although openraft could go on. Nothing is then applied or replicated before it is on this disk,
    /// the WAL's queue stays bounded, and a leader whose disk hangs falls silent.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().map(to_entry).collect();
        durable(|done| self.log.append(entries, done)).await.map_err(Error::other)?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<()> {
        durable(|done| self.log.truncate(last.next_index(), done)).await.map_err(Error::other)
    }

    async fn purge(&mut self, log_id: LogId) -> Result<()> {
        self.wait_covered(log_id.index).await?;

        let upto = to_log_id(&log_id);
        if self.log.hard_state().purged.is_some_and(|covered| upto.index <= covered.index) {
            self.log.trim(upto);
            return Ok(());
        }
        if self.log.last().is_some_and(|last| last.index >= upto.index) {
            self.log.purge(upto);
            return Ok(());
        }
        durable(|done| self.log.purge_past_end(upto, done)).await.map_err(Error::other)
    }
}

/// Submits a WAL operation and waits until it is on disk. The writer responds to every request, so a closed channel means
/// that the WAL has stopped.
pub(crate) async fn durable(submit: impl FnOnce(OnDurable)) -> std::result::Result<(), LogError> {
    let (done, outcome) = oneshot::channel();
    submit(Box::new(|outcome| drop(done.send(outcome))));
    outcome.await.unwrap_or(Err(LogError::Stopped))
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
        Payload::Membership(bytes) => {
            let damaged = |_| Error::other(format!("the membership in entry {log_id} cannot be decoded"));
            EntryPayload::Membership(decode_membership(&bytes).map_err(damaged)?)
        }
    };
    Ok(RaftEntry { log_id, payload })
}
