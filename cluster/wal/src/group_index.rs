//! The in-memory index of a group's entries. It holds entries until they are applied, and maps them to their locations
//! in segments.
//!
//! Invariant: entries are consecutive, and an entry without a location (not yet written) is in memory. Readers and the
//! Raft core see an entry as soon as it is submitted; the writer adds its location once it is durable.

use std::collections::VecDeque;

use parking_lot::Mutex;
use prometheus::IntGauge;

use super::entry::{Entry, GroupId, HardState, LogId, Vote};
use super::payload;
use super::record::record_len;

/// The location of a written record: its segment, offset and total length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordLocation {
    pub segment: u64,
    pub offset: u32,
    pub len: u32,
}

/// The index of one group's part of the WAL, shared by its store, its readers and the writer.
#[derive(Debug)]
pub(super) struct GroupIndex {
    pub id: GroupId,
    state: Mutex<State>,
    cache_bytes_max: u64,
    cached_bytes: IntGauge,
}

#[derive(Debug, Default)]
struct State {
    hard: HardState,
    /// The newest entry that has been removed. All later entries are available, even those that a checkpoint covers.
    /// They serve members that were down, and this node if that checkpoint is corrupt.
    gone: Option<LogId>,
    /// The committed position last written to the WAL. A newer one is written along with the next entries.
    committed_written: Option<LogId>,
    first_index: u64,
    slots: VecDeque<Slot>,
    /// One pin for each purge or truncation whose record is not durable yet. It names the oldest segment that held
    /// entries before the operation.
    pins: VecDeque<Pin>,
    /// The leaders that proposed the entries, run-length encoded: each applies from its index up to the next one's.
    leaders: VecDeque<LogId>,
    /// Total size of the records that no checkpoint covers.
    uncovered_bytes: u64,
    /// Counts truncations. If an entry is replaced while it is being written, this keeps its location from being
    /// assigned to its replacement.
    epoch: u32,
    cached_bytes: u64,
    /// No entry before this index is in memory.
    cached_from: u64,
}

/// The segments that must stay on disk until a purge or truncation is durable. Recovery needs every entry that is not
/// recorded as removed.
#[derive(Clone, Copy, Debug)]
enum Pin {
    /// The group had no entries.
    Nothing,
    From(u64),
    /// The first entry has no location yet.
    Everything,
}

#[derive(Debug)]
struct Slot {
    epoch: u32,
    bytes: u32,
    location: Option<RecordLocation>,
    entry: Option<Box<Entry>>,
}

/// The place from which an entry can be read.
#[derive(Debug)]
pub(super) enum EntrySource {
    InMemory(Entry),
    Written(RecordLocation),
}

impl GroupIndex {
    pub(super) fn new(id: GroupId, cache_bytes_max: u64, cached_bytes: IntGauge) -> Self {
        Self { id, state: Mutex::default(), cache_bytes_max, cached_bytes }
    }

    /// Fills the index with the result of recovery. `entries` are consecutive and start after `gone`, the newest entry
    /// that has been removed from the WAL.
    pub(super) fn recovered(
        self,
        hard: HardState,
        gone: Option<LogId>,
        entries: impl IntoIterator<Item = (LogId, RecordLocation)>,
    ) -> Self {
        {
            let mut state = self.state.lock();
            (state.hard, state.gone) = (hard, gone);
            state.committed_written = hard.committed;
            for (id, location) in entries {
                state.push(id, Slot { epoch: 0, bytes: location.len, location: Some(location), entry: None });
            }
            state.cached_from = state.next_index();
        }
        self
    }

    pub(super) fn hard_state(&self) -> HardState {
        self.state.lock().hard
    }

    /// Returns the newest entry, or the newest purged entry if the log is empty.
    pub(super) fn last(&self) -> Option<LogId> {
        let state = self.state.lock();
        let last = state.slots.len().checked_sub(1).and_then(|back| state.id_of(state.first_index + back as u64));
        last.or(state.hard.purged)
    }

    /// Returns the newest entry that has been removed.
    pub(super) fn gone(&self) -> Option<LogId> {
        self.state.lock().gone
    }

    /// Returns the total size of the records that no checkpoint covers.
    pub(super) fn uncovered_bytes(&self) -> u64 {
        self.state.lock().uncovered_bytes
    }

    /// Returns the newest entry in a segment before `segment`.
    pub(super) fn last_before(&self, segment: u64) -> Option<LogId> {
        let state = self.state.lock();
        let before =
            state.slots.partition_point(|slot| slot.location.is_some_and(|location| location.segment < segment));
        state.id_of(state.first_index + before.checked_sub(1)? as u64)
    }

