//! Smoothed instant selection of native histograms.

use std::sync::Arc;

use pharos_model::{CounterResetHint, FloatHistogram, TimestampMs};

use super::samples::HistogramSamples;
use super::{Report, extended};
use crate::functions::function_annotation::FunctionAnnotations;

/// Returns the histogram at `time_ms`, interpolated from the surrounding histograms in `seen`, which must not be empty.
/// Without a later histogram, the last one is carried forward. Without an earlier one, there is no result.
pub fn at(
    seen: HistogramSamples<'_>,
    time_ms: TimestampMs,
    metric_name: &str,
    annotations: &mut FunctionAnnotations,
) -> Option<Arc<FloatHistogram>> {
    let next = seen.ts.partition_point(|ts| *ts < time_ms);
    if seen.ts.get(next) == Some(&time_ms) {
        return Some(Arc::clone(&seen.list[next]));
    }

    let before = next.checked_sub(1)?;
    if next == seen.ts.len() {
        // Clear the reset hint, because it describes a pair of samples and not the carried value.
        let carried = FloatHistogram { counter_reset_hint: CounterResetHint::Unknown, ..(*seen.list[before]).clone() };
        return Some(Arc::new(carried));
    }

    let mut report = Report { annotations, metric_name };
    let around = [&seen.list[before], &seen.list[next]];
    if around[0].uses_custom_buckets() != around[1].uses_custom_buckets() {
        report.mixed_schemas();
        return None;
    }

    let counter = around.iter().any(|histogram| histogram.counter_reset_hint != CounterResetHint::Gauge);
    extended::interpolate(seen, before, time_ms, counter, &mut report).map(Arc::new)
}
