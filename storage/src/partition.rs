//! The state machine of one Raft group: a head for each tenant, their chunk files, and checkpoints that bound how much
//! of the Raft log is replayed.
//!
//! Applying a command is the only way to change a head: see `docs/adr/0001-apply-decides.md`. A single caller applies
//! commands, writes checkpoints and installs Raft snapshots, while any number of readers run concurrently. The Raft log
//! is responsible for committing commands and retaining them until a checkpoint covers them.
//!
//! Invariant: loading a checkpoint and applying the later commands gives the same results as applying all commands.

mod apply;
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
mod persistence;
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
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use pharos_fs::FileSystem;
use pharos_model::{BlockSpan, Exemplar, LabelSet, TenantId, TimestampMs};

use crate::change_log::{ChangeLog, ChangesSince, Revision};
use crate::copy_budget::CopyBudget;
use crate::datafile::INDEX_BYTES_MAX;
use crate::head::{HeadExtent, HeadOptions};
use crate::index::stats::IndexStats;

pub use ended::EndingBytes;
pub use export::Export;
pub use import::Import;
pub use memory::{Growth, LargestMetric};
pub use metrics::Metrics;
pub use persistence::{CheckpointCapture, CheckpointError};
pub(crate) use quick_reading::QuickBudget;
pub(crate) use recent_scrapes::ScrapePin;
pub(crate) use recorder::{Recorder, RecordingBudget};
pub use scrape::AppliedScrape;

use capture::PendingCaptures;
use checkpoint_store::CheckpointStore;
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
    /// A block whose index would be larger is written as several data files. The default and maximum is 1 GiB.
    pub file_index_bytes_max: usize,
}

impl Default for PartitionOptions {
    fn default() -> Self {
        Self {
            hash_seed: 0,
            exemplars_max: 4096,
            segment_bytes_max: 8 << 20,
            unwritten_bytes_max: 4 << 20,
            file_index_bytes_max: INDEX_BYTES_MAX as usize,
        }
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

/// Backpressure: full chunks cannot be written fast enough or the disk is full, so no new samples should be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{bytes} bytes of chunks wait to be written, the limit is {limit}")]
pub struct ChunkBacklogFull {
    pub bytes: usize,
    pub limit: usize,
}

/// The samples of one record that were accepted at or before the watermark, up to which a consumer has already read.
#[derive(Clone, Debug, PartialEq)]
pub struct BehindWatermark {
    pub tenant: TenantId,
    /// The canonical labels and the timestamp of each sample.
    pub samples: Vec<(Vec<u8>, TimestampMs)>,
    /// All accepted exemplars of the record, each with its series and the time of that series' newest sample.
    pub exemplars: Vec<(LabelSet, Exemplar, TimestampMs)>,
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
    file_index_bytes_max: usize,
    /// The charge for all heads. It changes only while `state` is locked for writing.
    charged_bytes: AtomicU64,
    /// See [`Self::removals`]. It changes only while `state` is locked for writing.
    removals: AtomicU64,
    /// See [`Self::may_differ`]. It changes only while `state` is locked for writing.
    may_differ: AtomicBool,
    growth: Mutex<Growth>,
    released: Mutex<Growth>,
    /// See [`Self::set_clock`].
    clock_s: AtomicU32,
    clock_ms: AtomicI64,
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
        let may_differ = AtomicBool::new(opened.store.is_marked_as_differing());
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
            file_index_bytes_max: options.file_index_bytes_max,
            charged_bytes,
            removals: AtomicU64::new(0),
            may_differ,
            growth: Mutex::default(),
            released: Mutex::default(),
            clock_s: AtomicU32::new(ended::NO_TIME),
            clock_ms: AtomicI64::new(0),
            copies: CopyBudget::default(),
            captures: PendingCaptures::default(),
        };
        Ok(OpenedPartition { partition, raft_state: opened.raft_state, quarantined: opened.quarantined })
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

    pub(crate) fn file_index_bytes_max(&self) -> usize {
        self.file_index_bytes_max
    }

    /// Returns the size of the chunk files in bytes, including unwritten data.
    pub fn chunk_file_bytes(&self) -> u64 {
        self.state.read().files.list().iter().map(|segment| segment.len() as u64).sum()
    }

    /// Returns whether reading a chunk has failed. This clears once the contents of the affected chunk file are sealed.
    pub fn is_damaged(&self) -> bool {
        self.state.read().files.list().damaged() > 0
    }

    /// Returns whether an append had to be decided without a corrupt chunk, so that other replicas may have decided
    /// otherwise. The difference outlasts the chunk and a restart, until a Raft snapshot replaces the state.
    pub fn may_differ(&self) -> bool {
        self.may_differ.load(Ordering::Relaxed)
    }

    /// Tries to write the buffered chunks. They stay in memory if this fails.
    pub fn flush(&self) -> io::Result<()> {
        let mut state = self.state.write();
        let flushed = state.flush(&*self.files);
        self.record_flush(&state, &flushed);
        flushed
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
pub(crate) mod tests;
