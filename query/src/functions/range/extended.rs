//! `rate`, `increase` and `delta` over anchored and smoothed windows. They use the value at each end of the window
//! instead of extrapolating.
//!
//! An anchored window uses the last sample at or before the start as its start value, and its last sample as its end
//! value. A smoothed window interpolates between the samples around each end.

use super::windows::Window;
use crate::functions::grid::{Samples, StepWriter};

/// The parameters that select the function and the modifier.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) smoothed: bool,
    pub(super) counter: bool,
    /// The number of seconds by which the difference is divided, if any.
    pub(super) per_secs: Option<f64>,
}

pub(super) fn between_ends(
    windows: impl Iterator<Item = Window>,
    samples: Samples<'_>,
    ends: Ends,
    out: &mut StepWriter<'_>,
) {
    for window in windows.filter(|window| !window.is_empty()) {
        let range = window.samples();
        let seen = Samples { ts: &samples.ts[range.clone()], values: &samples.values[range] };
        if let Some(difference) = difference(&window, seen, ends) {
            out.set(window.step, ends.per_secs.map_or(difference, |secs| difference / secs));
        }
    }
}

/// Returns the value at the end minus the value at the start, or `None` if all samples are before the window or all are
/// after it.
fn difference(window: &Window, seen: Samples<'_>, ends: Ends) -> Option<f64> {
    let last = seen.ts.len() - 1;
    let mut first = seen.ts[..last].partition_point(|&at| at <= window.start_ms).saturating_sub(1);
    let mut end = if ends.smoothed { seen.ts[..last].partition_point(|&at| at < window.end_ms) } else { last };
    if seen.ts[end] <= window.start_ms || seen.ts[first] > window.end_ms {
        return None;
    }

    let left = if ends.smoothed && seen.ts[first] < window.start_ms {
        interpolate(seen, first, window.start_ms, ends.counter)
    } else {
        seen.values[first]
    };
    let right = if ends.smoothed && end > 0 && seen.ts[end] > window.end_ms {
        interpolate(seen, end - 1, window.end_ms, ends.counter)
    } else {
        seen.values[end]
    };

    let mut difference = right - left;
    if ends.counter {
        // Samples exactly on the boundaries are already included in `left` and `right`. The last sample is after the
        // start, so `first` never exceeds `end`.
        first += usize::from(seen.ts[first] <= window.start_ms);
        end += usize::from(seen.ts[end] < window.end_ms);
        difference += lost_by_resets(left, right, &seen.values[first..end]);
    }
    Some(difference)
}

/// Interpolates linearly between sample `at` and the next one. A counter that was reset in between is assumed to have
/// restarted from zero.
fn interpolate(seen: Samples<'_>, at: usize, time_ms: i64, counter: bool) -> f64 {
    let mut from = seen.values[at];
    let to = seen.values[at + 1];
    if counter && to < from {
        from = 0.0;
    }
    from + (to - from) * (time_ms - seen.ts[at]) as f64 / (seen.ts[at + 1] - seen.ts[at]) as f64
}

fn lost_by_resets(left: f64, right: f64, between: &[f64]) -> f64 {
    let mut lost = 0.0;
    let mut before = left;
    for &value in between.iter().chain(std::iter::once(&right)) {
        if value < before {
            lost += before;
        }
        before = value;
    }
    lost
}
