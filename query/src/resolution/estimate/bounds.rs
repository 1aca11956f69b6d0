//! Finds the omitted samples that are next to the ends of a scan's ranges.

use pharos_model::{TimeRange, TimestampMs};

use super::stretch::Stretch;
use super::values::Quantity;
use crate::functions::Grid;

/// The ranges `(end - range_ms, end]` of all steps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub ends: Grid,
    /// This is 0 for an instant selector.
    pub range_ms: i64,
}

impl Bounds {
    /// Returns whether any time from `from_ms` to `to_ms` is between the start of the first range and the end of the last.
    pub(super) fn may_include(&self, from_ms: TimestampMs, to_ms: TimestampMs) -> bool {
        to_ms > self.starts().start_ms && from_ms <= self.ends.range().end_ms
    }

    /// Returns whether only the start or the end of a range within a stretch can cut it. Functions that relate samples also
    /// need the first one after a gap.
    pub(super) fn cuts_only_at_bounds(&self, quantity: Quantity) -> bool {
        self.range_ms == 0 || quantity.is_aggregate()
    }

    /// Returns the earliest start or end of a range after `ts`, or the end of time.
    pub(super) fn next_after(&self, ts: TimestampMs) -> TimestampMs {
        let later = TimeRange::new(ts.saturating_add(1), TimestampMs::MAX);
        let first = |grid: Grid| times_within(grid, later).next().unwrap_or(TimestampMs::MAX);
        first(self.ends).min(first(self.starts()))
    }

    /// Fills `cuts` with the ascending numbers of the omitted samples that have to be put back.
    pub(super) fn find_cuts(&self, stretch: &Stretch, quantity: Quantity, cuts: &mut Vec<i64>) {
        cuts.clear();
        let from_ms = stretch.continues_ms.unwrap_or(stretch.time_of(1));
        if !self.may_include(from_ms, stretch.kept_ms) {
            return;
        }

        let within = TimeRange::new(from_ms, stretch.kept_ms - 1);
        cuts.extend(times_within(self.ends, within).map(|end_ms| stretch.count_until(end_ms)));
        if self.range_ms > 0 {
            // An aggregate is divided after the last sample before a range. Other functions need its first sample.
            let is_aggregate = quantity.is_aggregate();
            let starts = times_within(self.starts(), within);
            cuts.extend(starts.map(|start_ms| stretch.count_until(start_ms) + i64::from(!is_aggregate)));
            cuts.extend((!is_aggregate && stretch.continues_ms.is_none()).then_some(1));
        }

        cuts.retain(|cut| (1..=stretch.omitted).contains(cut));
        cuts.sort_unstable();
        cuts.dedup();
    }

    fn starts(&self) -> Grid {
        Grid { start_ms: self.ends.start_ms.saturating_sub(self.range_ms), ..self.ends }
    }
}

fn times_within(grid: Grid, times: TimeRange) -> impl Iterator<Item = TimestampMs> {
    grid.steps_covering(times).map(move |step| grid.at(step)).filter(move |ts| times.contains(*ts))
}
