//! Writes the series of some data files as one, row by row, and its downsampled copies beside it.

use std::io::Write;
use std::num::NonZeroUsize;

use pharos_model::TimeRange;

use super::CompactError;
use crate::datafile::{FileColumns, FileSummary, Index, LabelFrequency, UploadWriter, Writer};
use crate::downsample::Downsampled;
use crate::read::CancelCheck;
use crate::select::SeriesInOrder;

/// A copy in the making.
struct CopyWriter {
    resolution_ms: i64,
    writer: Writer<UploadWriter>,
    row: Downsampled,
}

/// CPU work, but for waiting until pages are fetched and finished ones are taken. The first sink takes the file, the others its copies, whose
/// resolutions ascend, each a multiple of the one before.
pub(super) fn encode(
    mut series: SeriesInOrder,
    sinks: Vec<UploadWriter>,
    resolutions_ms: &[i64],
    caller: &CancelCheck,
) -> Result<Vec<FileSummary>, CompactError> {
    let columns = columns_of(series.indexes());
    let span_ms = span_ms(series.indexes());
    let mut sinks = sinks.into_iter();
    let mut writer = Writer::new(sinks.next().expect("there is a sink for the file"), columns.clone())?;
    let copies = resolutions_ms.iter().zip(sinks).map(|(resolution_ms, sink)| {
        let writer = Writer::new(sink, of_copy(columns.clone(), span_ms, *resolution_ms))?;
        Ok::<_, CompactError>(CopyWriter { resolution_ms: *resolution_ms, writer, row: Downsampled::default() })
    });
    let mut copies = copies.collect::<Result<Vec<_>, _>>()?;
    while let Some(labels) = series.next()? {
        caller.check()?;
        writer.append(&labels, series.samples())?;
        let mut finer: Option<&Downsampled> = None;
        for CopyWriter { resolution_ms, writer, row } in &mut copies {
            match finer {
                None => row.take(&labels, series.samples(), *resolution_ms),
                Some(finer) => row.take_from(finer, *resolution_ms),
            }
            writer.append_downsampled(&labels, &row.samples, &row.aggregates)?;
            finer = Some(row);
        }
    }
    std::iter::once(writer).chain(copies.into_iter().map(|copy| copy.writer)).map(finish).collect()
}

/// The columns that a file needs for the series of these, without those of a copy.
pub(super) fn columns_of<'a>(indexes: impl IntoIterator<Item = &'a Index>) -> FileColumns {
    let (mut census, mut start_timestamps) = (LabelFrequency::default(), false);
    for index in indexes {
        index.count_labels(&mut census);
        start_timestamps |= index.has_start_timestamps();
    }
    FileColumns { labels_with_column: census.labels_with_column(), start_timestamps, aggregates: None }
}

/// From the first sample of some files to their last.
pub(super) fn span_ms<'a>(indexes: impl IntoIterator<Item = &'a Index>) -> i64 {
    let times = indexes.into_iter().map(|index| TimeRange::new(index.min_ts, index.max_ts)).reduce(TimeRange::union);
    times.map_or(0, |times| times.end_ms - times.start_ms)
}

/// The same columns, and those of a copy.
pub(super) fn of_copy(columns: FileColumns, span_ms: i64, resolution_ms: i64) -> FileColumns {
    FileColumns { aggregates: Some(NonZeroUsize::MIN.saturating_add((span_ms / resolution_ms) as usize)), ..columns }
}

pub(super) fn finish(writer: Writer<UploadWriter>) -> Result<FileSummary, CompactError> {
    let (summary, mut sink) = writer.finish()?;
    sink.flush()?;
    Ok(summary)
}
