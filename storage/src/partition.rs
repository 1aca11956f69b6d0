//! The state machine of one Raft group: a head for each tenant, their chunk files, and checkpoints that bound how much
//! of the Raft log is replayed.
//!
//! Applying a command is the only way to change a head: see `docs/adr/0001-apply-decides.md`. A single caller applies
//! commands, writes checkpoints and installs Raft snapshots, while any number of readers run concurrently. The Raft log
//! is responsible for committing commands and retaining them until a checkpoint covers them.
//!
//! Invariant: loading a checkpoint and applying the later commands gives the same results as applying all commands.

mod capture;
mod checkpoint;
mod checkpoint_store;
mod counts;
mod drop_tenant;
mod ended;
mod export;
mod import;
mod late;
mod late_heads;
mod memory;
mod metrics;
mod quick_reading;
mod reading;
mod recent_scrapes;
mod recorder;
mod relocation;
mod restore;
mod scrape;
mod sections;
mod state;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use pharos_fs::FileSystem;
use pharos_model::{BlockSpan, LabelSet, TenantId, TimeRange, TimestampMs};

use crate::change_log::{ChangeLog, ChangesSince, Revision};
use crate::chunk::files::ChunkFileList;
use crate::copy_budget::CopyBudget;
use crate::head::{Head, HeadExtent, HeadOptions};
use crate::index::stats::IndexStats;
use crate::record::{Command, encode_delete_response, encode_malformed_response, encode_reference_time, may_scan_head};

pub use ended::EndingBytes;
pub use export::Export;
pub use import::Import;
pub use memory::{Growth, LargestMetric};
pub use metrics::Metrics;
pub(crate) use quick_reading::QuickBudget;
pub(crate) use recent_scrapes::ScrapePin;
pub(crate) use recorder::{Recorder, RecordingBudget};
pub use scrape::AppliedScrape;

use capture::{Capture, PendingCaptures};
use checkpoint_store::{CheckpointName, CheckpointStore};
use recent_scrapes::RecentScrapes;
use state::State;

/// The options of a partition. They must be the same on all replicas.
#[derive(Clone, Copy, Debug)]
pub struct PartitionOptions {
    /// The secret seed of the hash tables, so that senders cannot choose labels that collide. The default of 0 is for
    /// tests.
    pub hash_seed: u64,
    /// Maximum number of exemplars per tenant. Default 4096, which with 24 partitions is close to the 100,000 of
    /// Prometheus.
    pub exemplars_max: usize,
    /// A chunk file is closed at this size. Default 8 MiB.
    pub segment_bytes_max: usize,
    /// [`Partition::check_writable`] fails if more than this many bytes await writing. Default 4 MiB.
    pub unwritten_bytes_max: usize,
}

impl Default for PartitionOptions {
    fn default() -> Self {
        Self { hash_seed: 0, exemplars_max: 4096, segment_bytes_max: 8 << 20, unwritten_bytes_max: 4 << 20 }
    }
}

impl PartitionOptions {
    fn head(&self) -> HeadOptions {
        HeadOptions { hash_seed: self.hash_seed, exemplars_max: self.exemplars_max }
    }
}

/// The reason why a partition cannot be opened. A corrupt checkpoint is not an error: it is quarantined and reported. A
/// file that is unreadable for lack of memory or file descriptors does not count as corrupt.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot open {dir}")]
    Io { dir: PathBuf, source: io::Error },
}

