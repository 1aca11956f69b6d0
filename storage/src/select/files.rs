//! Opens data files for reading, each with the tombstones that apply to it.

mod repeated;

use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, Matcher, TenantId, TimeRange};

use super::pruning::{prune, summary_for};
use super::resolution::{self, ResolutionRead, files_of, original_of};
use crate::datafile::{DataFile, FileCache, FileIdentity};
use crate::downsample::window_end;
use crate::manifest::{Catalog, FileEntry, LostSamples, Manifest, ManifestError, Tombstone};
use crate::object::Bucket;
use crate::read::{Aggregate, Downsampling, ReadError, SelectRequest};

/// Maximum number of indexes that are opened concurrently.
const OPENS_AT_ONCE: usize = 16;
/// Estimated memory per index row, including its entry in a selection. An index object compresses to a fraction of
/// this.
const ROW_BYTES: u64 = 48;

/// Number of index rows processed between cancellation checks, which takes a few milliseconds.
pub(super) const ROWS_PER_CHECK: usize = 4_096;

/// An open file and the deletions that apply to it.
#[derive(Debug)]
pub(crate) struct SelectedFile {
    pub file: Arc<DataFile>,
    /// The manifest version that lists the file. Holding it prevents the file from being deleted.
    pub _manifest: Arc<Manifest>,
    pub hidden: Vec<(Vec<Matcher>, TimeRange)>,
    /// The start of the span of blocks that the file covers.
    pub start_ms: i64,
    /// The resolution of a [downsampled](crate::downsample) file, or 0 for a raw file.
    pub resolution_ms: i64,
    /// Whether this is a downsampled file whose raw file (its original) still exists.
    pub has_original: bool,
    /// See [`FileEntry::has_imported_windows`].
    pub has_imported_windows: bool,
}

impl SelectedFile {
    pub(crate) fn new(manifest: Arc<Manifest>, entry: &FileEntry, file: Arc<DataFile>) -> Result<Self, ReadError> {
        Ok(Self {
            file,
            hidden: tombstones_in(&manifest, entry)?,
            start_ms: entry.start_ms,
            resolution_ms: entry.resolution_ms,
            has_original: original_of(&manifest, entry).is_some(),
            has_imported_windows: entry.has_imported_windows(),
            _manifest: manifest,
        })
    }

    pub(crate) fn is_copy(&self) -> bool {
        self.resolution_ms > 0
    }

    /// Returns whether this is a downsampled file whose raw file has expired.
    pub(super) fn is_past_raw(&self) -> bool {
        self.is_copy() && !self.has_original
    }

    /// Returns the times of the samples that a row represents. A row stores its first sample, unless it has imported
    /// histograms, which begin somewhere in their first window.
    pub(super) fn row_times(&self, row: u32) -> TimeRange {
        let index = self.file.index();
        let stored = index.row_range(row);
        if !(self.has_imported_windows && index.row_layout(row).histograms) {
            return stored;
        }
        let start_ms = window_end(stored.start_ms, self.resolution_ms).saturating_sub(self.resolution_ms - 1);
        TimeRange::new(start_ms, stored.end_ms)
    }

    /// Returns the aggregate to read from this file. `Ends` falls back to `Last` if the file is coarser than requested,
    /// because a range that starts within a window would give wrong results.
    pub(super) fn aggregate(&self, requested: Option<Downsampling>) -> Aggregate {
        match requested {
            Some(Downsampling { aggregate: Aggregate::Ends { .. }, resolution_ms, .. })
                if self.resolution_ms > resolution_ms =>
            {
                Aggregate::Last
            }
            _ => requested.map(|requested| requested.aggregate).unwrap_or_default(),
        }
    }

    /// Returns the deleted time ranges of a series.
    pub(crate) fn deleted_ranges(&self, labels: &[u8]) -> Vec<TimeRange> {
        if self.hidden.is_empty() {
            return Vec::new();
        }
        let labels = &LabelSet::from_canonical_trusted(labels);
        self.hidden.iter().filter(|(matchers, _)| all_match(matchers, labels)).map(|(_, range)| *range).collect()
    }

