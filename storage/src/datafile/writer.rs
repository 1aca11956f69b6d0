//! Writes one data file, a row at a time.
//!
//! Rows arrive in label order, each with all samples of one series in the file's block. Memory is bounded by one row
//! group of compressed pages plus the index, independent of the number of samples in the block. Writing is CPU-bound,
//! so run it on a blocking thread.

use std::fmt;
use std::io::{self, Write};

use bytes::Bytes;
use parquet::errors::ParquetError;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::writer::SerializedFileWriter;
use pharos_model::histogram::packed::PackError;
use pharos_model::{LabelSet, TimestampMs};

use super::aggregates::Aggregates;
use super::index::{FileChecksum, INDEX_BYTES_MAX, Index, IndexBuilder, RowMetadata};
use super::page::PageMetadata;
use super::row_group::{ClosedColumn, RowGroup};
use super::schema::{FileColumns, FileSchema, SampleColumn, label_properties};
use super::split::RowColumns;
use crate::read::SampleColumns;

/// A row group is closed at this many rows or samples, whichever comes first. That is about 10 MB compressed.
const GROUP_ROWS_MAX: usize = 65_536;
const GROUP_SAMPLES_MAX: u64 = 16 << 20;
/// A row group stays in memory until it is closed, so histograms and noisy values close it earlier, at this size.
const GROUP_BYTES_MAX: u64 = 16 << 20;
/// Maximum time span of one file. The index stores timestamps as 32-bit offsets from the first sample.
pub const FILE_SPAN_MS_MAX: i64 = u32::MAX as i64;

/// The reason why a data file cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error("series {labels} does not come after the one before it")]
    Unsorted { labels: LabelSet },
    #[error("samples of series {labels} are empty, uneven or not ascending")]
    Samples { labels: LabelSet },
    #[error("series {labels} has start timestamps, but the file has no column for them")]
    StartTimestamps { labels: LabelSet },
    #[error("series {labels}")]
    Histogram { labels: LabelSet, source: PackError },
    #[error("data file would span {span_ms} ms, the limit is {FILE_SPAN_MS_MAX}")]
    Span { span_ms: i64 },
    #[error("the index would have {bytes} bytes, the limit of one file is {INDEX_BYTES_MAX}")]
    Labels { bytes: u64 },
    #[error("parquet")]
    Parquet(#[from] ParquetError),
}

/// The properties of a finished file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSummary {
    pub rows: u64,
    pub samples: u64,
    pub bytes: u64,
    /// CRC-32 of all bytes of the data file.
    pub crc: u32,
    /// The first and last timestamp, or `None` if the file has no rows.
    pub times: Option<(TimestampMs, TimestampMs)>,
    /// The encoded index object.
    pub index: Vec<u8>,
}

/// Writes rows to `W`. If it is dropped before [`Writer::finish`], the output is not a valid Parquet file.
pub struct Writer<W: Write + Send> {
    file: SerializedFileWriter<CrcSink<W>>,
    columns: FileColumns,
    group: Option<RowGroup>,
    index: IndexBuilder,
    last: Option<LabelSet>,
    split: RowColumns,
    samples: u64,
    /// Whether the index gets its labels from another file: see [`Self::for_copy`].
    borrows_labels: bool,
    times: Option<(TimestampMs, TimestampMs)>,
}

impl<W: Write + Send> fmt::Debug for Writer<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer")
            .field("rows", &self.index.rows())
            .field("samples", &self.samples)
            .finish_non_exhaustive()
    }
}

impl<W: Write + Send> Writer<W> {
    pub fn new(sink: W, columns: FileColumns) -> Result<Self, WriteError> {
        let schema = FileSchema::new(&columns)?;
        Ok(Self {
            file: SerializedFileWriter::new(CrcSink::new(sink), schema.root(), label_properties())?,
            columns,
            group: None,
            index: IndexBuilder::default(),
            last: None,
            split: RowColumns::default(),
            samples: 0,
            borrows_labels: false,
            times: None,
        })
    }