/// The reason why a checkpoint was not written or a Raft snapshot was not installed. The partition is unchanged and
/// remains usable, except after `Sync`.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("cannot write chunk files")]
    Chunks(#[source] io::Error),
    /// Written chunks may be lost, so no checkpoint can be made until the partition is reopened.
    #[error("fsync of chunk files failed")]
    Sync(#[source] io::Error),
    #[error("cannot write the checkpoint file")]
    Write(#[source] io::Error),
    #[error("cannot install the Raft snapshot")]
    Install(#[source] io::Error),
    #[error("a Raft snapshot replaced the replica during the checkpoint")]
    Replaced,
}

/// A point-in-time capture of a partition, to be saved as a checkpoint.
#[derive(Debug)]
pub struct CheckpointCapture {
    heads: Capture,
    segments: ChunkFileList,
    first_segment: u32,
    chunks_dir: PathBuf,
    name: CheckpointName,
}

/// Backpressure: full chunks cannot be written fast enough or the disk is full, so no new samples should be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{bytes} bytes of chunks wait to be written, the limit is {limit}")]
pub struct ChunkBacklogFull {
    pub bytes: usize,
    pub limit: usize,
}

/// The samples of one record that were accepted at or before the watermark, up to which a consumer has already read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BehindWatermark {
    pub tenant: TenantId,
    /// The canonical labels and the timestamp of each sample.
    pub samples: Vec<(Vec<u8>, TimestampMs)>,
}

/// An unreadable checkpoint and the path that it was moved to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantined {
    pub path: PathBuf,
    pub reason: String,
}

/// An opened partition.
#[derive(Debug)]
pub struct OpenedPartition {
    pub partition: Partition,
    /// The Raft state that was saved with the loaded checkpoint, or `None` if there was no checkpoint. The caller must
    /// replay the commands after it.
    pub raft_state: Option<Bytes>,
    /// The checkpoints that were skipped. The caller must check that the Raft log reaches back to the loaded
    /// checkpoint.
    pub quarantined: Vec<Quarantined>,
}

/// Statistics of a head, for `/api/v1/status/tsdb`.
#[derive(Clone, Debug, PartialEq)]
pub struct HeadStats {
    pub extent: HeadExtent,
    pub index: IndexStats,
}

/// The state of one Raft group.
#[derive(Debug)]
pub struct Partition {
    /// The directory, which identifies the partition in log messages.
    dir: PathBuf,
    state: Arc<RwLock<State>>,
    store: Mutex<CheckpointStore>,
    files: Arc<dyn FileSystem>,
    metrics: Metrics,
    change_log: ChangeLog,
    recorder: Recorder,
    recent_scrapes: RecentScrapes,
    /// Size of the chunks that await writing, in bytes, as of the last command.
    unwritten_bytes: AtomicUsize,
    unwritten_bytes_max: usize,
    /// The charge for all heads. It changes only while `state` is locked for writing.
    charged_bytes: AtomicU64,
    /// See [`Self::removals`]. It changes only while `state` is locked for writing.
    removals: AtomicU64,
    growth: Mutex<Growth>,
    released: Mutex<Growth>,
    /// See [`Self::set_clock`].
    clock_s: AtomicU32,
    copies: CopyBudget,
    captures: PendingCaptures,
}

impl Partition {
    /// Opens or creates the directory of a partition. Loads the newest intact checkpoint and quarantines corrupt ones.
    pub fn open(
        dir: &Path,
        files: Arc<dyn FileSystem>,
        options: PartitionOptions,
        metrics: &Metrics,
    ) -> Result<OpenedPartition, OpenError> {
        let opened = checkpoint_store::open(dir, Arc::clone(&files), options)?;
        for Quarantined { path, reason } in &opened.quarantined {
            let consequence = opened.consequence;
            tracing::error!(path = %path.display(), reason, consequence, "damaged checkpoint renamed. Check the disk");
            metrics.counters().quarantined_checkpoints.inc();
        }

        let charged_bytes = AtomicU64::new(opened.state.charged_bytes());
        let state = Arc::new(RwLock::new(opened.state));
        metrics.watch(&state);

        let partition = Self {
            dir: dir.to_owned(),
            state,
            store: Mutex::new(opened.store),
            files,
            metrics: metrics.clone(),
            change_log: ChangeLog::default(),
            recorder: Recorder::default(),
            recent_scrapes: RecentScrapes::default(),
            unwritten_bytes: AtomicUsize::new(0),
            unwritten_bytes_max: options.unwritten_bytes_max,
            charged_bytes,
            removals: AtomicU64::new(0),
            growth: Mutex::default(),
            released: Mutex::default(),
            clock_s: AtomicU32::new(ended::NO_TIME),
            copies: CopyBudget::default(),
            captures: PendingCaptures::default(),
        };
        Ok(OpenedPartition { partition, raft_state: opened.raft_state, quarantined: opened.quarantined })
    }

    /// Applies one committed command (see [`crate::record`]) and returns the encoded response. This is deterministic
    /// and never fails: chunks that cannot be written stay in memory.
    pub fn apply(&self, command: &[u8]) -> Vec<u8> {
        self.apply_above(command, |_| TimestampMs::MIN).0
    }

    /// Applies a command like [`Self::apply`]. Also returns the added samples that are not newer than the tenant's
    /// `watermark`.
    pub fn apply_above(
        &self,
        command: &[u8],
        watermark: impl FnOnce(&TenantId) -> TimestampMs,
    ) -> (Vec<u8>, Option<BehindWatermark>) {
        let Some(decoded) = self.decode(command) else { return (encode_malformed_response(), None) };
        self.apply_locked(&mut self.state.write(), decoded, command, watermark)
    }

    fn decode(&self, command: &[u8]) -> Option<Command> {
        let decoded = Command::decode(command).inspect_err(|error| {
            tracing::error!(
                dir = %self.dir.display(),
                %error,
                "Raft log entry skipped, this release cannot read it. Run the same release on all nodes"
            );
            self.metrics.counters().malformed_commands.inc();
        });
        decoded.ok()
    }

    fn apply_locked(
        &self,
        state: &mut State,
        command: Command,
        encoded: &[u8],
        watermark: impl FnOnce(&TenantId) -> TimestampMs,
    ) -> (Vec<u8>, Option<BehindWatermark>) {
        if !matches!(command, Command::Append(_) | Command::ReadReferenceTime { .. }) {
            self.removals.fetch_add(1, Ordering::Relaxed);
        }
        if may_scan_head(encoded) {
            self.captures.complete(state);
        }

        let tenant = command.tenant().clone();
        let head_bytes = state.head(&tenant).map(Head::charged_bytes);
        let others_bytes = self.charged_bytes() - head_bytes.unwrap_or(0);
        let has_ceiling = matches!(&command, Command::Append(record) if record.ceiling_bytes.is_some());
        self.recorder.record(encoded);

        let mut watched = None;
        if let Command::Append(record) = &command {
            let until_ms = watermark(&record.tenant);
            if until_ms != TimestampMs::MIN {
                state.head_for_append(&record.tenant).0.set_watermark(until_ms);
                watched = Some(record.tenant.clone());
            }
        }
        let response = self.apply_decoded(command, state, others_bytes);
        let behind = watched.and_then(|tenant| {
            let numbers = state.head_numbers(&tenant);
            let samples: Vec<_> = numbers.flat_map(|number| state.head_at(number).0.take_behind_watermark()).collect();
            (!samples.is_empty()).then_some(BehindWatermark { tenant, samples })
        });

        if has_ceiling && head_bytes.is_none() {
            // Otherwise each refused tenant would still take memory.
            state.discard_new_head_if_empty();
        }
        self.charged_bytes.store(others_bytes + state.head(&tenant).map_or(0, Head::charged_bytes), Ordering::Relaxed);

        let flushed = state.flush_if_due(&*self.files);
        self.record_flush(state, &flushed);
        (response, behind)
    }

    /// Returns whether the commands can be applied immediately, without scanning a whole head or waiting for a reader.
    pub fn applies_at_once(&self, commands: &[impl AsRef<[u8]>]) -> bool {
        !commands.iter().any(|command| may_scan_head(command.as_ref())) && self.state.try_write().is_some()
    }

    /// `others_bytes` is the charge for the heads of the tenants that the command does not concern.
    fn apply_decoded(&self, command: Command, state: &mut State, others_bytes: u64) -> Vec<u8> {
        match command {
            Command::Append(record) => {
                let (head, mut shared) = state.head_for_append(&record.tenant);
                head.set_clock(self.now_s());
                let late_from_ms = head.late_from_ms(&record);
                let (mut response, mut counts) = head.append(&record, &mut shared, others_bytes, |series, bytes| {
                    self.growth.lock().add(&record.tenant, series, bytes);
                });

                if let Some(from_ms) = late_from_ms.filter(|_| !response.rejected.is_empty()) {
                    state.append_late(&record, from_ms, &mut response, &mut counts);
                }

                self.metrics.count_append(&response, &counts);
                if counts.samples > 0 {
                    self.change_log.note_samples(&record.tenant, record.touched());
                    if let Some(range) = counts.delta_totals {
                        self.change_log.note(&record.tenant, range);
                    }
                }
                response.encode()
            }
            Command::SealFloor { tenant, until_ms } => {
                if let Some((head, _)) = state.head_mut(&tenant) {
                    head.seal_floor(until_ms);
                }
                Vec::new()
            }
            Command::DropCovered { tenant, until_ms } => {
                let (series, chunks) = state.drop_covered(&tenant, until_ms);
                let counters = self.metrics.counters();
                counters.series_removed.inc_by(series);
                counters.chunks_removed.inc_by(chunks);
                counters.truncations.inc();
                Vec::new()
            }
            Command::DeleteSeries(command) => {
                self.change_log.note(&command.tenant, command.range);
                let (touched, removed) = state.delete(&command);
                self.metrics.counters().series_removed.inc_by(removed);
                encode_delete_response(touched)
            }
            Command::ReplaceSamples(command) => {
                self.change_log.note_samples(&command.tenant, command.timestamps());
                self.metrics.counters().series_removed.inc_by(state.replace(&command));
                Vec::new()
            }
            Command::FreezeLate { tenant, generation } => {
                if let Some(heads) = state.late.get_mut(&tenant) {
                    heads.freeze(generation);
                }
                Vec::new()
            }
            Command::DropLate { tenant, generation } => {
                state.drop_late(&tenant, generation);
                Vec::new()
            }
            Command::ChooseEnded { tenant, generation, series } => {
                if let Some((head, shared)) = state.head_mut(&tenant) {
                    head.choose(generation, &series, &shared);
                }
                Vec::new()
            }
            Command::ReleaseEnded { tenant, generation } => {
                let on_released = |series: &LabelSet, bytes| self.released.lock().add(&tenant, series, bytes);
                let series = state.release(&tenant, generation, on_released);
                self.metrics.counters().series_removed.inc_by(series);
                self.metrics.counters().series_released.inc_by(series);
                Vec::new()
            }
            Command::DropTenant { tenant } => {
                self.change_log.note(&tenant, TimeRange::ALL);
                self.metrics.counters().series_removed.inc_by(state.drop_tenant(&tenant));
                Vec::new()
            }
            Command::ReadReferenceTime { tenant } => {
                encode_reference_time(state.head(&tenant).map_or(TimestampMs::MIN, Head::reference_ms))
            }
        }
    }

    fn record_flush(&self, state: &State, flushed: &io::Result<()>) {
        if let Err(error) = flushed {
            let dir = self.dir.display();
            let waiting = state.files.tail_bytes();
            tracing::warn!(%dir, %error, waiting, "cannot write chunks, they stay in memory. Check the disk");
            self.metrics.counters().failed_chunk_writes.inc();
        }
        self.unwritten_bytes.store(state.files.tail_bytes(), Ordering::Relaxed);
    }

    /// Checks whether samples may be proposed to this partition. After an error, the caller should call [`Self::flush`]
    /// periodically.
    pub fn check_writable(&self) -> Result<(), ChunkBacklogFull> {
        let bytes = self.unwritten_bytes.load(Ordering::Relaxed);
        let limit = self.unwritten_bytes_max;
        if bytes <= limit { Ok(()) } else { Err(ChunkBacklogFull { bytes, limit }) }
    }

    /// Returns the size of the chunk files in bytes, including unwritten data.
    pub fn chunk_file_bytes(&self) -> u64 {
        self.state.read().files.list().iter().map(|segment| segment.len() as u64).sum()
    }

    /// Returns whether reading a chunk has failed. This clears once the contents of the affected chunk file are sealed.
    pub fn is_damaged(&self) -> bool {
        self.state.read().files.list().damaged() > 0
    }

    /// Tries to write the buffered chunks. They stay in memory if this fails.
    pub fn flush(&self) -> io::Result<()> {
        let mut state = self.state.write();
        let flushed = state.flush(&*self.files);
        self.record_flush(&state, &flushed);
        flushed
    }

    /// Captures and saves a checkpoint, which makes all applied commands durable together with `raft_state`.
    /// [`Self::open`] returns that state.
    pub fn checkpoint(&self, raft_state: &[u8]) -> Result<(), CheckpointError> {
        self.begin_checkpoint(raft_state).and_then(|capture| self.save_checkpoint(capture))
    }

    /// Captures the current state, which is the short first phase of a checkpoint. The caller must not apply commands
    /// during this call, but readers continue.
    pub fn begin_checkpoint(&self, raft_state: &[u8]) -> Result<CheckpointCapture, CheckpointError> {
        let name = self.store.lock().next_name();
        let mut state = self.state.write();
        let flushed = state.flush(&*self.files);
        self.record_flush(&state, &flushed);
        if let Err(error) = flushed {
            self.metrics.counters().failed_checkpoints.inc();
            return Err(CheckpointError::Chunks(error));
        }
        state.optimize();
        let state = RwLockWriteGuard::downgrade(state);
        Ok(CheckpointCapture {
            heads: self.capture(&state, raft_state, Vec::new(), self.copies.charge(self.capture_bytes())),
            segments: state.files.list().clone(),
            first_segment: checkpoint_store::first_segment(&state),
            chunks_dir: state.files.dir().to_owned(),
            name,
        })
    }

    /// Encodes a capture and writes it to disk, which is the second phase of a checkpoint. Commands may be applied concurrently. After
    /// it succeeds, the Raft log before the capture is no longer needed.
    pub fn save_checkpoint(&self, capture: CheckpointCapture) -> Result<(), CheckpointError> {
        let result = self.write_checkpoint(capture);
        let counters = self.metrics.counters();
        if result.is_ok() {
            counters.checkpoints.inc()
        } else {
            counters.failed_checkpoints.inc()
        }
        result
    }

    fn write_checkpoint(&self, capture: CheckpointCapture) -> Result<(), CheckpointError> {
        let (bytes, _charge) = capture.heads.encode();
        let mut store = self.store.lock();
        if !store.is_current(capture.name) {
            return Err(CheckpointError::Replaced);
        }
        capture.segments.iter().try_for_each(|segment| segment.sync()).map_err(CheckpointError::Sync)?;
        self.files.sync_dir(&capture.chunks_dir).map_err(CheckpointError::Sync)?;
        store.save(capture.name, &bytes, capture.first_segment).map_err(CheckpointError::Write)
    }

    /// Returns a Raft snapshot of the current state, to send to another node.
    pub fn export(&self) -> Export {
        Export::new(self, &self.state.read(), self.copies.charge(self.capture_bytes()))
    }

    /// Returns a Raft snapshot like [`Self::export`], and records the commands that follow it. Also returns the
    /// position of the first of them.
    pub(crate) fn export_and_record(&self, budget: &Arc<RecordingBudget>) -> (Export, u64) {
        let charge = self.copies.charge_in_turn(self.capture_bytes());
        let state = self.state.read();
        let export = Export::new(self, &state, charge);
        let position = self.recorder.start(budget);
        drop(state);
        (export.encoded(), position)
    }

    pub(crate) fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Starts receiving a Raft snapshot that another node exported. The state is unchanged until the snapshot is
    /// installed.
    pub fn import(&self) -> io::Result<Import> {
        self.store.lock().begin_import(self.copies.charge(0))
    }

    /// Replaces the whole state, in memory and on disk, with a fully received Raft snapshot, and makes it durable
    /// together with `raft_state`. On error the state is unchanged.
    pub fn install(&self, import: Import, raft_state: &[u8]) -> Result<(), CheckpointError> {
        let mut store = self.store.lock();
        let state = store.install(import, raft_state).map_err(CheckpointError::Install)?;
        let mut current = self.state.write();
        self.captures.complete(&current);
        *current = state;
        self.removals.fetch_add(1, Ordering::Relaxed);
        self.charged_bytes.store(current.charged_bytes(), Ordering::Relaxed);
        self.change_log.mark_all_changed();
        self.recorder.interrupt();
        drop(current);
        self.unwritten_bytes.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the number of commands and Raft snapshots so far that may have removed samples from the heads.
    pub(crate) fn removals(&self) -> u64 {
        self.removals.load(Ordering::Relaxed)
    }

    /// Returns the sorted tenants that have a head in this partition.
    pub fn tenants(&self) -> Vec<TenantId> {
        let mut tenants: Vec<_> = self.state.read().by_tenant.keys().cloned().collect();
        tenants.sort_unstable();
        tenants
    }

    /// Returns the sorted tenants that have series in a head or a late head of this partition.
    pub fn tenants_with_series(&self) -> Vec<TenantId> {
        let mut tenants = self.tenants();
        let state = self.state.read();
        tenants.retain(|tenant| state.heads_of(tenant).any(|head| head.index().len() > 0));
        tenants
    }

    /// Starts recording changes to samples at or before `until_ms`: see [`ChangeLog`].
    pub(crate) fn changes_since(
        &self,
        tenant: &TenantId,
        until_ms: TimestampMs,
        since: Option<Revision>,
    ) -> ChangesSince {
        // Take the lock, because it is unknown whether the samples of a command in progress are already visible.
        let _unchanged = self.state.read();
        // A result that is cached must have every earlier change, because that will not be reported again.
        self.recent_scrapes.reveal_until(until_ms);
        self.change_log.track(tenant, until_ms, since)
    }

    /// Returns up to `max` blocks in which the tenant's head may have samples, oldest first.
    pub fn occupied_blocks(&self, tenant: &TenantId, block_ms: i64, max: usize) -> Vec<BlockSpan> {
        let state = self.state.read();
        state.head(tenant).map_or_else(Vec::new, |head| head.occupied_blocks(block_ms).take(max).collect())
    }

    /// Returns the time extent of the tenant's head.
    pub fn extent(&self, tenant: &TenantId) -> Option<HeadExtent> {
        let state = self.state.read();
        Some(state.head(tenant)?.extent(&state.files))
    }

    /// Returns the extent of each tenant's head.
    pub fn extents(&self) -> Vec<(TenantId, HeadExtent)> {
        let state = self.state.read();
        state.tenant_heads().map(|head| (head.tenant().clone(), head.extent(&state.files))).collect()
    }

    /// Returns the number of tenants that have a head.
    pub fn tenant_count(&self) -> usize {
        self.state.read().by_tenant.len()
    }

    /// Returns statistics of the tenant's head, with the `limit` largest entries in each list.
    pub fn stats(&self, tenant: &TenantId, limit: usize) -> Option<HeadStats> {
        let state = self.state.read();
        let head = state.head(tenant)?;
        Some(HeadStats { extent: head.extent(&state.files), index: head.index().stats(limit) })
    }
}

#[cfg(test)]
mod tests;