    /// Removes the rows for which one tombstone hides everything within `requested`.
    pub(super) fn drop_deleted(&self, rows: &mut Vec<u32>, requested: TimeRange) {
        if self.hidden.is_empty() {
            return;
        }
        let index = self.file.index();
        let mut bytes = Vec::new();
        rows.retain(|row| {
            index.label_bytes(*row, &mut bytes);
            let hidden = self.deleted_ranges(&bytes);
            let TimeRange { start_ms, end_ms } = index.row_range(*row);
            let first = start_ms.max(requested.start_ms);
            let last = end_ms.min(requested.end_ms);
            !hidden.iter().any(|range| range.start_ms <= first && last <= range.end_ms)
        });
    }
}

/// The open files of one partition for one request.
#[derive(Debug, Default)]
pub(super) struct OpenedFiles {
    pub files: Vec<SelectedFile>,
    /// Whether each downsampled file in `files` is followed by its raw file, if that still exists.
    pub with_originals: bool,
    /// See [`ResolutionRead::is_past_raw`].
    pub is_past_raw: bool,
    pub lost: Vec<LostSamples>,
    /// The coarsest resolution among the files that were left out because no row can match.
    pub unmatched_resolution_ms: i64,
}

impl OpenedFiles {
    /// Opens the files of a manifest that may have samples for the request, oldest first. An unreadable downsampled file is
    /// replaced by another file if there is one.
    pub(super) async fn open(
        bucket: &Bucket,
        cache: &FileCache,
        manifest: &Arc<Manifest>,
        request: &SelectRequest,
        downsampling: Option<Downsampling>,
        with_originals: bool,
    ) -> Result<Self, ReadError> {
        let range = request.range;
        let lost = manifest.lost_in(range).collect();
        let key = repeated::key_of(manifest, request, downsampling).filter(|_| !with_originals);
        if let Some(opened) = key.and_then(|key| Self::as_before(cache, manifest, key)) {
            return Ok(Self { lost, ..opened });
        }

        // A downsampled file must stay beside its original.
        let matchers = if with_originals { &[][..] } else { &request.matchers[..] };
        let files_of = || {
            let is_usable = |file: &FileEntry| cache.is_readable(&file.key, manifest.version);
            let (files, is_past_raw) = files_of(manifest, range, downsampling, is_usable);
            (if with_originals { resolution::with_originals(manifest, &files) } else { files }, is_past_raw)
        };

        let (mut entries, mut is_past_raw) = files_of();
        loop {
            match Self::open_matching(bucket, cache, manifest, entries.clone(), matchers).await {
                Ok(opened) => {
                    let opened = Self { with_originals, is_past_raw, lost, ..opened };
                    if let Some(key) = key {
                        opened.keep(cache, manifest, key);
                    }
                    return Ok(opened);
                }
                Err(error) => {
                    let others = files_of();
                    if others.0 == entries {
                        return Err(error);
                    }
                    (entries, is_past_raw) = others;
                }
            }
        }
    }

    /// Releases each index that cannot match at once, so that a narrow selector holds few of them in a long history.
    async fn open_matching(
        bucket: &Bucket,
        cache: &FileCache,
        manifest: &Arc<Manifest>,
        mut entries: Vec<FileEntry>,
        matchers: &[Matcher],
    ) -> Result<Self, ReadError> {
        let mut opened = Self::default();
        if !matchers.is_empty()
            && let Some(summary) = summary_for(bucket, cache, manifest, &entries).await
        {
            let pruned = prune(&summary, matchers, &mut entries);
            opened.unmatched_resolution_ms = pruned.iter().map(|file| file.resolution_ms).max().unwrap_or_default();
        }

        let mut files = open_in_order(bucket, cache, manifest, entries);
        while let Some(selected) = files.try_next().await? {
            if selected.file.index().lacks_value_for(matchers) {
                opened.unmatched_resolution_ms = opened.unmatched_resolution_ms.max(selected.resolution_ms);
            } else {
                opened.files.push(selected);
            }
        }
        Ok(opened)
    }

