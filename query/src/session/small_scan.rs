//! Decides whether a local scan is too small to be worth reading on several threads.

use crate::exec::logical::QueryNode;
use crate::exec::{QueryContext, raw_request, request_of};
use crate::plan::Op;

/// A scan of at most this many samples and steps takes a few milliseconds. Waking other threads and merging their
/// results would add a large share to that.
const SMALL_SCAN_SAMPLES_MAX: u64 = 1 << 19;
/// The fixed cost of a series, in samples.
const SERIES_SAMPLES: u64 = 100;
/// The assumed time between two samples. A wrong guess only costs time.
const SAMPLE_INTERVAL_MS: u64 = 15_000;

/// Returns whether a leaf should be read as a single execution partition.
pub(super) fn is_small(leaf: &QueryNode, query: &QueryContext) -> bool {
    let request = match &*leaf.op {
        Op::Scan(scan) => request_of(scan, &leaf.grid, &query.tenant),
        Op::Raw { selector, range } => raw_request(selector, *range, leaf.grid.start_ms, &query.tenant),
        other => unreachable!("{other} is no leaf"),
    };
    // A large selection from one partition is still spread over threads, series by series.
    if query.source.partition_of(&request).is_some() {
        return true;
    }
    let span_ms = if request.newest_only { 0 } else { request.range.end_ms.abs_diff(request.range.start_ms) };
    let per_series = SERIES_SAMPLES + span_ms / SAMPLE_INTERVAL_MS + leaf.grid.n as u64;
    let series = query.source.head_series_bound(&request);
    series.is_some_and(|series| (series as u64).saturating_mul(per_series) <= SMALL_SCAN_SAMPLES_MAX)
}
