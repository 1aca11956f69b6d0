//! The single writer thread, which commits the queued requests of all groups with one write and one sync.
//!
//! Invariants:
//! - A record is acknowledged only after a sync that followed its write.
//! - A batch is written only once the previous batch is on disk.
//! - A segment is durably sealed before its successor exists.
//!
//! A failed write is retried, and nothing is acknowledged in the meantime. A failed sync stops the WAL, because the
//! kernel may have dropped the data that it could not write and would report the next sync as a success.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_fs::{File, FileSystem};
use pharos_model::Clock;
use prometheus::IntGauge;
use tracing::{info, warn};

use super::entry::{Entry, GroupId, HardState, LogId, Vote};
use super::group_index::{GroupIndex, RecordLocation};
use super::payload;
use super::record::{self, Frame, Kind, record_len};
use super::segment::{self, HEADER_BYTES};
use super::spare::{Spare, is_full};
use super::worker::Notifier;
use super::{LogError, SegmentFile, Shared};

/// The buffer is shrunk back to this size after a rare large batch.
const BUFFER_BYTES_KEPT: usize = 4 << 20;
const SEAL_BYTES: usize = record_len(0);
/// The group id of records that belong to no group.
const NO_GROUP: GroupId = GroupId(u32::MAX);

/// A callback that is called once, on the writer thread, when the outcome of a request is known.
pub type OnDurable = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// A request to make an operation durable.
pub(super) struct Request {
    pub group: Arc<GroupIndex>,
    pub work: LogOperation,
    pub done: Option<OnDurable>,
}

pub(super) enum LogOperation {
    Append {
        entries: Vec<Entry>,
        epoch: u32,
        committed: Option<LogId>,
    },
    Vote(Vote),
    Truncate(u64),
    /// A purge. `kept_from` is the oldest entry that is retained nevertheless.
    Purge {
        upto: LogId,
        kept_from: u64,
    },
    Drop(u64),
    /// Writes nothing, but makes the writer check for segments that have become free.
    Free,
    /// Writes no record, but measures the disk with a write and a sync.
    Probe,
}

impl LogOperation {
    pub(super) fn purge(upto: LogId) -> Self {
        Self::Purge { upto, kept_from: upto.index + 1 }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Append { entries, .. } => entries.iter().map(|entry| payload::entry_len(&entry.payload)).sum(),
            Self::Vote(_) | Self::Truncate(_) | Self::Purge { .. } | Self::Drop(_) | Self::Free | Self::Probe => 0,
        }
    }
}

/// The writer's request queue. Its users bound it: each group's core submits one request at a time.
pub(super) struct Queue {
    state: Mutex<QueueState>,
    changed: Notifier,
    length: IntGauge,
    clock: Arc<dyn Clock>,
}

#[derive(Default)]
struct QueueState {
    /// The requests, each with the monotonic time at which it was queued.
    requests: VecDeque<(Duration, Request)>,
    /// The time at which the oldest request of the batch that is being written was queued.
    writing_since: Option<Duration>,
    /// The time that the previous batch took, from the queue to the disk.
    latency: Duration,
    stopping: bool,
}

impl QueueState {
    fn oldest_at(&self) -> Option<Duration> {
        self.writing_since.or(self.requests.front().map(|(queued_at, _)| *queued_at))
    }
}

impl Queue {
    pub(super) fn new(length: IntGauge, clock: Arc<dyn Clock>) -> Self {
        Self { state: Mutex::default(), changed: Notifier::default(), length, clock }
    }

    /// Queues a request. Returns it as the error if the WAL has stopped.
    pub(super) fn push(&self, request: Request) -> Result<(), Request> {
        let mut state = self.state.lock();
        if state.stopping {
            return Err(request);
        }
        state.requests.push_back((self.clock.monotonic(), request));
        self.length.set(state.requests.len() as i64);
        self.changed.notify();
        Ok(())
    }

    /// Waits for requests and takes up to about `bytes_max` of them. Returns `None` when the queue is stopped and
    /// empty.
    fn next(&self, bytes_max: usize) -> Option<Vec<Request>> {
        let mut state = self.state.lock();
        if let Some(since) = state.writing_since.take() {
            state.latency = self.clock.monotonic().saturating_sub(since);
        }

        while state.requests.is_empty() {
            if state.stopping {
                return None;
            }
            self.changed.wait(&mut state);
        }

        let mut bytes = 0;
        let mut batch = Vec::with_capacity(state.requests.len());
        while bytes < bytes_max
            && let Some((queued_at, request)) = state.requests.pop_front()
        {
            // Freeing segments syncs no record, so it says nothing about the latency.
            if !matches!(request.work, LogOperation::Free) {
                state.writing_since.get_or_insert(queued_at);
            }
            bytes += request.work.bytes();
            batch.push(request);
        }

        self.length.set(state.requests.len() as i64);
        Some(batch)
    }

