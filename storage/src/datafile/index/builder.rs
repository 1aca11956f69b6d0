//! Builds an index row by row while its data file is written.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashMap;
use pharos_model::labels::{EncodedLabel, iter_canonical, iter_encoded};
use pharos_model::{LabelSet, TimestampMs};

use super::super::page::PageMetadata;
use super::super::schema::SampleColumn;
use super::rows::RowTable;
use super::{Extremes, FileChecksum, Ids, Index, LabelColumn, LabelRun, Row, RowLayout, RunLabel, StringTable};
use crate::read::NameTag;

/// Upper bounds on the encoded size of a row's metadata, and of a value id, a length or a column number.
pub(super) const ROW_BYTES: usize = 24;
pub(super) const NUMBER_BYTES: usize = 4;

/// The metadata that the writer provides for each row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowMetadata {
    pub first_ts: TimestampMs,
    pub last_ts: TimestampMs,
    pub samples: u32,
    pub layout: RowLayout,
}

/// An index under construction. It takes about 50 bytes per row and stores each distinct label value once.
#[derive(Debug, Default)]
pub(crate) struct IndexBuilder {
    labels: BTreeMap<String, usize>,
    columns: Vec<ColumnBuilder>,
    runs: Vec<RunBuilder>,
    rows: Vec<RowMetadata>,
    pages: [Vec<PageMetadata>; SampleColumn::ALL.len()],
    /// An upper bound on the encoded size of the labels.
    label_bytes: usize,
}

#[derive(Debug, Default)]
struct ColumnBuilder {
    numbers: HashMap<String, u32>,
    /// The value id of each row. Ids are assigned in order of first appearance.
    ids: Vec<u32>,
    /// The encoded name and value that the last id stands for.
    last_label: Vec<u8>,
}

#[derive(Debug)]
struct RunBuilder {
    start: u32,
    columns: Vec<usize>,
}

impl IndexBuilder {
    pub(crate) fn push_row(&mut self, labels: &LabelSet, facts: RowMetadata) {
        let mut shape = Vec::with_capacity(self.runs.last().map_or(0, |run| run.columns.len()));
        for (position, label) in iter_encoded(labels.as_bytes()).enumerate() {
            shape.push(self.push_label(position, label));
        }
        if self.runs.last().is_none_or(|run| run.columns != shape) {
            self.label_bytes += shape.len() * NUMBER_BYTES;
            self.runs.push(RunBuilder { start: self.rows.len() as u32, columns: shape });
        }
        self.push_metadata(facts);
    }

    /// Adds a row whose labels [`Index::with_labels_of`] provides.
    pub(crate) fn push_metadata(&mut self, facts: RowMetadata) {
        self.rows.push(facts);
    }

    /// Returns an upper bound on the uncompressed size of the rows and their labels in the index object.
    pub(crate) fn encoded_bytes(&self) -> u64 {
        (self.label_bytes + self.rows.len() * ROW_BYTES) as u64
    }

    pub(crate) fn push_page(&mut self, column: SampleColumn, page: PageMetadata) {
        self.pages[column as usize].push(page);
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows.len()
    }

    /// Adds the label at `position` in a row, and returns its column.
    fn push_label(&mut self, position: usize, label: EncodedLabel<'_>) -> usize {
        // Rows are sorted, so most labels are those of the row before and need no lookup.
        let before = self.runs.last().and_then(|run| run.columns.get(position)).copied();
        if let Some(column) = before.filter(|column| self.columns[*column].last_label == label.encoded) {
            let ids = &mut self.columns[column].ids;
            ids.extend_from_within(ids.len() - 1..);
            self.label_bytes += NUMBER_BYTES;
            return column;
        }

        let text = iter_canonical(label.encoded).next().expect("the encoding of one label");
        let column = self.column_of(text.name);
        self.label_bytes += self.columns[column].push(text.value);
        label.encoded.clone_into(&mut self.columns[column].last_label);
        column
    }

    fn column_of(&mut self, name: &str) -> usize {
        if let Some(&column) = self.labels.get(name) {
            return column;
        }
        self.label_bytes += name.len() + 2 * NUMBER_BYTES;
        self.labels.insert(name.to_owned(), self.columns.len());
        self.columns.push(ColumnBuilder::default());
        self.columns.len() - 1
    }

    /// Returns the time from the first to the last sample, saturating at `i64::MAX`.
    pub(crate) fn span_ms(&self) -> i64 {
        let (first, last) = self.times();
        last.saturating_sub(first)
    }

    /// Returns the first and last timestamp over all rows, or zeros if there are no rows.
    fn times(&self) -> (TimestampMs, TimestampMs) {
        let first = self.rows.iter().map(|row| row.first_ts).min();
        let last = self.rows.iter().map(|row| row.last_ts).max();
        first.zip(last).unwrap_or_default()
    }

