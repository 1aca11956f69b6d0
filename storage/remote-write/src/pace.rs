//! Adapts the sending rate to the measurements of the previous cycle (one pass over all partitions). It chooses the
//! length of the time range to send, how far that range trails the clock, and the number of shards.

use std::time::Duration;

use pharos_config::remote::QueueConfig;

/// The bounds of `step_ms`, the longest time range of samples that is sent at once while there is a backlog.
const STEP_MIN_MS: i64 = 15_000;
const STEP_MAX_MS: i64 = 2 * 60 * 60 * 1000;
/// The bounds of `lag_ms`, the minimum age at which a sample is sent. The delay lets samples in flight be stored before
/// their time range is read.
const LAG_MIN_MS: i64 = 1_000;
const LAG_MAX_MS: i64 = 60_000;
/// The delay before sending (`lag_ms`) grows if more than one in this many series had samples that arrived after their
/// time range was read.
const LATE_SHARE: usize = 20;
/// The number of shards is reduced only if the desired number is lower by at least this fraction.
const TOLERANCE: f64 = 0.3;

/// The measurements of one cycle, which is one sending pass over all partitions that this node leads.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Cycle {
    pub took: Duration,
    /// The total duration of the successful requests across all shards.
    pub busy: Duration,
    pub series: usize,
    /// The number of series with samples that arrived after their time range was read.
    pub late_series: usize,
    /// Whether a backlog remains.
    pub is_behind: bool,
    pub has_failed: bool,
}

/// The settings for the next sending pass: the longest time range to send, how far it trails the clock, and the number
/// of shards.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct CycleSettings {
    pub step_ms: i64,
    pub lag_ms: i64,
    pub shards: usize,
    /// The desired number of shards, before the configured limits are applied.
    pub shards_desired: f64,
}

impl CycleSettings {
    pub(crate) fn new(queue: &QueueConfig) -> Self {
        let shards = shards_in_bounds(queue, 1.0);
        Self { step_ms: 4 * STEP_MIN_MS, lag_ms: LAG_MIN_MS, shards, shards_desired: shards as f64 }
    }

    pub(crate) fn after(self, cycle: Cycle, queue: &QueueConfig) -> Self {
        let deadline = queue.batch_send_deadline.as_std().max(Duration::from_secs(1));
        let step_ms = match cycle.took {
            // Lengthen the time range only if there is a backlog. A pass that was fast because it had little to send
            // does not show that a longer range would be fast too.
            took if took < deadline / 2 && cycle.is_behind => self.step_ms * 2,
            took if took > deadline * 2 => self.step_ms / 2,
            _ => self.step_ms,
        };

        let lag_ms = match cycle.late_series * LATE_SHARE > cycle.series {
            true => self.lag_ms * 2,
            false => self.lag_ms * 9 / 10,
        };

        let paced = Self {
            step_ms: step_ms.clamp(STEP_MIN_MS, STEP_MAX_MS),
            lag_ms: lag_ms.clamp(LAG_MIN_MS, LAG_MAX_MS),
            ..self
        };

        // Do not reshard after failures, because more shards would only wait for the same destination.
        if cycle.has_failed || cycle.took.is_zero() { paced } else { paced.with_shards(cycle, deadline, queue) }
    }

    fn with_shards(self, cycle: Cycle, deadline: Duration, queue: &QueueConfig) -> Self {
        let busy = cycle.busy.as_secs_f64();
        let shards_desired = match cycle.is_behind {
            // Use twice the average number of busy shards. If reading is the bottleneck, few shards are busy.
            true => 2.0 * busy / cycle.took.as_secs_f64(),
            false => busy / deadline.as_secs_f64(),
        };
        let shards = shards_in_bounds(queue, shards_desired);
        let is_within = (shards as f64) < self.shards as f64 && shards_desired > self.shards as f64 * (1.0 - TOLERANCE);
        Self { shards: if is_within { self.shards } else { shards }, shards_desired, ..self }
    }
}

fn shards_in_bounds(queue: &QueueConfig, desired: f64) -> usize {
    let [min, max] = [queue.min_shards, queue.max_shards].map(|shards| shards.max(1) as usize);
    (desired.ceil() as usize).clamp(min, max.max(min))
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUIET: Cycle = Cycle {
        took: Duration::from_secs(1),
        busy: Duration::from_secs(1),
        series: 100,
        late_series: 0,
        is_behind: false,
        has_failed: false,
    };

    fn after(pace: CycleSettings, cycle: Cycle) -> CycleSettings {
        pace.after(cycle, &QueueConfig::default())
    }

    #[test]
    fn steps_grow_while_there_is_more_to_send_than_time_is_spent() {
        let start = CycleSettings::new(&QueueConfig::default());
        for (secs, is_behind, expected) in
            [(1, true, 120_000), (1, false, 60_000), (5, true, 60_000), (11, true, 30_000), (11, false, 30_000)]
        {
            let cycle = Cycle { took: Duration::from_secs(secs), is_behind, ..QUIET };
            assert_eq!(after(start, cycle).step_ms, expected, "{cycle:?}");
        }
        let mut pace = start;
        (0..99).for_each(|_| pace = after(pace, Cycle { is_behind: true, ..QUIET }));
        assert_eq!(pace.step_ms, STEP_MAX_MS);
    }

    #[test]
    fn rounds_wait_longer_where_many_samples_come_late() {
        let start = CycleSettings::new(&QueueConfig::default());
        assert_eq!(after(start, Cycle { late_series: 5, ..QUIET }).lag_ms, 1000);
        let mut pace = start;
        (0..3).for_each(|_| pace = after(pace, Cycle { late_series: 6, ..QUIET }));
        assert_eq!(pace.lag_ms, 8000);
        (0..9).for_each(|_| pace = after(pace, Cycle { late_series: 100, ..QUIET }));
        assert_eq!(pace.lag_ms, LAG_MAX_MS);
        (0..99).for_each(|_| pace = after(pace, QUIET));
        assert_eq!(pace.lag_ms, LAG_MIN_MS);
    }

    #[test]
    fn there_are_as_many_shards_as_have_work() {
        let start = CycleSettings { shards: 10, ..CycleSettings::new(&QueueConfig::default()) };
        for (busy_secs, is_behind, has_failed, expected) in [
            (1, false, false, 1),
            (36, false, false, 10),
            (60, false, false, 12),
            (9, true, false, 18),
            (99, true, false, 50),
            (99, true, true, 10),
        ] {
            let cycle = Cycle { busy: Duration::from_secs(busy_secs), is_behind, has_failed, ..QUIET };
            assert_eq!(after(start, cycle).shards, expected, "{cycle:?}");
        }
    }
}
