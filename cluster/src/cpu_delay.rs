//! Measures how long the tasks of this node wait for a CPU, and derives the grace that it adds to the timeouts by which it
//! judges other nodes and replicas. These are pure decisions; the caller supplies the samples.
//!
//! To a node that is short of CPU, everything looks slow. Elections and retries would then only add to the shortage.

use std::collections::VecDeque;
use std::time::Duration;

/// The interval of the timer. It is no multiple of the 100 ms after which a CPU quota is renewed.
pub const TIMER_INTERVAL: Duration = crate::links::SAMPLE_INTERVAL;
/// The number of samples that count. They cover at least 30 s, because scrapes and rules come in bursts that far apart.
const WINDOW: usize = 120;
/// This many of the longest delays are ignored, because a paused process or virtual machine is not short of CPU.
const OUTLIERS: usize = 3;
/// A timer can be this late on a node with CPU to spare.
const NORMAL_DELAY: Duration = Duration::from_millis(10);
/// A call passes through about this many tasks on each node, and each of them waits for a CPU.
const TASKS_PER_CALL: u32 = 4;
/// The failover of a dead node takes at most this much longer.
const GRACE_MAX: Duration = Duration::from_secs(4);

/// The recent delays of a periodic timer.
#[derive(Debug, Default)]
pub struct CpuDelay {
    samples: VecDeque<Duration>,
}

impl CpuDelay {
    /// Records how late the timer was.
    pub fn record(&mut self, delay: Duration) {
        self.samples.truncate(WINDOW - 1);
        self.samples.push_front(delay);
    }

    /// Returns the longest delay that keeps recurring.
    pub fn recurring(&self) -> Duration {
        let mut samples = Vec::from_iter(self.samples.iter().copied());
        samples.sort_unstable();
        samples.into_iter().nth_back(OUTLIERS).unwrap_or_default()
    }
}

/// Returns the time that a node with this recurring delay adds to its timeouts.
pub fn grace(delay: Duration) -> Duration {
    (delay.saturating_sub(NORMAL_DELAY) * TASKS_PER_CALL).min(GRACE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_and_recurring_delays_earn_a_grace_which_is_bounded() {
        let mut delays = CpuDelay::default();
        let mut grace_ms_after = |count, delay_ms| {
            (0..count).for_each(|_| delays.record(Duration::from_millis(delay_ms)));
            grace(delays.recurring()).as_millis()
        };
        assert_eq!(grace_ms_after(200, 10), 0);
        assert_eq!(grace_ms_after(3, 60_000), 0);
        assert_eq!(grace_ms_after(1, 260), 1_000);
        assert_eq!(grace_ms_after(1, 60_000), 4_000);
        assert_eq!(grace_ms_after(115, 0), 4_000);
        assert_eq!(grace_ms_after(2, 0), 0);
    }
}
