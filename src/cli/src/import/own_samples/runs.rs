//! Decides which times the cluster's own samples of one series stand for.
//!
//! Samples at a regular interval stand for all of their time, because a counter that alternates between two scrapers may
//! seem to reset. Any other sample replaces at most one of the blocks' samples.

use pharos_model::{BlockSpan, TimestampMs};

use crate::spans::Spans;

/// The default lookback of queries. Samples that are further apart leave a hole, unless those of the blocks are too.
const LOOKBACK_MS: i64 = 300_000;
/// Fewer samples do not show an interval.
const REGULAR_SAMPLES_MIN: i64 = 3;

/// The own samples of a series. Its memory grows with their interruptions, and not with their number.
#[derive(Debug, Default)]
pub(super) struct Runs(Vec<Run>);

/// Samples that are about evenly spaced.
#[derive(Clone, Copy, Debug)]
struct Run {
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    count: i64,
    /// The interval of the blocks' samples of that time.
    block_interval_ms: Option<i64>,
}

impl Runs {
    /// Adds those of the `stored` timestamps that no block has. Both lists are sorted, and later calls have later times.
    pub(super) fn add(&mut self, stored: impl Iterator<Item = TimestampMs>, in_blocks: &[TimestampMs]) {
        let block_interval_ms = usual_interval_ms(in_blocks);
        for ts in stored.filter(|ts| in_blocks.binary_search(ts).is_err()) {
            self.push(ts, block_interval_ms);
        }
    }

    fn push(&mut self, ts: TimestampMs, block_interval_ms: Option<i64>) {
        let alone = Run { first_ms: ts, last_ms: ts, count: 1, block_interval_ms };
        let gap_max_ms = LOOKBACK_MS.max(block_interval_ms.unwrap_or(0)) * 11 / 10;
        let Some(run) = self.0.last_mut().filter(|run| ts - run.last_ms <= gap_max_ms) else {
            self.0.push(alone);
            return;
        };

        let gap_ms = ts - run.last_ms;
        if run.interval_ms().is_none_or(|interval_ms| (gap_ms - interval_ms).abs() <= interval_ms / 2) {
            run.last_ms = ts;
            run.count += 1;
        } else if run.count == 2 {
            // The second sample may be the first of a regular run.
            let next = Run { first_ms: run.last_ms, count: 2, ..alone };
            run.last_ms = run.first_ms;
            run.count = 1;
            self.0.push(next);
        } else {
            self.0.push(alone);
        }
    }

    /// Returns the times that are left out of the blocks. Samples before `from_ms` have not been added.
    pub(super) fn times(&self, from_ms: TimestampMs) -> Spans {
        self.0.iter().flat_map(|run| run.times(from_ms)).collect()
    }
}

impl Run {
    fn interval_ms(&self) -> Option<i64> {
        (self.count > 1).then(|| (self.last_ms - self.first_ms) / (self.count - 1))
    }

    fn times(&self, from_ms: TimestampMs) -> Vec<BlockSpan> {
        let Some(interval_ms) = self.interval_ms().filter(|_| self.count >= REGULAR_SAMPLES_MIN) else {
            let step_ms = self.block_interval_ms.unwrap_or(1).min(LOOKBACK_MS);
            return [self.first_ms, self.last_ms].map(|ts| BlockSpan::new(ts, ts + step_ms)).into();
        };

        let step_ms = interval_ms.min(self.block_interval_ms.unwrap_or(interval_ms));
        // The previous scrape may be just before the slice.
        let start_ms = if self.first_ms - step_ms < from_ms { from_ms } else { self.first_ms };
        vec![BlockSpan::new(start_ms, self.last_ms + step_ms)]
    }
}

fn usual_interval_ms(times: &[TimestampMs]) -> Option<i64> {
    let mut intervals = Vec::from_iter(times.windows(2).map(|pair| pair[1] - pair[0]));
    intervals.sort_unstable();
    intervals.get(intervals.len().saturating_sub(1) / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The blocks have a sample at this interval from second 1 on. All times are seconds.
    fn check(block_interval: i64, stored: &[i64]) -> Vec<(i64, i64)> {
        let in_blocks = Vec::from_iter((0..1000).map(|at| (block_interval * at + 1) * 1000));
        let mut runs = Runs::default();
        for second in stored {
            runs.add(std::iter::once(second * 1000), &in_blocks);
        }
        Vec::from_iter(runs.times(0).iter().map(|span| (span.start_ms / 1000, span.end_ms / 1000)))
    }

    #[test]
    fn regular_samples_stand_for_their_time_also_after_an_import() {
        assert_eq!(check(10, &[75, 86, 95]), [(75, 105)]);
        assert_eq!(check(10, &[51, 61, 71, 75, 86, 95]), [(75, 105)]);
        assert_eq!(check(10, &[75, 135, 195]), [(75, 205)]);
        assert_eq!(check(900, &[1350, 2250, 3150]), [(1350, 4050)]);
        assert!(check(10, &[1, 11, 21]).is_empty());
    }

    #[test]
    fn the_blocks_fill_the_time_in_which_the_cluster_did_not_scrape() {
        assert_eq!(check(10, &[15, 25, 35, 75, 85]), [(15, 45), (75, 95)]);
        assert_eq!(check(10, &[605, 1205, 1805]), [(605, 615), (1205, 1215), (1805, 1815)]);
    }

    #[test]
    fn a_stray_sample_replaces_one_sample() {
        assert_eq!(check(10, &[95]), [(95, 105)]);
        assert_eq!(check(10, &[95, 335]), [(95, 105), (335, 345)]);
        assert_eq!(check(10, &[95, 335, 365, 395]), [(95, 105), (335, 405)]);
    }

    #[test]
    fn scrapes_continue_across_the_start_of_a_slice() {
        assert_eq!(check(10, &[5, 15, 25]), [(0, 35)]);
    }
}
