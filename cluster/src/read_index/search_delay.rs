//! Decides how long a read waits for its vote checks before it also searches for the leaders.
//!
//! A search gets around one stalled node. If all nodes are slow, because they are short of CPU, its calls only add to their
//! load. The delay therefore follows the time that the checks usually take.

use std::time::Duration;

/// A CPU quota pauses each of two nodes for up to 100 ms.
const DELAY_MIN: Duration = Duration::from_millis(200);
const DELAY_MAX: Duration = Duration::from_secs(1);
/// A check is overdue after this multiple of the average.
const OVERDUE_FACTOR: u32 = 4;
/// The average follows about this many checks.
const AVERAGED_CHECKS: u32 = 16;

#[derive(Debug, Default)]
pub(super) struct SearchDelay {
    average: Duration,
}

impl SearchDelay {
    /// Records the duration of a check that has succeeded.
    pub(super) fn record(&mut self, took: Duration) {
        self.average = (self.average * (AVERAGED_CHECKS - 1) + took) / AVERAGED_CHECKS;
    }

    pub(super) fn get(&self) -> Duration {
        (self.average * OVERDUE_FACTOR).clamp(DELAY_MIN, DELAY_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_rises_only_while_many_checks_are_slow() {
        let mut delay = SearchDelay::default();
        let mut after = |checks, ms| {
            (0..checks).for_each(|_| delay.record(Duration::from_millis(ms)));
            delay.get().as_millis()
        };
        assert_eq!(after(1, 500), 200);
        assert!((590..=600).contains(&after(100, 150)));
        assert_eq!(after(100, 1_900), 1_000);
        assert_eq!(after(100, 1), 200);
    }
}
