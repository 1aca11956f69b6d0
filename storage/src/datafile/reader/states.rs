//! Restores how long a downsampled series was 0 and how long it was 1, where the file lacks the samples of its changes.
//!
//! Files of releases up to 0.3.0, imported windows and series that change very often lack them. If the minimum is 0, the
//! maximum 1 and the sum a whole number, the sum is the number of ones. Only their order within the window is a guess.

use pharos_model::{BlockSpan, TimestampMs};

use super::super::schema::SampleColumn;
use super::{RowReader, WantedSamples};
use crate::read::{Aggregate, SampleColumns};

/// A series is present for this long after a sample. It is the default lookback delta.
const PRESENT_FOR_MS: i64 = 5 * 60_000;
/// An imported sum is divided among the samples of its window.
const SUM_ERROR_MAX: f64 = 1e-6;

/// The windows of a downsampled file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Windows {
    pub resolution_ms: i64,
    /// Whether only the aggregates of whole windows are exact, and the value of a gauge is their mean.
    pub are_imported: bool,
}

/// The raw samples in `(from_ms, to_ms]`, of which each is 0 or 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct States {
    from_ms: TimestampMs,
    to_ms: TimestampMs,
    count: i64,
    ones: i64,
    /// The value before them, or NaN.
    before: f64,
    ends_with_one: bool,
}

impl RowReader {
    /// Returns the windows of the file if the reader restores states, and the row may have any.
    pub(super) fn windows_with_states(&self, row: u32) -> Option<Windows> {
        let windows = self.restores_states?;
        let layout = self.file.index().row_layout(row);
        if layout.histograms || (layout.start_timestamps && self.with_start_timestamps) {
            return None;
        }
        (windows.are_imported || layout.scale == Some(0)).then_some(windows)
    }

    /// Finds the states that the floats of a row hide. Those begin at offset `floats` in `out`.
    pub(super) fn hidden_states(
        &mut self,
        row: u32,
        kept: &WantedSamples,
        floats: usize,
        out: &SampleColumns,
    ) -> Result<Vec<States>, String> {
        let Some(windows) = self.windows_with_states(row) else { return Ok(Vec::new()) };
        let ts = &out.ts[floats..];
        let values = &out.values[floats..];
        if !values.iter().any(|value| (0.0..=1.0).contains(value)) {
            // Nothing else discards the pages that are never opened.
            for &column in self.aggregate_columns(row) {
                let page = self.file.page_of(column, row).page;
                self.fetched[column as usize].retain(|held, _| *held >= page);
            }
            return Ok(Vec::new());
        }

        let sums = self.read_apart(row, Aggregate::Sum, kept, values)?;
        let mins = self.read_apart(row, Aggregate::Min, kept, values)?.values;
        let maxs = self.read_apart(row, Aggregate::Max, kept, values)?.values;

        let mut found = Vec::new();
        let mut end = 0;
        for group in ts.chunk_by(|a, b| windows.are_imported && windows.start_of(*a) == windows.start_of(*b)) {
            let at = end..end + group.len();
            end = at.end;
            let min = mins[at.clone()].iter().copied().fold(f64::INFINITY, f64::min);
            let max = maxs[at.clone()].iter().copied().fold(f64::NEG_INFINITY, f64::max);
            let sum: f64 = sums.values[at.clone()].iter().sum();
            if [min, max].iter().all(|value| [0.0, 1.0].contains(value)) && (sum - sum.round()).abs() < SUM_ERROR_MAX {
                let previous = at.start.checked_sub(1);
                let last = values[end - 1];
                let count = at.map(|at| 1 + sums.left_out.get(at).copied().unwrap_or(0)).sum();
                found.push(States {
                    from_ms: windows.start_of_samples(previous.map(|at| ts[at]), group, count),
                    to_ms: ts[end - 1],
                    count,
                    ones: sum.round() as i64,
                    before: previous.map_or(f64::NAN, |at| values[at]),
                    ends_with_one: last > 0.0,
                });
            }
        }
        found.retain(States::hide_a_change);
        Ok(found)
    }
}

/// The columns that [`RowReader::hidden_states`] reads, followed by the one that only a counter has.
pub(super) static STATE_COLUMNS: [SampleColumn; 8] = [
    SampleColumn::Counts,
    SampleColumn::SumMantissas,
    SampleColumn::Sums,
    SampleColumn::MinMantissas,
    SampleColumn::Mins,
    SampleColumn::MaxMantissas,
    SampleColumn::Maxs,
    SampleColumn::Durations,
];

