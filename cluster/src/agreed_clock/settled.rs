//! The settled time: the time that a node's clock has shown consistently for a day of uptime.
//!
//! Data deleted because of a wrong clock cannot be recovered, and current samples are rejected once such a clock has
//! sealed their time range. A clock jump therefore takes effect only after it has persisted for a day. Until then, the
//! earlier time advances with the monotonic clock.
//!
//! Downtime is indistinguishable from a jump, so for a day after a restart, sealing lags by the length of the downtime.

use std::collections::VecDeque;
use std::time::Duration;

use pharos_model::time::TimestampMs;
use serde::{Deserialize, Serialize};

/// Interval between two stored readings.
const READ_EVERY: Duration = Duration::from_secs(3600);
/// Number of stored readings. A day passes between the first and the last.
const READINGS: usize = 25;

/// Tracks the time that a clock has shown consistently for a day of uptime. The clock is represented by its *start*:
/// the time that it showed when this node's monotonic clock was zero.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SettledTime {
    start_ms: TimestampMs,
    /// The offset of the wall clock from the monotonic clock at each hour of uptime, newest last.
    readings_ms: VecDeque<TimestampMs>,
    /// Monotonic time at which the next reading is due.
    next_at: Duration,
    /// The offset of the wall clock from the monotonic clock when it was last sampled.
    last_ms: TimestampMs,
}

/// The state that is persisted across a restart: the settled time, and the hourly clock readings relative to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedClock {
    pub settled_ms: TimestampMs,
    #[serde(default)]
    readings_ms: VecDeque<i64>,
    #[serde(default)]
    next_in_ms: u64,
}

impl SavedClock {
    /// Builds the state from the timestamp of the newest sample, for a node without a saved state.
    pub fn of_sample(newest_ms: TimestampMs) -> Self {
        Self { settled_ms: newest_ms, ..Self::default() }
    }
}

impl SettledTime {
    /// Initializes the state at startup. `clock_ms` is the offset of the wall clock from the monotonic clock, and
    /// `kept` is `None` if the node has no data.
    pub(super) fn begin(kept: Option<SavedClock>, clock_ms: TimestampMs, now: Duration) -> Self {
        let SavedClock { settled_ms, readings_ms, next_in_ms } =
            kept.unwrap_or_else(|| SavedClock::of_sample(clock_ms.saturating_add(ms(now))));
        let start_ms = settled_ms.saturating_sub(ms(now));
        let mut readings_ms: VecDeque<_> =
            readings_ms.into_iter().map(|reading| start_ms.saturating_add(reading)).collect();
        readings_ms.truncate(READINGS);
        let next_at = now + Duration::from_millis(next_in_ms).min(READ_EVERY);
        Self { start_ms, readings_ms, next_at, last_ms: clock_ms }
    }

    /// Records `clock_ms`, the current offset of the wall clock from the monotonic clock. Returns how far the wall
    /// clock has jumped since the previous call, in milliseconds.
    pub(super) fn look(&mut self, clock_ms: TimestampMs, now: Duration) -> i64 {
        let set_by_ms = clock_ms.saturating_sub(self.last_ms);
        while self.next_at <= now {
            // For hours in which the clock was not sampled, repeat the previous reading.
            let is_newest = self.next_at + READ_EVERY > now;
            self.readings_ms.push_back(if is_newest { clock_ms } else { self.last_ms });
            if self.readings_ms.len() > READINGS {
                self.readings_ms.pop_front();
            }
            self.next_at += READ_EVERY;
        }
        self.last_ms = clock_ms;
        if self.readings_ms.len() == READINGS {
            let readings = || self.readings_ms.iter().copied().chain([clock_ms]);
            let earliest = readings().min();
            let latest = readings().max();
            self.start_ms = self.start_ms.clamp(earliest.unwrap_or(clock_ms), latest.unwrap_or(clock_ms));
        }
        set_by_ms
    }

    pub(super) fn start_ms(&self) -> TimestampMs {
        self.start_ms
    }

    pub(super) fn kept(&self, now: Duration) -> SavedClock {
        SavedClock {
            settled_ms: self.start_ms.saturating_add(ms(now)),
            readings_ms: self.readings_ms.iter().map(|reading| reading.saturating_sub(self.start_ms)).collect(),
            next_in_ms: self.next_at.saturating_sub(now).as_millis() as u64,
        }
    }
}