    /// Creates a writer for a file that has the same series as another. Collecting labels takes most of the memory of a
    /// writer, so this one leaves it to the other, and must be passed to its [`Self::finish_with_copies`].
    pub(crate) fn for_copy(sink: W, columns: FileColumns) -> Result<Self, WriteError> {
        Ok(Self { borrows_labels: true, ..Self::new(sink, columns)? })
    }

    /// Appends a row. Every value is preserved bit for bit.
    pub fn append(&mut self, labels: &LabelSet, samples: &SampleColumns) -> Result<(), WriteError> {
        let (first_ts, last_ts) = self.check(labels, samples)?;
        self.split.split(samples).map_err(|source| WriteError::Histogram { labels: labels.clone(), source })?;
        self.append_split(labels, first_ts, last_ts, samples.len())
    }

    /// Appends a downsampled row with its aggregates.
    pub(crate) fn append_downsampled(
        &mut self,
        labels: &LabelSet,
        samples: &SampleColumns,
        aggregates: &Aggregates,
    ) -> Result<(), WriteError> {
        let (first_ts, last_ts) = self.check(labels, samples)?;
        let split = self.split.split_downsampled(samples, aggregates);
        split.map_err(|source| WriteError::Histogram { labels: labels.clone(), source })?;
        self.append_split(labels, first_ts, last_ts, samples.len())
    }

    fn append_split(
        &mut self,
        labels: &LabelSet,
        first_ts: TimestampMs,
        last_ts: TimestampMs,
        samples: usize,
    ) -> Result<(), WriteError> {
        let layout = self.split.layout();
        if layout.start_timestamps && !self.columns.start_timestamps {
            return Err(WriteError::StartTimestamps { labels: labels.clone() });
        }

        let group = match &mut self.group {
            Some(group) => group,
            None => self.group.insert(RowGroup::new(&self.columns)?),
        };
        group.append(labels, &self.split)?;

        let metadata = RowMetadata { first_ts, last_ts, samples: samples as u32, layout };
        if self.borrows_labels {
            self.index.push_metadata(metadata);
        } else {
            self.index.push_row(labels, metadata);
        }
        self.samples += samples as u64;
        self.last = Some(labels.clone());

        if group.rows() >= GROUP_ROWS_MAX
            || group.samples() >= GROUP_SAMPLES_MAX
            || group.sample_bytes() >= GROUP_BYTES_MAX
        {
            self.close_group()?;
        }
        Ok(())
    }

    /// Validates a row and returns its first and last timestamp.
    fn check(&mut self, labels: &LabelSet, samples: &SampleColumns) -> Result<(TimestampMs, TimestampMs), WriteError> {
        if self.last.as_ref().is_some_and(|last| last >= labels) {
            return Err(WriteError::Unsorted { labels: labels.clone() });
        }
        let Some((first, last)) = extent(samples).filter(|_| is_well_formed(samples)) else {
            return Err(WriteError::Samples { labels: labels.clone() });
        };
        let (start, end) = self.times.map_or((first, last), |(start, end)| (start.min(first), end.max(last)));
        let span_ms = end.saturating_sub(start);
        if span_ms > FILE_SPAN_MS_MAX {
            return Err(WriteError::Span { span_ms });
        }
        let bytes = self.index.encoded_bytes() + labels.as_bytes().len() as u64;
        if bytes > INDEX_BYTES_MAX {
            return Err(WriteError::Labels { bytes });
        }
        self.times = Some((start, end));
        Ok((first, last))
    }

    fn close_group(&mut self) -> Result<(), WriteError> {
        let Some(group) = self.group.take() else { return Ok(()) };
        let columns = group.close()?;
        let mut group = self.file.next_row_group()?;

        let mut pages = Vec::new();
        for ClosedColumn { chunk, close, sample_column } in columns {
            let rows = close.rows_written;
            let first_rows = close
                .offset_index
                .as_ref()
                .map(|index| index.page_locations.iter().map(|page| page.first_row_index as u64).collect::<Vec<_>>());
            group.append_column(&Bytes::from(chunk.bytes), close)?;
            if let (Some(column), Some(first_rows)) = (sample_column, first_rows) {
                pages.push((column, with_rows(chunk.pages, &first_rows, rows)));
            }
        }

        let written = group.close()?;
        for (column, marks) in pages {
            let chunk_start = chunk_start(&written, column);
            for mark in marks {
                self.index.push_page(column, PageMetadata { offset: chunk_start + mark.offset, ..mark });
            }
        }
        Ok(())
    }

