//! Reads rows of a data file: their pages by range, checked, decoded off the async threads.
//!
//! Rows are asked for in ascending order over many calls. A page is fetched once, some further ones that later rows
//! will want with it, and the page that the last row was in stays, open too unless there are too many files for that. Of an open page the
//! bytes are held, and each row is decoded when it is asked for.

mod aggregates;
mod decoded;
mod ends;
mod fetch;
mod mixed;
mod open;
mod start_timestamps;
mod whole_copy;

pub(crate) use open::{DataFile, IndexOrigin};

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use self::aggregates::AggregatePages;
use self::decoded::RowPage;
use self::whole_copy::AllAggregatePages;
use super::decimal::join_all;
use super::index::Index;
use super::page::PageMetadata;
use super::page::values::{ByteStreamSplit, DeltaBinaryPacked, DeltaLengthByteArray, Plain, Values};
use super::schema::SampleColumn;
use crate::read::histograms::{HistogramRequest, HistogramRun};
use crate::read::{Aggregate, ReadError, SampleColumns};
use bytes::Bytes;
use pharos_model::TimeRange;

/// Pages of one file, fetched and not yet used up, and one of each column open.
#[derive(Debug)]
pub(crate) struct RowReader {
    file: Arc<DataFile>,
    /// Whether start timestamps are read.
    with_start_timestamps: bool,
    /// What is read of samples that stand for others.
    aggregate: Aggregate,
    /// Verified pages by column and number.
    fetched: [BTreeMap<usize, Bytes>; SampleColumn::ALL.len()],
    timestamps: Option<RowPage<DeltaBinaryPacked>>,
    mantissas: Option<RowPage<ByteStreamSplit>>,
    doubles: Option<RowPage<Plain>>,
    histograms: Option<RowPage<DeltaLengthByteArray>>,
    start_timestamps: Option<RowPage<DeltaBinaryPacked>>,
    aggregates: AggregatePages,
    durations: Option<RowPage<DeltaBinaryPacked>>,
    /// Only where a copy is read as a whole.
    all_aggregates: Option<AllAggregatePages>,
}

