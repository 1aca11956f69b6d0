//! The write-ahead log (WAL) that all Raft groups of a node share.
//!
//! ```text
//! appends of all groups -> queue -> writer thread -> one write, one sync -> callbacks
//!                                       |
//!                     pre-written segments, recycled when every group has purged them
//! ```
//!
//! Entries and votes are durable when their callback reports success, in the order in which they were submitted. The
//! WAL does not know Raft's rules: the `cluster` crate decides what may be appended, truncated or purged. The layout is
//! in `docs/format/log.md`.
//!
//! - When the disk is full, [`LogSpace`] rejects new proposals, while those already accepted have their space reserved.
//! - A failed sync stops the WAL; see [`Log::failed`].
//! - Corruption is reported in the [`RecoveryReport`].

pub mod metrics;

pub mod entry;
pub mod payload;
pub mod record;
pub mod segment;

mod damage;
mod group_index;
mod group_log;
mod recovery;
mod repair;
mod space;
mod spare;
mod worker;
mod writer;

#[cfg(any(test, feature = "simulation"))]
pub mod thread_scheduler;

#[cfg(test)]
mod tests;

use std::any::Any;
use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use pharos_fs::{File, FileSystem};
use pharos_model::Clock;
use pharos_model::supervisor::panic_message;
use tokio::sync::watch;
use tracing::error;

use crate::metrics::LogMetrics;
use entry::GroupId;
use group_index::GroupIndex;
use spare::{Spare, Spares};
use worker::LogThread;
use writer::{GroupTail, LogOperation, Queue, Request, Writer};

pub use damage::Damage;
pub use group_log::GroupLog;
pub use recovery::{GroupLoss, RecoveryReport};
pub use repair::Quarantined;
pub use space::{LogSpace, Reservation, SpaceError};
pub use writer::OnDurable;

/// Disk and memory settings of a WAL.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// Size of a segment file. Default 64 MiB.
    pub segment_bytes: u64,
    /// Size of the first two segments of a new WAL, which are smaller so that startup is fast. Default 8 MiB.
    pub first_segment_bytes: u64,
    /// Maximum size of a record's payload. Default 1 MiB + 64 KiB, enough for the largest entry with its length
    /// prefixes.
    pub record_bytes_max: u64,
    /// Number of pre-written segments that are kept ready. Default 1.
    pub spare_segments: usize,
    /// Approximate maximum size of one write batch. Default 8 MiB.
    pub batch_bytes_max: usize,
    /// Maximum size of one group's written entries that stay cached in memory. Default 4 MiB.
    pub cache_bytes_max: u64,
    /// Delay before a failed write is retried. Default 1 s.
    pub retry_interval: Duration,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            first_segment_bytes: 8 << 20,
            record_bytes_max: (1 << 20) + (64 << 10),
            spare_segments: 1,
            batch_bytes_max: 8 << 20,
            cache_bytes_max: 4 << 20,
            retry_interval: Duration::from_secs(1),
        }
    }
}

impl LogOptions {
    /// Checks the options. Offsets in a segment are 32 bits wide, and a segment must have room for several records.
    fn validate(&self) -> Result<(), OpenError> {
        let least = 4 * self.record_bytes_max;
        for (field, bytes) in [("segment_bytes", self.segment_bytes), ("first_segment_bytes", self.first_segment_bytes)]
        {
            if bytes < least || bytes > u64::from(u32::MAX) {
                return Err(OpenError::Option { field, bytes, least });
            }
        }
        if self.spare_segments == 0 {
            return Err(OpenError::Option { field: "spare_segments", bytes: 0, least: 1 });
        }
        Ok(())
    }
}

/// The size and age of a segment in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentLoad {
    pub number: u64,
    pub bytes: u64,
    /// Time since the segment was started.
    pub begun_ago: Duration,
}

/// The reason why a WAL could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot read or write {path}")]
    Io { path: PathBuf, source: io::Error },
    #[error("log file {path} has version {version}, which this release cannot read: start the newer release again")]
    Version { path: PathBuf, version: u32 },
    #[error(
        "log segment {segment} has a record at offset {offset} that this release cannot read: start the newer release again"
    )]
    UnknownRecord { segment: u64, offset: u32 },
    #[error("log segment {segment} is damaged again right after its repair: check the disk")]
    RepairFailed { segment: u64 },
    #[error("log option {field} is {bytes}, the valid range is {least} to 4294967295")]
    Option { field: &'static str, bytes: u64, least: u64 },
    #[error("cannot start a thread for the write-ahead log")]
    Thread(#[source] io::Error),
}

/// The reason why a write or read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    #[error("the write-ahead log is closed")]
    Stopped,
    #[error("write-ahead log failed: {reason}")]
    Failed { reason: String },
    #[error("a record of {bytes} bytes does not fit a segment of {max}")]
    TooLarge { bytes: u64, max: u64 },
    #[error("reading log segment {segment} at offset {offset}: {reason}")]
    Read { segment: u64, offset: u32, reason: String },
    #[error("log segment {segment} is damaged at offset {offset}")]
    Damaged { segment: u64, offset: u32 },
}

