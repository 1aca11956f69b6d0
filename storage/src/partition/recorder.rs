//! Keeps copies of the commands that a partition has applied, until they are [shipped](crate::shipping).
//!
//! Every change of the partition has a position, which is meaningful only within this process. Invariant: the recorded
//! commands are consecutive. A change that cannot be recorded ends the recording instead of leaving a gap.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

/// The memory that a recorded command uses in addition to its bytes.
const COMMAND_OVERHEAD_BYTES: usize = 64;

/// The memory that the recordings of all partitions on a node share.
#[derive(Debug)]
pub(crate) struct RecordingBudget {
    used_bytes: AtomicUsize,
    bytes_max: usize,
}

impl RecordingBudget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { used_bytes: AtomicUsize::new(0), bytes_max }
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn is_half_used(&self) -> bool {
        self.used_bytes() >= self.bytes_max / 2
    }

    fn try_take(&self, bytes: usize) -> bool {
        let take = |used: usize| used.checked_add(bytes).filter(|used| *used <= self.bytes_max);
        self.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
    }

    fn release(&self, bytes: usize) {
        self.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The recorder of one partition. It only counts changes until it is started.
#[derive(Debug, Default)]
pub(crate) struct Recorder(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The position of the next change.
    end: u64,
    recording: Option<Recording>,
}

#[derive(Debug)]
struct Recording {
    /// The position of the first of `commands`.
    first: u64,
    commands: VecDeque<Bytes>,
    bytes: usize,
    budget: Arc<RecordingBudget>,
}

impl Drop for Recording {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

impl Recorder {
    /// Records an applied command. The caller holds the partition's write lock.
    pub(super) fn record(&self, command: &[u8]) {
        let mut inner = self.0.lock();
        inner.end += 1;
        let Some(recording) = &mut inner.recording else { return };
        let bytes = command.len() + COMMAND_OVERHEAD_BYTES;
        if recording.budget.try_take(bytes) {
            recording.bytes += bytes;
            recording.commands.push_back(Bytes::copy_from_slice(command));
        } else {
            inner.recording = None;
        }
    }

    /// Counts a change that is not a command, such as an installed Raft snapshot. It ends the recording.
    pub(super) fn interrupt(&self) {
        let mut inner = self.0.lock();
        inner.end += 1;
        inner.recording = None;
    }

    /// Starts recording, or continues if it has already started. Returns the position of the next change.
    pub(super) fn start(&self, budget: &Arc<RecordingBudget>) -> u64 {
        let mut inner = self.0.lock();
        let first = inner.end;
        let empty = || Recording { first, commands: VecDeque::new(), bytes: 0, budget: Arc::clone(budget) };
        inner.recording.get_or_insert_with(empty);
        first
    }

    pub(crate) fn stop(&self) {
        self.0.lock().recording = None;
    }

    /// Returns the position of the next change.
    pub(crate) fn end(&self) -> u64 {
        self.0.lock().end
    }

    /// Returns the memory in use, or `None` if the recording does not reach back to the position `from`.
    pub(crate) fn backlog_bytes(&self, from: u64) -> Option<usize> {
        let inner = self.0.lock();
        inner.recording.as_ref().filter(|recording| recording.first <= from).map(|recording| recording.bytes)
    }

    /// Returns the commands at `from..until`, or fewer if they exceed `bytes_max`, but at least one. Returns `None` if
    /// the recording does not reach back to `from`.
    pub(crate) fn read(&self, from: u64, until: u64, bytes_max: usize) -> Option<Vec<Bytes>> {
        let inner = self.0.lock();
        let recording = inner.recording.as_ref()?;
        let skipped = from.checked_sub(recording.first)? as usize;
        let mut commands = Vec::new();
        let mut bytes = 0;
        for command in recording.commands.iter().skip(skipped).take(until.saturating_sub(from) as usize) {
            bytes += command.len() + COMMAND_OVERHEAD_BYTES;
            if bytes > bytes_max && !commands.is_empty() {
                break;
            }
            commands.push(command.clone());
        }
        Some(commands)
    }

    /// Frees the commands before `position`.
    pub(crate) fn discard_before(&self, position: u64) {
        let mut inner = self.0.lock();
        let Some(recording) = &mut inner.recording else { return };
        let count = (position.saturating_sub(recording.first) as usize).min(recording.commands.len());
        let bytes = recording.commands.drain(..count).map(|command| command.len() + COMMAND_OVERHEAD_BYTES).sum();
        recording.first += count as u64;
        recording.bytes -= bytes;
        recording.budget.release(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHARGE: usize = 1 + COMMAND_OVERHEAD_BYTES;

    #[test]
    fn commands_are_read_in_order_and_within_the_size() {
        let recorder = Recorder::default();
        let budget = Arc::new(RecordingBudget::new(1000));
        recorder.record(b"-");
        assert_eq!(recorder.start(&budget), 1);
        [b"a", b"b", b"c"].iter().for_each(|command| recorder.record(*command));
        assert_eq!(recorder.read(0, 4, 1000), None, "it was applied before the recording started");
        assert_eq!(recorder.read(1, 4, 2 * CHARGE).unwrap(), ["a", "b"]);
        assert_eq!(recorder.read(2, 4, 0).unwrap(), ["b"]);
        recorder.discard_before(3);
        assert_eq!((recorder.read(3, 4, 1000).unwrap(), budget.used_bytes()), (vec![Bytes::from("c")], CHARGE));
        assert_eq!(recorder.backlog_bytes(2), None);
    }

    #[test]
    fn a_change_that_is_not_recorded_ends_the_recording_and_frees_its_memory() {
        let ends: [fn(&Recorder); 2] = [|recorder| recorder.record(b"b"), Recorder::interrupt];
        for end in ends {
            let recorder = Recorder::default();
            let budget = Arc::new(RecordingBudget::new(CHARGE));
            recorder.start(&budget);
            recorder.record(b"a");
            end(&recorder);
            assert_eq!((recorder.backlog_bytes(0), budget.used_bytes()), (None, 0));
            assert_eq!(recorder.start(&budget), 2);
            assert_eq!(recorder.read(1, 2, 1000), None);
        }
    }
}
