//! Fetches the pages of one batch of a selection, and decodes its series.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{TimeRange, TimestampMs};

use super::{OPEN_FILES_MAX, Selection};
use crate::datafile::{RowReader, SampleColumn};
use crate::read::histograms::{HistogramDetail, HistogramRequest};
use crate::read::{ReadError, run_blocking};
use crate::select::assemble::Assembly;
use crate::select::batch::DecodedSeries;
use crate::select::file_samples::FileSamples;
use crate::select::series_sources::{HEAD, SeriesSources, Source};

/// Maximum number of files fetched from concurrently. Their pages determine the memory that a batch needs.
const FILES_AT_ONCE: usize = 16;
/// Maximum compressed size of the read-ahead for later batches, in bytes, across all files.
const AHEAD_BYTES_MAX: u64 = 8 << 20;
/// Maximum number of series considered for read-ahead.
const AHEAD_SERIES_MAX: usize = 2_048;
/// A batch of this many samples is decoded from cached pages in about half a millisecond.
const QUICK_SAMPLES_MAX: usize = 128 << 10;
/// The fixed cost of a row in samples, and the most that the head may add to a series of such a batch.
const QUICK_ROW_SAMPLES: usize = 128;
const QUICK_HEAD_SAMPLES_MAX: usize = 1_024;

impl Selection {
    /// Returns whether reading a batch may have to wait for a remote object store.
    pub fn reads_remote_files(&self) -> bool {
        // Condensed rows are usually cached, so fetching ahead would be in vain.
        self.series_sources.is_some() && self.condenser.is_none() && !self.bucket.is_local()
    }

    /// Fetches the pages of the next batch, unless they exceed `bytes_max`. That batch reports an error.
    pub async fn fetch_ahead(&mut self, bytes_max: u64) {
        let Some(series_sources) = &self.series_sources else { return };
        let plans = self.plan(series_sources, self.next_series..self.batch_end(series_sources, self.next_series));
        let bytes_of = |plan: &FilePlan| {
            let (missing, bytes) = self.missing(&self.readers.lock()[plan.file], plan);
            bytes + self.files[plan.file].file.gap_bytes(&missing)
        };
        if plans.iter().map(bytes_of).sum::<u64>() > bytes_max {
            return;
        }
        match self.fetch(&plans).await {
            Ok(pages) => {
                let mut readers = self.readers.lock();
                plans.iter().zip(pages).for_each(|(plan, pages)| readers[plan.file].fetch_pages(pages));
            }
            Err(error) => self.fetch_error = Some(error),
        }
    }

    pub(super) async fn read_batch(
        &self,
        series_sources: &SeriesSources,
        series: std::ops::Range<usize>,
    ) -> Result<DecodedSeries, ReadError> {
        let plans = self.plan(series_sources, series.clone());
        let head = self.head.clone();
        let files = Arc::clone(&self.files);
        let Self { range, downsampling, projection, .. } = *self;
        let sources: Vec<Vec<Source>> = series.map(|series| series_sources.of(series).to_vec()).collect();

        let ascends = |plan: &FilePlan| plan.rows.is_sorted_by_key(|wanted| wanted.member);
        if self.files.len() <= OPEN_FILES_MAX && plans.iter().all(ascends) {
            let pages = self.fetch(&plans).await?;
            let readers = Arc::clone(&self.readers);
            let forms: Vec<_> = sources.iter().map(|sources| self.form(sources)).collect();
            let is_quick = pages.iter().all(Vec::is_empty) && self.is_quick(&sources);

            let assemble = move || {
                let mut readers = readers.lock();
                plans.iter().zip(pages).for_each(|(plan, pages)| readers[plan.file].fetch_pages(pages));
                Assembly { head: head.as_deref(), files: &files, sources: &sources, range, downsampling, projection }
                    .of_readers(&mut readers, &forms)
            };
            return if is_quick { assemble() } else { run_blocking(assemble).await };
        }

        let parts = self.read_parts(plans).await?;
        run_blocking(move || {
            Assembly { head: head.as_deref(), files: &files, sources: &sources, range, downsampling, projection }
                .of_parts(&parts)
        })
        .await
    }

    /// Returns whether decoding these series takes less than handing them to another thread is worth.
    fn is_quick(&self, sources: &[Vec<Source>]) -> bool {
        let readers = self.readers.lock();
        let samples_of = |&Source { origin, row }: &Source| match self.files.get(origin as usize) {
            Some(selected) => {
                let is_plain = selected.hidden.is_empty() && readers[origin as usize].reads_plain_floats(row);
                is_plain.then(|| QUICK_ROW_SAMPLES + selected.file.index().row_samples(row) as usize)
            }
            None => {
                self.head.as_ref()?.is_short(row as usize, QUICK_HEAD_SAMPLES_MAX).then_some(QUICK_HEAD_SAMPLES_MAX)
            }
        };
        let fit = || sources.iter().flatten().try_fold(QUICK_SAMPLES_MAX, |left, it| left.checked_sub(samples_of(it)?));
        readers.iter().all(RowReader::holds_only_cached) && fit().is_some()
    }

    /// Returns, for each file, the rows that this batch needs and those that the next batches will need.
    fn plan(&self, series_sources: &SeriesSources, series: std::ops::Range<usize>) -> Vec<FilePlan> {
        self.plan_ranges(series_sources, series, |_, _| Some(self.range))
    }

