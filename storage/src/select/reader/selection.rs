//! A selection over the head and the data files: each matching series once, with its samples read in batches.

mod read_batch;
mod read_condensed;

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use pharos_model::TimeRange;

use self::read_condensed::Condenser;
use super::{MergedReader, PartitionReader};
use crate::datafile::{FileCache, PageCache, RowReader, Windows};
use crate::head::HeadSelection;
use crate::manifest::LostSamples;
use crate::object::Bucket;
use crate::read::{Aggregate, CancelCheck, Downsampling, Estimate, Projection, ReadError, SelectRequest};
use crate::select::batch::HeadSeries;
use crate::select::files::{OpenedFiles, SelectedFile, record_unreadable};
use crate::select::rows::rows_of;
use crate::select::series_sources::{SeriesSources, Source, fill_label_bytes, group_sources};
use crate::select::{ResolutionRead, SeriesBatch};

/// Target number of samples per batch, estimated before reading. This is 1 MiB when decoded.
pub const BATCH_SAMPLES_MAX: usize = 65_536;
/// Maximum number of series per batch.
pub const BATCH_SERIES_MAX: usize = 4_096;
/// The assumed maximum number of samples of a head series, and their assumed interval, for sizing batches.
const HEAD_SAMPLES_MAX: usize = 480;
const HEAD_INTERVAL_MS: i64 = 15_000;
/// Maximum number of files per selection whose last pages stay open between batches, at about 0.6 MB each. Every
/// further file has to reopen a page for each batch.
const OPEN_FILES_MAX: usize = 32;
/// Maximum number of series in a selection that uses the cache of decompressed pages.
const CACHED_SERIES_MAX: usize = 2_048;
/// Only a longer range keeps excerpts of its files. A shorter one has few pages, and usually cuts through its files.
const EXCERPT_RANGE_MS_MIN: i64 = 24 * 3_600_000;
/// Maximum compressed size that a batch may fetch beyond one page per file, in bytes. Scattered series therefore give
/// smaller batches.
const BATCH_FETCH_BYTES_MAX: u64 = 16 << 20;

/// A point-in-time selection, unaffected by later changes to the head or the manifest. Files that are retired in the
/// meantime remain for the grace period. On the node that deletes them, they also remain as long as the selection
/// exists.
#[derive(Debug)]
pub struct Selection {
    bucket: Bucket,
    range: TimeRange,
    downsampling: Downsampling,
    projection: Projection,
    /// Whether histogram buckets may be omitted.
    totals_only: bool,
    head: Option<Arc<HeadSelection>>,
    files: Arc<Vec<SelectedFile>>,
    /// One reader per file. One blocking task at a time holds the lock.
    readers: Arc<Mutex<Vec<RowReader>>>,
    /// Set if the selection is small enough to use the cache of decompressed pages.
    page_cache: Option<Arc<PageCache>>,
    /// The same cache, for the condensed rows of a selection of any size.
    condensed_cache: Option<Arc<PageCache>>,
    condenser: Option<Condenser>,
    /// The sources of each series, or `None` if all series are only in the head.
    series_sources: Option<SeriesSources>,
    next_series: usize,
    resolution: ResolutionRead,
    /// The reader and request, kept if the selection uses downsampled files so that it can be repeated without them.
    origin: Option<Box<(Origin, SelectRequest)>>,
    /// The lost data files that overlap the range, regardless of the matchers.
    pub lost: Vec<LostSamples>,
    fetched_bytes: AtomicU64,
    /// The error of [`Self::fetch_ahead`].
    fetch_error: Option<ReadError>,
}

/// The reader that made a selection.
#[derive(Debug)]
pub(super) enum Origin {
    Partition(PartitionReader),
    Merged(Box<MergedReader>),
}

/// The files of a selection, and the rows that it reads from each.
#[derive(Debug, Default)]
pub(super) struct SelectedRows {
    pub files: Vec<SelectedFile>,
    pub rows: Vec<Vec<u32>>,
    pub resolution: ResolutionRead,
    pub lost: Vec<LostSamples>,
}

impl Origin {
    fn stores(&self) -> (&Bucket, &FileCache) {
        match self {
            Self::Partition(reader) => (reader.catalog.bucket(), &reader.cache),
            Self::Merged(reader) => (&reader.bucket, &reader.cache),
        }
    }

    /// Selects again after a downsampled file has failed with `error`.
    async fn select_after(self, error: &ReadError, request: &SelectRequest) -> Result<Selection, ReadError> {
        match self {
            Self::Partition(reader) => {
                record_unreadable(&reader.catalog, &reader.cache, &request.tenant, error);
                reader.select(request).await
            }
            Self::Merged(reader) => {
                for part in &reader.parts {
                    record_unreadable(&part.catalog, &reader.cache, &request.tenant, error);
                }
                reader.select(request).await
            }
        }
    }
}