    /// Returns the downsampled file for which the file at `at` is included as the raw fallback.
    pub(super) fn copy_of(&self, at: usize) -> Option<&SelectedFile> {
        Some(&self.files[at.checked_sub(1)?]).filter(|before| self.with_originals && before.has_original)
    }

    /// Returns the resolution of the files that `rows` are read from. A downsampled file is ignored if its raw file
    /// serves all its rows.
    pub(super) fn resolution(&self, rows: &[Vec<u32>]) -> ResolutionRead {
        let is_read = |at: &usize| !(self.with_originals && self.files[*at].has_original && rows[*at].is_empty());
        let coarsest_ms = (0..self.files.len()).filter(is_read).map(|at| self.files[at].resolution_ms).max();
        let coarsest_ms = coarsest_ms.unwrap_or_default().max(self.unmatched_resolution_ms);
        ResolutionRead { coarsest_ms, is_past_raw: self.is_past_raw }
    }
}

/// Opens files of a manifest and returns them in the order of `entries`.
pub(crate) async fn open_files(
    bucket: &Bucket,
    cache: &FileCache,
    manifest: &Arc<Manifest>,
    entries: Vec<FileEntry>,
) -> Result<Vec<SelectedFile>, ReadError> {
    open_in_order(bucket, cache, manifest, entries).try_collect().await
}

fn open_in_order<'a>(
    bucket: &'a Bucket,
    cache: &'a FileCache,
    manifest: &'a Arc<Manifest>,
    entries: Vec<FileEntry>,
) -> BoxStream<'a, Result<SelectedFile, ReadError>> {
    let opens = entries.into_iter().map(move |entry| open_file(bucket, cache, Arc::clone(manifest), entry));
    stream::iter(opens).buffered(OPENS_AT_ONCE).boxed()
}

/// Opens one file of a manifest. A downsampled file that fails is marked as unreadable.
pub(super) async fn open_file(
    bucket: &Bucket,
    cache: &FileCache,
    manifest: Arc<Manifest>,
    entry: FileEntry,
) -> Result<SelectedFile, ReadError> {
    let opened = cache.open(bucket, &FileIdentity::from(&entry)).await;
    let file = opened.inspect_err(|error| {
        if entry.resolution_ms > 0 {
            cache.set_unreadable(&entry.key, manifest.version, error);
        }
    })?;
    SelectedFile::new(manifest, &entry, file)
}

/// Estimates the memory that the index of a file takes once it is open.
pub(super) fn index_memory_bytes(file: &FileEntry) -> u64 {
    file.index_bytes.max(file.rows.saturating_mul(ROW_BYTES))
}

/// Marks a downsampled file of this catalog as unreadable if `error` refers to one.
pub(super) fn record_unreadable(catalog: &Catalog, cache: &FileCache, tenant: &TenantId, error: &ReadError) {
    if let (ReadError::DataFile { file, .. }, Some(manifest)) = (error, catalog.known(tenant))
        && manifest.downsampled.iter().any(|copy| copy.key == *file)
    {
        cache.set_unreadable(file, manifest.version, error);
    }
}

/// Returns the matchers and ranges of the tombstones that apply to a file.
fn tombstones_in(manifest: &Manifest, entry: &FileEntry) -> Result<Vec<(Vec<Matcher>, TimeRange)>, ReadError> {
    let of_file = manifest.tombstones.iter().filter(|tombstone| tombstone.applies_to(entry));
    // Extend the range to the end of its window, to also hide any sample that represents a deleted one.
    let range = |tombstone: &Tombstone| match entry.resolution_ms {
        0 => tombstone.range(),
        resolution_ms => TimeRange::new(tombstone.start_ms, window_end(tombstone.end_ms, resolution_ms)),
    };
    let hidden = of_file.map(|tombstone| Ok((tombstone.matchers()?, range(tombstone))));
    hidden.collect::<Result<_, ManifestError>>().map_err(|error| ReadError::DataFile {
        file: entry.key.clone(),
        reason: format!("a tombstone of the manifest cannot be read: {error}"),
    })
}