    /// Sorts labels and values and returns the index. The file must span less than 2^32 ms, which the writer has
    /// checked.
    pub(crate) fn finish(self, file: FileChecksum) -> Index {
        let (min_ts, max_ts) = self.times();
        let mut position = vec![0_u32; self.columns.len()];
        let mut columns: Vec<_> = self.columns.into_iter().map(Some).collect();
        let mut labels = Vec::with_capacity(columns.len());
        for (name, first_seen) in self.labels {
            position[first_seen] = labels.len() as u32;
            labels.push(columns[first_seen].take().expect("each column has one name").finish(name));
        }

        let offset = |ts: TimestampMs| (ts - min_ts) as u32;
        let rows = self.rows.iter().map(|row| Row {
            first_offset_ms: offset(row.first_ts),
            last_offset_ms: offset(row.last_ts),
            samples: row.samples,
            layout: row.layout,
        });
        let rows = RowTable::of(rows.collect());

        let shapes = self.runs.into_iter().map(|run| {
            let mut shape: Vec<u32> = run.columns.iter().map(|column| position[*column]).collect();
            shape.sort_unstable();
            (run.start, shape)
        });
        let (runs, run_labels) = build_runs(shapes, rows.len() as u32, &mut labels);

        let extremes = Extremes::of(&rows, &labels);
        Index { file, min_ts, max_ts, labels, runs, run_labels, rows, extremes, pages: self.pages }
    }
}

impl Index {
    /// Gives each row the labels of the same row in `original`.
    pub(crate) fn with_labels_of(self, original: &Self) -> Self {
        assert_eq!(self.len(), original.len(), "both files have the same series");
        Self {
            extremes: Extremes::of(&self.rows, &original.labels),
            labels: original.labels.clone(),
            runs: original.runs.clone(),
            run_labels: original.run_labels.clone(),
            ..self
        }
    }
}

impl ColumnBuilder {
    /// Returns an upper bound on the bytes that the value adds to the index object.
    fn push(&mut self, value: &str) -> usize {
        let next = self.numbers.len() as u32;
        let id = *self.numbers.entry_ref(value).or_insert(next);
        self.ids.push(id);
        if id == next { value.len() + 2 * NUMBER_BYTES } else { NUMBER_BYTES }
    }

    fn finish(self, name: String) -> LabelColumn {
        let mut sorted: Vec<_> = self.numbers.into_iter().collect();
        sorted.sort_unstable();
        let mut position = vec![0_u32; sorted.len()];
        let mut values = StringTable::default();
        for (value, first_seen) in sorted {
            position[first_seen as usize] = values.len() as u32;
            values.bytes.push_str(&value);
            values.ends.push(values.bytes.len() as u32);
        }
        let ids = self.ids.into_iter().map(|id| position[id as usize]);
        let ids = Arc::new(Ids::pack(ids, values.len()));
        LabelColumn { name_tag: NameTag::of(&name), name, ids, values: Arc::new(values), segments: Vec::new() }
    }
}

impl Ids {
    pub(super) fn pack(ids: impl Iterator<Item = u32>, values: usize) -> Self {
        match values {
            0..=1 => Self::Same,
            2..=0x100 => Self::U8(ids.map(|id| id as u8).collect()),
            0x101..=0x1_0000 => Self::U16(ids.map(|id| id as u16).collect()),
            _ => Self::U32(ids.collect()),
        }
    }
}

/// Builds the runs, and the segments of each column, from the first row and the shape of each run.
pub(super) fn build_runs(
    shapes: impl Iterator<Item = (u32, Vec<u32>)>,
    rows: u32,
    labels: &mut [LabelColumn],
) -> (Vec<LabelRun>, Vec<RunLabel>) {
    let mut runs: Vec<LabelRun> = Vec::new();
    let mut run_labels = Vec::new();
    let mut filled = vec![0_u32; labels.len()];
    let mut shapes = shapes.peekable();

    while let Some((start, shape)) = shapes.next() {
        let end = shapes.peek().map_or(rows, |(next, _)| *next);
        let labels_start = run_labels.len() as u32;
        for column in shape {
            let base = filled[column as usize];
            run_labels.push(RunLabel { column, base });
            filled[column as usize] += end - start;
            let segments = &mut labels[column as usize].segments;
            match segments.last_mut() {
                Some(last) if last.end == start => last.end = end,
                _ => segments.push(super::Segment { start, end, base }),
            }
        }

        runs.push(LabelRun { start, labels_start, labels_end: run_labels.len() as u32 });
    }
    (runs, run_labels)
}