    /// Returns the latency of the previous batch, or the age of the oldest unfinished request if that is greater.
    pub(super) fn latency(&self) -> Duration {
        let state = self.state.lock();
        let waiting = state.oldest_at().map(|since| self.clock.monotonic().saturating_sub(since));
        state.latency.max(waiting.unwrap_or_default())
    }

    pub(super) fn is_idle(&self) -> bool {
        self.state.lock().oldest_at().is_none()
    }

    /// Waits for up to `interval`, and returns whether the WAL is stopping.
    fn pause(&self, interval: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.stopping {
            self.changed.wait_for(&mut state, interval);
        }
        state.stopping
    }

    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.changed.notify();
    }
}

/// The segment that is being written.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub segment: u64,
    pub file: Arc<dyn File>,
    /// The file's size. Nothing is written beyond it.
    pub len: u64,
    /// The offset of the next record.
    pub end: u64,
}

/// The writer's state for one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupTail {
    pub hard: HardState,
    /// Number of the group's records in the current segment, excluding its base record.
    pub records: u64,
    /// Index of the group's newest entry, or of its newest purged entry.
    pub last: Option<u64>,
}

pub(super) struct Writer {
    shared: Arc<Shared>,
    current: ActiveSegment,
    /// The batch that is being assembled. It will be written at `current.end`.
    buffer: Vec<u8>,
    placed: Vec<(Arc<GroupIndex>, u64, u32, RecordLocation)>,
    records: u64,
    /// The state of each group as of the last record added to the batch.
    groups: BTreeMap<GroupId, GroupTail>,
    /// Whether segments may have become free.
    purged: bool,
    stalled: bool,
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, current: ActiveSegment, groups: BTreeMap<GroupId, GroupTail>) -> Self {
        shared.metrics.current_segment.set(current.segment as i64);
        let writer = Self {
            shared,
            current,
            buffer: Vec::new(),
            placed: Vec::new(),
            records: 0,
            groups,
            purged: false,
            stalled: false,
        };
        writer.report_space();
        writer
    }

    /// Runs the writer thread until it is stopped. Requests that are queued by then are still written.
    pub(super) fn run(mut self) {
        let mut failed = None;
        while let Some(batch) = self.shared.queue.next(self.shared.options.batch_bytes_max) {
            if failed.is_none()
                && let Err(error) = self.commit_or_panic(&batch)
            {
                self.shared.fail(&error);
                failed = Some(error);
            }
            let outcome = failed.clone().map_or(Ok(()), Err);
            for done in batch.into_iter().filter_map(|request| request.done) {
                done(outcome.clone());
            }
        }
    }

    /// Writes a batch and converts a panic to an error, so that waiting callers get a result and the node shuts down.
    fn commit_or_panic(&mut self, batch: &[Request]) -> Result<(), LogError> {
        let committed = catch_unwind(AssertUnwindSafe(|| self.write_batch(batch)));
        committed.unwrap_or_else(|panic| Err(LogError::panicked(&*panic)))
    }

    fn write_batch(&mut self, batch: &[Request]) -> Result<(), LogError> {
        for request in batch {
            self.put_request(request)?;
        }
        self.flush()?;
        let pinned = |work: &LogOperation| {
            matches!(work, LogOperation::Truncate(_) | LogOperation::Purge { .. } | LogOperation::Drop(_))
        };
        for request in batch.iter().filter(|request| pinned(&request.work)) {
            request.group.unpin();
        }
        if std::mem::take(&mut self.purged) {
            self.free_segments();
        }
        Ok(())
    }

    fn put_request(&mut self, request: &Request) -> Result<(), LogError> {
        let group = request.group.id;
        match &request.work {
            LogOperation::Append { entries, epoch, committed } => {
                if let Some(committed) = *committed {
                    self.put(group, Kind::Committed, 24, |out| payload::put_log_id(out, committed))?;
                    self.kept(group).hard.committed = Some(committed);
                }
                for entry in entries {
                    let len = payload::entry_len(&entry.payload);
                    let location = self.put(group, Kind::Entry, len, |out| payload::put_entry(out, entry))?;
                    self.placed.push((Arc::clone(&request.group), entry.id.index, *epoch, location));
                    self.kept(group).last = Some(entry.id.index);
                }
            }
            LogOperation::Vote(vote) => {
                self.put(group, Kind::Vote, 17, |out| payload::put_vote(out, *vote))?;
                self.kept(group).hard.vote = Some(*vote);
            }
            LogOperation::Truncate(index) => {
                self.put(group, Kind::Truncate, 8, |out| payload::put_index(out, *index))?;
                self.kept(group).last = index.checked_sub(1);
            }
            LogOperation::Purge { upto, kept_from } => {
                self.put(group, Kind::Purge, 32, |out| payload::put_purge(out, *upto, *kept_from))?;
                let kept = self.kept(group);
                kept.hard.purged = kept.hard.purged.max(Some(*upto));
                kept.last = kept.last.max(Some(upto.index));
                self.purged = true;
            }
            LogOperation::Drop(config) => {
                self.put(group, Kind::Drop, 8, |out| payload::put_index(out, *config))?;
                let kept = self.kept(group);
                (kept.hard, kept.last) = (kept.hard.dropped_at(*config), None);
                self.purged = true;
            }
            LogOperation::Free => self.purged = true,
            LogOperation::Probe => self.probe()?,
        }
        Ok(())
    }

    /// Writes and syncs a zero byte after the last record, where the next batch overwrites it.
    fn probe(&self) -> Result<(), LogError> {
        // A failed write is handled when a record needs it.
        if self.current.file.write_all_at(&[0], self.current.end).is_ok() { self.sync() } else { Ok(()) }
    }

    fn kept(&mut self, group: GroupId) -> &mut GroupTail {
        self.groups.entry(group).or_default()
    }

    /// Adds a record to the batch, rotating to a new segment if the current one is full.
    fn put(
        &mut self,
        group: GroupId,
        kind: Kind,
        payload_len: usize,
        payload: impl FnOnce(&mut Vec<u8>),
    ) -> Result<RecordLocation, LogError> {
        let len = record_len(payload_len);
        if !self.fits(len) {
            self.rotate()?;
        }
        if !self.fits(len) {
            return Err(LogError::TooLarge { bytes: len as u64, max: self.current.len });
        }
        Ok(self.encode(group, kind, payload))
    }

    fn fits(&self, len: usize) -> bool {
        self.current.end + (self.buffer.len() + len + SEAL_BYTES) as u64 <= self.current.len
    }

    fn encode(&mut self, group: GroupId, kind: Kind, payload: impl FnOnce(&mut Vec<u8>)) -> RecordLocation {
        let batch_start = self.current.end as u32;
        let offset = batch_start + self.buffer.len() as u32;
        let before = self.buffer.len();
        let frame = Frame { segment: self.current.segment, offset, batch_start, group, kind };
        record::encode(&mut self.buffer, frame, payload);
        self.records += 1;
        if kind != Kind::SegmentEnd {
            self.kept(group).records += 1;
        }
        RecordLocation { segment: self.current.segment, offset, len: (self.buffer.len() - before) as u32 }
    }

    /// Writes and syncs the batch, and then records the locations of its entries.
    fn flush(&mut self) -> Result<(), LogError> {
        if self.buffer.is_empty() {
            return Ok(());
        }

        while let Err(error) = self.current.file.write_all_at(&self.buffer, self.current.end) {
            self.stall(&error)?;
        }
        self.sync()?;
        self.resume();

        self.current.end += self.buffer.len() as u64;
        let metrics = &self.shared.metrics;
        metrics.batches.inc();
        metrics.records.inc_by(std::mem::take(&mut self.records));
        metrics.written_bytes.inc_by(self.buffer.len() as u64);

        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES_KEPT);

        for (group, index, epoch, location) in self.placed.drain(..) {
            group.set_location(index, epoch, location);
        }
        self.report_space();
        Ok(())
    }

    fn sync(&self) -> Result<(), LogError> {
        let before = self.shared.clock.monotonic();
        let synced = self.current.file.sync_data();
        let took = self.shared.clock.monotonic().saturating_sub(before);
        self.shared.metrics.sync_seconds.observe(took.as_secs_f64());
        synced.map_err(|error| {
            self.shared.metrics.writes_failed.inc();
            let path = segment::path(&self.shared.dir, self.current.segment);
            LogError::Failed { reason: format!("fsync of {}: {error}", path.display()) }
        })
    }

    /// Handles a failed write: frees space for it if possible, and otherwise waits before the retry. Proposals are
    /// rejected during the wait.
    fn stall(&mut self, error: &io::Error) -> Result<(), LogError> {
        self.shared.metrics.writes_failed.inc();
        if is_full(error) && self.shared.spares.give_up(error) {
            return Ok(());
        }
        if !std::mem::replace(&mut self.stalled, true) {
            let segment = self.current.segment;
            let path = segment::path(&self.shared.dir, segment);
            let retry = self.shared.options.retry_interval;
            warn!(%error, segment, path = %path.display(), ?retry, "cannot write the write-ahead log: writes are rejected, retrying until it works");
        }
        self.shared.space.set_stalled(Some(error.to_string()));
        if self.shared.queue.pause(self.shared.options.retry_interval) { Err(LogError::Stopped) } else { Ok(()) }
    }

    fn resume(&mut self) {
        if std::mem::take(&mut self.stalled) {
            info!(segment = self.current.segment, "the write-ahead log can be written again");
            self.shared.space.set_stalled(None);
        }
    }

    /// Seals the current segment and starts the next. The seal is a separate batch, so it proves that everything before
    /// it is durable.
    fn rotate(&mut self) -> Result<(), LogError> {
        self.flush()?;
        self.encode(NO_GROUP, Kind::SegmentEnd, |_| {});
        self.flush()?;

        let next = self.current.segment + 1;
        loop {
            let Some(spare) = self.shared.spares.take() else { return Err(LogError::Stopped) };
            let path = spare.path.clone();
            match start(&*self.shared.fs, &self.shared.dir, spare, next, &self.groups) {
                Ok(current) => {
                    self.current = current;
                    break;
                }
                Err(error) => {
                    // The file's content is undefined, so it is discarded and another is prepared. The next start
                    // removes any leftovers.
                    drop(self.shared.fs.remove_file(&path));
                    self.stall(&error)?;
                }
            }
        }

        self.groups.values_mut().for_each(|kept| kept.records = 0);
        self.resume();
        self.shared.add_segment(next, &self.current.file, self.current.len);
        self.shared.metrics.current_segment.set(next as i64);
        self.report_space();
        Ok(())
    }

    /// Recycles the oldest segments that no group needs. Segments are freed only from the oldest on, because a record
    /// may depend on earlier ones.
    fn free_segments(&self) {
        let oldest = self.shared.groups.read().values().filter_map(|group| group.oldest_segment()).min();
        let needed = oldest.map_or(self.current.segment, |oldest| oldest.min(self.current.segment));
        let mut freed = self.shared.remove_segments_before(needed);
        while let Some((segment, file)) = freed.pop_first() {
            let path = segment::path(&self.shared.dir, segment);
            if let Err(error) = self.shared.spares.recycle(&path, Arc::clone(&file.file)) {
                // Keep the later segments too until the next purge, because recovery would treat a gap between segments
                // as damage.
                warn!(%error, segment, "cannot reuse a log segment, retrying later: the WAL takes more space until then");
                freed.insert(segment, file);
                return self.shared.put_back_segments(freed);
            }
        }
    }

    fn report_space(&self) {
        self.shared.space.set_current_left(self.current.len.saturating_sub(self.current.end + SEAL_BYTES as u64));
    }
}

