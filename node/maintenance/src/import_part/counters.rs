//! Recovers the values of a counter from the windows of a Thanos chunk.
//!
//! Thanos stores a value that is corrected for resets, and starts over in each chunk. Next to raw samples, another chunk
//! or another replica, that value would look like a reset. The counter's own values fit all of them.
//!
//! Invariant: from one window to the next, the recovered values increase by what the corrected value does.

use pharos_tsdb_block::chunk::aggregate::{AggregateChunk, Window};

/// The relative error of a corrected value, to which Thanos adds the increase of each sample.
pub(super) const ROUNDING: f64 = 1e-11;

/// The course of a counter within one window.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Course {
    pub reset: Option<Reset>,
    pub last: f64,
}

/// All resets of a window, as one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Reset {
    /// The sum of the values before the resets, or `None` if that is just the last value of the previous window.
    pub peak: Option<f64>,
    /// The value after the reset.
    pub low: f64,
}

impl Course {
    /// Returns how often the series has fallen at least.
    pub(super) fn falls(&self, window: &Window) -> usize {
        let peaks = |peak: f64| ((peak / window.max).round() as u32).clamp(1, window.count) as usize;
        self.reset.map_or(0, |reset| reset.peak.map_or(1, peaks))
    }
}

/// Returns the course of each window. It has a meaning only if no value is negative.
pub(super) fn courses(chunk: &AggregateChunk) -> Vec<Course> {
    let mut before = chunk.first.map_or(f64::NAN, |first| first.value);
    let mut corrected = before;
    let mut courses = Vec::with_capacity(chunk.windows.len());
    let certain = certain_last_values(chunk);

    for (at, window) in chunk.windows.iter().enumerate() {
        let error = window.counter.abs() * ROUNDING;
        let increase = window.counter - corrected;
        let rises_to = |last: f64| before <= window.min && (before + increase - last).abs() <= error;

        let last = match certain[at] {
            Some(last) => last,
            None if rises_to(window.max) || !increase.is_finite() => window.max,
            None => last_after_reset(before, increase, window, chunk.windows.get(at + 1)),
        };
        let last = last.min(window.max).max(window.min);

        let peak = before + increase - last;
        let reset = if peak > error && peak >= before - error {
            // A reset before the window shows by itself. A query may already have seen it in another replica.
            let began_lower = before > window.max && (error..before - error).contains(&(peak - before));
            let rises = peak > before + error;
            let peak = if began_lower && rises { peak - before } else { peak };
            let low = if window.min < peak - error { window.min } else { 0.0 };
            Some(Reset { peak: rises.then_some(peak), low })
        } else {
            // Without a corrected value, only the extremes can show a reset.
            (window.min < before).then_some(Reset { peak: None, low: window.min })
        };

        courses.push(Course { reset, last });
        before = last;
        corrected = window.counter;
    }
    courses
}

/// Returns the last value of each window whose successor cannot have a reset, and that of the chunk.
fn certain_last_values(chunk: &AggregateChunk) -> Vec<Option<f64>> {
    let mut last = chunk.last_value;
    let mut all = vec![last];
    for [window, next] in chunk.windows.array_windows().rev() {
        let error = next.counter.abs() * ROUNDING;
        let increase = next.counter - window.counter;
        let implied = next.max - increase;
        let unrounded = if (implied - window.max).abs() <= error { window.max } else { implied };
        // A window with a reset increases by at least its last value.
        last = (last.unwrap_or(next.min) > increase + error).then_some(unrounded.min(next.min));
        all.push(last);
    }
    all.reverse();
    all
}

/// Guesses the last value of a window with resets. A wrong guess changes no increase, because the peaks make up for it.
fn last_after_reset(before: f64, increase: f64, window: &Window, next: Option<&Window>) -> f64 {
    // After a reset, all of the value counts as an increase.
    let highest = window.max.min(increase);
    let from_next = next.and_then(|next| {
        let error = next.counter.abs() * ROUNDING;
        let last = next.max - (next.counter - window.counter);
        (window.min - error..=highest.min(next.min) + error).contains(&last).then_some(last.min(next.min))
    });
    from_next.unwrap_or(increase - (window.max - before).max(0.0)).min(highest)
}
