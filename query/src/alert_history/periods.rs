//! The periods in which an alert was pending or firing, according to its two `ALERTS` series.

use pharos_model::sample::is_stale;
use pharos_model::{Sample, TimeRange, TimestampMs};

/// A series that has no staleness marker continues across a gap of up to this length. It is the default time for which
/// the state of an alert survives an outage.
pub const GAP_MAX_MS: i64 = 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    pub is_firing: bool,
    pub start_ms: TimestampMs,
    /// `None` while the period lasts.
    pub end_ms: Option<TimestampMs>,
}

/// The runs of the pending series and of the firing series.
#[derive(Debug, Default)]
pub(super) struct Periods([Vec<Run>; 2]);

/// Consecutive samples of one series.
#[derive(Clone, Copy, Debug)]
struct Run {
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    has_marker: bool,
}

impl Periods {
    /// Returns the number of periods that the samples begin.
    pub(super) fn add(&mut self, is_firing: bool, samples: &[Sample]) -> usize {
        let runs = &mut self.0[usize::from(is_firing)];
        let before = runs.len();
        for &Sample { ts, value } in samples {
            match runs.last_mut().filter(|run| run.continues_at(ts)) {
                Some(run) => (run.last_ms, run.has_marker) = (ts, is_stale(value)),
                None if is_stale(value) => {}
                None => runs.push(Run { first_ms: ts, last_ms: ts, has_marker: false }),
            }
        }
        runs.len() - before
    }

    pub(super) fn until(&self, until: TimestampMs) -> Vec<Period> {
        let of_state = |is_firing| self.0[usize::from(is_firing)].iter().map(move |run| (is_firing, *run));
        let mut runs: Vec<_> = of_state(false).chain(of_state(true)).collect();
        runs.sort_by_key(|(_, run)| run.first_ms);
        let period = |(at, &(is_firing, run)): (usize, &(bool, Run))| {
            // Without a marker, the start of the other state also ends a run.
            let next_ms = runs.get(at + 1).map(|(_, next)| next.first_ms).filter(|next_ms| *next_ms > run.last_ms);
            let end_ms = if run.continues_at(next_ms.unwrap_or(until)) { next_ms } else { Some(run.last_ms) };
            Period { is_firing, start_ms: run.first_ms, end_ms }
        };
        runs.iter().enumerate().map(period).collect()
    }
}

impl Run {
    fn continues_at(&self, ts: TimestampMs) -> bool {
        !self.has_marker && ts.saturating_sub(self.last_ms) <= GAP_MAX_MS
    }
}

impl Period {
    pub fn state(&self) -> &'static str {
        if self.is_firing { "firing" } else { "pending" }
    }

    /// Returns the part of the period that is in `range`, which may be empty.
    pub fn within(&self, range: TimeRange) -> TimeRange {
        let end_ms = self.end_ms.map_or(range.end_ms, |end_ms| end_ms.min(range.end_ms));
        TimeRange { start_ms: self.start_ms.max(range.start_ms), end_ms }
    }
}

/// Returns the range of samples that decides the changes of state within `range`.
pub fn samples_for(range: TimeRange, now_ms: TimestampMs) -> TimeRange {
    let end_ms = range.end_ms.saturating_add(GAP_MAX_MS + 1).min(now_ms);
    TimeRange { start_ms: range.start_ms.saturating_sub(GAP_MAX_MS), end_ms }
}

/// Returns the time and the new state of each change. An alert that ends without having fired becomes `inactive`.
pub fn changes(periods: &[Period]) -> impl Iterator<Item = (TimestampMs, &'static str)> {
    periods.iter().enumerate().flat_map(|(at, period)| {
        let end_ms = period.end_ms.filter(|end_ms| periods.get(at + 1).is_none_or(|next| next.start_ms != *end_ms));
        let end = end_ms.map(|end_ms| (end_ms, if period.is_firing { "resolved" } else { "inactive" }));
        [(period.start_ms, period.state())].into_iter().chain(end)
    })
}

#[cfg(test)]
mod tests {
    use pharos_model::sample::stale_nan;

    use super::*;

    /// The series are given as minutes, which are negative for staleness markers.
    fn changes_of(pending: &[i64], firing: &[i64], until: i64) -> String {
        let mut periods = Periods::default();
        for (is_firing, minutes) in [(false, pending), (true, firing)] {
            for minute in minutes {
                let value = if *minute < 0 { stale_nan() } else { 1.0 };
                periods.add(is_firing, &[Sample { ts: minute.abs() * 60_000, value }]);
            }
        }
        let periods = periods.until(until * 60_000);
        changes(&periods).map(|(ts, state)| format!("{} {state}", ts / 60_000)).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn markers_end_states() {
        assert_eq!(
            changes_of(&[1, 2, -3, 7, -8], &[3, 4, -5], 9),
            "1 pending, 3 firing, 5 resolved, 7 pending, 8 inactive"
        );
        assert_eq!(changes_of(&[], &[-1, 2, -3, -4, 5], 9), "2 firing, 3 resolved, 5 firing");
    }

    #[test]
    fn without_a_marker_a_state_ends_with_the_next_one_or_before_a_long_gap() {
        assert_eq!(changes_of(&[1, 2], &[3, 63], 123), "1 pending, 3 firing");
        assert_eq!(changes_of(&[], &[3, 4, 65, 66], 127), "3 firing, 4 resolved, 65 firing, 66 resolved");
    }
}
