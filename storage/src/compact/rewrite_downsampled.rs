//! Rewrites a downsampled file without its deleted samples when its raw file has already expired.

use std::sync::Arc;

use pharos_model::{LabelSet, TimeRange, TimestampMs};
use tokio::runtime::Handle;

use super::CompactError;
use super::encode::{columns_of, flush, of_copy, span_ms};
use crate::datafile::{Aggregates, FileSummary, RowReader, UploadWriter, Writer};
use crate::object::Bucket;
use crate::read::{CancelCheck, SampleColumns, histograms};
use crate::select::SelectedFile;

/// Read-ahead limits: the compressed bytes to prefetch, and the rows to consider for it.
const AHEAD_BYTES_MAX: u64 = 4 << 20;
const AHEAD_ROWS_MAX: usize = 256;

/// Writes the visible samples of a downsampled file to `sink`. This is CPU-bound, but blocks while input pages are
/// fetched and output is uploaded.
pub(super) fn rewrite(
    bucket: &Bucket,
    runtime: &Handle,
    copy: &SelectedFile,
    sink: UploadWriter,
    caller: &CancelCheck,
) -> Result<FileSummary, CompactError> {
    let index = copy.file.index();
    let mut writer = Writer::new(sink, of_copy(columns_of([index]), span_ms([index]), copy.resolution_ms))?;
    let mut reader = RowReader::with_all_aggregates(Arc::clone(&copy.file));
    let (rows, mut label_bytes) = ((0..index.len() as u32).collect::<Vec<_>>(), Vec::new());
    for (at, &row) in rows.iter().enumerate() {
        caller.check()?;
        let missing = reader.missing(&rows[at..rows.len().min(at + AHEAD_ROWS_MAX)], 1, AHEAD_BYTES_MAX);
        if !missing.is_empty() {
            reader.fetch_pages(pharos_blocking::wait(runtime, copy.file.fetch(bucket, missing))?);
        }
        index.label_bytes(row, &mut label_bytes);
        let labels = LabelSet::from_canonical_trusted(&label_bytes);
        let (mut samples, mut aggregates) = reader.read_whole(row)?;
        leave_out(&copy.deleted_ranges(labels.as_bytes()), &mut samples, &mut aggregates);
        if !samples.is_empty() {
            writer.append_downsampled(&labels, &samples, &aggregates)?;
        }
    }
    flush(writer.finish()?)
}

/// Removes the samples in the `hidden` ranges. The rest is what queries read while the tombstones applied, except for
/// the first of the raw samples that a hidden sample represented.
fn leave_out(hidden: &[TimeRange], samples: &mut SampleColumns, aggregates: &mut Aggregates) {
    let is_visible = |ts: TimestampMs| !hidden.iter().any(|range| range.contains(ts));
    let visible = |times: &[TimestampMs]| times.iter().map(|ts| is_visible(*ts)).collect::<Vec<_>>();
    let (floats, of_histograms) = (visible(&samples.ts), visible(&samples.histogram_ts));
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
