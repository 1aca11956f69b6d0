//! Exponential backoff between retries.
//!
//! The calculation is pure. Callers count the failures and supply the random number for jitter, so that a simulation
//! can replay both.

use std::ops::RangeInclusive;
use std::time::Duration;

/// A delay that starts at `first` and grows by `factor` with each consecutive failure, up to `max`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Backoff {
    pub first: Duration,
    pub max: Duration,
    pub factor: f64,
}

impl Backoff {
    pub const fn doubling(first: Duration, max: Duration) -> Self {
        Self { first, max, factor: 2.0 }
    }

    /// Returns the delay after `failures` consecutive failures, counted from 1.
    pub fn delay(&self, failures: u32) -> Duration {
        // The exponent is capped so that the product stays finite.
        let nanos = self.first.as_nanos() as f64 * self.factor.powi(failures.saturating_sub(1).min(100) as i32);
        Duration::from_nanos(nanos as u64).min(self.max)
    }

    /// Returns [`Self::delay`] multiplied by a value within `spread`, which `random` (from 0 to 1) selects. Jitter
    /// keeps clients that failed together from retrying together.
    pub fn jittered(&self, failures: u32, spread: RangeInclusive<f64>, random: f64) -> Duration {
        let (low, high) = spread.into_inner();
        self.delay(failures).mul_f64(low + (high - low) * random.clamp(0.0, 1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::doubling(Duration::from_millis(50), Duration::from_secs(1));

    #[test]
    fn the_delay_doubles_up_to_the_maximum() {
        let delays = [0, 1, 2, 3, 5, 6, u32::MAX].map(|failures| BACKOFF.delay(failures).as_millis());
        assert_eq!(delays, [50, 50, 100, 200, 800, 1000, 1000]);
    }

    #[test]
    fn jitter_stays_within_the_spread() {
        let delays = [-1.0, 0.0, 0.5, 1.0, 9.0].map(|random| BACKOFF.jittered(2, 0.5..=1.0, random).as_millis());
        assert_eq!(delays, [50, 50, 75, 100, 100]);
    }
}