    /// Plans to read from each row the range that `range_of` returns for the positions of its series and its source.
    pub(super) fn plan_ranges(
        &self,
        series_sources: &SeriesSources,
        series: std::ops::Range<usize>,
        range_of: impl Fn(usize, usize) -> Option<TimeRange>,
    ) -> Vec<FilePlan> {
        let ahead = series.end..self.series_count().min(series.end + AHEAD_SERIES_MAX);
        let mut plans: Vec<Option<FilePlan>> = self.files.iter().map(|_| None).collect();
        for (member, series) in series.enumerate() {
            let form = self.form(series_sources.of(series));
            for (at, source) in series_sources.of(series).iter().enumerate() {
                let Some(range) = range_of(member, at).filter(|_| source.origin != HEAD) else { continue };
                let file = source.origin as usize;
                let plan = plans[file].get_or_insert_with(|| FilePlan { file, rows: Vec::new(), ahead: Vec::new() });
                plan.rows.push(WantedRow { row: source.row, member, form, range });
            }
        }

        for series in ahead {
            for source in series_sources.of(series) {
                if let Some(Some(plan)) = plans.get_mut(source.origin as usize) {
                    plan.ahead.push(source.row);
                }
            }
        }

        let mut plans: Vec<_> = plans.into_iter().flatten().collect();
        plans.iter_mut().for_each(|plan| plan.rows.sort_unstable_by_key(|wanted| (wanted.row, wanted.member)));
        plans
    }

    /// Returns how much of each histogram to read for a series. Buckets are needed if overlapping sources or deletions
    /// can change the predecessor of a sample, because that invalidates its hint.
    fn form(&self, sources: &[Source]) -> HistogramDetail {
        let complete_from_ms = self.head.as_ref().map_or(TimestampMs::MAX, |head| head.complete_from_ms());
        let mut newest_ms = None;
        let in_order = sources.iter().all(|source| {
            let Some(selected) = self.files.get(source.origin as usize) else {
                return newest_ms.is_none_or(|newest_ms| newest_ms < complete_from_ms);
            };
            let times = selected.file.index().row_range(source.row);
            let follows = newest_ms.is_none_or(|newest_ms| newest_ms < times.start_ms);
            newest_ms = Some(times.end_ms);
            follows && selected.hidden.is_empty()
        });
        if self.totals_only && in_order { HistogramDetail::Totals } else { HistogramDetail::Whole }
    }

    /// Returns the pages of a plan that its reader lacks, and their size.
    fn missing(&self, reader: &RowReader, plan: &FilePlan) -> (Vec<(SampleColumn, usize)>, u64) {
        let rows: Vec<_> = plan.rows.iter().map(|wanted| wanted.row).chain(plan.ahead.iter().copied()).collect();
        let missing = reader.missing(&rows, plan.rows.len(), AHEAD_BYTES_MAX / self.files.len() as u64);
        let bytes =
            missing.iter().map(|&(column, page)| u64::from(reader.file().index().pages(column)[page].len)).sum();
        (missing, bytes)
    }

    /// Fetches the missing pages of each plan.
    async fn fetch(&self, plans: &[FilePlan]) -> Result<Vec<Vec<(SampleColumn, usize, Bytes)>>, ReadError> {
        let wanted: Vec<_> = {
            let mut readers = self.readers.lock();
            let missing = plans.iter().map(|plan| {
                let reader = &mut readers[plan.file];
                let (mut missing, bytes) = self.missing(reader, plan);
                // Cached pages count too, so that the limit of a query does not depend on earlier queries.
                self.fetched_bytes.fetch_add(bytes, Ordering::Relaxed);
                reader.take_cached(self.page_cache.as_ref(), &mut missing);
                (Arc::clone(reader.file()), missing)
            });
            missing.collect()
        };

        if wanted.iter().all(|(_, missing)| missing.is_empty()) {
            return Ok(vec![Vec::new(); wanted.len()]);
        }
        let fetches =
            wanted.into_iter().map(|(file, wanted)| async move { file.fetch_cached(&self.bucket, wanted).await });
        stream::iter(fetches).buffered(FILES_AT_ONCE).try_collect().await
    }

    /// Fetches and decodes the rows of all plans, a few files at a time.
    pub(super) async fn read_parts(&self, plans: Vec<FilePlan>) -> Result<Vec<FileSamples>, ReadError> {
        let mut parts = Vec::new();
        let mut plans = plans.into_iter().peekable();
        while plans.peek().is_some() {
            parts.extend(self.read_files(plans.by_ref().take(FILES_AT_ONCE).collect()).await?);
        }
        Ok(parts)
    }

    /// Fetches and decodes the rows of some files.
    async fn read_files(&self, plans: Vec<FilePlan>) -> Result<Vec<FileSamples>, ReadError> {
        let pages = self.fetch(&plans).await?;
        let readers = Arc::clone(&self.readers);

        run_blocking(move || {
            let mut readers = readers.lock();
            let mut parts = Vec::with_capacity(plans.len());
            for (plan, pages) in plans.into_iter().zip(pages) {
                let reader = &mut readers[plan.file];
                reader.fetch_pages(pages);

                let mut part = FileSamples::new(plan.file);
                for WantedRow { row, member, form, range } in plan.rows {
                    part.add(member, |samples| reader.read(row, HistogramRequest { range, form }, samples))?;
                }

                if plan.file >= OPEN_FILES_MAX {
                    reader.close_pages();
                }
                parts.push(part);
            }
            Ok(parts)
        })
        .await
    }
}

/// The rows that a batch needs from one file.
#[derive(Debug)]
pub(super) struct FilePlan {
    file: usize,
    /// The rows of this batch, ascending.
    rows: Vec<WantedRow>,
    /// The rows of later batches, for read-ahead.
    ahead: Vec<u32>,
}

#[derive(Debug)]
struct WantedRow {
    row: u32,
    /// The position of the series in the batch.
    member: usize,
    form: HistogramDetail,
    range: TimeRange,
}
