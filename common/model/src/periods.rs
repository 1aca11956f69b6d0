//! A set of times, kept as sorted ranges.

use std::ops::Deref;

use crate::{TimeRange, TimestampMs};

/// Invariant: the ranges are sorted and not empty, and neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Periods(Vec<TimeRange>);

impl Periods {
    /// Adds a range, and returns whether the set has grown. That is cheapest in ascending order.
    pub fn insert(&mut self, range: TimeRange) -> bool {
        if range.is_empty() {
            return false;
        }
        let from = self.0.partition_point(|other| other.end_ms < range.start_ms.saturating_sub(1));
        let to = self.0.partition_point(|other| other.start_ms <= range.end_ms.saturating_add(1));
        let joined = self.0[from..to].iter().fold(range, |all, other| all.union(*other));

        let has_grown = self.0[from..to] != [joined];
        self.0.splice(from..to, [joined]);
        has_grown
    }

    /// Adds ranges, and returns whether the set has grown.
    pub fn insert_all(&mut self, ranges: impl IntoIterator<Item = TimeRange>) -> bool {
        let mut has_grown = false;
        for range in ranges {
            has_grown |= self.insert(range);
        }
        has_grown
    }

    /// Removes the ranges that end before `ts`.
    pub fn forget_before(&mut self, ts: TimestampMs) {
        self.0.retain(|range| range.end_ms >= ts);
    }

    pub fn contains(&self, ts: TimestampMs) -> bool {
        self.first_from(ts).is_some_and(|range| range.contains(ts))
    }

    /// Returns the last time up to which [`Self::contains`] has the same result as for `ts`.
    pub fn unchanged_until(&self, ts: TimestampMs) -> TimestampMs {
        match self.first_from(ts) {
            Some(range) if range.contains(ts) => range.end_ms,
            Some(range) => range.start_ms - 1,
            None => TimestampMs::MAX,
        }
    }

    /// Returns the first range that does not end before `ts`.
    fn first_from(&self, ts: TimestampMs) -> Option<&TimeRange> {
        self.0.get(self.0.partition_point(|range| range.end_ms < ts))
    }
}

impl Deref for Periods {
    type Target = [TimeRange];

    fn deref(&self) -> &[TimeRange] {
        &self.0
    }
}

impl FromIterator<TimeRange> for Periods {
    fn from_iter<I: IntoIterator<Item = TimeRange>>(ranges: I) -> Self {
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_unstable_by_key(|range| range.start_ms);
        let mut periods = Self::default();
        periods.insert_all(ranges);
        periods
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_stay_apart_and_ascending() {
        let mut periods = Periods::default();
        let mut before = Vec::new();
        for (start, end, expected) in [
            (10, 20, vec![(10, 20)]),
            (30, 40, vec![(10, 20), (30, 40)]),
            (32, 40, vec![(10, 20), (30, 40)]),
            (25, 24, vec![(10, 20), (30, 40)]),
            (5, 8, vec![(5, 8), (10, 20), (30, 40)]),
            (9, 9, vec![(5, 20), (30, 40)]),
            (18, 31, vec![(5, 40)]),
            (41, i64::MAX, vec![(5, i64::MAX)]),
            (i64::MIN, 0, vec![(i64::MIN, 0), (5, i64::MAX)]),
        ] {
            assert_eq!(periods.insert(TimeRange::new(start, end)), expected != before);
            assert_eq!(Vec::from_iter(periods.iter().map(|range| (range.start_ms, range.end_ms))), expected);
            before = expected;
        }
        assert_eq!(
            [0, 1, 5].map(|ts| (periods.contains(ts), periods.unchanged_until(ts).min(9))),
            [(true, 0), (false, 4), (true, 9)]
        );
    }
}
