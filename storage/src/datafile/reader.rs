//! Reads rows of a data file. Pages are fetched with range requests, verified, and decoded off the async threads.
//!
//! Callers request rows in ascending order over many calls. Each page is fetched once, together with some pages that
//! later rows will need. The page of the last row is retained, and stays decompressed unless too many files are open. A
//! decompressed page holds encoded bytes, and each row is decoded on demand.

mod aggregates;
mod decoded;
mod ends;
mod excerpt;
mod fetch;
mod held_pages;
mod mixed;
mod open;
mod start_timestamps;
mod states;
mod whole_copy;

pub(crate) use open::{DataFile, IndexOrigin};
pub(crate) use states::Windows;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use self::aggregates::AggregatePages;
use self::decoded::RowPage;
use self::excerpt::ExcerptUse;
use self::held_pages::HeldPage;
use self::whole_copy::AllAggregatePages;
use super::index::Index;
use super::page::values::{ByteStreamSplit, DeltaBinaryPacked, DeltaLengthByteArray, Plain, Values};
use super::page_cache::PageCache;
use super::schema::SampleColumn;
use crate::decimal::join_all;
use crate::read::histograms::{HistogramRequest, HistogramRun};
use crate::read::{Aggregate, ReadError, SampleColumns};
use pharos_model::TimeRange;

/// A reader of one file. It holds the fetched pages that are still needed and at most one open page per column.
#[derive(Debug)]
pub(crate) struct RowReader {
    file: Arc<DataFile>,
    /// Whether start timestamps are read.
    with_start_timestamps: bool,
    /// The aggregate to read if the file is downsampled.
    aggregate: Aggregate,
    /// See [`Self::read_for_estimates`].
    for_estimates: bool,
    /// See [`Self::read_states`].
    restores_states: Option<Windows>,
    /// Verified pages, by column and page number.
    fetched: [BTreeMap<usize, HeldPage>; SampleColumn::ALL.len()],
    /// The cache to which decompressed pages are offered.
    cache: Option<Arc<PageCache>>,
    excerpt: ExcerptUse,
    timestamps: Option<RowPage<DeltaBinaryPacked>>,
    mantissas: Option<RowPage<ByteStreamSplit>>,
    doubles: Option<RowPage<Plain>>,
    histograms: Option<RowPage<DeltaLengthByteArray>>,
    start_timestamps: Option<RowPage<DeltaBinaryPacked>>,
    aggregates: AggregatePages,
    durations: Option<RowPage<DeltaBinaryPacked>>,
    /// The pages of [`Self::read_apart`].
    apart: Option<AllAggregatePages>,
    /// Whether a downsampled file is read with all its aggregates.
    reads_whole_copy: bool,
}

/// The page of a column that contains a row, and the number of the page's first row.
#[derive(Clone, Copy, Debug)]
struct RowPosition {
    page: usize,
    first_row: u32,
}

impl RowReader {
    pub(crate) fn new(file: Arc<DataFile>, with_start_timestamps: bool, aggregate: Aggregate) -> Self {
        Self {
            file,
            with_start_timestamps,
            aggregate,
            for_estimates: false,
            restores_states: None,
            fetched: Default::default(),
            cache: None,
            excerpt: ExcerptUse::None,
            timestamps: None,
            mantissas: None,
            doubles: None,
            histograms: None,
            start_timestamps: None,
            aggregates: AggregatePages::default(),
            durations: None,
            apart: None,
            reads_whole_copy: false,
        }
    }

    /// Makes the reader add all that a downsampled file knows of the times of the omitted samples. It must not have read
    /// anything yet.
    pub(crate) fn read_for_estimates(&mut self) {
        self.for_estimates = true;
        if self.aggregate == Aggregate::Last {
            self.aggregate = Aggregate::Ends { tail_secs: 0 };
        }
    }

    /// Makes a reader for estimates also restore the states that the last value of a window hides.
    pub(crate) fn read_states(&mut self, windows: Windows) {
        self.restores_states = Some(windows);
    }

    pub(crate) fn file(&self) -> &Arc<DataFile> {
        &self.file
    }

    /// Returns the pages to fetch before the first `needed` of `rows` can be read, plus up to `ahead_bytes` of
    /// read-ahead for the other rows. The needed rows must ascend.
    pub(crate) fn missing(&self, rows: &[u32], needed: usize, ahead_bytes: u64) -> Vec<(SampleColumn, usize)> {
        let is_fetched = |row: &u32| {
            let has_page = |column: SampleColumn| {
                self.fetched[column as usize].contains_key(&self.file.page_of(column, *row).page)
            };
            self.columns_of(*row).all(has_page)
        };

        // Read ahead only if a request is needed anyway.
        if rows.iter().take(needed).all(is_fetched) {
            return Vec::new();
        }

        let mut wanted = Vec::new();
        let mut ahead = 0;
        let mut last_page = [None; SampleColumn::ALL.len()];
        for (i, &row) in rows.iter().enumerate() {
            if i >= needed && ahead >= ahead_bytes {
                break;
            }
            for column in self.columns_of(row) {
                let RowPosition { page, .. } = self.file.page_of(column, row);
                let seen = last_page[column as usize].replace(page) == Some(page);
                if seen || self.fetched[column as usize].contains_key(&page) || wanted.contains(&(column, page)) {
                    continue;
                }
                wanted.push((column, page));
                if i >= needed {
                    ahead += u64::from(self.file.index().pages(column)[page].len);
                }
            }
        }

        wanted
    }

