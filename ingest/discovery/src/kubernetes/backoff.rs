//! Backoff delays for retries and for batching reports.

use std::time::Duration;

use pharos_model::backoff::Backoff;

/// The limits of the backoff delays.
#[derive(Clone, Copy, Debug)]
pub(super) struct BackoffOptions {
    /// The delay after the first failure. It doubles with each further failure.
    pub(super) retry_min: Duration,
    pub(super) retry_max: Duration,
    /// A watch that lasts this long counts as healthy and resets the failure count.
    pub(super) recovered: Duration,
    /// The interval at which changes are batched into reports: `join_min` when they are rare, growing to `join_max`
    /// under constant churn.
    pub(super) join_min: Duration,
    pub(super) join_max: Duration,
}

impl Default for BackoffOptions {
    fn default() -> Self {
        Self {
            retry_min: Duration::from_millis(800),
            retry_max: Duration::from_secs(30),
            recovered: Duration::from_secs(120),
            join_min: Duration::from_millis(100),
            join_max: Duration::from_secs(5),
        }
    }
}

impl BackoffOptions {
    /// Returns the delay after `failures` consecutive failures. Jitter of up to 100% is added, so that nodes that lost
    /// the same server do not all reconnect at once. `random` can be any number.
    pub(super) fn retry(&self, failures: u32, random: u64) -> Duration {
        let random = (random % 1024) as f64 / 1024.0;
        Backoff::doubling(self.retry_min, self.retry_max).jittered(failures, 1.0..=2.0, random)
    }

    /// Returns the next batching interval, given the previous one in `last`.
    pub(super) fn join(&self, last: Duration, is_busy: bool) -> Duration {
        if is_busy { (last * 2).clamp(self.join_min, self.join_max) } else { self.join_min }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_within_bounds() {
        let pace = BackoffOptions::default();
        let waits: Vec<u128> = [1, 2, 3, 6, 7, 99].map(|failures| pace.retry(failures, 0).as_millis()).into();
        assert_eq!(waits, [800, 1600, 3200, 25_600, 30_000, 30_000]);
        assert_eq!(pace.retry(1, 512).as_millis(), 1200);
        let second = Duration::from_secs(1);
        assert_eq!((pace.join(second, true), pace.join(second * 4, true)), (second * 2, second * 5));
        assert_eq!(pace.join(second, false), Duration::from_millis(100));
    }
}
