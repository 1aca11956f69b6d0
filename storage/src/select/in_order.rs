//! Iterates over all series of several data files in label order, as the input of compaction.
//!
//! Each series has the samples that a query over all time would read from these files, produced by the same merge.
//! Memory use is the indexes of the files, one or two pages per column and file, and one series.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use pharos_model::labels::iter_canonical;
use pharos_model::{LabelSet, TimeRange};
use roaring::RoaringBitmap;
use tokio::runtime::Handle;

use super::batch::DecodedSeries;
use super::file_samples::merge_visible;
use super::files::SelectedFile;
use crate::datafile::{Aggregates, Index, RowReader};
use crate::object::Bucket;
use crate::read::histograms::{HistogramDetail, HistogramRequest};
use crate::read::{Aggregate, ReadError, SampleColumns};

/// Maximum compressed size of the read-ahead, in bytes, across all files.
const AHEAD_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of rows considered for read-ahead.
const AHEAD_ROWS_MAX: u32 = 2_048;

/// A cursor over the merged series. It runs on a blocking thread and blocks while it fetches pages.
#[derive(Debug)]
pub(crate) struct SeriesInOrder {
    bucket: Bucket,
    runtime: Handle,
    inputs: Vec<Input>,
    range: TimeRange,
    series: DecodedSeries,
    scratch: SampleColumns,
}

/// An input file and its read position.
#[derive(Debug)]
struct Input {
    selected: SelectedFile,
    reader: RowReader,
    /// The rows to skip.
    left_out: RoaringBitmap,
    row: u32,
    /// The labels of the current row, or `None` after the last row.
    labels: Option<LabelSet>,
    /// The buffer in which the labels of a row are assembled.
    label_bytes: Vec<u8>,
}

/// The row of a series in one downsampled file.
#[derive(Debug)]
pub(crate) struct DownsampledRow {
    pub samples: SampleColumns,
    pub aggregates: Aggregates,
    /// The deleted time ranges, whose samples are still included.
    pub hidden: Vec<TimeRange>,
}

impl SeriesInOrder {
    /// Creates a cursor over `files`, each with the rows to skip. They must be in manifest order, because the first
    /// file wins for a duplicate timestamp.
    pub(crate) fn new(bucket: Bucket, runtime: Handle, files: Vec<(SelectedFile, RoaringBitmap)>) -> Self {
        let inputs = files.into_iter().map(|(file, left_out)| Input::new(file, left_out)).collect();
        let series = DecodedSeries::default();
        let scratch = SampleColumns::default();
        Self { bucket, runtime, inputs, range: TimeRange::ALL, series, scratch }
    }

    /// Creates a cursor for [`Self::next_downsampled`].
    pub(crate) fn from_downsampled(bucket: Bucket, runtime: Handle, files: Vec<SelectedFile>) -> Self {
        let mut cursor =
            Self::new(bucket, runtime, files.into_iter().map(|file| (file, RoaringBitmap::new())).collect());
        for input in &mut cursor.inputs {
            input.reader = RowReader::with_all_aggregates(Arc::clone(&input.selected.file));
        }
        cursor
    }

    /// Restricts the samples to `range`.
    pub(crate) fn within(self, range: TimeRange) -> Self {
        Self { range, ..self }
    }