pub(super) fn ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;
    const HOUR: i64 = 60 * MINUTE;
    const DAY: i64 = 24 * HOUR;
    const BEGAN: i64 = 100 * DAY;

    /// A simulated node that runs, stops, and samples its clock every minute. Times are relative to its first start.
    struct Scene {
        true_ms: i64,
        /// Uptime since the last start.
        ran_ms: i64,
        settled: SettledTime,
    }

    impl Scene {
        fn new() -> Self {
            Self { true_ms: 0, ran_ms: 0, settled: SettledTime::begin(None, BEGAN, Duration::ZERO) }
        }

        fn now(&self) -> Duration {
            Duration::from_millis(self.ran_ms.unsigned_abs())
        }

        fn clock_start(&self, off_ms: i64) -> i64 {
            BEGAN + self.true_ms + off_ms - self.ran_ms
        }

        /// Runs for `for_ms` with a clock offset of `off_ms`. Returns the resulting offset of the settled time.
        fn run(&mut self, for_ms: i64, off_ms: i64) -> i64 {
            let until = self.true_ms + for_ms;
            self.settled.look(self.clock_start(off_ms), self.now());
            while self.true_ms < until {
                self.true_ms += MINUTE;
                self.ran_ms += MINUTE;
                self.settled.look(self.clock_start(off_ms), self.now());
            }
            self.settled.start_ms() + self.ran_ms - BEGAN - self.true_ms
        }

        fn restart(&mut self, down_ms: i64, off_ms: i64) {
            let kept = self.settled.kept(self.now());
            self.true_ms += down_ms;
            self.ran_ms = 0;
            self.settled = SettledTime::begin(Some(kept), self.clock_start(off_ms), Duration::ZERO);
        }
    }

    #[test]
    fn a_clock_that_was_set_counts_after_a_day() {
        for step in [DAY, -DAY, 400 * DAY] {
            let mut scene = Scene::new();
            assert_eq!(scene.run(3 * DAY, 0), 0);
            assert_eq!(scene.run(HOUR, step), 0);
            assert_eq!(scene.run(HOUR, 0), 0, "right again");
            assert_eq!(scene.run(DAY - HOUR, step), 0);
            assert_eq!(scene.run(2 * HOUR, step), step);
            assert_eq!(scene.run(DAY + HOUR, 0), 0, "put right after days");
        }
    }

    #[test]
    fn a_clock_that_is_set_to_and_fro_settles_nothing() {
        let mut scene = Scene::new();
        scene.run(DAY, 0);
        for hour in 0..100 {
            assert_eq!(scene.run(HOUR, if hour % 5 == 0 { 0 } else { DAY }), 0);
        }
    }

    #[test]
    fn a_day_of_running_may_have_pauses() {
        let mut scene = Scene::new();
        scene.run(2 * DAY, 0);
        for _ in 0..20 {
            scene.restart(16 * HOUR, 0);
            let behind = scene.run(8 * HOUR, 0);
            assert!((-64 * HOUR..=0).contains(&behind), "{behind}");
        }
        scene.restart(0, 0);
        assert_eq!(scene.run(DAY + HOUR, 0), 0);
    }

    #[test]
    fn restarts_make_no_wrong_clock_right() {
        let mut scene = Scene::new();
        scene.run(2 * DAY, 0);
        for _ in 0..1000 {
            scene.restart(0, DAY);
            assert_eq!(scene.run(MINUTE, DAY), 0);
        }
    }

    #[test]
    fn a_clock_that_runs_fast_is_followed_a_day_later() {
        let mut scene = Scene::new();
        let mut off = 0;
        for hour in 0..100 {
            off = hour * MINUTE;
            scene.run(HOUR, off);
        }
        let behind = off - scene.run(0, off);
        assert!((24 * MINUTE..=26 * MINUTE).contains(&behind), "{behind}");
    }

    #[test]
    fn without_a_saved_clock_the_time_starts_at_the_newest_sample() {
        let begin =
            |newest_ms| SettledTime::begin(Some(SavedClock::of_sample(newest_ms)), BEGAN, Duration::ZERO).start_ms();
        assert_eq!(begin(BEGAN - HOUR), BEGAN - HOUR);
        assert_eq!(begin(i64::MIN), i64::MIN);
    }
}
