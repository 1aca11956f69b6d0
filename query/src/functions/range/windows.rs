//! Sliding windows over the samples of a series, tracked by two indexes that only move forward.

use std::fmt;
use std::ops::Range;

use pharos_model::{TimeRange, TimestampMs};

use super::{RangeWindow, Selection};
use crate::functions::grid::Grid;

/// Number of samples processed between cancellation checks. The slowest function takes a few milliseconds for them.
const SAMPLES_PER_CHECK: u64 = 1 << 20;

/// A callback that returns whether the query was canceled or has timed out.
pub(super) type IsOver<'a> = &'a dyn Fn() -> bool;

/// The samples of one step, at the indexes `first..end`, with `first <= end`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) step: usize,
    /// The window itself is `(start_ms, end_ms]`, even if the selection reads samples beyond it.
    pub(super) start_ms: TimestampMs,
    pub(super) end_ms: TimestampMs,
    pub(super) first: usize,
    pub(super) end: usize,
}

impl Window {
    pub(super) fn len(&self) -> usize {
        self.end - self.first
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn samples(&self) -> Range<usize> {
        self.first..self.end
    }
}

/// An iterator over the windows of a series, one per step.
pub(super) struct Windows<'a> {
    ts: &'a [TimestampMs],
    /// The total number of samples in all windows returned so far.
    samples_read: &'a mut u64,
    is_over: IsOver<'a>,
    check_at: u64,
    steps: usize,
    step_ms: i64,
    range_ms: i64,
    /// How far before and after its window a step reads samples.
    before_ms: i64,
    after_ms: i64,
    next_step: usize,
    next_end_ms: TimestampMs,
    first: usize,
    end: usize,
}

impl<'a> Windows<'a> {
    pub(super) fn new(ts: &'a [TimestampMs], grid: &Grid, window: &RangeWindow, samples_read: &'a mut u64) -> Self {
        let (before_ms, after_ms) = window.reach();
        Self {
            ts,
            samples_read,
            is_over: &|| false,
            check_at: SAMPLES_PER_CHECK,
            steps: grid.n,
            step_ms: if window.at_ms.is_some() { 0 } else { grid.step_ms },
            range_ms: window.range_ms,
            before_ms,
            after_ms,
            next_step: 0,
            next_end_ms: window.end_of(grid.start_ms),
            first: 0,
            end: 0,
        }
    }

    /// Leaves out the empty windows before the first sample and after the last. In a long range, that is nearly all
    /// windows of a pod.
    pub(super) fn within_samples(mut self) -> Self {
        let (Some(first_ms), Some(last_ms)) = (self.ts.first(), self.ts.last()) else { return self };
        let ends = Grid { start_ms: self.next_end_ms, step_ms: self.step_ms, n: self.steps };
        let until_ms = last_ms.saturating_add(self.range_ms).saturating_add(self.before_ms);
        let steps = ends.steps_covering(TimeRange::new(first_ms.saturating_sub(self.after_ms), until_ms));
        self.next_step = steps.start;
        self.next_end_ms = ends.at(steps.start);
        self.steps = steps.end;
        self
    }

    /// Makes the iteration stop once the query is canceled or times out. Many steps with millions of samples each could
    /// otherwise take hours.
    pub(super) fn until(self, is_over: IsOver<'a>) -> Self {
        Self { is_over, ..self }
    }

    /// Returns the next window without checking for cancellation. It is meant for functions that do not visit every
    /// sample and so never take long.
    #[inline]
    pub(super) fn next_unchecked(&mut self) -> Option<Window> {
        if self.next_step == self.steps {
            return None;
        }
        let step = self.next_step;
        let end_ms = self.next_end_ms;
        let start_ms = end_ms.saturating_sub(self.range_ms);
        self.next_step += 1;
        self.next_end_ms = end_ms.saturating_add(self.step_ms);
        self.end = advance(self.ts, self.end, end_ms.saturating_add(self.after_ms));
        self.first = advance(self.ts, self.first, start_ms.saturating_sub(self.before_ms));
        *self.samples_read += (self.end - self.first) as u64;
        Some(Window { step, start_ms, end_ms, first: self.first, end: self.end })
    }

    /// Returns the count of the samples in all windows so far, which a function that skips the windows has to set.
    pub(super) fn samples_read(&mut self) -> &mut u64 {
        self.samples_read
    }

    pub(super) fn is_over(&self) -> bool {
        (self.is_over)()
    }

    #[cold]
    fn check(&mut self) {
        self.check_at = *self.samples_read + SAMPLES_PER_CHECK;
        if self.is_over() {
            self.steps = self.next_step;
        }
    }
}

impl fmt::Debug for Windows<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Windows").field("next_step", &self.next_step).finish_non_exhaustive()
    }
}

impl Iterator for Windows<'_> {
    type Item = Window;

    #[inline]
    fn next(&mut self) -> Option<Window> {
        let window = self.next_unchecked();
        if *self.samples_read >= self.check_at {
            self.check();
        }
        window
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some(self.steps - self.next_step))
    }
}

/// Returns the first index at or after `at` whose timestamp is after `until`.
#[inline]
fn advance(ts: &[TimestampMs], mut at: usize, until: TimestampMs) -> usize {
    while at < ts.len() && ts[at] <= until {
        at += 1;
    }
    at
}

impl RangeWindow {
    /// Returns how far before and after its windows a selection reads.
    pub(super) fn reach(&self) -> (i64, i64) {
        match self.selection {
            Selection::Plain => (0, 0),
            Selection::Anchored => (self.lookback_ms, 0),
            Selection::Smoothed => (self.lookback_ms, self.lookback_ms),
        }
    }
}
