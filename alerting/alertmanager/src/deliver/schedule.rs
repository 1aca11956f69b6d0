//! The flush schedule of an alert group. The first flush is `group_wait` after the first alert, and further flushes
//! follow every `group_interval`. Nodes exchange schedules along with log entries, so they agree on the times across
//! reloads and restarts.

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use super::FlushNumber;

/// The timing settings of the group's route. Changed settings apply from the last flush on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub group_wait_ms: i64,
    pub group_interval_ms: i64,
}

impl Timing {
    /// Returns the number of flushes after which alerts are repeated. A repeat is sent with the first flush at which
    /// the repeat interval has elapsed.
    pub fn repeat_flushes(self, repeat_interval_ms: i64) -> u64 {
        let interval = self.group_interval_ms.max(1);
        (repeat_interval_ms.max(1) as u64).div_ceil(interval as u64)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The number of the next flush.
    pub next: FlushNumber,
    /// The time of the last flush or, before the first flush, the time at which the group's first alert first reached
    /// any node.
    pub since: TimestampMs,
    /// Whether the group has not been flushed since it was last empty.
    pub is_opening: bool,
}

/// The alert that opens a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstAlert {
    pub starts_at: TimestampMs,
    pub reached_at: TimestampMs,
    /// Whether the node has the alerts of all rule groups and those of a peer. Until then, an alert that would inhibit
    /// this one may be missing.
    pub has_all_alerts: bool,
}

impl Schedule {
    /// Creates the schedule of a group that was empty. `next` continues the group's earlier flush numbers.
    pub fn open(first: FirstAlert, next: FlushNumber, timing: Timing) -> Self {
        // An alert that is already older than `group_wait` is flushed immediately. It started before the nodes or its
        // route existed.
        let has_waited =
            first.has_all_alerts && first.starts_at.saturating_add(timing.group_wait_ms) <= first.reached_at;
        let since = if has_waited { first.reached_at - timing.group_wait_ms } else { first.reached_at };
        Self { next, since, is_opening: true }
    }

    pub fn next_at(&self, timing: Timing) -> TimestampMs {
        self.since.saturating_add(if self.is_opening { timing.group_wait_ms } else { timing.group_interval_ms })
    }

    /// Returns the flush that is due, if any, and advances the schedule. If several flushes were missed, only the last
    /// is returned.
    pub fn due(&mut self, timing: Timing, now: TimestampMs) -> Option<FlushNumber> {
        // If the clock was set back, do not wait for it to reach its former time.
        self.since = self.since.min(now);
        let first = self.next_at(timing);
        let interval = timing.group_interval_ms.max(1);
        if now < first {
            return None;
        }
        let missed = (now - first) / interval;
        let due = self.next + missed as FlushNumber;
        *self = Self { next: due + 1, since: first + missed * interval, is_opening: false };
        Some(due)
    }

    /// Adopts another node's schedule if it has a higher flush number, or the same number and an earlier time.
    pub fn merge(&mut self, other: Self) {
        if other.next > self.next || (other.next == self.next && other.since < self.since) {
            *self = other;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMING: Timing = Timing { group_wait_ms: 30, group_interval_ms: 300 };

    fn first(starts_at: i64, reached_at: i64) -> FirstAlert {
        FirstAlert { starts_at, reached_at, has_all_alerts: true }
    }

    /// Polls the schedule in steps of 10 and formats each flush as `NUMBER@TIME`.
    fn flushes(schedule: &mut Schedule, timing: Timing, times: std::ops::Range<i64>) -> String {
        let due = |now| schedule.due(timing, now).map(|number| format!("{number}@{now}"));
        times.step_by(10).filter_map(due).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_first_flush_waits_and_the_others_follow_in_their_rhythm() {
        let mut schedule = Schedule::open(first(1000, 1000), 0, TIMING);
        assert_eq!(flushes(&mut schedule, TIMING, 1000..2000), "0@1030 1@1330 2@1630 3@1930");
    }

    #[test]
    fn a_reopened_group_waits_again_and_continues_its_flush_numbers() {
        let mut schedule = Schedule::open(first(5000, 5000), 4, TIMING);
        assert_eq!(flushes(&mut schedule, TIMING, 5000..5400), "4@5030 5@5330");
    }

    #[test]
    fn an_alert_that_has_waited_is_sent_at_once_but_not_before_all_alerts_are_here() {
        let mut schedule = Schedule::open(first(100, 1000), 0, TIMING);
        assert_eq!(schedule.due(TIMING, 1000), Some(0));
        let mut schedule = Schedule::open(FirstAlert { has_all_alerts: false, ..first(100, 1000) }, 0, TIMING);
        assert_eq!(flushes(&mut schedule, TIMING, 1000..1100), "0@1030");
    }

    #[test]
    fn a_node_that_slept_makes_up_for_one_flush_and_keeps_the_rhythm() {
        let mut schedule = Schedule::open(first(1000, 1000), 0, TIMING);
        assert_eq!(flushes(&mut schedule, TIMING, 2300..2600), "4@2300 5@2530");
    }

    #[test]
    fn another_interval_holds_from_the_last_flush_on() {
        let mut schedule = Schedule::open(first(1000, 1000), 0, TIMING);
        assert_eq!(flushes(&mut schedule, TIMING, 1000..1400), "0@1030 1@1330");
        let faster = Timing { group_interval_ms: 100, ..TIMING };
        assert_eq!(flushes(&mut schedule, faster, 1400..1600), "2@1430 3@1530");
    }

    #[test]
    fn nodes_agree_on_the_earliest_start_and_on_the_furthest_flush() {
        let mut one = Schedule::open(first(1000, 1000), 0, TIMING);
        let mut other = Schedule::open(first(1000, 1007), 0, TIMING);
        other.merge(one);
        assert_eq!(one, other);
        one.due(TIMING, 1030);
        other.merge(one);
        assert_eq!(other.due(TIMING, 1031), None, "that flush has been");
        one.merge(Schedule::open(first(1000, 900), 0, TIMING));
        assert_eq!(one.next_at(TIMING), 1330, "after its first flush no earlier start moves it");
    }

    #[test]
    fn a_clock_that_is_set_back_delays_a_flush_by_no_more_than_its_interval() {
        let mut schedule = Schedule::open(first(9000, 9000), 0, TIMING);
        schedule.due(TIMING, 9030);
        assert_eq!(flushes(&mut schedule, TIMING, 1000..1700), "1@1300 2@1600");
    }

    #[test]
    fn repeats_are_counted_in_flushes() {
        let minute = 60_000;
        let timing = Timing { group_wait_ms: 0, group_interval_ms: 5 * minute };
        assert_eq!([240, 5, 6, 1].map(|minutes| timing.repeat_flushes(minutes * minute)), [48, 1, 2, 1]);
    }
}