/// Turns a spare file into the segment with this number. The header and the base records are synced before the file is
/// renamed.
pub(super) fn start(
    fs: &dyn FileSystem,
    dir: &Path,
    spare: Spare,
    segment: u64,
    groups: &BTreeMap<GroupId, GroupTail>,
) -> io::Result<ActiveSegment> {
    let mut bytes = segment::header(segment).to_vec();
    for (&group, kept) in groups {
        let frame =
            Frame { segment, offset: bytes.len() as u32, batch_start: HEADER_BYTES as u32, group, kind: Kind::Base };
        record::encode(&mut bytes, frame, |out| payload::put_base(out, &kept.hard, kept.records, kept.last));
    }

    let end = bytes.len() as u64;
    if end > spare.len {
        return Err(io::Error::other(format!("the states of {} groups do not fit a segment", groups.len())));
    }

    spare.file.write_all_at(&bytes, 0)?;
    spare.file.sync_data()?;
    fs.rename(&spare.path, &segment::path(dir, segment))?;
    fs.sync_dir(dir)?;
    Ok(ActiveSegment { segment, file: spare.file, len: spare.len, end })
}

impl SegmentFile {
    pub(super) fn new(file: &Arc<dyn File>, len: u64) -> Self {
        Self { file: Arc::clone(file), len, begun_at: Duration::ZERO }
    }
}
