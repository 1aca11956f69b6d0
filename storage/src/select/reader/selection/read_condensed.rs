//! Reads a batch for a long window, and keeps its [condensed](Condensing) rows for the next evaluation.
//!
//! Data files are immutable, so a kept row never becomes stale. A row is read as usual if a tombstone applies to its file,
//! or if another source of its series overlaps it, because both need the individual samples.

use std::ops::Range;
use std::sync::Arc;

use pharos_model::{BlockSpan, TimeRange};

use super::{BATCH_SAMPLES_MAX, BATCH_SERIES_MAX, Selection, head_samples};
use crate::datafile::{Derived, PageCache, RowReader};
use crate::disk_cache::Piece;
use crate::read::{CondensedRow, Condensing, ReadError, SampleColumns, run_blocking};
use crate::select::assemble::Assembly;
use crate::select::batch::DecodedSeries;
use crate::select::file_samples::{FileSamples, merge_visible, rows_by_series};
use crate::select::files::SelectedFile;
use crate::select::series_sources::{HEAD, SeriesSources, Source, are_consecutive};

/// The ends of a window are rounded to this, so that a kept row serves a moving window for as long.
const EDGE_MS: i64 = 3_600_000;
/// A raw row with fewer samples in the middle of the window is not worth keeping. A downsampled row always is, because
/// it needs the pages of up to six columns.
const MIDDLE_SAMPLES_MIN: u64 = 64;
/// A row that still has more samples is not kept. This allows for both edges at a scrape interval of 5 s.
const KEPT_SAMPLES_MAX: u64 = 2_048;

/// How a selection condenses its files.
#[derive(Debug)]
pub(super) struct Condenser {
    cache: Arc<PageCache>,
    /// One entry for each file of the selection.
    files: Vec<Option<CondensedFile>>,
}

/// Both ranges are clipped to the file, so they do not change while it is in the middle of a window.
#[derive(Clone, Copy, Debug)]
struct CondensedFile {
    condensing: Condensing,
    /// The range of a kept row. It includes all that the selection needs.
    kept: TimeRange,
    piece: Piece,
}

/// Where the samples of one source come from.
#[derive(Debug)]
enum Supply {
    Cache(CondensedRow),
    Condense(CondensedFile),
    Plain,
}

impl CondensedFile {
    fn new(selected: &SelectedFile, reader: &RowReader, condensing: Condensing, range: TimeRange) -> Option<Self> {
        let index = selected.file.index();
        let edge = |ts| BlockSpan::aligned(ts, EDGE_MS);
        // The first window of a downsampled file begins before the first sample that the file stores.
        let min_ts = index.min_ts.saturating_sub(selected.resolution_ms);
        let clipped = |start_ms: i64, end_ms: i64| TimeRange::new(start_ms.max(min_ts), end_ms.min(index.max_ts));

        let allowed = condensing.middle_at(selected.resolution_ms);
        let first_ms = allowed.start_ms.max(range.start_ms);
        let last_ms = allowed.end_ms.min(range.end_ms);
        let middle = clipped(edge(first_ms).end_ms, edge(last_ms).start_ms);
        if (middle.is_empty() && !selected.is_copy()) || !selected.hidden.is_empty() {
            return None;
        }

        let kept = clipped(edge(range.start_ms).start_ms, edge(range.end_ms).end_ms);
        let condensing = Condensing { middle, ..condensing };
        let preserved = condensing.preserved as i64;
        let variant = [preserved, reader.aggregate_key(), middle.start_ms, middle.end_ms, kept.start_ms, kept.end_ms];
        Some(Self { condensing, kept, piece: selected.file.derived_piece(Derived::CondensedRows, &variant) })
    }

    fn suits(&self, selected: &SelectedFile, row: u32) -> bool {
        let index = selected.file.index();
        let in_middle = index.samples_within(row, self.condensing.middle);
        !index.row_layout(row).histograms
            && (selected.is_copy() || in_middle >= MIDDLE_SAMPLES_MIN)
            && index.samples_within(row, self.kept) <= in_middle + KEPT_SAMPLES_MAX
    }
}

impl Selection {
    /// Lets later batches condense samples. The caller must need neither staleness markers nor start timestamps.
    pub fn condense(&mut self, condensing: Condensing) {
        let (Some(cache), Some(sources)) = (&self.condensed_cache, &self.series_sources) else { return };
        let mut readers = self.readers.lock();
        let condensed = |(file, reader)| CondensedFile::new(file, reader, condensing, self.range);
        let files: Vec<_> = self.files.iter().zip(readers.iter()).map(condensed).collect();

        let suits = |source: &Source| {
            let at = source.origin as usize;
            matches!(files.get(at), Some(Some(file)) if file.suits(&self.files[at], source.row))
        };
        if files.iter().any(Option::is_some) && sources.items().iter().any(suits) {
            // Condensed rows are read beyond the range of the selection.
            readers.iter_mut().for_each(RowReader::forget_excerpt);
            self.condenser = Some(Condenser { cache: Arc::clone(cache), files });
        }
    }

