//! A set of times, kept as sorted ranges.

use pharos_model::{TimeRange, TimestampMs};

/// Invariant: the ranges are sorted and not empty, and neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Periods(Vec<TimeRange>);

impl Periods {
    pub(super) fn ranges(&self) -> &[TimeRange] {
        &self.0
    }

    /// Adds ranges, and returns whether the set has grown.
    pub(super) fn add(&mut self, ranges: impl IntoIterator<Item = TimeRange>) -> bool {
        let mut all = self.0.clone();
        all.extend(ranges.into_iter().filter(|range| !range.is_empty()));
        all.sort_by_key(|range| range.start_ms);
        all.dedup_by(|later, earlier| {
            let is_joined = later.start_ms <= earlier.end_ms.saturating_add(1);
            if is_joined {
                *earlier = earlier.union(*later);
            }
            is_joined
        });

        let has_grown = all != self.0;
        self.0 = all;
        has_grown
    }

    pub(super) fn contains(&self, ts: TimestampMs) -> bool {
        self.first_from(ts).is_some_and(|range| range.contains(ts))
    }

    /// Returns the last time up to which [`Self::contains`] has the same result as for `ts`.
    pub(super) fn unchanged_until(&self, ts: TimestampMs) -> TimestampMs {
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
