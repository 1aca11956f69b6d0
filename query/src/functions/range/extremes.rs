//! `min_over_time`, `max_over_time` and their timestamp variants, in amortized constant time per sample.
//!
//! A monotonic queue holds the samples that can still become the extreme of a later window, with the most extreme
//! first. NaN is returned only for windows that contain nothing else.

use std::collections::VecDeque;

use super::windows::Windows;
use crate::functions::grid::{Samples, StepWriter};

/// The extreme to find, and which sample wins among equal values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extreme {
    FirstMin,
    FirstMax,
    LastMin,
    LastMax,
}

impl Extreme {
    /// Returns whether a later value rules out an earlier one as a future extreme.
    fn supersedes(self, later: f64, earlier: f64) -> bool {
        match self {
            Self::FirstMin => later < earlier,
            Self::FirstMax => later > earlier,
            Self::LastMin => later <= earlier,
            Self::LastMax => later >= earlier,
        }
    }
}

/// Calls `pick` with the step and the index of the extreme sample of each window.
fn extreme(
    windows: Windows<'_>,
    samples: Samples<'_>,
    which: Extreme,
    queue: &mut VecDeque<usize>,
    mut pick: impl FnMut(usize, usize),
) {
    queue.clear();
    let mut seen = 0;

    for window in windows.filter(|window| !window.is_empty()) {
        for at in seen.max(window.first)..window.end {
            let value = samples.values[at];
            if value.is_nan() {
                continue;
            }
            while queue.back().is_some_and(|&earlier| which.supersedes(value, samples.values[earlier])) {
                queue.pop_back();
            }
            queue.push_back(at);
        }
        seen = window.end;

        while queue.front().is_some_and(|&at| at < window.first) {
            queue.pop_front();
        }
        pick(window.step, queue.front().copied().unwrap_or(window.end - 1));
    }
}

/// Writes the extreme value of each window.
pub(super) fn value(
    windows: Windows<'_>,
    samples: Samples<'_>,
    which: Extreme,
    queue: &mut VecDeque<usize>,
    out: &mut StepWriter<'_>,
) {
    extreme(windows, samples, which, queue, |step, at| out.set(step, samples.values[at]));
}

/// Writes the timestamp of each window's extreme value, in seconds.
pub(super) fn time(
    windows: Windows<'_>,
    samples: Samples<'_>,
    which: Extreme,
    queue: &mut VecDeque<usize>,
    out: &mut StepWriter<'_>,
) {
    extreme(windows, samples, which, queue, |step, at| out.set(step, samples.ts[at] as f64 / 1000.0));
}