impl Windows {
    fn start_of(self, ts: TimestampMs) -> TimestampMs {
        // Windows are open on the left.
        BlockSpan::aligned(ts.saturating_sub(1), self.resolution_ms).start_ms
    }

    /// Returns the time after which the `count` samples begin that a group of kept ones represents.
    fn start_of_samples(self, previous_ms: Option<TimestampMs>, group: &[TimestampMs], count: i64) -> TimestampMs {
        let start_ms = self.start_of(group[0]);
        match previous_ms {
            Some(previous_ms) if previous_ms > start_ms.saturating_sub(PRESENT_FOR_MS) => previous_ms,
            // The first sample of a row is kept apart.
            None if group.len() > 1 => group[0] - (group[group.len() - 1] - group[0]) / (count - 1),
            _ => start_ms,
        }
    }
}

impl States {
    fn last(&self) -> f64 {
        f64::from(u8::from(self.ends_with_one))
    }

    /// Returns the number of samples that differ from the last.
    fn others(&self) -> i64 {
        if self.ends_with_one { self.count - self.ones } else { self.ones }
    }

    fn hide_a_change(&self) -> bool {
        let is_valid =
            (0..self.count).contains(&self.others()) && (2..=self.to_ms - self.from_ms).contains(&self.count);
        is_valid && (self.others() > 0 || (!self.before.is_nan() && self.before != self.last()))
    }

    /// Returns the time, the value and the number of omitted samples for the first and the last sample of each state. The
    /// previous state goes on if it can, and otherwise the other one is in the middle.
    fn samples(self) -> impl Iterator<Item = (TimestampMs, f64, i64)> {
        let other = 1.0 - self.last();
        let lead = if self.before == other || self.others() == 0 { 0 } else { (self.count - self.others()) / 2 };
        let until = lead + self.others();
        let time_of = move |number: i64| self.from_ms + (self.to_ms - self.from_ms) * number / self.count;

        let runs = [(0, lead, self.last()), (lead, until, other), (until, self.count, self.last())];
        runs.into_iter().flat_map(move |(after, until, value)| {
            let ends = [(time_of(after + 1), value, 0), (time_of(until), value, until - after - 2)];
            ends.into_iter().take((until - after) as usize)
        })
    }
}

/// Replaces the floats from offset `floats` on that lie within the times of some states. None is added before `start_ms`.
pub(super) fn restore(states: &[States], start_ms: TimestampMs, floats: usize, out: &mut SampleColumns) {
    if states.is_empty() {
        return;
    }
    out.left_out.resize(out.ts.len(), 0);
    let read =
        out.ts.split_off(floats).into_iter().zip(out.values.split_off(floats)).zip(out.left_out.split_off(floats));
    let mut read = read.map(|((ts, value), left_out)| (ts, value, left_out)).peekable();

    let mut all = Vec::new();
    for states in states.iter().filter(|states| states.from_ms >= start_ms.saturating_sub(1)) {
        all.extend(std::iter::from_fn(|| read.next_if(|(ts, ..)| *ts <= states.from_ms)));
        while read.next_if(|(ts, ..)| *ts <= states.to_ms).is_some() {}
        all.extend(states.samples());
    }
    for (ts, value, left_out) in all.into_iter().chain(read) {
        out.ts.push(ts);
        out.values.push(value);
        out.left_out.push(left_out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restored(before: f64, ones: i64, ends_with_one: bool) -> Vec<(TimestampMs, f64, i64)> {
        States { from_ms: 0, to_ms: 100, count: 10, ones, before, ends_with_one }.samples().collect()
    }

    #[test]
    fn the_previous_state_goes_on_or_the_other_one_is_in_the_middle() {
        assert_eq!(restored(0.0, 7, true), [(10, 0.0, 0), (30, 0.0, 1), (40, 1.0, 0), (100, 1.0, 5)]);
        assert_eq!(restored(1.0, 9, true), [(10, 1.0, 0), (40, 1.0, 2), (50, 0.0, 0), (60, 1.0, 0), (100, 1.0, 3)]);
        assert_eq!(restored(1.0, 0, false), [(10, 0.0, 0), (100, 0.0, 8)]);
    }
}