    /// Returns the oldest segment that the group needs, for its entries or its pins.
    pub(super) fn oldest_segment(&self) -> Option<u64> {
        let state = self.state.lock();
        let pinned = state.pins.iter().filter_map(|pin| match pin {
            Pin::Nothing => None,
            Pin::From(segment) => Some(*segment),
            Pin::Everything => Some(0),
        });
        let first = state.slots.front().and_then(|slot| slot.location).map(|location| location.segment);
        pinned.chain(first).min()
    }

    /// Adds consecutive entries after the last one. Returns the epoch to pass to [`GroupIndex::set_location`], and the
    /// committed position if it has to be written along with them.
    pub(super) fn push(&self, entries: &[Entry]) -> (u32, Option<LogId>) {
        let mut state = self.state.lock();
        let state = &mut *state;
        for entry in entries {
            let bytes = record_len(payload::entry_len(&entry.payload)) as u32;
            let slot = Slot { epoch: state.epoch, bytes, location: None, entry: Some(Box::new(entry.clone())) };
            if entry.id.index != state.next_index() {
                // A snapshot covers the entries before the gap. Otherwise, the group's next start reports them as
                // missing.
                let dropped: Vec<Slot> = state.slots.drain(..).collect();
                self.forget(state, &dropped);
                state.uncovered_bytes = 0;
            }

            state.push(entry.id, slot);
            state.cached_bytes += u64::from(bytes);
            self.cached_bytes.add(i64::from(bytes));
        }

        (state.epoch, state.take_unwritten_commit())
    }

    /// Passes the committed position to `submit`, unless it has been written. The group stays locked meanwhile, so that
    /// the record cannot follow that of a later position or of the group's removal.
    pub(super) fn submit_unwritten_commit(&self, submit: impl FnOnce(u32, LogId)) {
        let mut state = self.state.lock();
        if let Some(committed) = state.take_unwritten_commit() {
            submit(state.epoch, committed);
        }
    }

    /// Records that an entry that was pushed in `epoch` is durable at `location`.
    pub(super) fn set_location(&self, index: u64, epoch: u32, location: RecordLocation) {
        let mut state = self.state.lock();
        if let Some(slot) = state.slot_mut(index)
            && slot.epoch == epoch
        {
            slot.location = Some(location);
        }
        self.shrink_cache(&mut state);
    }

    /// Drops the entries from `index` on.
    pub(super) fn truncate(&self, index: u64) {
        let mut state = self.state.lock();
        let state = &mut *state;
        state.pin();
        state.epoch += 1;
        state.cached_from = state.cached_from.min(index);
        let keep = index.saturating_sub(state.first_index) as usize;
        while state.leaders.back().is_some_and(|leader| leader.index >= index) {
            state.leaders.pop_back();
        }
        let dropped: Vec<Slot> = state.slots.drain(keep.min(state.slots.len())..).collect();
        self.forget(state, &dropped);
        state.count_uncovered();
    }

    /// Records that a checkpoint covers the entries up to and including `upto`. They remain until they are trimmed.
    pub(super) fn cover(&self, upto: LogId) {
        let mut state = self.state.lock();
        state.pin();
        state.hard.purged = state.hard.purged.max(Some(upto));
        state.count_uncovered();
    }

    /// Drops the entries up to and including `upto`.
    pub(super) fn purge(&self, upto: LogId) {
        self.cover(upto);
        self.trim(upto);
    }

    /// Drops the entries up to and including `upto`, which must already be covered.
    pub(super) fn trim(&self, upto: LogId) {
        let mut state = self.state.lock();
        let state = &mut *state;
        state.gone = state.gone.max(Some(upto));
        let count = (upto.index + 1).saturating_sub(state.first_index) as usize;
        let dropped: Vec<Slot> = state.slots.drain(..count.min(state.slots.len())).collect();
        state.first_index += dropped.len() as u64;
        while state.leaders.get(1).is_some_and(|next| next.index <= state.first_index) {
            state.leaders.pop_front();
        }
        self.forget(state, &dropped);
    }

    /// Drops everything except the vote and `config`, the configuration at the drop. A group that is recreated here
    /// must not vote twice in a term, nor under an old configuration.
    pub(super) fn clear(&self, config: u64) {
        let mut state = self.state.lock();
        let state = &mut *state;
        state.pin();
        state.epoch += 1;
        (state.hard, state.gone) = (state.hard.dropped_at(config), None);
        state.committed_written = None;
        state.leaders.clear();
        let dropped: Vec<Slot> = state.slots.drain(..).collect();
        (state.first_index, state.cached_from) = (0, 0);
        self.forget(state, &dropped);
        state.count_uncovered();
    }

    /// Returns whether the WAL has, or had, entries of the group.
    pub(super) fn has_entries(&self) -> bool {
        self.last().is_some()
    }

    /// Releases the oldest pin, because the record of its purge, truncation or drop is durable.
    pub(super) fn unpin(&self) {
        self.state.lock().pins.pop_front();
    }