impl Selection {
    /// Finds the matching series. Returns `None` if that needs raw files that are not open. CPU time is proportional to
    /// the number of series in the files, not to their samples.
    pub(super) fn new(
        reader: PartitionReader,
        head: Option<HeadSelection>,
        opened: OpenedFiles,
        request: &SelectRequest,
        projection: Projection,
        caller: &CancelCheck,
    ) -> Result<Option<Self>, ReadError> {
        let head_min_ts = head.as_ref().and_then(HeadSelection::min_ts);
        let Some(rows) = rows_of(&opened, head_min_ts, request, caller)? else { return Ok(None) };
        let resolution = opened.resolution(&rows);
        let (files, rows) = opened.files.into_iter().zip(rows).filter(|(_, rows)| !rows.is_empty()).unzip();
        let rows = SelectedRows { files, rows, resolution, lost: opened.lost };
        Ok(Some(Self { projection, ..Self::of_rows(Origin::Partition(reader), head, rows, request, caller)? }))
    }

    /// Groups the rows of files and the series of the head into series.
    pub(super) fn of_rows(
        origin: Origin,
        head: Option<HeadSelection>,
        SelectedRows { files, rows, resolution, lost }: SelectedRows,
        request: &SelectRequest,
        caller: &CancelCheck,
    ) -> Result<Self, ReadError> {
        let (bucket, cache) = origin.stores();
        let readers = files.iter().zip(&rows).map(|(file, rows)| reader_of(file, rows, request, cache)).collect();

        // Each series appears once in a head, so there is nothing to group without rows from files.
        let needs_sources = head.is_none() || rows.iter().any(|rows| !rows.is_empty());
        let series_sources = needs_sources.then(|| group_sources(head.as_ref(), &files, rows, caller)).transpose()?;
        // The head needs its buckets, because its first histogram is compared with the last one of a file.
        let head = head.map(|head| if series_sources.is_some() { head.with_buckets() } else { head });

        let is_small = |of: &SeriesSources| of.group_count() <= CACHED_SERIES_MAX && files.len() <= OPEN_FILES_MAX;
        let bucket = bucket.clone();
        let page_cache = cache.pages().filter(|_| series_sources.as_ref().is_some_and(is_small)).cloned();
        let condensed_cache = cache.pages().filter(|_| !files.is_empty()).cloned();
        let origin = files.iter().any(SelectedFile::is_copy).then(|| Box::new((origin, request.clone())));

        Ok(Self {
            bucket,
            range: request.range,
            downsampling: request.downsampling.unwrap_or_default(),
            projection: Projection::ALL,
            totals_only: request.totals_only,
            head: head.map(Arc::new),
            files: Arc::new(files),
            readers: Arc::new(Mutex::new(readers)),
            page_cache,
            condensed_cache,
            condenser: None,
            series_sources,
            next_series: 0,
            resolution,
            origin,
            lost,
            fetched_bytes: AtomicU64::new(0),
            fetch_error: None,
        })
    }

    /// Returns the number of matching series that may have samples in the range. A series whose samples there are all
    /// deleted, or that has a gap there, is counted but does not appear in a batch.
    pub fn series_count(&self) -> usize {
        match (&self.series_sources, &self.head) {
            (Some(series_sources), _) => series_sources.group_count(),
            (None, head) => head.as_ref().map_or(0, |head| head.len()),
        }
    }

    /// Estimates the cost of reading the selection, from the indexes of the files and a sample of the head's series.
    pub fn estimate(&self) -> Estimate {
        let of_head = self.head.as_ref().map_or_else(Estimate::default, |head| head.estimate());
        let sources = self.series_sources.iter().flat_map(SeriesSources::items);
        let of_files = sources.filter_map(|source| {
            let index = self.files.get(source.origin as usize)?.file.index();
            Some(index.estimate(source.row, self.range))
        });
        let (samples, bytes) =
            of_files.fold((of_head.samples, of_head.bytes), |sum, (samples, bytes)| (sum.0 + samples, sum.1 + bytes));
        Estimate { series: self.series_count() as u64, samples, bytes }
    }

    /// Returns the current memory usage in bytes, excluding batches that were already returned.
    pub fn memory_bytes(&self) -> usize {
        let indexes = self.files.iter().map(|selected| selected.file.memory_bytes());
        let pages = self.readers.lock().iter().map(RowReader::memory_bytes).sum::<usize>();
        let of_head = self.head.as_ref().map_or(0, |head| head.memory_bytes());
        of_head + self.series_sources.as_ref().map_or(0, SeriesSources::bytes) + indexes.sum::<usize>() + pages
    }

    /// Returns the resolution of the files that this selection reads.
    pub fn resolution(&self) -> ResolutionRead {
        self.resolution
    }

    /// Returns the next batch, or `None` at the end. Each series appears once, in no particular order. This is
    /// cancel-safe: after the future is dropped, the next call reads the same series.
    pub async fn next_batch(&mut self) -> Result<Option<SeriesBatch>, ReadError> {
        match self.read_next().await {
            Err(error) if self.origin.is_some() => {
                self.reselect_raw(error).await?;
                self.read_next().await
            }
            read => read,
        }
    }