impl LogError {
    fn panicked(panic: &(dyn Any + Send)) -> Self {
        Self::Failed { reason: format!("a log thread panicked: {}", panic_message(panic)) }
    }
}

/// A segment in use.
#[derive(Clone, Debug)]
struct SegmentFile {
    file: Arc<dyn File>,
    len: u64,
    /// Monotonic time at which the segment was started. Zero for segments that existed at startup.
    begun_at: Duration,
}

struct Shared {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    options: LogOptions,
    clock: Arc<dyn Clock>,
    metrics: LogMetrics,
    queue: Queue,
    space: Arc<LogSpace>,
    spares: Arc<Spares>,
    groups: RwLock<BTreeMap<GroupId, Arc<GroupIndex>>>,
    segments: RwLock<BTreeMap<u64, SegmentFile>>,
    failed: watch::Sender<Option<String>>,
    damage: Mutex<Damage>,
}

/// A node's WAL. Dropping it stops its threads.
pub struct Log {
    shared: Arc<Shared>,
    threads: Mutex<Vec<LogThread>>,
}

impl Log {
    /// Opens and recovers the WAL in `dir`, which this process must hold exclusively. Blocks.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        options: LogOptions,
        clock: Arc<dyn Clock>,
        metrics: LogMetrics,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        options.validate()?;
        let io_error = |source| OpenError::Io { path: dir.to_owned(), source };
        make_dir(&*fs, dir).map_err(io_error)?;
        let (recovered, report) = recovery::recover(&*fs, dir)?;
        metrics.corruptions.inc_by(report.quarantined.iter().map(|found| found.ranges.len().max(1) as u64).sum());
        metrics.quarantined_segments.inc_by(report.quarantined.len() as u64);
        metrics.damaged_groups.set(report.damage.groups().count() as i64);
        metrics.lost_entries.inc_by(report.losses.iter().map(|loss| loss.entries).sum());

