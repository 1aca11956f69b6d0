//! The interface through which a group's Raft adapter uses its part of the WAL.

use std::sync::Arc;

use super::entry::{Entry, GroupId, HardState, LogId, Vote};
use super::group_index::{EntrySource, GroupIndex, RecordLocation};
use super::recovery::read_entry;
use super::writer::{LogOperation, OnDurable, Request};
use super::{LogError, Shared};

/// One group's Raft log. Clones share it. A group must submit its requests one at a time.
#[derive(Clone)]
pub struct GroupLog {
    shared: Arc<Shared>,
    group: Arc<GroupIndex>,
}

impl std::fmt::Debug for GroupLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupLog").field("group", &self.group.id).finish_non_exhaustive()
    }
}

impl GroupLog {
    pub(super) fn new(shared: Arc<Shared>, group: Arc<GroupIndex>) -> Self {
        Self { shared, group }
    }

    pub fn id(&self) -> GroupId {
        self.group.id
    }

    /// Appends entries after the last one. They can be read immediately, and are durable once `done` reports success.
    pub fn append(&self, entries: Vec<Entry>, done: OnDurable) {
        let (epoch, committed) = self.group.push(&entries);
        self.submit(LogOperation::Append { entries, epoch, committed }, Some(done));
    }

    pub fn save_vote(&self, vote: Vote, done: OnDurable) {
        self.group.set_vote(vote);
        self.submit(LogOperation::Vote(vote), Some(done));
    }

    /// Drops the entries from `index` on.
    pub fn truncate(&self, index: u64, done: OnDurable) {
        self.group.truncate(index);
        self.submit(LogOperation::Truncate(index), Some(done));
    }

    /// Records that a checkpoint covers the entries up to and including `upto`. They remain until [`GroupLog::trim`],
    /// which may be called once `done` reports that this record is durable.
    pub fn cover(&self, upto: LogId, done: OnDurable) {
        self.group.cover(upto);
        let kept_from = self.group.gone().map_or(0, |gone| gone.index + 1);
        self.submit(LogOperation::Purge { upto, kept_from }, Some(done));
    }

    /// Drops the entries up to and including `upto`, which must already be durably covered.
    pub fn trim(&self, upto: LogId) {
        self.group.trim(upto);
        self.submit(LogOperation::Free, None);
    }

    /// Drops the entries up to and including `upto`. This need not be durable, because a log that still has them is
    /// equivalent.
    pub fn purge(&self, upto: LogId) {
        self.group.purge(upto);
        self.submit(LogOperation::purge(upto), None);
    }

    /// Like [`GroupLog::purge`], for a log that ends before `upto`. This record must be durable, because the log
    /// continues from `upto`.
    pub fn purge_past_end(&self, upto: LogId, done: OnDurable) {
        self.group.purge(upto);
        self.submit(LogOperation::purge(upto), Some(done));
    }

    /// Drops the group at the configuration with the log index `config`. Its entries are removed, and the group is
    /// absent at the next start. Only its vote and that index are retained.
    pub fn drop_group(&self, config: u64, done: OnDurable) {
        self.group.clear(config);
        self.submit(LogOperation::Drop(config), Some(done));
    }

    /// Sets the committed position, which is written with the next append or by [`crate::Log::save_committed_positions`].
    pub fn set_committed(&self, committed: Option<LogId>) {
        self.group.set_committed(committed);
    }

    /// Writes the committed position without waiting for the next append.
    pub fn save_committed(&self, done: OnDurable) {
        self.append(Vec::new(), done);
    }

    pub fn hard_state(&self) -> HardState {
        self.group.hard_state()
    }

    /// Returns the newest entry that has been removed. The log starts after it.
    pub fn gone(&self) -> Option<LogId> {
        self.group.gone()
    }

    /// Returns the newest entry in a segment before `segment`.
    pub fn last_before(&self, segment: u64) -> Option<LogId> {
        self.group.last_before(segment)
    }

    /// Returns the newest entry, or the newest purged entry if the log is empty.
    pub fn last(&self) -> Option<LogId> {
        self.group.last()
    }

    /// Returns the total size of the records that no checkpoint covers yet.
    pub fn live_bytes(&self) -> u64 {
        self.group.uncovered_bytes()
    }

    /// Returns the oldest segment that the group needs.
    pub fn oldest_segment(&self) -> Option<u64> {
        self.group.oldest_segment()
    }

    /// Returns those entries in `from..to` that the log has. May read from disk.
    pub fn read(&self, from: u64, to: u64) -> Result<Vec<Entry>, LogError> {
        self.load(self.group.find(from, to))
    }

    /// Like [`GroupLog::read`], but for applying: the entries are evicted from memory.
    pub fn take_applied(&self, from: u64, to: u64) -> Result<Vec<Entry>, LogError> {
        self.load(self.group.take(from, to))
    }

    fn load(&self, found: Vec<(u64, EntrySource)>) -> Result<Vec<Entry>, LogError> {
        let mut entries = Vec::with_capacity(found.len());
        for (index, found) in found {
            match found {
                EntrySource::InMemory(entry) => entries.push(entry),
                EntrySource::Written(location) => match self.load_one(location) {
                    Ok(entry) => entries.push(entry),
                    // The entry was purged during the read, so its segment may have been recycled.
                    Err(_) if !self.group.has(index) => entries.clear(),
                    Err(error) => return Err(error),
                },
            }
        }
        Ok(entries)
    }

    fn load_one(&self, location: RecordLocation) -> Result<Entry, LogError> {
        let RecordLocation { segment, offset, len } = location;
        let read = |reason: String| LogError::Read { segment, offset, reason };
        let file = self.shared.segments.read().get(&segment).map(|segment| Arc::clone(&segment.file));
        let file = file.ok_or_else(|| read("no such segment".to_owned()))?;
        let mut bytes = vec![0; len as usize];
        file.read_exact_at(&mut bytes, u64::from(offset)).map_err(|error| read(error.to_string()))?;
        read_entry(bytes, location).ok_or(LogError::Damaged { segment, offset })
    }

    fn submit(&self, work: LogOperation, done: Option<OnDurable>) {
        let request = Request { group: Arc::clone(&self.group), work, done };
        if let Err(refused) = self.shared.queue.push(request)
            && let Some(done) = refused.done
        {
            done(Err(LogError::Stopped));
        }
    }
}
