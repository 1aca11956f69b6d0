//! The time extent of a head, and the rule that decides which of its blocks are closed to new samples.

use pharos_model::{BlockSpan, TimestampMs};

use super::append::IN_ORDER_SLACK_MS;
use super::{CELL_MS, Head};

/// Maximum number of blocks that one call of [`closed_blocks`] returns. The next call returns the rest.
const BLOCKS_MAX: usize = 64;

/// The time range, floors and size of a head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeadExtent {
    /// A lower bound on all timestamps, or `None` if the head has nothing left to seal or drop.
    pub min_ts: Option<TimestampMs>,
    /// The newest timestamp ever accepted.
    pub max_ts: Option<TimestampMs>,
    /// The seal floor: earlier samples go to a late head or are rejected.
    pub sealed_until_ms: TimestampMs,
    /// Earlier samples are stored in data files and were dropped from the head.
    pub dropped_until_ms: TimestampMs,
    pub series: usize,
    /// Number of full and open chunks.
    pub chunks: usize,
}

/// The parameters that determine when a block is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealRule {
    /// Width of a block; blocks are aligned to the epoch. Default 2 h.
    pub block_ms: i64,
    /// How far in-order samples may be behind, regardless of the out-of-order window. The default is what the head
    /// accepts, 1 h.
    pub in_order_slack_ms: i64,
    /// Additional grace period for senders whose clocks or queues lag. Default 5 min.
    pub grace_ms: i64,
    /// Further grace period for senders that have stopped sending. Samples that such a sender has buffered would be
    /// rejected permanently after a seal. The head's samples are safe in the WAL and the checkpoint, so sealing is not
    /// urgent. Default 24 h.
    pub idle_grace_ms: i64,
    /// Whether the head has accepted no sample for [`Self::idle_seal_delay_ms`]. Only then may the wall clock close
    /// blocks. A head that is being backfilled with old data is always behind the clock, but not finished.
    pub idle: bool,
    /// If the head has stopped receiving samples, the tenant's newest sample in any partition, less the time that the
    /// head waits for its senders. It closes blocks as a sample of the head would.
    pub tenant_newest_ms: Option<TimestampMs>,
    /// An upper bound on the sample time and the wall-clock time used to close blocks, because a later time may come
    /// from a clock that is ahead. Default: no limit.
    pub settled_ms: TimestampMs,
}

impl SealRule {
    /// Returns how far the newest sample must be past the end of a block to close it.
    fn seal_delay_ms(&self) -> i64 {
        self.in_order_slack_ms.saturating_add(self.grace_ms)
    }

    /// Returns how far the wall clock must be past the end of a block to close it in an idle head.
    pub fn idle_seal_delay_ms(&self) -> i64 {
        self.seal_delay_ms().saturating_add(self.idle_grace_ms)
    }
}

impl Default for SealRule {
    fn default() -> Self {
        Self {
            block_ms: 7_200_000,
            in_order_slack_ms: IN_ORDER_SLACK_MS,
            grace_ms: 300_000,
            idle_grace_ms: 24 * 3_600_000,
            idle: false,
            tenant_newest_ms: None,
            settled_ms: TimestampMs::MAX,
        }
    }
}

/// Returns the blocks that can be sealed, oldest first.
///
/// A block is ready when the newest sample of the head, or of its tenant, is so far past its end that any missing
/// samples are late. It is also ready when the head is idle and the wall clock is even further past, because data of a source
/// that has stopped must be sealed too. Empty blocks between non-empty blocks are included: the sealer skips them but
/// raises the seal floor past them.
pub fn closed_blocks(extent: &HeadExtent, rule: &SealRule, now_ms: TimestampMs) -> Vec<BlockSpan> {
    let (Some(min_ts), Some(max_ts)) = (extent.min_ts, extent.max_ts) else { return Vec::new() };
    let newest_ms = rule.tenant_newest_ms.map_or(max_ts, |newest_ms| newest_ms.max(max_ts));
    let by_sample = newest_ms.min(rule.settled_ms).saturating_sub(rule.seal_delay_ms());
    let by_clock =
        now_ms.min(rule.settled_ms).saturating_sub(rule.idle_seal_delay_ms()).min(max_ts.saturating_add(rule.block_ms));
    let closed_until = if rule.idle { by_sample.max(by_clock) } else { by_sample };
    let mut blocks = Vec::new();
    let mut block = BlockSpan::aligned(min_ts.max(extent.dropped_until_ms), rule.block_ms);
    while block.end_ms <= closed_until && block.start_ms <= max_ts && blocks.len() < BLOCKS_MAX {
        blocks.push(block);
        block = BlockSpan::aligned(block.end_ms, rule.block_ms);
    }
    blocks
}