        let space = Arc::new(LogSpace::new(space_limits(&options), metrics.clone()));
        let newest = recovered.segments.keys().next_back().copied();
        let is_new = newest.is_none_or(|number| number == 1);
        let spare_options = spare::Options {
            segment_bytes: options.segment_bytes,
            initial_bytes: if is_new { options.first_segment_bytes } else { options.segment_bytes },
            ready: options.spare_segments,
            retry_interval: options.retry_interval,
        };
        let spares = Spares::open(Arc::clone(&fs), dir, spare_options, Arc::clone(&space)).map_err(io_error)?;
        let kept = |(&id, group): (&GroupId, &recovery::RecoveredGroup)| {
            let records = recovered.newest_records.get(&id).copied().unwrap_or(0);
            (id, GroupTail { hard: group.hard, records, last: group.last() })
        };
        let mut kept: BTreeMap<GroupId, GroupTail> = recovered.groups.iter().map(kept).collect();
        let current = match recovered.tail {
            Some(tail) => tail,
            None => {
                let number = newest.map_or(1, |newest| newest + 1);
                let first = first_segment(&*fs, dir, &options, number, &kept).map_err(io_error)?;
                kept.values_mut().for_each(|kept| kept.records = 0);
                first
            }
        };
        let groups = recovered.groups.into_iter().map(|(id, group)| {
            let log = GroupIndex::new(id, options.cache_bytes_max, metrics.cached_bytes.clone());
            let entries = group.covered.into_iter().chain(group.entries);
            (id, Arc::new(log.recovered(group.hard, group.gone, entries)))
        });
        let shared = Arc::new(Shared {
            groups: RwLock::new(groups.collect()),
            segments: RwLock::new(recovered.segments),
            queue: Queue::new(metrics.queued_requests.clone(), Arc::clone(&clock)),
            space,
            spares: Arc::new(spares),
            failed: watch::Sender::new(None),
            damage: Mutex::new(report.damage.clone()),
            fs,
            dir: dir.to_owned(),
            options,
            clock,
            metrics,
        });
        shared.add_segment(current.segment, &current.file, current.len);
        let log = Self { shared, threads: Mutex::default() };
        log.spawn_threads(current, kept).map_err(OpenError::Thread)?;
        Ok((log, report))
    }

    fn spawn_threads(&self, current: writer::ActiveSegment, groups: BTreeMap<GroupId, GroupTail>) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let prepare = move || {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| shared.spares.prepare_until_stopped())) {
                shared.fail(&LogError::panicked(&*panic));
                // Unblock the writer, which may be waiting for a segment that will never be prepared.
                shared.spares.stop();
            }
        };
        let mut threads = self.threads.lock();
        threads.push(LogThread::spawn("log-prepare", &self.shared.fs, prepare)?);
        let writer = Writer::new(Arc::clone(&self.shared), current, groups);
        threads.push(LogThread::spawn("log-write", &self.shared.fs, move || writer.run())?);
        Ok(())
    }

    /// Returns one group's Raft log, creating it on first use.
    pub fn group(&self, id: GroupId) -> GroupLog {
        let mut groups = self.shared.groups.write();
        let fresh = || {
            let metrics = &self.shared.metrics;
            Arc::new(GroupIndex::new(id, self.shared.options.cache_bytes_max, metrics.cached_bytes.clone()))
        };
        let group = Arc::clone(groups.entry(id).or_insert_with(fresh));
        GroupLog::new(Arc::clone(&self.shared), group)
    }

    /// Returns the groups that have entries, or had entries that were purged after a checkpoint.
    pub fn groups(&self) -> Vec<GroupId> {
        let groups = self.shared.groups.read();
        groups.values().filter(|group| group.has_entries()).map(|group| group.id).collect()
    }

    /// Returns the groups that have lost data to corruption and have not been rebuilt.
    pub fn damage(&self) -> Damage {
        self.shared.damage.lock().clone()
    }

    /// Marks a replica that is unusable for another reason, so that it is rebuilt as if its Raft log were damaged.
    /// Blocks.
    pub fn mark_damaged(&self, group: GroupId) -> io::Result<()> {
        self.change_damage(|damage| damage.add(&Damage::of([group], false)))
    }

    /// Clears the damage mark of a group that is being rebuilt. Blocks.
    pub fn clear_damaged(&self, group: GroupId) -> io::Result<()> {
        self.change_damage(|damage| damage.remove(group))
    }

    /// Clears all damage marks, when no other node relies on the lost data. Blocks.
    pub fn clear_all_damaged(&self) -> io::Result<()> {
        self.change_damage(|damage| *damage = Damage::default())
    }

    fn change_damage(&self, change: impl FnOnce(&mut Damage)) -> io::Result<()> {
        let mut damage = self.shared.damage.lock();
        let mut changed = damage.clone();
        change(&mut changed);
        if changed != *damage {
            damage::write(&*self.shared.fs, &self.shared.dir, &changed)?;
            self.shared.metrics.damaged_groups.set(changed.groups().count() as i64);
            *damage = changed;
        }
        Ok(())
    }

    /// Returns the admission control from which proposers reserve space before they propose.
    pub fn space(&self) -> &Arc<LogSpace> {
        &self.shared.space
    }

    /// Returns how long the latest write took to become durable, including its wait in the queue. While the disk hangs,
    /// this grows with the age of the oldest request.
    pub fn write_latency(&self) -> Duration {
        self.shared.queue.latency()
    }

    /// Starts writing the committed positions that no append has written yet.
    pub fn save_committed_positions(&self) {
        let groups: Vec<_> = self.shared.groups.read().values().cloned().collect();
        for group in groups {
            group.submit_unwritten_commit(|epoch, committed| {
                let work = LogOperation::Append { entries: Vec::new(), epoch, committed: Some(committed) };
                // This fails only if the WAL has stopped.
                drop(self.shared.queue.push(Request { group: Arc::clone(&group), work, done: None }));
            });
        }
    }

    /// Starts a write that changes no record, so that [`Log::write_latency`] is current on an idle node too.
    pub fn probe_if_idle(&self) {
        let group = self.shared.groups.read().values().next().cloned();
        if let Some(group) = group.filter(|_| self.shared.queue.is_idle()) {
            // This fails only if the WAL has stopped.
            drop(self.shared.queue.push(Request { group, work: LogOperation::Probe, done: None }));
        }
    }

    /// Returns a blocking function that returns the free bytes of the disk, and a message if they are less than one
    /// segment. It warns earlier than [`LogSpace::shortage`], which appears only once the pre-written segments are in use.
    pub fn free_space_check(&self) -> impl FnOnce() -> (Option<u64>, Option<String>) + Send + use<> {
        let fs = Arc::clone(&self.shared.fs);
        let dir = self.shared.dir.clone();
        let needed = self.shared.options.segment_bytes;
        move || {
            let free = fs.free_bytes(&dir).ok().map(|free| free.unwrap_or(u64::MAX));
            let too_little = free.filter(|free| *free < needed);
            (free, too_little.map(|free| format!("{free} bytes are free, a log segment takes {needed}")))
        }
    }

    /// Returns a watch that is set to the reason once the WAL has failed. Only a restart recovers from that.
    pub fn failed(&self) -> watch::Receiver<Option<String>> {
        self.shared.failed.subscribe()
    }

    /// Returns the total size of the segments in use, in bytes.
    pub fn live_bytes(&self) -> u64 {
        self.shared.segments.read().values().map(|segment| segment.len).sum()
    }

    /// Returns all segments in use, oldest first.
    pub fn segments(&self) -> Vec<SegmentLoad> {
        let now = self.shared.clock.monotonic();
        let segments = self.shared.segments.read();
        let load = |(&number, segment): (&u64, &SegmentFile)| SegmentLoad {
            number,
            bytes: segment.len,
            begun_ago: now.saturating_sub(segment.begun_at),
        };
        segments.iter().map(load).collect()
    }

    /// Writes the queued requests and stops the threads. Later requests fail with [`LogError::Stopped`]. Blocks.
    pub fn stop(&self) {
        self.shared.queue.stop();
        self.shared.spares.stop();
        for thread in self.threads.lock().drain(..) {
            if thread.join().is_err() {
                error!("a log thread panicked");
            }
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.stop();
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log").field("dir", &self.shared.dir).finish_non_exhaustive()
    }
}

