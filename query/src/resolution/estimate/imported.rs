//! Spreads the samples of an imported window over all of it.
//!
//! An import puts a reset in the middle of its window, and lets the window's last sample represent all others. The series
//! would then seem to be absent for the first half.

use std::ops::Range;

use pharos_model::TimestampMs;
use pharos_storage::downsample::window_end;

use super::values::{Quantity, share};
use super::{Column, span_at};
use crate::source::DownsampledSpan;

/// A series is present for this long after a sample. It is the default lookback delta.
const PRESENT_FOR_MS: i64 = 5 * 60_000;

/// Returns the values and the numbers of omitted samples that replace those of `kept`, or `None` if nothing is imported.
pub(super) fn evened(
    kept: &Column<'_, f64>,
    spans: &[DownsampledSpan],
    quantity: Quantity,
) -> Option<(Vec<f64>, Vec<i64>)> {
    if kept.left_out.is_empty() || !spans.iter().any(|span| span.is_imported) {
        return None;
    }

    let mut values = kept.values.to_vec();
    let mut left_out = kept.left_out.to_vec();
    for span in spans.iter().filter(|span| span.is_imported) {
        let mut first = kept.ts.partition_point(|ts| *ts < span.times.start_ms);
        while let Some(&ts) = kept.ts.get(first).filter(|ts| span.times.contains(**ts)) {
            let end_ms = window_end(ts, span.resolution_ms);
            let window = first..kept.ts.partition_point(|ts| *ts <= end_ms);
            first = window.end;

            if let Some(from_ms) = start_of_hole(kept, &window, span)
                && span_at(spans, ts) == Some(span)
            {
                let ts = &kept.ts[window.clone()];
                spread(from_ms, ts, &mut values[window.clone()], &mut left_out[window], quantity);
            }
        }
    }
    Some((values, left_out))
}

/// Returns the time from which a series was present in a window, if the window has a long time without any sample.
fn start_of_hole(kept: &Column<'_, f64>, window: &Range<usize>, span: &DownsampledSpan) -> Option<TimestampMs> {
    let first_ms = kept.ts[window.start];
    let start_ms = window_end(first_ms, span.resolution_ms).saturating_sub(span.resolution_ms);
    let was_present = kept.ts[..window.start].last().is_some_and(|ts| ts.saturating_add(PRESENT_FOR_MS) > start_ms);
    let from_ms = if was_present { start_ms } else { first_ms };

    let is_after_hole = |at: usize| {
        let previous_ms = if at == window.start { from_ms } else { kept.ts[at - 1] };
        kept.left_out[at] == 0 && kept.ts[at] - previous_ms >= span.resolution_ms / 4
    };
    (kept.left_out[window.end - 1] > 0 && window.clone().any(is_after_hole)).then_some(from_ms)
}

/// Lets each sample of a window represent omitted ones in proportion to the time before it.
fn spread(from_ms: TimestampMs, ts: &[TimestampMs], values: &mut [f64], left_out: &mut [i64], quantity: Quantity) {
    let omitted: i64 = left_out.iter().sum();
    let count = omitted + ts.len() as i64;
    let width_ms = (ts[ts.len() - 1] - from_ms).max(1);
    let all = values.iter().copied();
    let aggregate = match quantity {
        Quantity::Sum => Some(all.sum()),
        Quantity::Min => all.reduce(f64::min),
        Quantity::Max => all.reduce(f64::max),
        Quantity::Sample | Quantity::Counter | Quantity::Gauge => None,
    };

    let mut after = 0;
    for (at, ts) in ts.iter().enumerate() {
        let until = omitted.saturating_mul(ts - from_ms) / width_ms + at as i64 + 1;
        left_out[at] = until - after - 1;
        if let Some(aggregate) = aggregate {
            values[at] = if quantity == Quantity::Sum { share(aggregate, count, after, until) } else { aggregate };
        }
        after = until;
    }
}