impl Head {
    /// Returns the blocks that may have samples, oldest first. Gaps of any length are skipped.
    pub(crate) fn occupied_blocks(&self, block_ms: i64) -> impl Iterator<Item = BlockSpan> {
        let block_from = move |from: TimestampMs| {
            let cell = *self.occupied.range(from.div_euclid(CELL_MS)..).next()?;
            let block = BlockSpan::aligned(cell.saturating_mul(CELL_MS).max(from), block_ms);
            (Some(block.start_ms) <= self.max_ts).then_some(block)
        };
        let first = self.min_ts.and_then(block_from);
        std::iter::successors(first, move |block| block_from(block.end_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extent(min_ts: i64, max_ts: i64, dropped_until_ms: i64) -> HeadExtent {
        HeadExtent {
            min_ts: Some(min_ts),
            max_ts: Some(max_ts),
            sealed_until_ms: i64::MIN,
            dropped_until_ms,
            series: 1,
            chunks: 1,
        }
    }

    const RULE: SealRule = SealRule {
        block_ms: 100,
        in_order_slack_ms: 50,
        grace_ms: 10,
        idle_grace_ms: 0,
        idle: true,
        tenant_newest_ms: None,
        settled_ms: TimestampMs::MAX,
    };

    fn block_starts(extent: &HeadExtent, rule: &SealRule, now_ms: TimestampMs) -> Vec<TimestampMs> {
        closed_blocks(extent, rule, now_ms).iter().map(|block| block.start_ms).collect()
    }

    #[test]
    fn blocks_close_by_the_newest_sample_or_by_the_clock() {
        for (min, max, dropped, now, expected) in [
            (10, 159, i64::MIN, 0, vec![]),
            (10, 160, i64::MIN, 0, vec![0]),
            (10, 365, i64::MIN, 0, vec![0, 100, 200]),
            (10, 365, 200, 0, vec![200]),
            (10, 40, i64::MIN, 159, vec![]),
            (10, 40, i64::MIN, 160, vec![0]),
            (10, 40, i64::MIN, 1_000_000, vec![0]),
            (-10, 160, i64::MIN, 0, vec![-100, 0]),
            (10, 100, i64::MIN, 1_000, vec![0, 100]),
        ] {
            let found = block_starts(&extent(min, max, dropped), &RULE, now);
            assert_eq!(found, expected, "min {min} max {max} dropped {dropped} now {now}");
        }
    }

    #[test]
    fn the_clock_closes_nothing_of_a_head_that_is_being_fed() {
        let rule = SealRule { idle: false, ..RULE };
        assert_eq!(closed_blocks(&extent(10, 40, i64::MIN), &rule, i64::MAX), []);
        assert_eq!(closed_blocks(&extent(10, 160, i64::MIN), &rule, 0).len(), 1);
    }

    #[test]
    fn a_sample_of_the_future_closes_nothing() {
        let rule = SealRule { settled_ms: 260, ..RULE };
        assert_eq!(block_starts(&extent(10, 1_000_000, i64::MIN), &rule, 0), [0, 100]);
        assert_eq!(
            block_starts(&extent(10, 200, i64::MIN), &rule, 1_000_000),
            [0, 100],
            "nor does a clock that is ahead"
        );
    }

    #[test]
    fn the_samples_of_other_partitions_close_blocks_unless_they_are_of_the_future() {
        for (newest_ms, settled_ms, expected) in [(159, 999, vec![]), (900, 999, vec![0, 100]), (900, 160, vec![0])] {
            let rule = SealRule { idle: false, tenant_newest_ms: Some(newest_ms), settled_ms, ..RULE };
            assert_eq!(block_starts(&extent(10, 120, i64::MIN), &rule, 0), expected, "{newest_ms} {settled_ms}");
        }
    }

    #[test]
    fn a_block_stays_open_for_all_that_the_head_would_take() {
        let rule = SealRule { in_order_slack_ms: 200, ..RULE };
        assert_eq!(block_starts(&extent(10, 309, i64::MIN), &rule, 0), [0; 0]);
        assert_eq!(block_starts(&extent(10, 310, i64::MIN), &rule, 0), [0]);
    }

    #[test]
    fn a_sender_that_went_silent_has_a_day_to_come_back() {
        let rule = SealRule { idle_grace_ms: 1_000, ..RULE };
        assert_eq!(block_starts(&extent(10, 40, i64::MIN), &rule, 1_159), [0; 0]);
        assert_eq!(block_starts(&extent(10, 40, i64::MIN), &rule, 1_160), [0]);
        assert_eq!(SealRule::default().idle_seal_delay_ms(), (24 + 1) * 3_600_000 + 300_000);
    }

    #[test]
    fn an_empty_head_has_nothing_to_seal_and_the_ends_of_time_do_no_harm() {
        let rule = SealRule::default();
        let empty = HeadExtent { min_ts: None, ..extent(0, 0, i64::MIN) };
        assert_eq!(closed_blocks(&empty, &rule, i64::MAX), []);
        assert!(closed_blocks(&extent(i64::MIN + 1, i64::MAX, i64::MIN), &rule, i64::MAX).len() <= BLOCKS_MAX);
    }
}
