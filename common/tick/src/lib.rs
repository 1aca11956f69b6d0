//! Lets the periodic tasks of a process wake up at common moments, called ticks.
//!
//! Waking a thread costs more than most periodic checks do, and calls that start together share a packet. The ticks of a
//! period are its multiples on the wall clock, so periods should be multiples of 250 ms.
//!
//! A process that never calls [`align`] gets ordinary timers, which suits tests that each have a clock of their own.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval_at, sleep_until};

/// A moment, and the time since the Unix epoch at that moment.
static ORIGIN: OnceLock<(Instant, Duration)> = OnceLock::new();

/// Aligns the ticks of this process with the wall clock. Later calls and later changes of the clock have no effect.
pub fn align(now_ms: i64) {
    ORIGIN.get_or_init(|| (Instant::now(), Duration::from_millis(now_ms.unsigned_abs())));
}

/// Waits for the next tick, which is at most `period` away. It does not suit a backoff, because it can end at once.
pub fn tick(period: Duration) -> Sleep {
    sleep_until(next_tick(period))
}

/// Returns a timer that fires at once, and then at every tick that its owner does not miss.
pub fn ticks(period: Duration) -> Interval {
    let mut ticks = interval_at(last_tick(period), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

pub fn next_tick(period: Duration) -> Instant {
    last_tick(period) + period
}

pub fn last_tick(period: Duration) -> Instant {
    let now = Instant::now();
    ORIGIN.get().map_or(now, |(origin, since_epoch)| now - since_tick(*since_epoch + (now - *origin), period))
}

fn since_tick(since_epoch: Duration, period: Duration) -> Duration {
    Duration::from_nanos_u128(since_epoch.as_nanos().checked_rem(period.as_nanos()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tasks_that_start_apart_wake_up_together_and_never_late() {
        let ms = Duration::from_millis;
        let began = Instant::now();
        assert_eq!(next_tick(ms(500)), began + ms(500));

        align(1_100);
        tick(ms(250)).await;
        assert_eq!(began.elapsed(), ms(150));
        let mut timer = ticks(ms(500));
        timer.tick().await;
        assert_eq!(began.elapsed(), ms(150));
        timer.tick().await;
        assert_eq!(began.elapsed(), ms(400));
        assert_eq!([500, 1_000].map(|period| next_tick(ms(period))), [began + ms(900); 2]);
    }
}
