//! What one Raft group keeps: a head for each tenant, their chunk files, and checkpoints that bound how much log is
//! replayed.
//!
//! [`Partition::apply`] is the only way to change a head; see `docs/adr/0001-apply-decides.md`. One caller applies,
//! checkpoints and installs; any number reads beside it. Getting commands agreed on and kept until a checkpoint covers
//! them is the log's business.
//! Invariant: a checkpoint and the commands after it give the same answers as all commands did.

mod checkpoint;
mod checkpoint_store;
mod export;
mod import;
mod metrics;
mod reading;
mod restore;
mod sections;
mod state;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use pharos_fs::FileSystem;
use pharos_model::{BlockSpan, TenantId, TimestampMs};

use crate::change_log::{ChangeLog, ChangesSince, Revision};
use crate::chunk::files::ChunkFileList;
use crate::head::{HeadExtent, HeadOptions};
use crate::index::stats::IndexStats;
use crate::record::{Command, encode_delete_answer, encode_malformed_answer, goes_through_the_head};

pub use export::Export;
pub use import::Import;
pub use metrics::Metrics;

use checkpoint_store::{CheckpointName, CheckpointStore};
use state::State;

/// How a partition is kept. The same on all replicas.
#[derive(Clone, Copy, Debug)]
pub struct PartitionOptions {
    /// Secret of the hash tables, so that senders cannot choose labels that collide. Default 0: for tests.
    pub hash_seed: u64,
    /// Exemplars kept of a tenant. Default 4096: with 24 partitions about Prometheus' 100,000.
    pub exemplars_max: usize,
    /// A chunk file is closed at this size. Default 8 MiB.
    pub segment_bytes_max: usize,
    /// [`Partition::check_writable`] says no when more than this waits to be written. Default 4 MiB.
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

/// Why a partition cannot be opened. Damaged checkpoints are no reason: they are quarantined and named. What cannot be read for
/// want of a descriptor or of memory is not damaged.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot open {dir}")]
    Io { dir: PathBuf, source: io::Error },
}