    fn forget(&self, state: &mut State, dropped: &[Slot]) {
        for slot in dropped {
            if slot.entry.is_some() {
                state.cached_bytes -= u64::from(slot.bytes);
                self.cached_bytes.sub(i64::from(slot.bytes));
            }
        }
    }

    pub(super) fn set_vote(&self, vote: Vote) {
        self.state.lock().hard.vote = Some(vote);
    }

    pub(super) fn set_committed(&self, committed: Option<LogId>) {
        self.state.lock().hard.committed = committed;
    }

    /// Returns the sources of the entries in a range, omitting those that the WAL does not have.
    pub(super) fn find(&self, from: u64, to: u64) -> Vec<(u64, EntrySource)> {
        let mut state = self.state.lock();
        state.range(from, to).map(|(index, slot)| (index, slot.found())).collect()
    }

    /// Like [`GroupIndex::find`], but for applying. Written entries are evicted from memory, because no other reader is
    /// likely to need them soon.
    pub(super) fn take(&self, from: u64, to: u64) -> Vec<(u64, EntrySource)> {
        let mut state = self.state.lock();
        let mut freed = 0;
        let found = state.range(from, to).map(|(index, slot)| {
            let found = slot.found();
            if slot.location.is_some() && slot.entry.take().is_some() {
                freed += u64::from(slot.bytes);
            }
            (index, found)
        });
        let found = found.collect();
        state.cached_bytes -= freed;
        self.cached_bytes.sub(freed as i64);
        found
    }

    /// Returns whether the WAL still has the entry at `index`.
    pub(super) fn has(&self, index: u64) -> bool {
        self.state.lock().slot_mut(index).is_some()
    }

    /// Evicts the oldest written entries from memory while the cache exceeds its limit.
    fn shrink_cache(&self, state: &mut State) {
        state.cached_from = state.cached_from.max(state.first_index);
        while state.cached_bytes > self.cache_bytes_max {
            let at = state.cached_from;
            let Some(slot) = state.slot_mut(at) else { return };
            if slot.location.is_none() {
                return;
            }
            let freed = if slot.entry.take().is_some() { u64::from(slot.bytes) } else { 0 };
            state.cached_bytes -= freed;
            self.cached_bytes.sub(freed as i64);
            state.cached_from += 1;
        }
    }
}

impl State {
    /// Returns the committed position if it has not been written. The caller must write it.
    fn take_unwritten_commit(&mut self) -> Option<LogId> {
        let committed = self.hard.committed.filter(|committed| Some(*committed) > self.committed_written)?;
        self.committed_written = Some(committed);
        Some(committed)
    }

    fn pin(&mut self) {
        self.pins.push_back(match self.slots.front() {
            None => Pin::Nothing,
            Some(slot) => slot.location.map_or(Pin::Everything, |location| Pin::From(location.segment)),
        });
    }

    fn push(&mut self, id: LogId, slot: Slot) {
        if self.slots.is_empty() {
            self.first_index = id.index;
            self.cached_from = id.index;
            self.leaders.clear();
        }
        assert_eq!(id.index, self.next_index(), "entries of a group's log are consecutive");
        if self.leaders.back().is_none_or(|last| (last.term, last.node) != (id.term, id.node)) {
            self.leaders.push_back(id);
        }
        if Some(id.index) > self.hard.purged.map(|purged| purged.index) {
            self.uncovered_bytes += u64::from(slot.bytes);
        }
        self.slots.push_back(slot);
    }

    fn count_uncovered(&mut self) {
        let covered = self.hard.purged.map_or(0, |purged| (purged.index + 1).saturating_sub(self.first_index));
        self.uncovered_bytes = self.slots.iter().skip(covered as usize).map(|slot| u64::from(slot.bytes)).sum();
    }

    fn next_index(&self) -> u64 {
        self.first_index + self.slots.len() as u64
    }

    fn id_of(&self, index: u64) -> Option<LogId> {
        let leader = self.leaders.iter().rev().find(|leader| leader.index <= index)?;
        Some(LogId { index, ..*leader })
    }

    fn slot_mut(&mut self, index: u64) -> Option<&mut Slot> {
        let at = usize::try_from(index.checked_sub(self.first_index)?).ok()?;
        self.slots.get_mut(at)
    }

    fn range(&mut self, from: u64, to: u64) -> impl Iterator<Item = (u64, &mut Slot)> {
        let len = self.slots.len() as u64;
        let from = from.saturating_sub(self.first_index).min(len);
        let to = to.saturating_sub(self.first_index).clamp(from, len);
        (self.first_index + from..).zip(self.slots.range_mut(from as usize..to as usize))
    }
}

impl Slot {
    fn found(&self) -> EntrySource {
        match (&self.entry, self.location) {
            (Some(entry), _) => EntrySource::InMemory(Entry::clone(entry)),
            (None, Some(location)) => EntrySource::Written(location),
            (None, None) => unreachable!("an entry without a location is in memory"),
        }
    }
}