    /// Returns the columns needed to read a row.
    fn columns_of(&self, row: u32) -> impl Iterator<Item = SampleColumn> {
        let with_start_timestamps = self.with_start_timestamps;
        let own = self
            .file
            .columns_of(row)
            .filter(move |column| with_start_timestamps || *column != SampleColumn::StartTimestamps);
        own.chain(self.aggregate_columns(row).iter().copied()).chain(self.whole_copy_columns(row))
    }

    /// Returns whether reading a row yields only floats without start timestamps.
    pub(crate) fn reads_plain_floats(&self, row: u32) -> bool {
        self.columns_of(row).all(|column| !matches!(column, SampleColumn::Histograms | SampleColumn::StartTimestamps))
    }

    /// Estimates the number of floats that reading a row yields in `range`.
    pub(crate) fn floats_within(&self, row: u32, range: TimeRange) -> usize {
        let index = self.file.index();
        let has_ends = self.aggregate_columns(row).contains(&SampleColumn::Durations);
        let samples = if index.row_layout(row).histograms { 0 } else { index.samples_within(row, range) as usize };
        if has_ends { 2 * samples } else { samples }
    }

    /// Returns the memory usage of the fetched and the open pages, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let fetched = self.fetched.iter().flat_map(BTreeMap::values).map(HeldPage::own_bytes).sum::<usize>();
        fetched
            + self.timestamps.as_ref().map_or(0, RowPage::memory_bytes)
            + self.mantissas.as_ref().map_or(0, RowPage::memory_bytes)
            + self.doubles.as_ref().map_or(0, RowPage::memory_bytes)
            + self.histograms.as_ref().map_or(0, RowPage::memory_bytes)
            + self.start_timestamps.as_ref().map_or(0, RowPage::memory_bytes)
            + self.aggregates.memory_bytes()
            + self.apart.iter().flat_map(|all| all.iter()).map(AggregatePages::memory_bytes).sum::<usize>()
            + self.excerpt.memory_bytes()
            + self.durations.as_ref().map_or(0, RowPage::memory_bytes)
    }

    /// Drops the open pages, which account for most of the memory.
    pub(crate) fn close_pages(&mut self) {
        self.timestamps = None;
        self.mantissas = None;
        self.doubles = None;
        self.histograms = None;
        self.start_timestamps = None;
        self.aggregates = AggregatePages::default();
        self.apart = None;
        self.durations = None;
    }

    /// Appends the requested samples of a row to `out`. The pages of the row must have been fetched. This is CPU-bound.
    pub(crate) fn read(
        &mut self,
        row: u32,
        wanted: HistogramRequest,
        out: &mut SampleColumns,
    ) -> Result<(), ReadError> {
        let start = out.ts.len();
        let read = match &self.excerpt {
            ExcerptUse::Cached(excerpt) => excerpt.read(row, out),
            _ => self.read_row(row, wanted, out),
        };
        read.map_err(|reason| self.file.error(reason))?;
        self.excerpt.record(row, out, start);
        Ok(())
    }

    fn read_row(&mut self, row: u32, wanted: HistogramRequest, out: &mut SampleColumns) -> Result<(), String> {
        let range = wanted.range;
        let layout = self.file.index().row_layout(row);
        let times = self.file.index().row_range(row);
        let samples = self.file.index().row_samples(row) as usize;
        let floats_before = out.ts.len();
        let histograms_before = out.histogram_ts.len();

        self.timestamp_page(row)?.append_row(row, &mut out.ts)?;
        let ts = &out.ts[floats_before..];
        if ts.len() != samples || ts.first() != Some(&times.start_ms) || ts.last() != Some(&times.end_ms) {
            return Err(format!("timestamps of row {row} do not match the index"));
        }

        let kept = ts.partition_point(|ts| *ts < range.start_ms)..ts.partition_point(|ts| *ts <= range.end_ms);
        if kept.is_empty() {
            out.ts.truncate(floats_before);
            return Ok(());
        }

        let kept = WantedSamples { len: samples, kept };
        match (layout.scale, layout.doubles, layout.histograms) {
            (Some(scale), false, false) => {
                kept.keep(&mut out.ts, floats_before);
                self.mantissa_page(row)?.wanted(row, &kept, |mantissas| join_all(mantissas, scale, &mut out.values))?;
            }
            (None, true, false) => {
                kept.keep(&mut out.ts, floats_before);
                self.double_page(row)?.wanted(row, &kept, |values| out.values.extend_from_slice(values))?;
            }
            (None, false, false) => return Err(format!("row {row} has no values")),
            _ => {
                let ts = out.ts.split_off(floats_before);
                self.read_mixed(row, &ts, &kept, HistogramRun::new(wanted, out))?;
            }
        }

        let hidden_states = self.hidden_states(row, &kept, floats_before, out)?;
        let columns = self.columns_of_aggregate(row);
        match self.aggregate {
            _ if columns.is_empty() => {}
            _ if columns == [SampleColumn::Counts] => {
                self.read_counts(row, &kept, floats_before, histograms_before, out)?;
            }
            Aggregate::Ends { .. } => self.read_ends(row, &kept, range.start_ms, floats_before, out)?,
            aggregate => self.read_aggregates(row, aggregate, &kept, floats_before, out)?,
        }
        states::restore(&hidden_states, range.start_ms, floats_before, out);

        if layout.start_timestamps && self.with_start_timestamps {
            self.read_start_timestamps(row, &kept, floats_before, histograms_before, out)
        } else {
            Ok(())
        }
    }

    fn timestamp_page(&mut self, row: u32) -> Result<&mut RowPage<DeltaBinaryPacked>, String> {
        let page = self.timestamps.take();
        let page = self.page_with(SampleColumn::Timestamps, row, page)?;
        Ok(self.timestamps.insert(page))
    }

    fn mantissa_page(&mut self, row: u32) -> Result<&mut RowPage<ByteStreamSplit>, String> {
        let page = self.mantissas.take();
        let page = self.page_with(SampleColumn::Mantissas, row, page)?;
        Ok(self.mantissas.insert(page))
    }

    fn double_page(&mut self, row: u32) -> Result<&mut RowPage<Plain>, String> {
        let page = self.doubles.take();
        let page = self.page_with(SampleColumn::Doubles, row, page)?;
        Ok(self.doubles.insert(page))
    }

    fn histogram_page(&mut self, row: u32) -> Result<&mut RowPage<DeltaLengthByteArray>, String> {
        let page = self.histograms.take();
        let page = self.page_with(SampleColumn::Histograms, row, page)?;
        Ok(self.histograms.insert(page))
    }

    fn start_page(&mut self, row: u32) -> Result<&mut RowPage<DeltaBinaryPacked>, String> {
        let page = self.start_timestamps.take();
        let page = self.page_with(SampleColumn::StartTimestamps, row, page)?;
        Ok(self.start_timestamps.insert(page))
    }

    /// Returns the page of a column that contains `row`, reusing `open` if it is that page.
    fn page_with<V: Values>(
        &mut self,
        column: SampleColumn,
        row: u32,
        open: Option<RowPage<V>>,
    ) -> Result<RowPage<V>, String> {
        let position = self.file.page_of(column, row);
        if let Some(open) = open.filter(|open| open.page == position.page) {
            return Ok(open);
        }
        Ok(RowPage::new(column, position, self.decompressed(column, position.page)?))
    }
}