/// The page of a column that a row is in, and the number of the page's first row.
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
            fetched: Default::default(),
            timestamps: None,
            mantissas: None,
            doubles: None,
            histograms: None,
            start_timestamps: None,
            aggregates: AggregatePages::default(),
            durations: None,
            all_aggregates: None,
        }
    }

    pub(crate) fn file(&self) -> &Arc<DataFile> {
        &self.file
    }

    /// The pages that have to be fetched before the first `needed` of `rows` can be read, and up to `ahead_bytes` more for
    /// the others. The needed rows ascend.
    pub(crate) fn missing(&self, rows: &[u32], needed: usize, ahead_bytes: u64) -> Vec<(SampleColumn, usize)> {
        let is_fetched = |row: &u32| {
            let has_page = |column: SampleColumn| {
                self.fetched[column as usize].contains_key(&self.file.page_of(column, *row).page)
            };
            self.columns_of(*row).all(has_page)
        };
        // What is fetched ahead comes with a request that has to be made anyway.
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

    /// The columns that a row is read from.
    fn columns_of(&self, row: u32) -> impl Iterator<Item = SampleColumn> {
        let with_start_timestamps = self.with_start_timestamps;
        let own = self
            .file
            .columns_of(row)
            .filter(move |column| with_start_timestamps || *column != SampleColumn::StartTimestamps);
        own.chain(self.aggregate_columns(row).iter().copied()).chain(self.whole_copy_columns(row))
    }

    /// Whether a row comes as floats without start timestamps.
    pub(crate) fn reads_plain_floats(&self, row: u32) -> bool {
        self.columns_of(row).all(|column| !matches!(column, SampleColumn::Histograms | SampleColumn::StartTimestamps))
    }

    /// How many floats of a row are reckoned to be read in a range.
    pub(crate) fn floats_within(&self, row: u32, range: TimeRange) -> usize {
        let (index, has_ends) = (self.file.index(), self.aggregate_columns(row).contains(&SampleColumn::Durations));
        let samples = if index.row_layout(row).histograms { 0 } else { index.samples_within(row, range) as usize };
        if has_ends { 2 * samples } else { samples }
    }

    /// Bytes held in memory: of pages that were fetched, and of open ones.
    pub(crate) fn memory_bytes(&self) -> usize {
        let fetched = self.fetched.iter().flat_map(BTreeMap::values).map(Bytes::len).sum::<usize>();
        fetched
            + self.timestamps.as_ref().map_or(0, RowPage::memory_bytes)
            + self.mantissas.as_ref().map_or(0, RowPage::memory_bytes)
            + self.doubles.as_ref().map_or(0, RowPage::memory_bytes)
            + self.histograms.as_ref().map_or(0, RowPage::memory_bytes)
            + self.start_timestamps.as_ref().map_or(0, RowPage::memory_bytes)
            + self.aggregates.memory_bytes()
            + self.durations.as_ref().map_or(0, RowPage::memory_bytes)
    }

    /// Gives up the open pages, which are what takes memory.
    pub(crate) fn close_pages(&mut self) {
        self.timestamps = None;
        self.mantissas = None;
        self.doubles = None;
        self.histograms = None;
        self.start_timestamps = None;
        self.aggregates = AggregatePages::default();
        self.durations = None;
    }

    /// Takes pages that [`DataFile::fetch`] has verified.
    pub(crate) fn fetch_pages(&mut self, pages: Vec<(SampleColumn, usize, Bytes)>) {
        for (column, page, bytes) in pages {
            self.fetched[column as usize].insert(page, bytes);
        }
    }

    /// Appends the samples of a row that are wanted to `out`. Its pages have been supplied. CPU work.
    pub(crate) fn read(
        &mut self,
        row: u32,
        wanted: HistogramRequest,
        out: &mut SampleColumns,
    ) -> Result<(), ReadError> {
        self.read_row(row, wanted, out).map_err(|reason| self.file.error(reason))
    }

    fn read_row(&mut self, row: u32, wanted: HistogramRequest, out: &mut SampleColumns) -> Result<(), String> {
        let range = wanted.range;
        let layout = self.file.index().row_layout(row);
        let times = self.file.index().row_range(row);
        let samples = self.file.index().row_samples(row) as usize;
        let before = (out.ts.len(), out.histogram_ts.len());
        self.timestamp_page(row)?.append_row(row, &mut out.ts)?;
        let ts = &out.ts[before.0..];
        if ts.len() != samples || ts.first() != Some(&times.start_ms) || ts.last() != Some(&times.end_ms) {
            return Err(format!("times of row {row} are not those of the index"));
        }
        let kept = ts.partition_point(|ts| *ts < range.start_ms)..ts.partition_point(|ts| *ts <= range.end_ms);
        if kept.is_empty() {
            out.ts.truncate(before.0);
            return Ok(());
        }
        let kept = WantedSamples { len: samples, kept };
        match (layout.scale, layout.doubles, layout.histograms) {
            (Some(scale), false, false) => {
                kept.keep(&mut out.ts, before.0);
                self.mantissa_page(row)?.wanted(row, &kept, |mantissas| join_all(mantissas, scale, &mut out.values))?;
            }
            (None, true, false) => {
                kept.keep(&mut out.ts, before.0);
                self.double_page(row)?.wanted(row, &kept, |values| out.values.extend_from_slice(values))?;
            }
            (None, false, false) => return Err(format!("row {row} has no values")),
            _ => {
                let ts = out.ts.split_off(before.0);
                self.read_mixed(row, &ts, &kept, HistogramRun::new(wanted, out))?;
            }
        }
        match self.aggregate {
            _ if self.aggregate_columns(row).is_empty() => {}
            Aggregate::Ends { .. } => self.read_ends(row, (&kept, range.start_ms), before.0, out)?,
            aggregate => self.read_aggregates((row, aggregate), &kept, before.0, out)?,
        }
        if layout.start_timestamps && self.with_start_timestamps {
            self.read_start_timestamps(row, &kept, before, out)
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

    /// The page of a column that a row is in: the one that is open already, or another.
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
        let (mark, bytes) = self.page(column, position.page)?;
        RowPage::open(column, position, mark, bytes)
    }

    /// A fetched page for decoding. It stays at hand, for when the decoded one is given up; those before it, which no later
    /// row wants, do not.
    fn page(&mut self, column: SampleColumn, page: usize) -> Result<(PageMetadata, Bytes), String> {
        let fetched = &mut self.fetched[column as usize];
        *fetched = fetched.split_off(&page);
        let bytes = fetched.get(&page).ok_or_else(|| format!("page {page} of {} was not fetched", column.path()))?;
        Ok((self.file.index().pages(column)[page], bytes.clone()))
    }
}

/// Which of a row's samples are wanted.
#[derive(Debug)]
struct WantedSamples {
    /// Samples that the row has.
    len: usize,
    kept: Range<usize>,
}

impl WantedSamples {
    /// Leaves the wanted ones of a list whose elements from `start` on are those of the row.
    fn keep(&self, list: &mut Vec<i64>, start: usize) {
        list.truncate(start + self.kept.end);
        list.drain(start..start + self.kept.start);
    }

    fn check(&self, len: usize) -> Result<(), String> {
        if len == self.len { Ok(()) } else { Err(format!("a row has {} timestamps and {len} values", self.len)) }
    }
}

impl DataFile {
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

    /// The page that has most of a row, and its compressed bytes.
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
