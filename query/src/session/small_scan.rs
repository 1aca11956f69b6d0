//! Decides whether a local scan is too small to be worth reading on several threads.

use crate::exec::logical::QueryNode;
use crate::exec::{QueryContext, leaf_request};

/// A scan of at most this many samples and steps takes a few milliseconds. Waking other threads and merging their
/// results would add a large share to that.
const SMALL_SCAN_SAMPLES_MAX: u64 = 1 << 19;
/// The fixed cost of a series, in samples.
const SERIES_SAMPLES: u64 = 100;
/// The assumed time between two samples. A wrong guess only costs time.
const SAMPLE_INTERVAL_MS: u64 = 15_000;

/// Returns whether a leaf should be read as a single execution partition.
pub(super) fn is_small(leaf: &QueryNode, query: &QueryContext) -> bool {
    let request = leaf_request(&leaf.op, &leaf.grid, &query.tenant);
    // A large selection from one partition is still spread over threads, series by series.
    if query.source.partition_of(query.source.era_at(request.range.start_ms), &request).is_some() {
        return true;
    }
    let span_ms = if request.newest_only { 0 } else { request.range.end_ms.abs_diff(request.range.start_ms) };
    let per_series = SERIES_SAMPLES + span_ms / SAMPLE_INTERVAL_MS + leaf.grid.n as u64;
    let series = query.source.series_bound(&request);
    series.is_some_and(|series| (series as u64).saturating_mul(per_series) <= SMALL_SCAN_SAMPLES_MAX)
}