    /// Returns the next batch and its end.
    pub(super) async fn read_condensed(
        &self,
        condenser: &Condenser,
        series_sources: &SeriesSources,
    ) -> Result<(DecodedSeries, usize), ReadError> {
        let supplies = self.next_supplies(condenser, series_sources);
        let series = self.next_series..self.next_series + supplies.len();
        let sources: Vec<Vec<Source>> = series.clone().map(|series| series_sources.of(series).to_vec()).collect();
        let parts = self.read_uncached(series_sources, series.clone(), &supplies).await?;

        let head = self.head.clone();
        let files = Arc::clone(&self.files);
        let cache = Arc::clone(&condenser.cache);
        let Self { range, downsampling, projection, .. } = *self;
        let batch = run_blocking(move || {
            let assembly =
                Assembly { head: head.as_deref(), files: &files, sources: &sources, range, downsampling, projection };
            assemble(&assembly, &supplies, &parts, &cache)
        });
        Ok((batch.await?, series.end))
    }

    /// Returns the supplies of each series of the next batch, in the order of its sources.
    fn next_supplies(&self, condenser: &Condenser, series_sources: &SeriesSources) -> Vec<Vec<Supply>> {
        let mut batch = Vec::new();
        let mut samples = 0;
        let mut end = self.series_count().min(self.next_series + BATCH_SERIES_MAX);
        let mut reads_files = false;

        while self.next_series + batch.len() < end && samples < BATCH_SAMPLES_MAX {
            let series = self.next_series + batch.len();
            let sources = series_sources.of(series);
            let supplies = self.supplies(condenser, sources);

            for (source, supply) in sources.iter().zip(&supplies) {
                match supply {
                    Supply::Cache(row) => samples += row.samples.len(),
                    _ if source.origin == HEAD => samples += head_samples(self.range),
                    _ if !reads_files => {
                        reads_files = true;
                        end = end.min(self.batch_end(series_sources, series));
                    }
                    _ => {}
                }
            }
            batch.push(supplies);
        }
        batch
    }

    /// Returns the supplies of one series, in the order of its sources.
    fn supplies(&self, condenser: &Condenser, sources: &[Source]) -> Vec<Supply> {
        let head = self.head.as_deref();
        let are_consecutive = are_consecutive(sources, head, &self.files);
        let is_alone = |source: &Source| {
            // An imported window also represents the millisecond before it.
            let own = source.times(head, &self.files);
            let own = TimeRange::new(own.start_ms.saturating_sub(1), own.end_ms.saturating_add(1));
            sources.iter().all(|other| other.origin == source.origin || !other.times(head, &self.files).overlaps(own))
        };

        let supply = |source: &Source| {
            let at = source.origin as usize;
            let Some(&Some(file)) = condenser.files.get(at) else { return Supply::Plain };
            if !file.suits(&self.files[at], source.row) || !(are_consecutive || is_alone(source)) {
                return Supply::Plain;
            }
            condenser.cache.condensed(file.piece, source.row).map_or(Supply::Condense(file), Supply::Cache)
        };
        sources.iter().map(supply).collect()
    }

    async fn read_uncached(
        &self,
        series_sources: &SeriesSources,
        series: Range<usize>,
        supplies: &[Vec<Supply>],
    ) -> Result<Vec<FileSamples>, ReadError> {
        let range_of = |member: usize, at: usize| match &supplies[member][at] {
            Supply::Cache(_) => None,
            Supply::Condense(file) => Some(file.kept),
            Supply::Plain => Some(self.range),
        };
        self.read_parts(self.plan_ranges(series_sources, series, range_of)).await
    }
}

fn assemble(
    assembly: &Assembly<'_>,
    supplies: &[Vec<Supply>],
    parts: &[FileSamples],
    cache: &PageCache,
) -> Result<DecodedSeries, ReadError> {
    let mut decoded: Vec<_> = rows_by_series(parts, supplies.len()).into_iter().map(Vec::into_iter).collect();
    let mut scratch = SampleColumns::default();

    assembly.assemble(DecodedSeries::default(), |member, at, labels, batch| {
        let source = assembly.sources[member][at];
        let mut samples = || decoded[member].next().map(|(part, row)| part.samples(row)).expect("the row was planned");
        let fresh;
        let row = match &supplies[member][at] {
            Supply::Plain => {
                merge_visible(batch, samples(), &assembly.files[source.origin as usize].deleted_ranges(labels));
                return Ok(());
            }
            Supply::Cache(row) => row,
            Supply::Condense(file) => {
                fresh = file.condensing.apply(samples());
                if fresh.samples.len() as u64 <= KEPT_SAMPLES_MAX {
                    cache.offer_condensed(file.piece, source.row, fresh.clone());
                }
                &fresh
            }
        };

        scratch.set_condensed(&row.samples, assembly.range);
        batch.open_omissions.condensed_samples += row.dropped;
        batch.merge(scratch.slices());
        Ok(())
    })
}
