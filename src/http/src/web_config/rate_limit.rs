//! A token bucket that gains one token per interval, up to the burst size. The caller passes in the time.

use std::time::Duration;

/// The `rate_limit` section. The interval is greater than zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RateLimit {
    pub(super) interval: Duration,
    pub(super) burst: u32,
}

/// The state of a token bucket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bucket {
    limit: RateLimit,
    tokens: f64,
    /// The monotonic time at which `tokens` was last updated.
    at: Duration,
}

impl Bucket {
    pub(super) fn full(limit: RateLimit, now: Duration) -> Self {
        Self { limit, tokens: f64::from(limit.burst), at: now }
    }

    /// Takes a token, and returns whether one was available.
    pub(super) fn take(&mut self, now: Duration) -> bool {
        let earned = now.saturating_sub(self.at).as_secs_f64() / self.limit.interval.as_secs_f64();
        self.tokens = (self.tokens + earned).min(f64::from(self.limit.burst));
        self.at = self.at.max(now);
        let taken = self.tokens >= 1.0;
        if taken {
            self.tokens -= 1.0;
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_served_and_then_one_request_each_interval() {
        let second = Duration::from_secs(1);
        let mut bucket = Bucket::full(RateLimit { interval: second, burst: 2 }, second);
        let served: Vec<bool> = [1, 1, 1, 2, 2, 9, 9, 9].map(|at| bucket.take(at * second)).to_vec();
        assert_eq!(served, [true, true, false, true, false, true, true, false]);
    }

    #[test]
    fn a_burst_of_zero_serves_nothing() {
        let second = Duration::from_secs(1);
        let mut bucket = Bucket::full(RateLimit { interval: second, burst: 0 }, second);
        assert!(!bucket.take(second) && !bucket.take(100 * second));
    }
}
