//! Writes downsampled files whose raw files have expired into one file, without their deleted samples.

use pharos_model::{TimeRange, TimestampMs};

use super::CompactError;
use super::encode::{columns_of, flush, of_copy, span_ms};
use crate::datafile::{Aggregates, FileSummary, UploadWriter, Writer};
use crate::read::{CancelCheck, SampleColumns, histograms};
use crate::select::{DownsampledRow, SeriesInOrder};

/// The files must follow each other in time. This is CPU-bound, but blocks while input pages are fetched and output is
/// uploaded.
pub(super) fn rewrite(
    mut series: SeriesInOrder,
    resolution_ms: i64,
    sink: UploadWriter,
    caller: &CancelCheck,
) -> Result<FileSummary, CompactError> {
    let mut writer =
        Writer::new(sink, of_copy(columns_of(series.indexes()), span_ms(series.indexes()), resolution_ms))?;
    while let Some((labels, mut rows)) = series.next_downsampled()? {
        caller.check()?;
        rows.iter_mut().for_each(|row| leave_out(&row.hidden, &mut row.samples, &mut row.aggregates));
        if let Some(row) = rows.into_iter().filter(|row| !row.samples.is_empty()).reduce(concatenate) {
            writer.append_downsampled(&labels, &row.samples, &row.aggregates)?;
        }
    }
    flush(writer.finish()?)
}

/// The first sample of a row represents no earlier one, so all aggregates stay as they are.
fn concatenate(mut row: DownsampledRow, later: DownsampledRow) -> DownsampledRow {
    let DownsampledRow { samples, aggregates, .. } = &mut row;
    extend_optional(&mut samples.start_ts, samples.ts.len(), later.samples.start_ts);
    extend_optional(&mut samples.histogram_start_ts, samples.histogram_ts.len(), later.samples.histogram_start_ts);
    samples.ts.extend(later.samples.ts);
    samples.values.extend(later.samples.values);
    samples.histogram_ts.extend(later.samples.histogram_ts);
    samples.histograms.extend(later.samples.histograms);
    samples.complete_start_timestamps();

    let Aggregates { counts, sums, mins, maxs, histogram_counts, durations_ms, tail_secs } = later.aggregates;
    aggregates.counts.extend(counts);
    aggregates.sums.extend(sums);
    aggregates.mins.extend(mins);
    aggregates.maxs.extend(maxs);
    aggregates.histogram_counts.extend(histogram_counts);
    aggregates.durations_ms.extend(durations_ms);
    aggregates.tail_secs = aggregates.tail_secs.min(tail_secs);
    // A series is a counter only if it was one in every file.
    if aggregates.durations_ms.len() != samples.ts.len() {
        aggregates.durations_ms.clear();
    }
    row
}

/// Extends a column that is empty if all of its `len` values are 0.
fn extend_optional(column: &mut Vec<i64>, len: usize, more: Vec<i64>) {
    if !more.is_empty() {
        column.resize(len, 0);
        column.extend(more);
    }
}

/// Removes the samples in the `hidden` ranges. The rest is what queries read while the tombstones applied, except for
/// the first of the raw samples that a hidden sample represented.
fn leave_out(hidden: &[TimeRange], samples: &mut SampleColumns, aggregates: &mut Aggregates) {
    let is_visible = |ts: TimestampMs| !hidden.iter().any(|range| range.contains(ts));
    let visible = |times: &[TimestampMs]| times.iter().map(|ts| is_visible(*ts)).collect::<Vec<_>>();
    let floats = visible(&samples.ts);
    let of_histograms = visible(&samples.histogram_ts);
    let Aggregates { counts, sums, mins, maxs, histogram_counts, durations_ms, tail_secs: _ } = aggregates;
    [&mut samples.ts, &mut samples.start_ts, counts, durations_ms].into_iter().for_each(|list| retain(list, &floats));
    [&mut samples.values, sums, mins, maxs].into_iter().for_each(|list| retain(list, &floats));
    retain(histogram_counts, &of_histograms);
    histograms::retain(samples, is_visible);
}

fn retain<T>(list: &mut Vec<T>, are_kept: &[bool]) {
    let mut are_kept = are_kept.iter();
    list.retain(|_| are_kept.next() == Some(&true));
}
