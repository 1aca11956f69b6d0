//! Slots, the scheduled evaluation times of a group. Each group has a fixed offset within its interval, which spreads
//! the load and is the same on every node.

use pharos_model::TimestampMs;

/// The slots of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slots {
    interval_ms: i64,
    phase_ms: i64,
}

/// An evaluation that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// The newest slot.
    pub slot: TimestampMs,
    /// The number of slots that were skipped since the previous evaluation.
    pub missed: u64,
}

impl Slots {
    /// Creates the slots of a group.
    ///
    /// # Panics
    ///
    /// If the interval is not positive.
    pub fn new(file: &str, group: &str, interval_ms: i64) -> Self {
        assert!(interval_ms > 0, "a group has an interval");
        let hash = twox_hash::XxHash64::oneshot(0, format!("{file}\0{group}").as_bytes());
        Self { interval_ms, phase_ms: (hash % interval_ms.unsigned_abs()) as i64 }
    }

    /// Like [`Self::new`], but the slots are the multiples of the interval.
    pub fn aligned(interval_ms: i64) -> Self {
        Self { phase_ms: 0, ..Self::new("", "", interval_ms) }
    }

    /// Returns the newest slot that is not after `now`.
    pub fn newest(&self, now: TimestampMs) -> TimestampMs {
        now - (now - self.phase_ms).rem_euclid(self.interval_ms)
    }

    /// Returns the first slot after `now`.
    pub fn next(&self, now: TimestampMs) -> TimestampMs {
        self.newest(now) + self.interval_ms
    }

    /// Returns the slot under which alerts are sent. Recipients accept only newer batches, so this ranks them: the
    /// evaluation of the newest slot is highest, then an evaluation that finished late, and lowest the alerts from
    /// before the evaluation in progress (`None`).
    pub fn notified(&self, evaluated: Option<TimestampMs>, now: TimestampMs) -> TimestampMs {
        let newest = self.newest(now);
        match evaluated {
            Some(slot) if slot >= newest => slot,
            Some(_) => newest - 1,
            None => newest - 2,
        }
    }

    /// Returns the evaluation that is due after the slot `last`, if any. Nothing is due if the clock was set back.
    pub fn due(&self, last: TimestampMs, now: TimestampMs) -> Option<Due> {
        let slot = self.newest(now);
        (slot > last).then(|| Due { slot, missed: ((slot - last - 1) / self.interval_ms).unsigned_abs() })
    }

    /// Returns the number of slots after `after`, up to and including `until`.
    pub fn count(&self, after: TimestampMs, until: TimestampMs) -> u64 {
        self.due(after, until).map_or(0, |due| due.missed + 1)
    }

    /// Returns the last `max` slots strictly between `last` and `next`, oldest first.
    pub fn between(&self, last: TimestampMs, next: TimestampMs, max: usize) -> Vec<TimestampMs> {
        let back = (1..=max as i64).rev().map(|back| next - back * self.interval_ms);
        back.filter(|slot| *slot > last).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_an_interval_apart_and_differ_by_group() {
        let slots = Slots::new("a.yml", "g", 60_000);
        let slot = slots.newest(1_700_000_000_000);
        assert!((1_699_999_940_001..=1_700_000_000_000).contains(&slot));
        assert_eq!(
            (slots.newest(slot), slots.newest(slot - 1), slots.next(slot)),
            (slot, slot - 60_000, slot + 60_000)
        );
        assert_eq!(slots, Slots::new("a.yml", "g", 60_000));
        assert_ne!(slots, Slots::new("b.yml", "g", 60_000));
    }

    #[test]
    fn of_two_tellings_the_one_that_knows_more_counts() {
        let slots = Slots::new("a.yml", "g", 1000);
        let slot = slots.newest(50_000);
        let notified = |evaluated: Option<i64>, after: i64| slots.notified(evaluated.map(|at| slot + at), slot + after);
        let sequential = [
            notified(Some(0), 1),
            notified(None, 1000),
            notified(Some(0), 1001),
            notified(Some(1000), 1002),
            notified(None, 2000),
        ];
        assert!(sequential.is_sorted_by(|a, b| a < b), "{sequential:?}");
        assert_eq!(notified(Some(0), 999), slot);
        assert_eq!(notified(Some(0), -5000), slot, "the clock was set back");
    }

    #[test]
    fn a_late_evaluation_skips_missed_slots() {
        let slots = Slots::new("a.yml", "g", 1000);
        let last = slots.newest(50_000);
        assert_eq!(slots.due(last, last + 999), None);
        assert_eq!(slots.due(last, last - 5000), None, "the clock was set back");
        assert_eq!(slots.due(last, last + 1000), Some(Due { slot: last + 1000, missed: 0 }));
        assert_eq!(slots.due(last, last + 4321), Some(Due { slot: last + 4000, missed: 3 }));
        assert_eq!(slots.between(last, last + 4000, 2), [last + 2000, last + 3000]);
        assert_eq!(slots.between(last, last + 3000, 9), [last + 1000, last + 2000]);
        assert!(slots.between(last, last + 1000, 9).is_empty());
    }
}
