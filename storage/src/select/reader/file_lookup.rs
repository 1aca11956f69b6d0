//! Visits the data files of a lookup, a few at a time.
//!
//! A lookup without a time range visits every file of a tenant. Indexes that are not cached are therefore charged to the
//! request before they are loaded, and are released before the next ones. Its memory does not grow with the history.

use std::sync::Arc;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use pharos_memory::{Account, Charge, MemoryError};
use roaring::RoaringBitmap;

use super::collectors::Collector;
use crate::datafile::{FileCache, LabelSummary};
use crate::manifest::{FileEntry, Manifest};
use crate::object::Bucket;
use crate::partition::QuickBudget;
use crate::read::{Aggregate, CancelCheck, Downsampling, ReadError, SelectRequest, run_blocking_cancellable};
use crate::select::files::{ROWS_PER_CHECK, SelectedFile, index_memory_bytes, open_file};
use crate::select::pruning::{prune, summary_for};
use crate::select::resolution::files_of;

/// Series whose raw samples have expired may still exist in downsampled files.
const ANY_RESOLUTION: Downsampling =
    Downsampling { aggregate: Aggregate::Last, resolution_ms: 0, for_estimates: false };
/// The indexes that are loaded together take at most this much memory, and one part in so many of the request's limit.
/// A larger index is loaded alone.
const BATCH_BYTES_MAX: usize = 4 << 20;
const BATCH_SHARE: usize = 32;
/// Maximum number of indexes that are requested at the same time.
const LOADS_AT_ONCE: usize = 64;
/// Maximum number of label summaries that a lookup holds at the same time.
const SUMMARIES_AT_ONCE: usize = 8;

/// What a lookup may return and allocate.
#[derive(Clone, Debug)]
pub struct LookupLimits {
    /// The number of names, values or series that is enough. More may be returned.
    pub results_max: usize,
    /// The account for the memory that the lookup needs while it runs. The caller charges the result.
    pub memory: Arc<Account>,
}

/// The reason why a lookup of labels or series failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LookupError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Memory(#[from] MemoryError),
}

/// The data files of one partition.
pub(super) struct PartitionFiles<'a> {
    pub bucket: &'a Bucket,
    pub cache: &'a FileCache,
    pub manifest: Arc<Manifest>,
}

/// A file, and the position of its partition among those of the lookup.
#[derive(Clone, PartialEq)]
struct ListedFile {
    partition: usize,
    entry: FileEntry,
}

/// A collector, and the charge for what it holds.
struct Progress<C> {
    collector: C,
    charge: Charge,
}

