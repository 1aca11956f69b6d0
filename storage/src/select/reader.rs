//! Queries on one partition: samples, series, label names and label values.

mod bounds;
mod collectors;
mod file_lookup;
mod files_only;
mod known_manifest;
mod labels;
mod merged;
mod selection;

use std::sync::Arc;

use futures::future::try_join_all;

use pharos_model::{TenantId, TimeRange, TimestampMs};

pub use self::file_lookup::{LookupError, LookupLimits};
pub use self::files_only::FilesReader;
use self::known_manifest::KnownManifest;
pub use self::merged::{MergedPart, MergedReader};
pub use self::selection::{BATCH_SAMPLES_MAX, BATCH_SERIES_MAX, Selection};
use super::files::{OpenedFiles, index_memory_bytes};
use crate::change_log::Revision;
use crate::datafile::FileCache;
use crate::head::HeadSelection;
use crate::manifest::{Catalog, Freshness, Manifest};
use crate::partition::{Partition, QuickBudget, ScrapePin};
use crate::read::{CancelCheck, run_blocking_cancellable};
use crate::read::{Projection, ReadError, SelectRequest};

/// Maximum memory for the indexes of selections that are created together, in bytes. The indexes are held until the
/// last of those selections is read.
const INDEX_BYTES_TOGETHER_MAX: u64 = 24 << 20;

/// Maximum memory for head selections that are created together, in bytes. The last selection may exceed it.
const HEAD_BYTES_TOGETHER_MAX: usize = 16 << 20;

/// Reads one partition's head and data files as one. Cheap to clone.
#[derive(Clone, Debug)]
pub struct PartitionReader {
    partition: Arc<Partition>,
    catalog: Arc<Catalog>,
    cache: Arc<FileCache>,
    known: Option<Arc<KnownManifest>>,
    freshness: Freshness,
    pin: Option<Arc<ScrapePin>>,
}

/// The revisions of a partition that a reader depends on. They are meaningful only within the process that returned
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionVersion {
    pub head: Revision,
    pub files: Revision,
}

/// Totals of a tenant's data files in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileStats {
    pub files: usize,
    /// The sum of the rows of all files. A series in two files counts twice.
    pub rows: u64,
    pub samples: u64,
    /// The size of the data files and their indexes.
    pub bytes: u64,
    /// The first and last timestamp.
    pub times: Option<(TimestampMs, TimestampMs)>,
}

impl PartitionReader {
    pub fn new(partition: Arc<Partition>, catalog: Arc<Catalog>, cache: Arc<FileCache>) -> Self {
        Self { partition, catalog, cache, known: None, freshness: Freshness::Current, pin: None }
    }

    /// Sets how new the manifests must be. Readers that are used together must agree on it.
    #[must_use]
    pub fn with_freshness(self, freshness: Freshness) -> Self {
        Self { freshness, ..self }
    }

    /// Makes all selections leave out the scrapes that the partition applies from now on. The reader must have caught up,
    /// and should live only as long as a query.
    #[must_use]
    pub fn without_later_scrapes(self) -> Self {
        Self { pin: Some(Arc::new(self.partition.pin_scrapes())), ..self }
    }

    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Starts recording changes to samples at or before `until_ms`. Later selections include every change that was not
    /// recorded. Returns the current version, and the time ranges that changed after `since`, the result of an earlier
    /// call.
    pub async fn changes_since(
        &self,
        tenant: &TenantId,
        until_ms: TimestampMs,
        since: Option<PartitionVersion>,
    ) -> Result<(PartitionVersion, Vec<TimeRange>), ReadError> {
        // Loading the current manifest records the changes that other nodes have made.
        Self::manifests(std::slice::from_ref(self), tenant).await?;
        let mut files = self.catalog.track_changes(tenant, until_ms, since.map(|since| since.files));
        let head = self.partition.changes_since(tenant, until_ms, since.map(|since| since.head));
        files.changed_ranges.extend(head.changed_ranges);
        Ok((PartitionVersion { head: head.revision, files: files.revision }, files.changed_ranges))
    }

    /// Selects the matching series that may have samples in the range. Reads indexes but no samples.
    pub async fn select(&self, request: &SelectRequest) -> Result<Selection, ReadError> {
        let mut selections = Self::select_some(vec![self.clone()], request, Projection::ALL).await?;
        Ok(selections.pop().expect("there is a selection for each reader"))
    }