    /// Returns the indexes of all files.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = &Index> {
        self.inputs.iter().map(|input| input.selected.file.index())
    }

    /// Returns all label names and values of the remaining series.
    pub(crate) fn label_texts(&self) -> BTreeSet<String> {
        let mut texts = BTreeSet::new();
        let mut bytes = Vec::new();
        for input in &self.inputs {
            let index = input.selected.file.index();
            for row in (input.row..index.len() as u32).filter(|row| !input.left_out.contains(*row)) {
                index.label_bytes(row, &mut bytes);
                for text in iter_canonical(&bytes).flat_map(|label| [label.name, label.value]) {
                    if !texts.contains(text) {
                        texts.insert(text.to_owned());
                    }
                }
            }
        }
        texts
    }

    /// Advances to the next series that has samples, or returns `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<LabelSet>, ReadError> {
        while let Some((labels, members)) = self.fetch_next()? {
            self.series.clear();
            let wanted = HistogramRequest { range: self.range, form: HistogramDetail::Whole };
            for at in members {
                let input = &mut self.inputs[at];
                self.scratch.clear();
                input.reader.read(input.row, wanted, &mut self.scratch)?;
                self.scratch.complete_start_timestamps();
                merge_visible(
                    &mut self.series,
                    self.scratch.slices(),
                    &input.selected.deleted_ranges(labels.as_bytes()),
                );
                input.advance();
            }

            if !self.samples().is_empty() {
                return Ok(Some(labels));
            }
        }
        Ok(None)
    }

    /// Advances to the next series, and returns its rows in the order of the files.
    pub(crate) fn next_downsampled(&mut self) -> Result<Option<(LabelSet, Vec<DownsampledRow>)>, ReadError> {
        let Some((labels, members)) = self.fetch_next()? else { return Ok(None) };
        let mut rows = Vec::with_capacity(members.len());
        for at in members {
            let input = &mut self.inputs[at];
            let (samples, aggregates) = input.reader.read_whole(input.row)?;
            rows.push(DownsampledRow { samples, aggregates, hidden: input.selected.deleted_ranges(labels.as_bytes()) });
            input.advance();
        }
        Ok(Some((labels, rows)))
    }

    /// Fetches the pages of the next series. Returns its labels and the inputs that have it.
    fn fetch_next(&mut self) -> Result<Option<(LabelSet, Vec<usize>)>, ReadError> {
        let Some(labels) = self.inputs.iter().filter_map(|input| input.labels.as_ref()).min().cloned() else {
            return Ok(None);
        };
        let has_it = |input: &Input| input.labels.as_ref() == Some(&labels);
        let members: Vec<usize> = (0..self.inputs.len()).filter(|at| has_it(&self.inputs[*at])).collect();
        self.fetch(&members)?;
        Ok(Some((labels, members)))
    }

    /// Returns the samples of the series that [`Self::next`] returned last.
    pub(crate) fn samples(&self) -> &SampleColumns {
        self.series.first_open()
    }

    /// Returns the memory usage in bytes, excluding the indexes.
    #[cfg(test)]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.inputs.iter().map(|input| input.reader.memory_bytes()).sum()
    }

    /// Fetches the missing pages for the current rows of the inputs in `members`.
    fn fetch(&mut self, members: &[usize]) -> Result<(), ReadError> {
        let ahead_bytes = AHEAD_BYTES_MAX / self.inputs.len() as u64;
        let lacking = members.iter().filter(|at| self.inputs[**at].lacks_pages());
        let fetches = lacking.map(|&at| {
            let bucket = &self.bucket;
            let input = &self.inputs[at];
            let end = input.selected.file.index().len().min((input.row + AHEAD_ROWS_MAX) as usize) as u32;
            let rows: Vec<u32> = (input.row..end).filter(|row| !input.left_out.contains(*row)).collect();
            let file = Arc::clone(&input.selected.file);
            let wanted = input.reader.missing(&rows, 1, ahead_bytes);
            async move { Ok::<_, ReadError>((at, file.fetch(bucket, wanted).await?)) }
        });
        let fetches: Vec<_> = fetches.collect();
        if fetches.is_empty() {
            return Ok(());
        }
        for (at, pages) in pharos_blocking::wait(&self.runtime, try_join_all(fetches))? {
            self.inputs[at].reader.fetch_pages(pages);
        }
        Ok(())
    }
}

impl Input {
    fn new(selected: SelectedFile, left_out: RoaringBitmap) -> Self {
        let reader = RowReader::new(Arc::clone(&selected.file), true, Aggregate::Last);
        let mut input = Self { selected, reader, left_out, row: 0, labels: None, label_bytes: Vec::new() };
        input.read_labels();
        input
    }

    fn lacks_pages(&self) -> bool {
        !self.reader.missing(&[self.row], 1, 0).is_empty()
    }

    fn advance(&mut self) {
        self.row += 1;
        self.read_labels();
    }

    fn read_labels(&mut self) {
        while self.left_out.contains(self.row) {
            self.row += 1;
        }
        let index = self.selected.file.index();
        self.labels = ((self.row as usize) < index.len()).then(|| {
            index.label_bytes(self.row, &mut self.label_bytes);
            LabelSet::from_canonical_trusted(&self.label_bytes)
        });
    }
}