/// Returns whether a file with this name in the WAL directory belongs to the WAL. Quarantined segments are in a
/// directory of their own.
pub fn is_file_name(name: &str) -> bool {
    segment::parse_name(name).is_some()
        || segment::is_spare_name(name)
        || name.ends_with(".tmp")
        || name == damage::NAME
}

/// Creates the directory and removes temporary files left by a crash.
fn make_dir(fs: &dyn FileSystem, dir: &Path) -> io::Result<()> {
    fs.create_dir_all(dir)?;
    if let Some(parent) = dir.parent() {
        fs.sync_dir(parent)?;
    }
    for name in fs.list_files(dir)?.iter().filter(|name| name.ends_with(".tmp")) {
        fs.remove_file(&dir.join(name))?;
    }
    Ok(())
}

fn first_segment(
    fs: &dyn FileSystem,
    dir: &Path,
    options: &LogOptions,
    number: u64,
    groups: &BTreeMap<GroupId, GroupTail>,
) -> io::Result<writer::ActiveSegment> {
    let path = segment::path(dir, number).with_extension("tmp");
    let file = fs.create(&path)?;
    spare::write_zeros(&*file, 0, options.first_segment_bytes)?;
    writer::start(fs, dir, Spare { path, file, len: options.first_segment_bytes }, number, groups)
}

fn space_limits(options: &LogOptions) -> space::SpaceLimits {
    /// Enough for the base records of a thousand groups. The same amount is reserved again for their votes, purges and
    /// blank entries.
    const HOUSEKEEPING_BYTES_MAX: u64 = 128 << 10;
    let housekeeping = HOUSEKEEPING_BYTES_MAX.min(options.segment_bytes / 16);
    space::SpaceLimits { record_bytes_max: options.record_bytes_max, segment_overhead: housekeeping, housekeeping }
}

impl Shared {
    /// Records that the WAL has failed, unless the error only means that it was stopped.
    fn fail(&self, error: &LogError) {
        if matches!(error, LogError::Stopped) {
            return;
        }
        error!(%error, "writes are rejected and this node shuts down. Check the disk, then start it again: everything acknowledged is there");
        self.space.set_failed(error.to_string());
        self.failed.send_replace(Some(error.to_string()));
    }

    fn add_segment(&self, number: u64, file: &Arc<dyn File>, len: u64) {
        let mut segments = self.segments.write();
        segments.insert(number, SegmentFile { begun_at: self.clock.monotonic(), ..SegmentFile::new(file, len) });
        self.metrics.live_bytes.set(segments.values().map(|segment| segment.len as i64).sum());
    }

    fn remove_segments_before(&self, number: u64) -> BTreeMap<u64, SegmentFile> {
        let mut segments = self.segments.write();
        let kept = segments.split_off(&number);
        let removed = std::mem::replace(&mut *segments, kept);
        self.metrics.live_bytes.set(segments.values().map(|segment| segment.len as i64).sum());
        removed
    }

    fn put_back_segments(&self, mut older: BTreeMap<u64, SegmentFile>) {
        let mut segments = self.segments.write();
        segments.append(&mut older);
        self.metrics.live_bytes.set(segments.values().map(|segment| segment.len as i64).sum());
    }
}
