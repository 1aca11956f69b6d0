//! The backoff between notification attempts.

use std::time::Duration;

use pharos_model::backoff::Backoff;

const BACKOFF: Backoff = Backoff { first: Duration::from_millis(500), max: Duration::from_secs(60), factor: 1.5 };

/// Returns the delay after attempt number `attempt`, counted from 1, has failed. `jitter` is from 0 to 1. A receiver's
/// `Retry-After` can only lengthen the delay, and not beyond `rest`, the time until the next flush.
pub fn wait(attempt: u32, retry_after: Option<Duration>, rest: Duration, jitter: f64) -> Duration {
    BACKOFF.jittered(attempt, 0.5..=1.5, jitter).max(retry_after.unwrap_or_default().min(rest))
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
    fn retry_after_lengthens_the_delay_up_to_the_next_flush_and_never_shortens_it() {
        let requested = |seconds| wait(9, Some(Duration::from_secs(seconds)), Duration::from_secs(100), 0.9).as_secs();
        assert_eq!([0, 30, 1000].map(requested), [17, 30, 100]);
    }
}
