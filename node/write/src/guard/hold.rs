//! Decides whether new series wait for ended series to be released, instead of being refused. It has no clock and does
//! no IO.
//!
//! When all pods are replaced at once, the new series may arrive before the old ones are known to have ended. Refusals
//! therefore begin only after a short grace, which lasts for as long as a release can be expected to make room.

use std::time::Duration;

use super::report::{ALL_FROM, Ending, Load, METRICS_FROM};

/// The time for markers to arrive, or for series to miss a sample. It is shorter than the time for which a write waits.
const GRACE: Duration = Duration::from_secs(6);
/// Releases are taken to fail, as during an outage of the object store, if they free nothing for this long.
const STALL_MAX: Duration = Duration::from_secs(20);
/// Maximum duration of a hold. It takes as long to recover, so that churn cannot hold up a sender for ever.
const HOLD_MAX: Duration = Duration::from_secs(180);
/// The part of the budget from which overdue series count. Some series are always overdue, because senders batch.
const OVERDUE_MIN: f64 = 0.1;

#[derive(Debug, Default)]
pub(super) struct Hold {
    phase: Phase,
    decided_at: Duration,
    /// The part of [`HOLD_MAX`] that is used up.
    spent: Duration,
    /// The time since which a release would have made room but has not, and the charge for the ended series then.
    unreleased: Option<(Duration, u64)>,
    is_stalled: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    /// The heads are below the first threshold.
    #[default]
    Clear,
    Holding {
        until: Duration,
    },
    /// The guard refuses series, until the heads are below the first threshold again.
    Over,
}

impl Hold {
    pub(super) fn is_holding(&self) -> bool {
        matches!(self.phase, Phase::Holding { .. })
    }

    /// Returns whether memory is short only because ended series are not being released.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Takes in a measurement of the fullest node. `now` is a monotonic time.
    pub(super) fn decide(&mut self, load: Load, ending: Ending, now: Duration) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.decided_at, now));
        self.spent = if self.is_holding() { self.spent + elapsed } else { self.spent.saturating_sub(elapsed) };
        let fits_without = |bytes: u64| load.ratio() - load.share(bytes) < METRICS_FROM;
        let has_ended = ending.is_worth_a_release(load);
        self.watch_releases((has_ended && fits_without(ending.ended_bytes)).then_some(ending.ended_bytes), load, now);

        let overdue_bytes = if load.share(ending.overdue_bytes) >= OVERDUE_MIN { ending.overdue_bytes } else { 0 };
        let expects_room = (has_ended || overdue_bytes > 0) && fits_without(ending.ended_bytes + overdue_bytes);
        self.phase = match self.phase {
            _ if load.ratio() < METRICS_FROM => Phase::Clear,
            Phase::Over => Phase::Over,
            _ if self.is_stalled || self.spent >= HOLD_MAX => Phase::Over,
            _ if expects_room => Phase::Holding { until: now + GRACE },
            // Growth stops at a ceiling, so a load this high comes from a start or from a lower budget.
            Phase::Clear if load.ratio() >= ALL_FROM => Phase::Over,
            Phase::Clear => Phase::Holding { until: now + GRACE },
            Phase::Holding { until } if now < until => self.phase,
            Phase::Holding { .. } => Phase::Over,
        };
    }

    fn watch_releases(&mut self, ended_bytes: Option<u64>, load: Load, now: Duration) {
        self.unreleased = ended_bytes.map(|bytes| match self.unreleased {
            Some((since, most)) if bytes + load.limit_bytes / 100 >= most => (since, most.max(bytes)),
            _ => (now, bytes),
        });
        self.is_stalled = self.unreleased.is_some_and(|(since, _)| now.saturating_sub(since) >= STALL_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measures once a second, with the used, ended and overdue percentages of the budget that `at` returns for that
    /// second. Returns the number of seconds for which series were held.
    fn held_for(hold: &mut Hold, seconds: std::ops::Range<u64>, at: impl Fn(u64) -> [u64; 3]) -> usize {
        let is_held = |second: &u64| {
            let [used_bytes, ended_bytes, overdue_bytes] = at(*second);
            let load = Load { used_bytes, limit_bytes: 100 };
            hold.decide(load, Ending { ended_bytes, overdue_bytes }, Duration::from_secs(*second));
            hold.is_holding()
        };
        seconds.filter(is_held).count()
    }

    #[test]
    fn series_wait_only_while_a_release_can_be_expected_to_make_room() {
        for (percentages, seconds, is_stalled) in [
            ([79, 50, 0], 0, true),
            ([83, 0, 0], 6, false),
            ([83, 2, 9], 6, false),
            ([90, 5, 0], 6, false),
            ([150, 0, 0], 0, false),
            ([83, 50, 0], 20, true),
            ([83, 0, 50], 180, false),
        ] {
            let mut hold = Hold::default();
            let held = held_for(&mut hold, 0..600, |_| percentages);
            assert_eq!((held, hold.is_stalled()), (seconds, is_stalled), "{percentages:?}");
        }
    }

    #[test]
    fn releases_that_make_progress_are_not_stalled() {
        assert_eq!(held_for(&mut Hold::default(), 0..100, |second| [83, 60 - second / 10 * 5, 0]), 100);
    }

    #[test]
    fn each_rollout_gets_a_hold_but_endless_churn_is_refused() {
        let every = |period: u64| move |second: u64| if second % period < 60 { [83, 0, 50] } else { [50, 0, 0] };
        assert_eq!(held_for(&mut Hold::default(), 0..3_600, every(300)), 12 * 60);
        assert!(held_for(&mut Hold::default(), 0..3_600, every(61)) <= 3_600 / 2 + 180);
    }
}