/// Why a checkpoint was not written or not installed. The partition is as before and goes on, but for one.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("cannot write chunk files")]
    Chunks(#[source] io::Error),
    /// Chunks that were written may be gone, so no checkpoint can be made until the partition is opened anew.
    #[error("fsync of chunk files failed")]
    Sync(#[source] io::Error),
    #[error("cannot write the checkpoint file")]
    Write(#[source] io::Error),
    #[error("cannot install the copy of a replica")]
    Install(#[source] io::Error),
    #[error("the replica was replaced by a newer copy meanwhile")]
    Replaced,
}

/// The state of a partition at one moment, on its way to the disk.
#[derive(Debug)]
pub struct CheckpointCapture {
    bytes: Vec<u8>,
    segments: ChunkFileList,
    first_segment: u32,
    chunks_dir: PathBuf,
    name: CheckpointName,
}

/// Full chunks cannot be written fast enough, or there is no room for them: no new samples should be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{bytes} bytes of chunks wait to be written, the limit is {limit}")]
pub struct ChunkBacklogFull {
    pub bytes: usize,
    pub limit: usize,
}

/// Samples of one record that were taken though they are not newer than a time up to which others have been read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BehindWatermark {
    pub tenant: TenantId,
    /// Canonical labels of the series, and the sample's time.
    pub samples: Vec<(Vec<u8>, TimestampMs)>,
}

/// A checkpoint that could not be read, and where it is now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantined {
    pub path: PathBuf,
    pub reason: String,
}

/// An opened partition.
#[derive(Debug)]
pub struct OpenedPartition {
    pub partition: Partition,
    /// What the caller gave with the checkpoint that was loaded; `None` when there was none. Commands after it are to
    /// be applied again.
    pub raft_state: Option<Bytes>,
    /// Checkpoints that were passed over. The caller has to check that the log reaches back to what was loaded.
    pub quarantined: Vec<Quarantined>,
}

/// What a head is made of, for `/api/v1/status/tsdb`.
#[derive(Clone, Debug, PartialEq)]
pub struct HeadStats {
    pub extent: HeadExtent,
    pub index: IndexStats,
}

/// The state of one Raft group.
#[derive(Debug)]
pub struct Partition {
    /// Names the partition in the log.
    dir: PathBuf,
    state: Arc<RwLock<State>>,
    store: Mutex<CheckpointStore>,
    files: Arc<dyn FileSystem>,
    metrics: Metrics,
    change_log: ChangeLog,
    /// Bytes of chunks that wait to be written, as of the last command.
    unwritten_bytes: AtomicUsize,
    unwritten_bytes_max: usize,
}

impl Partition {
    /// Opens the directory of a partition, or begins one. Loads the newest checkpoint that is whole; what is damaged
    /// is set aside.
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
        let state = Arc::new(RwLock::new(opened.state));
        metrics.watch(&state);
        let partition = Self {
            dir: dir.to_owned(),
            state,
            store: Mutex::new(opened.store),
            files,
            metrics: metrics.clone(),
            change_log: ChangeLog::default(),
            unwritten_bytes: AtomicUsize::new(0),
            unwritten_bytes_max: options.unwritten_bytes_max,
        };
        Ok(OpenedPartition { partition, raft_state: opened.raft_state, quarantined: opened.quarantined })
    }

    /// Applies one committed command (see [`crate::record`]) and returns the encoded answer. Deterministic, and never
    /// fails: chunks that cannot be written wait in memory.
    pub fn apply(&self, command: &[u8]) -> Vec<u8> {
        self.apply_above(command, |_| TimestampMs::MIN).0
    }

    /// As [`Self::apply`]. Says which samples were added that are not newer than the tenant's `watermark`.
    pub fn apply_above(
        &self,
        command: &[u8],
        watermark: impl FnOnce(&TenantId) -> TimestampMs,
    ) -> (Vec<u8>, Option<BehindWatermark>) {
        let command = match Command::decode(command) {
            Ok(command) => command,
            Err(error) => {
                tracing::error!(
                    dir = %self.dir.display(),
                    %error,
                    "log entry skipped, this release cannot read it. Run the same release on all nodes"
                );
                self.metrics.counters().malformed_commands.inc();
                return (encode_malformed_answer(), None);
            }
        };
        let mut state = self.state.write();
        let mut watched = None;
        if let Command::Append(record) = &command {
            let until_ms = watermark(&record.tenant);
            if until_ms != TimestampMs::MIN {
                state.head_for_append(&record.tenant).0.set_watermark(until_ms);
                watched = Some(record.tenant.clone());
            }
        }
        let answer = self.apply_decoded(command, &mut state);
        let behind = watched.and_then(|tenant| {
            let samples = state.head_mut(&tenant)?.0.take_behind_watermark();
            (!samples.is_empty()).then_some(BehindWatermark { tenant, samples })
        });
        let flushed = state.flush_if_due(&*self.files);
        self.record_flush(&state, &flushed);
        (answer, behind)
    }

    /// Whether commands can be applied now without going through all of a head, or waiting for whoever reads it.
    pub fn applies_at_once(&self, commands: &[impl AsRef<[u8]>]) -> bool {
        !commands.iter().any(|command| goes_through_the_head(command.as_ref())) && self.state.try_write().is_some()
    }

    fn apply_decoded(&self, command: Command, state: &mut State) -> Vec<u8> {
        match command {
            Command::Append(record) => {
                let (head, mut shared) = state.head_for_append(&record.tenant);
                let (answer, counts) = head.append(&record, &mut shared);
                self.metrics.count_append(&answer, &counts);
                if counts.samples > 0 {
                    self.change_log.note_samples(&record.tenant, record.touched());
                }
                answer.encode()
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
                let head = state.head_mut(&command.tenant);
                encode_delete_answer(head.map_or(0, |(head, _)| head.delete(&command)))
            }
        }
    }

    fn record_flush(&self, state: &State, flushed: &io::Result<()>) {
        if let Err(error) = flushed {
            let (dir, waiting) = (self.dir.display(), state.files.tail_bytes());
            tracing::warn!(%dir, %error, waiting, "cannot write chunks, they stay in memory. Check the disk");
            self.metrics.counters().failed_chunk_writes.inc();
        }
        self.unwritten_bytes.store(state.files.tail_bytes(), Ordering::Relaxed);
    }

    /// Whether samples should be proposed to this partition. After a no the caller tries [`Self::flush`] now and then.
    pub fn check_writable(&self) -> Result<(), ChunkBacklogFull> {
        let bytes = self.unwritten_bytes.load(Ordering::Relaxed);
        let limit = self.unwritten_bytes_max;
        if bytes <= limit { Ok(()) } else { Err(ChunkBacklogFull { bytes, limit }) }
    }

    /// Bytes of the chunk files, and of what waits to be written to them.
    pub fn chunk_file_bytes(&self) -> u64 {
        self.state.read().files.list().iter().map(|segment| segment.len() as u64).sum()
    }

    /// Whether a chunk could not be read so far. It is over when what was in the chunk's file is sealed.
    pub fn is_damaged(&self) -> bool {
        self.state.read().files.list().damaged() > 0
    }

    /// Tries to write the chunks that wait in memory. They are not lost when it fails.
    pub fn flush(&self) -> io::Result<()> {
        let mut state = self.state.write();
        let flushed = state.flush(&*self.files);
        self.record_flush(&state, &flushed);
        flushed
    }

    /// Makes everything that was applied durable, together with `raft_state`, which [`Self::open`] gives back:
    /// captures and saves.
    pub fn checkpoint(&self, raft_state: &[u8]) -> Result<(), CheckpointError> {
        self.begin_checkpoint(raft_state).and_then(|capture| self.save_checkpoint(capture))
    }

    /// The first, short half of a checkpoint: copies the state as it is. The caller applies nothing meanwhile; readers
    /// go on.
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
            bytes: checkpoint::encode(&state, raft_state),
            segments: state.files.list().clone(),
            first_segment: checkpoint_store::first_segment(&state),
            chunks_dir: state.files.dir().to_owned(),
            name,
        })
    }

    /// The second half: brings a capture to the disk, while commands are applied. When this has returned, the log
    /// before the capture is not needed any more.
    pub fn save_checkpoint(&self, capture: CheckpointCapture) -> Result<(), CheckpointError> {
        let result = self.write_checkpoint(&capture);
        let counters = self.metrics.counters();
        if result.is_ok() {
            counters.checkpoints.inc()
        } else {
            counters.failed_checkpoints.inc()
        }
        result
    }

    fn write_checkpoint(&self, capture: &CheckpointCapture) -> Result<(), CheckpointError> {
        let mut store = self.store.lock();
        if !store.is_current(capture.name) {
            return Err(CheckpointError::Replaced);
        }
        capture.segments.iter().try_for_each(|segment| segment.sync()).map_err(CheckpointError::Sync)?;
        self.files.sync_dir(&capture.chunks_dir).map_err(CheckpointError::Sync)?;
        store.save(capture.name, &capture.bytes, capture.first_segment).map_err(CheckpointError::Write)
    }

    /// A copy of the whole state as it is now, for another node.
    pub fn export(&self) -> Export {
        Export::new(&self.state.read())
    }

    /// Begins to take in what another node exported. Everything stays as it is until that is installed.
    pub fn import(&self) -> io::Result<Import> {
        self.store.lock().begin_import()
    }

    /// Replaces the whole state, in memory and on disk, by a copy that is finished, and makes it durable together
    /// with `raft_state`. After an error everything is as before.
    pub fn install(&self, import: Import, raft_state: &[u8]) -> Result<(), CheckpointError> {
        let mut store = self.store.lock();
        let state = store.install(import, raft_state).map_err(CheckpointError::Install)?;
        let mut current = self.state.write();
        *current = state;
        self.change_log.mark_all_changed();
        drop(current);
        self.unwritten_bytes.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Tenants that have a head here, in order.
    pub fn tenants(&self) -> Vec<TenantId> {
        let mut tenants: Vec<_> = self.state.read().by_tenant.keys().cloned().collect();
        tenants.sort_unstable();
        tenants
    }

    /// Has changes to samples at or before a time noted from now on, see [`ChangeLog`].
    pub(crate) fn changes_since(
        &self,
        tenant: &TenantId,
        until_ms: TimestampMs,
        since: Option<Revision>,
    ) -> ChangesSince {
        // While a command is applied it is not known whether its samples are there already.
        let _unchanged = self.state.read();
        self.change_log.track(tenant, until_ms, since)
    }

    /// The blocks in which the tenant's head may have samples, at most `max`, oldest first.
    pub fn occupied_blocks(&self, tenant: &TenantId, block_ms: i64, max: usize) -> Vec<BlockSpan> {
        let state = self.state.read();
        state.head(tenant).map_or_else(Vec::new, |head| head.occupied_blocks(block_ms).take(max).collect())
    }

    /// Where the tenant's head stands in time.
    pub fn extent(&self, tenant: &TenantId) -> Option<HeadExtent> {
        let state = self.state.read();
        Some(state.head(tenant)?.extent(&state.files))
    }

    /// What the tenant's head is made of; each list has the `limit` largest.
    pub fn stats(&self, tenant: &TenantId, limit: usize) -> Option<HeadStats> {
        let state = self.state.read();
        let head = state.head(tenant)?;
        Some(HeadStats { extent: head.extent(&state.files), index: head.index().stats(limit) })
    }
}

#[cfg(test)]
mod tests;