    /// Runs [`Self::select`] on the longest prefix of `readers` that fits the memory limits, and returns the selections
    /// in order. Uses one blocking task for all heads with many matches and one for all files, instead of one per
    /// partition.
    pub async fn select_some(
        readers: Vec<Self>,
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Selection>, ReadError> {
        if let Some(selected) = Self::try_select(readers.clone(), request, projection, false).await? {
            return Ok(selected);
        }
        Ok(Self::try_select(readers, request, Projection::ALL, true).await?.expect("with originals nothing is missing"))
    }

    /// Selects series. Returns `None` if files have appeared beside a projected head, or if downsampled files cannot
    /// serve the whole request. Their raw files are opened only if `with_originals` is set.
    async fn try_select(
        mut readers: Vec<Self>,
        request: &SelectRequest,
        projection: Projection,
        with_originals: bool,
    ) -> Result<Option<Vec<Selection>>, ReadError> {
        let index_bytes: Vec<u64> = readers.iter().map(|reader| reader.known_index_bytes(request)).collect();
        readers.truncate(count_within(index_bytes.iter().copied()));

        // The series of a head are matched with the rows of its files by all their labels.
        let of_heads = if index_bytes.iter().all(|bytes| *bytes == 0) { projection } else { Projection::ALL };
        // Read the heads before the manifests: see the documentation of the `select` module.
        let heads = Self::select_heads(&readers, request, of_heads).await?;
        readers.truncate(heads.len());

        let files = Self::open_many(&readers, request, with_originals).await?;
        if files.iter().zip(&heads).any(|(opened, head)| !opened.files.is_empty() && head.is_projected()) {
            return Ok(None);
        }

        let costs =
            files.iter().zip(&heads).filter(|(opened, _)| !opened.files.is_empty()).flat_map(|(opened, head)| {
                opened.files.iter().map(|it| it.file.index().select_cost(&request.matchers)).chain([Some(head.len())])
            });
        let is_quick = QuickBudget::default().covers(costs);

        let request = request.clone();
        let join = move |caller: &CancelCheck| {
            let parts = readers.into_iter().zip(heads).zip(files);
            parts
                .map(|((reader, head), files)| Selection::new(reader, Some(head), files, &request, projection, caller))
                .collect()
        };
        if is_quick { join(&CancelCheck::default()) } else { run_blocking_cancellable(join).await }
    }

    /// Estimates the memory for the indexes of a selection, based on the cached manifest.
    fn known_index_bytes(&self, request: &SelectRequest) -> u64 {
        let manifest = self.catalog.known(&request.tenant);
        manifest.map_or(0, |manifest| manifest.files_in(request.range).map(index_memory_bytes).sum())
    }

    /// Selects from the heads of the longest prefix of `readers` that fits the memory limit.
    async fn select_heads(
        readers: &[Self],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<HeadSelection>, ReadError> {
        let mut budget = QuickBudget::default();
        let mut heads: Vec<_> = readers
            .iter()
            .map(|reader| reader.partition.try_select(request, projection, reader.pin.as_deref(), &mut budget))
            .collect();
        let left: Vec<_> = readers.iter().zip(&heads).filter(|(_, head)| head.is_none()).collect();
        let left: Vec<_> = left.into_iter().map(|(reader, _)| reader.clone()).collect();
        if !left.is_empty() {
            let request = request.clone();
            let selected = run_blocking_cancellable(move |caller| {
                let mut selected = Vec::with_capacity(left.len());
                let mut bytes = 0;
                for Self { partition, pin, .. } in left {
                    if bytes > HEAD_BYTES_TOGETHER_MAX {
                        break;
                    }
                    caller.check()?;
                    let head = partition.select_projected(&request, projection, pin.as_deref(), caller)?;
                    bytes += head.memory_bytes();
                    selected.push(head);
                }
                Ok(selected)
            });

            let slots = heads.iter_mut().filter(|head| head.is_none());
            slots.zip(selected.await?).for_each(|(slot, head)| *slot = Some(head));
        }

        Ok(heads.into_iter().map_while(|head| head).collect())
    }

    /// Returns the totals of the tenant's data files.
    pub async fn file_stats(&self, tenant: &TenantId) -> Result<FileStats, ReadError> {
        let manifest = self.catalog.current(tenant).await?;
        Ok(manifest.files.iter().fold(FileStats::default(), |stats, file| FileStats {
            files: stats.files + 1,
            rows: stats.rows + file.rows,
            samples: stats.samples + file.samples,
            bytes: stats.bytes + file.bytes + file.index_bytes,
            times: Some(
                stats.times.map_or((file.min_ts, file.max_ts), |(first, last)| {
                    (first.min(file.min_ts), last.max(file.max_ts))
                }),
            ),
        }))
    }

    /// Opens the files that may have samples in the range, oldest first, for each of several partitions.
    async fn open_many(
        readers: &[Self],
        request: &SelectRequest,
        with_originals: bool,
    ) -> Result<Vec<OpenedFiles>, ReadError> {
        let manifests = Self::manifests(readers, &request.tenant).await?;
        if manifests.iter().all(|manifest| manifest.all_files().next().is_none()) {
            let none = |manifest: &Arc<Manifest>| OpenedFiles {
                lost: manifest.lost_in(request.range).collect(),
                ..OpenedFiles::default()
            };
            return Ok(manifests.iter().map(none).collect());
        }
        let opens = readers.iter().cloned().zip(manifests).map(|(reader, manifest)| async move {
            let bucket = reader.catalog.bucket();
            OpenedFiles::open(bucket, &reader.cache, &manifest, request, request.downsampling, with_originals).await
        });
        try_join_all(opens).await
    }
}

/// Returns how many leading entries of `needs` fit the memory limit together, but at least one.
pub(super) fn count_within(needs: impl Iterator<Item = u64>) -> usize {
    let mut sum = 0u64;
    let fit = needs.take_while(|bytes| {
        sum = sum.saturating_add(*bytes);
        sum <= INDEX_BYTES_TOGETHER_MAX
    });
    fit.count().max(1)
}
