//! Decides whether new series wait for ended series to be released, instead of being refused. It has no clock and does
//! no IO.
//!
//! A hold lasts while the heads would fit without the series that are ending, and for [`GRACE`] longer. It ends early if
//! releases stall or [`HOLD_MAX`] is used up, and new series are then refused.
//!
//! Series that have ended always count as ending. Those that merely lack a sample need more care, because a sender that
//! waits sends nothing else, so a hold makes live series look the same:
//!
//! - Many series that were overdue before the hold could cause it count, and new series may exist beside them.
//! - Many series that have had no sample since the hold began count, unless live series are known to be waiting.
//! - Neither kind counts if the hold closely follows a refusal or a long hold.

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
/// Series that are overdue this early in a hold cannot be so because the hold has blocked their sender. A head counts
/// only those as overdue that are at least two seconds late.
const UNBIASED: Duration = Duration::from_millis(1_500);
/// A hold continues while series that take this part of the budget have had no sample since it began, however long their
/// interval is. That needs the heads to have had room for [`CALM_MIN`] before the hold.
const AWAITED_MIN: f64 = 0.25;
const CALM_MIN: Duration = Duration::from_secs(10);
/// A hold that ends this early makes few series overdue, so it does not count against [`CALM_MIN`]. A rollout often has
/// one, while the last series of the previous rollout are released.
const BRIEF: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Hold {
    phase: Phase,
    decided_at: Duration,
    /// The last time at which series were refused, or held for longer than [`BRIEF`].
    short_at: Option<Duration>,
    /// The part of [`HOLD_MAX`] that is used up.
    spent: Duration,
    /// The time since which a release would have made room but has not, and the charge for the ended series then.
    unreleased: Option<(Duration, u64)>,
    is_stalled: bool,
    is_overlap: bool,
    blocks_live_series: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    /// The heads are below the first threshold.
    #[default]
    Clear,
    Holding {
        since: Duration,
        until: Duration,
        overdue: Overdue,
    },
    /// The guard refuses series, until the heads are below the first threshold again.
    Over,
}

/// What overdue series say during a hold. A sender that waits sends nothing else, so its live series get overdue too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Overdue {
    /// They were overdue before any sender had to wait, so they are ending.
    Ending,
    /// They are probably ending, if they are many. So may be those whose next sample is not due yet.
    Likely,
    Meaningless,
}

impl Hold {
    pub(super) fn is_holding(&self) -> bool {
        matches!(self.phase, Phase::Holding { .. })
    }

    /// Returns how long the current hold has lasted.
    pub(super) fn held_for(&self, now: Duration) -> Option<Duration> {
        let Phase::Holding { since, .. } = self.phase else { return None };
        Some(now.saturating_sub(since))
    }

    /// Returns whether new series take the place of old ones that are ending, and may exist beside them meanwhile.
    pub(super) fn is_overlap(&self) -> bool {
        self.is_holding() && self.is_overlap
    }

    /// Returns whether memory is short only because ended series are not being released.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Records that a request with samples of existing series is waiting.
    pub(super) fn note_blocked_series(&mut self) {
        self.blocks_live_series = true;
    }