/// Gives the matching rows of all files to a collector from `new_collector`.
pub(super) async fn look_up<C: Collector>(
    partitions: &[PartitionFiles<'_>],
    request: &SelectRequest,
    memory: &Arc<Account>,
    new_collector: impl Fn() -> C,
) -> Result<C, LookupError> {
    let mut files = list_files(partitions, request);
    loop {
        let progress = Progress { collector: new_collector(), charge: Charge::new(memory) };
        match visit_all(partitions, &files, request, memory, progress).await {
            Ok(progress) => return Ok(progress.collector),
            Err(error) => {
                // Another resolution may take the place of a downsampled file that has failed.
                let others = list_files(partitions, request);
                if others == files {
                    return Err(error);
                }
                files = others;
            }
        }
    }
}

fn list_files(partitions: &[PartitionFiles<'_>], request: &SelectRequest) -> Vec<ListedFile> {
    let mut files = Vec::new();
    for (partition, PartitionFiles { cache, manifest, .. }) in partitions.iter().enumerate() {
        let is_usable = |file: &FileEntry| cache.is_readable(&file.key, manifest.version);
        let (entries, _) = files_of(manifest, request.range, Some(ANY_RESOLUTION), is_usable);
        files.extend(entries.into_iter().map(|entry| ListedFile { partition, entry }));
    }
    files
}

async fn visit_all<C: Collector>(
    partitions: &[PartitionFiles<'_>],
    files: &[ListedFile],
    request: &SelectRequest,
    memory: &Arc<Account>,
    mut progress: Progress<C>,
) -> Result<Progress<C>, LookupError> {
    let mut cached = Vec::new();
    let mut uncached = Vec::new();
    for file in visit_summaries(partitions, files, request, &mut progress).await? {
        let PartitionFiles { cache, manifest, .. } = &partitions[file.partition];
        match cache.open_cached(&file.entry.key) {
            Some(open) => cached.push(SelectedFile::new(Arc::clone(manifest), &file.entry, open)?),
            None => uncached.push(file),
        }
    }
    let mut progress = progress.visit(cached, request).await?;

    let batch_bytes_max = BATCH_BYTES_MAX.min(memory.limit() / BATCH_SHARE);
    let mut left = uncached.as_slice();
    while !left.is_empty() && !progress.collector.is_full() {
        let (batch, rest) = left.split_at(batch_len(left, batch_bytes_max));
        left = rest;
        let mut charge = Charge::new(memory);
        charge.try_resize(batch.iter().map(ListedFile::memory_bytes).sum())?;
        let opened = load(partitions, batch).await?;
        charge.try_resize(opened.iter().map(|selected| selected.file.memory_bytes()).sum())?;
        progress = progress.visit(opened, request).await?;
    }

    Ok(progress)
}

/// Collects what the label summaries know, and returns the files whose indexes are still needed.
async fn visit_summaries<C: Collector>(
    partitions: &[PartitionFiles<'_>],
    files: &[ListedFile],
    request: &SelectRequest,
    progress: &mut Progress<C>,
) -> Result<Vec<ListedFile>, LookupError> {
    let mut loads = Vec::new();
    for of_partition in files.chunk_by(|a, b| a.partition == b.partition) {
        let partition = of_partition[0].partition;
        let PartitionFiles { bucket, cache, manifest } = &partitions[partition];
        let entries: Vec<_> = of_partition.iter().map(|file| file.entry.clone()).collect();
        loads.push(async move { (partition, summary_for(bucket, cache, manifest, &entries).await, entries) }.boxed());
    }

    let mut loads = stream::iter(loads).buffered(SUMMARIES_AT_ONCE).boxed();
    let mut left = Vec::new();
    while let Some((partition, summary, mut entries)) = loads.next().await {
        if let Some(summary) = summary {
            prune(&summary, &request.matchers, &mut entries);
            progress.collect_whole_files(&summary, &partitions[partition].manifest, request, &mut entries)?;
        }
        left.extend(entries.into_iter().map(|entry| ListedFile { partition, entry }));
    }
    Ok(left)
}

/// Returns how many leading files fit into `bytes_max` together, but at least one.
fn batch_len(files: &[ListedFile], bytes_max: usize) -> usize {
    let mut bytes = 0_usize;
    let fitting = files.iter().take_while(|file| {
        bytes = bytes.saturating_add(file.memory_bytes());
        bytes <= bytes_max
    });
    fitting.count().max(1)
}

async fn load(partitions: &[PartitionFiles<'_>], files: &[ListedFile]) -> Result<Vec<SelectedFile>, ReadError> {
    let mut loads = Vec::with_capacity(files.len());
    for file in files {
        let PartitionFiles { bucket, cache, manifest } = &partitions[file.partition];
        loads.push(open_file(bucket, cache, Arc::clone(manifest), file.entry.clone()).boxed());
    }
    stream::iter(loads).buffered(LOADS_AT_ONCE).try_collect().boxed().await
}

impl ListedFile {
    fn memory_bytes(&self) -> usize {
        index_memory_bytes(&self.entry) as usize
    }
}

impl<C: Collector> Progress<C> {
    /// Collects and removes the files whose series all match, as far as the summary has what the collector needs.
    fn collect_whole_files(
        &mut self,
        summary: &LabelSummary,
        manifest: &Manifest,
        request: &SelectRequest,
        files: &mut Vec<FileEntry>,
    ) -> Result<(), LookupError> {
        let mut listed = RoaringBitmap::new();
        files.retain(|file| {
            let is_within = request.range.contains(file.min_ts) && request.range.contains(file.max_ts);
            let is_whole = request.matchers.is_empty() && is_within && !manifest.has_tombstone_for(file);
            let labels = summary.file(file.id()).filter(|labels| is_whole && self.collector.can_use(summary, labels));
            labels.inspect(|labels| listed |= &labels.listed).is_none()
        });
        self.collector.add_listed(summary, &listed);
        Ok(self.charge.try_resize(self.collector.memory_bytes())?)
    }

    /// Collects the matching rows of `files`. One blocking task does that, unless they are few.
    async fn visit(self, files: Vec<SelectedFile>, request: &SelectRequest) -> Result<Self, LookupError> {
        if QuickBudget::default().covers(files.iter().map(|file| cost(file, request, &self.collector))) {
            return self.collect(&files, request, &CancelCheck::default());
        }
        let request = request.clone();
        run_blocking_cancellable(move |caller| Ok(self.collect(&files, &request, caller))).await?
    }

    fn collect(
        mut self,
        files: &[SelectedFile],
        request: &SelectRequest,
        caller: &CancelCheck,
    ) -> Result<Self, LookupError> {
        for selected in files {
            caller.check()?;
            if !(is_whole(selected, request) && self.collector.add_file(&selected.file)) {
                let mut rows = selected.file.index().select_for(&request.matchers, request.range, caller)?;
                selected.drop_deleted(&mut rows, request.range);
                for rows in rows.chunks(ROWS_PER_CHECK) {
                    caller.check()?;
                    self.collector.add_rows(selected.file.index(), rows);
                }
            }
            self.charge.try_resize(self.collector.memory_bytes())?;
        }

        self.collector.release_files();
        Ok(self)
    }
}

fn is_whole(selected: &SelectedFile, request: &SelectRequest) -> bool {
    request.matchers.is_empty() && selected.hidden.is_empty() && selected.file.index().all_rows_overlap(request.range)
}

fn cost(selected: &SelectedFile, request: &SelectRequest, collector: &impl Collector) -> Option<usize> {
    let index = selected.file.index();
    if is_whole(selected, request) {
        return Some(index.copy_cost(collector.items(index)));
    }
    index.select_cost(&request.matchers).filter(|_| selected.hidden.is_empty())
}
