//! The index object of a data file: finds the matching rows, their labels and the locations of their pages.
//!
//! The index is a column store of label values. Each label has a sorted dictionary of its values and a value id of one
//! or two bytes for each row that has the label. Rows are sorted by labels, so rows with the same shape (list of label
//! names) form runs. A matcher is evaluated once per distinct value, and then the rows are scanned at about a
//! nanosecond each. Postings lists would take three times the space to save microseconds. The same columns reconstruct
//! the labels of a row without reading the Parquet file. Byte layout: `docs/format/index-object.md`.
//!
//! Invariants of an opened index, for any input bytes:
//! - Value ids are within their dictionary.
//! - The runs cover the rows exactly.
//! - The labels of every row are a canonical label set.
//! - The timestamps of every row are between `min_ts` and `max_ts`.

mod builder;
mod codec;
mod cost;
mod durations;
mod matching;
mod pages;
mod rows;
mod shared_tables;
mod size;
mod usage;
mod whole;

pub(crate) use builder::{IndexBuilder, RowMetadata};
pub use codec::{INDEX_BYTES_MAX, IndexError};
pub(crate) use shared_tables::SharedTables;
pub(crate) use size::divide_series;
pub use usage::Usage;

use std::sync::Arc;

use self::rows::RowTable;
use self::shared_tables::Table;
use pharos_model::labels::push_label;
use pharos_model::{TimeRange, TimestampMs};

use super::page::PageMetadata;
use super::schema::{LabelFrequency, SampleColumn};
use crate::read::{NameTag, Projection, share_within};

/// An opened index object.
#[derive(Debug)]
pub struct Index {
    /// The expected size and checksum of the data file, to detect an index that belongs to another file.
    pub(crate) file: FileChecksum,
    pub(crate) min_ts: TimestampMs,
    pub(crate) max_ts: TimestampMs,
    /// The label columns, sorted by label name.
    labels: Vec<LabelColumn>,
    runs: Vec<LabelRun>,
    /// The labels of all runs, concatenated.
    run_labels: Vec<RunLabel>,
    rows: RowTable,
    extremes: Extremes,
    pages: [Vec<PageMetadata>; SampleColumn::ALL.len()],
}

/// Bounds over all rows, which let a read skip work or predict its cost.
#[derive(Debug)]
struct Extremes {
    /// See [`RowTable::innermost_offsets_ms`].
    innermost_offsets_ms: (u32, u32),
    /// The length of the longest label value.
    value_bytes_max: usize,
}

impl Extremes {
    fn of(rows: &RowTable, labels: &[LabelColumn]) -> Self {
        let lengths = labels.iter().flat_map(|column| column.values.iter().map(str::len));
        Self { innermost_offsets_ms: rows.innermost_offsets_ms(), value_bytes_max: lengths.max().unwrap_or(0) }
    }
}

/// Size and checksum of the data file that an index belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileChecksum {
    pub bytes: u64,
    pub crc: u32,
    pub samples: u64,
}

/// The metadata of a row, apart from its labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Row {
    /// Time of the first sample, as an offset from the file's `min_ts`.
    first_offset_ms: u32,
    last_offset_ms: u32,
    samples: u32,
    layout: RowLayout,
}

/// How a row's values are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct RowLayout {
    /// Scale of the mantissas; `None` when the row has none.
    pub scale: Option<u8>,
    /// Whether the row has a list of doubles.
    pub doubles: bool,
    /// Whether the row has a list of histograms.
    pub histograms: bool,
    /// Whether the row has a list of start timestamps.
    pub start_timestamps: bool,
    /// Set if the row has a list of durations: see [`Aggregates`](super::Aggregates).
    pub tail_secs: Option<u8>,
}

/// The dictionary of one label and the value id of each row.
#[derive(Clone, Debug)]
struct LabelColumn {
    name: String,
    name_tag: NameTag,
    values: Arc<StringTable>,
    /// Value ids of the rows that have the label, in row order.
    ids: Arc<Ids>,
    /// The rows that have the label.
    segments: Vec<Segment>,
}

/// The rows `start..end`, whose value ids begin at position `base`.
#[derive(Clone, Copy, Debug)]
struct Segment {
    start: u32,
    end: u32,
    base: u32,
}

/// Consecutive rows, beginning at `start`, that share the label names `run_labels[labels_start..labels_end]`.
#[derive(Clone, Copy, Debug)]
struct LabelRun {
    start: u32,
    labels_start: u32,
    labels_end: u32,
}

/// One label of a run: its column, and the position of the run's first row in that column.
#[derive(Clone, Copy, Debug)]
struct RunLabel {
    column: u32,
    base: u32,
}

/// Sorted strings, concatenated into one buffer.
#[derive(Debug, Default, PartialEq, Eq)]
struct StringTable {
    bytes: String,
    /// End offset of each string.
    ends: Vec<u32>,
}

impl StringTable {
    fn len(&self) -> usize {
        self.ends.len()
    }

    fn get(&self, i: usize) -> &str {
        let start = if i == 0 { 0 } else { self.ends[i - 1] as usize };
        &self.bytes[start..self.ends[i] as usize]
    }

    fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|i| self.get(i))
    }

    fn find(&self, value: &str) -> Option<usize> {
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low + (high - low) / 2;
            match self.get(middle).cmp(value) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Greater => high = middle,
                std::cmp::Ordering::Equal => return Some(middle),
            }
        }
        None
    }
}

/// Value ids, stored at the narrowest width that fits them.
#[derive(Debug, PartialEq)]
enum Ids {
    /// Every row has value 0.
    Same,
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
}

impl Ids {
    fn get(&self, i: usize) -> u32 {
        match self {
            Self::Same => 0,
            Self::U8(ids) => u32::from(ids[i]),
            Self::U16(ids) => u32::from(ids[i]),
            Self::U32(ids) => ids[i],
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Same => 0,
            Self::U8(ids) => ids.len(),
            Self::U16(ids) => ids.len() * 2,
            Self::U32(ids) => ids.len() * 4,
        }
    }
}

impl Index {
    /// Returns the number of rows, which is the number of series.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.len() == 0
    }

    /// Replaces the contents of `out` with the canonical label bytes of a row.
    pub fn label_bytes(&self, row: u32, out: &mut Vec<u8>) {
        self.projected_label_bytes(row, &Projection::ALL, out);
    }

    pub(crate) fn projected_label_bytes(&self, row: u32, projection: &Projection, out: &mut Vec<u8>) {
        out.clear();
        let run = self.run_of(row);
        for label in &self.run_labels[run.labels_start as usize..run.labels_end as usize] {
            let column = &self.labels[label.column as usize];
            if !projection.keeps_tag(column.name_tag) {
                continue;
            }
            let id = column.ids.get((label.base + (row - run.start)) as usize);
            push_label(out, &column.name, column.values.get(id as usize));
        }
    }

    /// Returns the time range from the first to the last sample of a row.
    pub fn row_range(&self, row: u32) -> TimeRange {
        let row = self.rows.get(row as usize);
        let at = |offset: u32| self.min_ts + i64::from(offset);
        TimeRange::new(at(row.first_offset_ms), at(row.last_offset_ms))
    }

    pub fn row_samples(&self, row: u32) -> u32 {
        self.rows.get(row as usize).samples
    }

    /// Estimates the number of samples of a row in `range`, assuming that they are evenly spaced.
    pub(crate) fn samples_within(&self, row: u32, range: TimeRange) -> u64 {
        let times = self.row_range(row);
        let samples = u64::from(self.row_samples(row));
        let has_all = range.start_ms <= times.start_ms && times.end_ms <= range.end_ms;
        if has_all { samples } else { share_within(range, times, samples) }
    }

    /// Estimates the number of samples of a row in `range` and their size in the data file, assuming even spacing and
    /// equal size.
    pub(crate) fn estimate(&self, row: u32, range: TimeRange) -> (u64, u64) {
        let samples = self.samples_within(row, range);
        (samples, samples.saturating_mul(self.file.bytes) / self.file.samples.max(1))
    }

    pub(crate) fn row_layout(&self, row: u32) -> RowLayout {
        self.rows.get(row as usize).layout
    }

    pub(crate) fn pages(&self, column: SampleColumn) -> &[PageMetadata] {
        &self.pages[column as usize]
    }

    /// Adds the labels of all rows to the frequency counts.
    pub(crate) fn count_labels(&self, census: &mut LabelFrequency) {
        let rows_with =
            |column: &LabelColumn| column.segments.iter().map(|rows| u64::from(rows.end - rows.start)).sum::<u64>();
        census
            .count_rows(self.len() as u64, self.labels.iter().map(|column| (column.name.as_str(), rows_with(column))));
    }

    /// Returns whether the data file has a column of start timestamps.
    pub(crate) fn has_start_timestamps(&self) -> bool {
        !self.pages(SampleColumn::StartTimestamps).is_empty()
    }

    /// Returns whether the data file is downsampled.
    pub(crate) fn is_downsampled(&self) -> bool {
        !self.pages(SampleColumn::Counts).is_empty()
    }

    /// Returns the memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        let tables = self.labels.iter().map(|column| column.values.memory_bytes() + column.ids.memory_bytes());
        self.own_bytes() + tables.sum::<usize>()
    }

    /// Returns the memory usage in bytes, excluding the tables that may be shared with other indexes.
    pub(crate) fn own_bytes(&self) -> usize {
        let labels = self
            .labels
            .iter()
            .map(|column| column.name.len() + column.segments.len() * size_of::<Segment>() + size_of::<LabelColumn>());
        size_of::<Self>()
            + labels.sum::<usize>()
            + self.runs.len() * size_of::<LabelRun>()
            + self.run_labels.len() * size_of::<RunLabel>()
            + self.rows.memory_bytes()
            + self.pages.iter().map(|pages| pages.len() * size_of::<PageMetadata>()).sum::<usize>()
    }

    fn run_of(&self, row: u32) -> &LabelRun {
        &self.runs[self.runs.partition_point(|run| run.start <= row) - 1]
    }
}

#[cfg(test)]
mod tests;