    /// Takes in a measurement of the fullest node. `now` is a monotonic time.
    pub(super) fn decide(&mut self, load: Load, ending: Ending, now: Duration) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.decided_at, now));
        self.spent = if self.is_holding() { self.spent + elapsed } else { self.spent.saturating_sub(elapsed) };

        let fits_without = |bytes: u64| load.ratio() - load.share(bytes) < METRICS_FROM;
        let has_ended = ending.is_worth_a_release(load) && fits_without(ending.ended_bytes);
        self.watch_releases(has_ended.then_some(ending.ended_bytes), load, now);
        if load.ratio() < METRICS_FROM {
            (self.phase, self.blocks_live_series) = (Phase::Clear, false);
            return;
        }

        let was_calm = self.short_at.is_none_or(|at| now.saturating_sub(at) >= CALM_MIN);
        if matches!(self.phase, Phase::Over) || self.held_for(now).is_some_and(|held| held > BRIEF) {
            self.short_at = Some(now);
        }

        let (since, mut until, mut overdue) = match self.phase {
            Phase::Over => return,
            Phase::Holding { since, until, overdue } => (since, until, overdue),
            // Growth stops at a ceiling, so a load this high comes from a start or from a lower budget.
            Phase::Clear if load.ratio() >= ALL_FROM => (now, now, Overdue::Meaningless),
            Phase::Clear => (now, now + GRACE, if was_calm { Overdue::Likely } else { Overdue::Meaningless }),
        };

        let overdue_share = load.share(ending.overdue_bytes);
        let is_early = now.saturating_sub(since) <= UNBIASED;
        if overdue == Overdue::Likely && is_early && overdue_share >= OVERDUE_MIN {
            overdue = Overdue::Ending;
        } else if overdue == Overdue::Likely && !is_early && self.blocks_live_series {
            overdue = Overdue::Meaningless;
        }

        self.is_overlap = overdue == Overdue::Ending && fits_without(ending.ended_bytes + ending.overdue_bytes);
        let may_be_ending = overdue != Overdue::Meaningless
            && !self.blocks_live_series
            && load.share(ending.awaited_bytes) >= AWAITED_MIN
            && fits_without(ending.ended_bytes + ending.awaited_bytes);
        if has_ended || self.is_overlap || may_be_ending {
            until = now + GRACE;
        }

        let is_over = now >= until || self.is_stalled || self.spent >= HOLD_MAX;
        self.phase = if is_over { Phase::Over } else { Phase::Holding { since, until, overdue } };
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
            hold.decide(
                load,
                Ending { ended_bytes, overdue_bytes, awaited_bytes: overdue_bytes },
                Duration::from_secs(*second),
            );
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
    fn series_that_the_hold_itself_may_have_made_overdue_do_not_prolong_it() {
        let overdue_later = |percent| move |second: u64| [83, 0, if second < 3 { 0 } else { percent }];
        assert_eq!(held_for(&mut Hold::default(), 0..60, overdue_later(20)), 6);
        let mut of_new_pods = Hold::default();
        let mut of_all_pods = Hold::default();
        of_all_pods.note_blocked_series();
        assert_eq!(held_for(&mut of_all_pods, 0..60, overdue_later(50)), 6);
        assert_eq!((held_for(&mut of_new_pods, 0..60, overdue_later(50)), of_new_pods.is_overlap()), (60, false));
    }

    #[test]
    fn a_hold_lasts_until_the_old_series_have_shown_that_they_continue() {
        let held = |awaited_until: u64| {
            let mut hold = Hold::default();
            let is_held = |second: &u64| {
                let awaited_bytes = if (2..awaited_until).contains(second) { 50 } else { 0 };
                let load = Load { used_bytes: 83, limit_bytes: 100 };
                hold.decide(load, Ending { awaited_bytes, ..Ending::default() }, Duration::from_secs(*second));
                hold.is_holding()
            };
            (0..150).filter(is_held).count()
        };
        assert_eq!([held(0), held(60), held(150)], [6, 65, 150]);
    }

    #[test]
    fn new_series_overlap_with_those_that_were_overdue_before_the_hold() {
        let mut hold = Hold::default();
        hold.note_blocked_series();
        assert_eq!((held_for(&mut hold, 0..20, |second| [80 + second, 0, 25 + second]), hold.is_overlap()), (20, true));
        assert_eq!((held_for(&mut hold, 20..40, |_| [99, 0, 5]), hold.is_overlap()), (5, false));
    }

    #[test]
    fn only_a_long_hold_casts_doubt_on_the_overdue_series_of_the_next() {
        for (first_seconds, expected) in [(2, (28, true)), (6, (6, false))] {
            let mut hold = Hold::default();
            let next = first_seconds + 2;
            held_for(&mut hold, 0..next, |second| if second < first_seconds { [81, 7, 8] } else { [75, 0, 12] });
            assert_eq!((held_for(&mut hold, next..next + 28, |_| [82, 0, 20]), hold.is_overlap()), expected);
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
