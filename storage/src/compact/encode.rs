//! Merges the series of several data files row by row into one data file and its downsampled files.

use std::io::Write;
use std::num::NonZeroUsize;

use pharos_model::TimeRange;

use super::CompactError;
use super::footprint::OutputFootprint;
use crate::datafile::{FileColumns, FileSummary, Index, LabelFrequency, UploadWriter, Writer};
use crate::downsample::Downsampled;
use crate::read::CancelCheck;
use crate::select::SeriesInOrder;

/// The writer of one downsampled file.
struct DownsampledWriter {
    resolution_ms: i64,
    writer: Writer<UploadWriter>,
    row: Downsampled,
}

/// Writes the merged series to `sinks`. The first sink receives the raw file and the others receive its downsampled
/// files. `resolutions_ms` must ascend, each a multiple of the previous one. This is CPU-bound, but blocks while input
/// pages are fetched and output is uploaded.
///
/// Stops once the writers hold `shard_bytes`, and then returns the remaining series too.
pub(super) fn encode(
    mut series: SeriesInOrder,
    sinks: Vec<UploadWriter>,
    resolutions_ms: &[i64],
    shard_bytes: Option<usize>,
    caller: &CancelCheck,
) -> Result<(Vec<FileSummary>, Option<SeriesInOrder>), CompactError> {
    let columns = columns_of(series.indexes());
    let span_ms = span_ms(series.indexes());

    let mut sinks = sinks.into_iter();
    let mut writer = Writer::new(sinks.next().expect("there is a sink for the file"), columns.clone())?;
    let copies = resolutions_ms.iter().zip(sinks).map(|(resolution_ms, sink)| {
        let writer = Writer::for_copy(sink, of_copy(columns.clone(), span_ms, *resolution_ms))?;
        Ok::<_, CompactError>(DownsampledWriter { resolution_ms: *resolution_ms, writer, row: Downsampled::default() })
    });
    let mut copies = copies.collect::<Result<Vec<_>, _>>()?;

    let mut footprint = OutputFootprint::default();
    let mut is_full = false;
    while !is_full && let Some(labels) = series.next()? {
        caller.check()?;
        writer.append(&labels, series.samples())?;

        let mut finer: Option<&Downsampled> = None;
        for DownsampledWriter { resolution_ms, writer, row } in &mut copies {
            match finer {
                None => row.take(&labels, series.samples(), *resolution_ms),
                Some(finer) => row.take_from(finer, *resolution_ms),
            }
            writer.append_downsampled(&labels, &row.samples, &row.aggregates)?;
            finer = Some(row);
        }

        if let Some(shard_bytes) = shard_bytes {
            footprint.add_series(labels.as_bytes());
            is_full = footprint.bytes >= shard_bytes;
        }
    }

    // After the last series, this frees the indexes of the inputs before those of the outputs are encoded.
    let rest = is_full.then_some(series);
    let copies = copies.into_iter().map(|copy| copy.writer).collect();
    let summaries = writer.finish_with_copies(copies)?.into_iter().map(flush).collect::<Result<_, _>>()?;
    Ok((summaries, rest))
}

/// Returns the columns that a raw file needs to hold the series of the given indexes.
pub(crate) fn columns_of<'a>(indexes: impl IntoIterator<Item = &'a Index>) -> FileColumns {
    let mut census = LabelFrequency::default();
    let mut start_timestamps = false;
    for index in indexes {
        index.count_labels(&mut census);
        start_timestamps |= index.has_start_timestamps();
    }
    FileColumns { labels_with_column: census.labels_with_column(), start_timestamps, aggregates: None }
}

/// Returns the time from the first to the last sample of the given files, in milliseconds.
pub(super) fn span_ms<'a>(indexes: impl IntoIterator<Item = &'a Index>) -> i64 {
    let times = indexes.into_iter().map(|index| TimeRange::new(index.min_ts, index.max_ts)).reduce(TimeRange::union);
    times.map_or(0, |times| times.end_ms - times.start_ms)
}

/// Returns `columns` plus the aggregate columns of a downsampled file.
pub(super) fn of_copy(columns: FileColumns, span_ms: i64, resolution_ms: i64) -> FileColumns {
    FileColumns { aggregates: Some(NonZeroUsize::MIN.saturating_add((span_ms / resolution_ms) as usize)), ..columns }
}

pub(super) fn flush((summary, mut sink): (FileSummary, UploadWriter)) -> Result<FileSummary, CompactError> {
    sink.flush()?;
    Ok(summary)
}
