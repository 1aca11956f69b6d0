//! The backoff between notification attempts.

use std::time::Duration;

use pharos_model::backoff::Backoff;

const BACKOFF: Backoff = Backoff { first: Duration::from_millis(500), max: Duration::from_secs(60), factor: 1.5 };

/// Returns the wait after attempt number `attempt` (counted from 1) has failed. `jitter`, from 0 to 1, varies the wait
/// by up to 50% in either direction. A `Retry-After` from the receiver takes precedence, but is capped at `rest`, the
/// time until the next flush.
pub fn wait(attempt: u32, retry_after: Option<Duration>, rest: Duration, jitter: f64) -> Duration {
    if let Some(asked) = retry_after {
        return asked.min(rest);
    }
    BACKOFF.jittered(attempt, 0.5..=1.5, jitter)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(attempt: u32, jitter: f64) -> u128 {
        wait(attempt, None, Duration::ZERO, jitter).as_millis()
    }

    #[test]
    fn waits_grow_by_half_up_to_a_minute_and_vary_by_half() {
        assert_eq!([1, 2, 3, 12, 13, u32::MAX].map(|attempt| ms(attempt, 0.5)), [500, 750, 1125, 43248, 60000, 60000]);
        assert_eq!([0.0, 1.0].map(|jitter| ms(1, jitter)), [250, 750]);
    }

    #[test]
    fn what_the_receiver_asks_for_holds_until_the_next_flush() {
        let asked = |seconds| wait(9, Some(Duration::from_secs(seconds)), Duration::from_secs(100), 0.9).as_secs();
        assert_eq!([0, 30, 1000].map(asked), [0, 30, 100]);
    }
}
