//! Cuts a range into windows, of which one query evaluates several.

use pharos_model::{BlockSpan, TimeRange, TimestampMs};

pub(super) const MINUTE_MS: i64 = 60_000;
pub(super) const HOUR_MS: i64 = 60 * MINUTE_MS;
pub(super) const DAY_MS: i64 = 24 * HOUR_MS;
/// In a shorter window, two scrapers may have too few samples to agree on anything.
const EDGE_MIN_MS: i64 = 10 * MINUTE_MS;

/// Adjacent windows of one length, which end at each step of `ends`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Windows {
    pub ends: TimeRange,
    pub length_ms: i64,
}

impl Windows {
    /// Returns runs of at most `count_max` aligned windows, and a shorter window at each end of the range.
    pub(super) fn cut(BlockSpan { mut start_ms, end_ms }: BlockSpan, whole_ms: i64, count_max: i64) -> Vec<Self> {
        let mut all = Vec::new();
        while start_ms < end_ms {
            let length_ms = BlockSpan::aligned(start_ms, whole_ms).end_ms.min(end_ms) - start_ms;
            let count = if length_ms == whole_ms { ((end_ms - start_ms) / whole_ms).min(count_max) } else { 1 };
            all.push(Self { ends: TimeRange::new(start_ms + length_ms, start_ms + count * length_ms), length_ms });
            start_ms += count * length_ms;
        }
        all
    }

    pub(super) fn single(span: BlockSpan) -> Self {
        Self { ends: TimeRange::new(span.end_ms, span.end_ms), length_ms: span.end_ms - span.start_ms }
    }

    /// Extends a very short window at an end of the range into its neighbour.
    pub(super) fn lengthened(self, range: BlockSpan) -> Self {
        if self.length_ms >= EDGE_MIN_MS {
            return self;
        }
        let start_ms = (self.ends.end_ms - EDGE_MIN_MS).max(range.start_ms);
        Self::single(BlockSpan::new(start_ms, (start_ms + EDGE_MIN_MS).min(range.end_ms)))
    }

    /// Returns runs of at most `count_max` windows, and of at least one.
    pub(super) fn runs(self, count_max: usize) -> Vec<Self> {
        let count = count_max.clamp(1, self.count());
        let run = |first_ms: TimestampMs| {
            let last_ms = (first_ms + (count as i64 - 1) * self.length_ms).min(self.ends.end_ms);
            Self { ends: TimeRange::new(first_ms, last_ms), ..self }
        };
        self.end_times().step_by(count).map(run).collect()
    }

    pub(super) fn count(self) -> usize {
        ((self.ends.end_ms - self.ends.start_ms) / self.length_ms + 1) as usize
    }

    pub(super) fn end_times(self) -> impl Iterator<Item = TimestampMs> {
        (self.ends.start_ms..=self.ends.end_ms).step_by(self.length_ms as usize)
    }

    pub(super) fn ending_at(self, end_ms: TimestampMs) -> BlockSpan {
        BlockSpan::new(end_ms - self.length_ms, end_ms)
    }

    pub(super) fn span(self) -> BlockSpan {
        BlockSpan::new(self.ends.start_ms - self.length_ms, self.ends.end_ms)
    }

    /// The range with which the old system reads one window. Prometheus 2 would also read a sample at its very start.
    pub(super) fn old_length_ms(self) -> i64 {
        (self.length_ms - 1).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spans::Spans;

    #[test]
    fn windows_cover_exactly_their_range() {
        for (start_ms, end_ms) in [(0, 9 * HOUR_MS), (HOUR_MS - 1, 8 * HOUR_MS + 1), (5, 6), (7, HOUR_MS + 7)] {
            let range = BlockSpan::new(start_ms, end_ms);
            let runs = Windows::cut(range, HOUR_MS, 5).into_iter().flat_map(|run| run.lengthened(range).runs(2));
            let windows = runs.flat_map(|run| run.end_times().map(move |end_ms| run.ending_at(end_ms)));
            assert_eq!(Spans::from_iter(windows), Spans::from(range));
        }
    }
}