    /// Repeats the selection on raw files, skipping the series that were already returned.
    async fn reselect_raw(&mut self, error: ReadError) -> Result<(), ReadError> {
        let (origin, request) = *self.origin.take().expect("it was selected with copies");
        let downsampling = request.downsampling.map(|wanted| Downsampling { resolution_ms: 0, ..wanted });
        let mut again = origin.select_after(&error, &SelectRequest { downsampling, ..request }).await?;

        let labels = |selection: &Self, source: Source| {
            let mut bytes = Vec::new();
            fill_label_bytes(selection.head.as_deref(), &selection.files, source, &Projection::ALL, &mut bytes);
            bytes
        };
        if let (Some(series_sources), true) = (&self.series_sources, self.next_series > 0) {
            let done: HashSet<_> =
                (0..self.next_series).map(|series| labels(self, series_sources.of(series)[0])).collect();
            // A selection without files has no per-series sources, so the returned series cannot be skipped.
            let left = again.series_sources.take().ok_or(error)?;
            again.series_sources = Some(left.filtered(|sources| !done.contains(&labels(&again, sources[0]))));
        }

        again.fetched_bytes = self.fetched_bytes().into();
        *self = again;
        Ok(())
    }

    async fn read_next(&mut self) -> Result<Option<SeriesBatch>, ReadError> {
        if let Some(error) = self.fetch_error.take() {
            return Err(error);
        }

        let Some(series_sources) = &self.series_sources else { return Ok(self.next_of_head()) };
        while self.next_series < self.series_count() {
            let (batch, end) = match &self.condenser {
                Some(condenser) => Box::pin(self.read_condensed(condenser, series_sources)).await?,
                None => {
                    let end = self.batch_end(series_sources, self.next_series);
                    (self.read_batch(series_sources, self.next_series..end).await?, end)
                }
            };
            self.next_series = end;
            if !batch.is_empty() {
                return Ok(Some(SeriesBatch::Decoded(batch)));
            }
        }
        Ok(None)
    }

    /// Returns the next batch of a head-only selection. Nothing is fetched or decoded yet.
    fn next_of_head(&mut self) -> Option<SeriesBatch> {
        let head = Arc::clone(self.head.as_ref()?);
        let rows = self.next_series..head.len().min(self.next_series + BATCH_SERIES_MAX);
        self.next_series = rows.end;
        (!rows.is_empty()).then_some(SeriesBatch::Head(HeadSeries { head, rows, range: self.range }))
    }

    /// Returns the end of the batch that starts at the series `first`.
    fn batch_end(&self, series_sources: &SeriesSources, first: usize) -> usize {
        let in_head = head_samples(self.range);
        let mut samples = 0;
        let mut fetch_bytes = 0;
        let mut pages = vec![None; self.files.len()];
        let last = self.series_count().min(first + BATCH_SERIES_MAX);

        for series in first..last {
            for source in series_sources.of(series) {
                let Some(selected) = self.files.get(source.origin as usize) else {
                    samples += in_head;
                    continue;
                };
                samples += selected.file.index().samples_within(source.row, self.range) as usize;
                let (page, bytes) = selected.file.main_page(source.row);
                let before = pages[source.origin as usize].replace(page);
                fetch_bytes += if before.is_some_and(|before| before != page) { bytes } else { 0 };
            }

            if samples >= BATCH_SAMPLES_MAX || fetch_bytes >= BATCH_FETCH_BYTES_MAX {
                return series + 1;
            }
        }
        last
    }

    /// Returns the number of bytes read from the object store so far, excluding indexes.
    pub fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes.load(Ordering::Relaxed)
    }
}

fn reader_of(selected: &SelectedFile, rows: &[u32], request: &SelectRequest, cache: &FileCache) -> RowReader {
    let SelectRequest { range, start_timestamps, downsampling, .. } = *request;
    let mut reader = RowReader::new(Arc::clone(&selected.file), start_timestamps, selected.aggregate(downsampling));
    if let Some(downsampling) = downsampling.filter(|downsampling| downsampling.for_estimates) {
        reader.read_for_estimates();
        if downsampling.aggregate == Aggregate::Last && selected.is_copy() {
            reader.read_states(Windows {
                resolution_ms: selected.resolution_ms,
                are_imported: selected.has_imported_windows,
            });
        }
    }
    if let Some(cache) = cache.pages().filter(|_| range.end_ms.saturating_sub(range.start_ms) > EXCERPT_RANGE_MS_MIN) {
        reader.use_excerpt(cache, rows, range);
    }
    reader
}

/// Estimates the number of samples of a head series in a range.
fn head_samples(range: TimeRange) -> usize {
    let span_ms = range.end_ms.saturating_sub(range.start_ms).max(0);
    HEAD_SAMPLES_MAX.min((span_ms / HEAD_INTERVAL_MS) as usize + 1)
}