    /// Writes the footer and builds the index.
    pub fn finish(self) -> Result<(FileSummary, W), WriteError> {
        assert!(!self.borrows_labels, "a copy is finished together with the file that has its labels");
        let (index, sink) = self.close()?;
        Ok((summary(&index), sink))
    }

    /// Finishes this file, and then those of [`Self::for_copy`].
    pub(crate) fn finish_with_copies(self, copies: Vec<Self>) -> Result<Vec<(FileSummary, W)>, WriteError> {
        let (original, sink) = self.close()?;
        let mut finished = vec![(summary(&original), sink)];
        for copy in copies {
            let (index, sink) = copy.close()?;
            finished.push((summary(&index.with_labels_of(&original)), sink));
        }
        Ok(finished)
    }

    fn close(mut self) -> Result<(Index, W), WriteError> {
        self.close_group()?;
        let sink = self.file.into_inner()?;
        let file = FileChecksum { bytes: sink.bytes, crc: sink.crc.finalize(), samples: self.samples };
        Ok((self.index.finish(file), sink.inner))
    }
}

fn summary(index: &Index) -> FileSummary {
    let FileChecksum { bytes, crc, samples } = index.file;
    let times = (!index.is_empty()).then_some((index.min_ts, index.max_ts));
    FileSummary { rows: index.len() as u64, samples, bytes, crc, times, index: index.encode() }
}

fn with_rows(mut marks: Vec<PageMetadata>, first_rows: &[u64], rows: u64) -> Vec<PageMetadata> {
    debug_assert_eq!(marks.len(), first_rows.len(), "one entry of the offset index for each page");
    for (i, mark) in marks.iter_mut().enumerate() {
        mark.rows = (first_rows.get(i + 1).copied().unwrap_or(rows) - first_rows[i]) as u32;
    }
    marks
}

/// Returns the first and last timestamp over floats and histograms.
fn extent(samples: &SampleColumns) -> Option<(TimestampMs, TimestampMs)> {
    let first = samples.ts.first().into_iter().chain(samples.histogram_ts.first()).min()?;
    let last = samples.ts.last().into_iter().chain(samples.histogram_ts.last()).max()?;
    Some((*first, *last))
}

/// Returns whether the columns have matching lengths and the timestamps are ascending and unique.
fn is_well_formed(samples: &SampleColumns) -> bool {
    let ascend = |ts: &[TimestampMs]| ts.is_sorted_by(|a, b| a < b);
    let apart = || samples.histogram_ts.iter().all(|ts| samples.ts.binary_search(ts).is_err());
    let has_start_timestamps = |start_timestamps: &[TimestampMs], samples: usize| {
        start_timestamps.is_empty() || start_timestamps.len() == samples
    };
    samples.ts.len() == samples.values.len()
        && samples.histogram_ts.len() == samples.histograms.len()
        && has_start_timestamps(&samples.start_ts, samples.ts.len())
        && has_start_timestamps(&samples.histogram_start_ts, samples.histogram_ts.len())
        && ascend(&samples.ts)
        && ascend(&samples.histogram_ts)
        && apart()
}

fn chunk_start(group: &RowGroupMetaData, column: SampleColumn) -> u64 {
    let chunk = group.columns().iter().find(|chunk| chunk.column_path().string() == column.path());
    chunk.expect("a column that was written is in the metadata").data_page_offset() as u64
}

/// A writer that counts and checksums the bytes passing through it.
struct CrcSink<W> {
    inner: W,
    crc: crc32fast::Hasher,
    bytes: u64,
}

impl<W> CrcSink<W> {
    fn new(inner: W) -> Self {
        Self { inner, crc: crc32fast::Hasher::new(), bytes: 0 }
    }
}

impl<W: Write> Write for CrcSink<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.crc.update(&bytes[..written]);
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
