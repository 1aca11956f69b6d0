//! Tracks whether all partitions have leaders. Reachable replicas do not show that, because they may be unable to elect
//! one. It reads no clock and does no I/O. Times are those of the wall clock, which also runs while a machine is suspended.

use std::collections::BTreeSet;

use pharos_model::{PartitionId, TimestampMs};
use pharos_rules::gap::PAUSE_WITHOUT_SPARE_MAX_MS;

/// A longer pause between observations means that the process was suspended, and may have missed an outage.
const PAUSE_MAX_MS: i64 = 15_000;

#[derive(Debug, Default)]
pub(crate) struct Leaders {
    /// The partitions that had no leader at the last observation.
    pub lacking: BTreeSet<PartitionId>,
    /// Those of them that lost their quorum in the outage that is being evaluated.
    pub awaited: BTreeSet<PartitionId>,
    /// Whether some node could not be reached at the last observation.
    is_node_missing: bool,
    changed_at: TimestampMs,
    observed_at: Option<TimestampMs>,
}

impl Leaders {
    /// `evaluated` has the partitions that an emergency evaluation covers.
    pub(crate) fn observe(
        &mut self,
        lacking: BTreeSet<PartitionId>,
        evaluated: &BTreeSet<PartitionId>,
        is_node_missing: bool,
        now: TimestampMs,
    ) {
        if lacking != self.lacking || self.unchanged_for_ms(now).is_none() {
            self.changed_at = now;
        }
        self.awaited = &lacking & evaluated;
        self.lacking = lacking;
        self.is_node_missing = is_node_missing;
        self.observed_at = Some(now);
    }

    /// Returns for how long all partitions have had leaders, or `None` if that is not known to be so.
    pub(crate) fn led_for_ms(&self, now: TimestampMs) -> Option<i64> {
        self.unchanged_for_ms(now).filter(|_| self.lacking.is_empty())
    }

    fn unchanged_for_ms(&self, now: TimestampMs) -> Option<i64> {
        let pause_max_ms = if self.is_node_missing { PAUSE_WITHOUT_SPARE_MAX_MS } else { PAUSE_MAX_MS };
        self.observed_at.filter(|at| (now - at).abs() <= pause_max_ms).map(|at| at - self.changed_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_partitions_of_an_evaluation_are_awaited() {
        let mut leaders = Leaders::default();
        leaders.observe([0, 1].map(PartitionId).into(), &[1, 2].map(PartitionId).into(), true, 0);
        assert_eq!(leaders.awaited, BTreeSet::from([PartitionId(1)]));
        assert_eq!(leaders.led_for_ms(0), None);
    }

    #[test]
    fn a_short_pause_may_have_been_an_outage_only_while_another_node_is_missing() {
        for (is_node_missing, expected) in [(false, Some(0)), (true, None)] {
            let mut leaders = Leaders::default();
            leaders.observe(BTreeSet::new(), &BTreeSet::new(), is_node_missing, 0);
            assert_eq!(leaders.led_for_ms(10_000), expected);
        }
    }

    #[test]
    fn a_suspended_node_does_not_vouch_for_the_time_that_it_has_missed() {
        let mut leaders = Leaders::default();
        for (now, before, after) in [(0, None, 0), (1000, Some(0), 1000), (60_000, None, 0)] {
            assert_eq!(leaders.led_for_ms(now), before);
            leaders.observe(BTreeSet::new(), &BTreeSet::new(), false, now);
            assert_eq!(leaders.led_for_ms(now), Some(after));
        }
    }
}