/// The requested range of a row's samples.
#[derive(Debug)]
struct WantedSamples {
    /// Total number of samples in the row.
    len: usize,
    kept: Range<usize>,
}

impl WantedSamples {
    /// Removes the unrequested samples of the row from `list`, in which the row begins at `start`.
    fn keep(&self, list: &mut Vec<i64>, start: usize) {
        list.truncate(start + self.kept.end);
        list.drain(start..start + self.kept.start);
    }

    fn check(&self, len: usize) -> Result<(), String> {
        if len == self.len { Ok(()) } else { Err(format!("a row has {} timestamps and {len} values", self.len)) }
    }
}

impl DataFile {
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    pub(crate) fn index(&self) -> &Index {
        &self.index
    }

    fn columns_of(&self, row: u32) -> impl Iterator<Item = SampleColumn> {
        let layout = self.index.row_layout(row);
        SampleColumn::ALL.into_iter().filter(move |column| match column {
            SampleColumn::Timestamps => true,
            SampleColumn::Mantissas => layout.scale.is_some(),
            SampleColumn::Doubles => layout.doubles,
            SampleColumn::Histograms => layout.histograms,
            SampleColumn::StartTimestamps => layout.start_timestamps,
            _ => false,
        })
    }

    fn page_of(&self, column: SampleColumn, row: u32) -> RowPosition {
        let firsts = &self.page_firsts[column as usize];
        let page = firsts.partition_point(|first| *first <= row) - 1;
        RowPosition { page, first_row: firsts[page] }
    }

    /// Returns the number and compressed size of the page that holds most of a row's data.
    pub(crate) fn main_page(&self, row: u32) -> (usize, u64) {
        let of_values = self.columns_of(row).filter(|column| *column != SampleColumn::StartTimestamps);
        let column = of_values.last().unwrap_or(SampleColumn::Timestamps);
        let RowPosition { page, .. } = self.page_of(column, row);
        (page, u64::from(self.index.pages(column)[page].len))
    }

    fn error(&self, reason: impl Into<String>) -> ReadError {
        ReadError::DataFile { file: self.key.clone(), reason: reason.into() }
    }
}
