//! Tracks the partitions to which this node's appends are failing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_append::AppendError;

/// A failure is forgotten if no append to its partition follows within this time. It spans the usual scrape intervals.
const REMEMBERED_FOR: Duration = Duration::from_secs(150);

#[derive(Debug, Default)]
pub struct AppendHealth {
    /// Whether `failing` has entries, so that successful appends take no lock.
    has_failures: AtomicBool,
    /// The partitions that have had no successful append since a failure.
    failing: Mutex<BTreeMap<usize, Failures>>,
}

#[derive(Debug)]
struct Failures {
    first_at: Duration,
    last_at: Duration,
    error: String,
}

/// A series of failed appends to one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendFailure {
    /// The time from the first failure to the last.
    pub lasted: Duration,
    /// The first error.
    pub error: String,
}

impl AppendHealth {
    pub fn succeeded(&self, partition: usize) {
        if self.has_failures.load(Ordering::Relaxed) {
            let mut failing = self.failing.lock();
            failing.remove(&partition);
            self.has_failures.store(!failing.is_empty(), Ordering::Relaxed);
        }
    }

    /// Forgets all failures, because their cause is known and reported otherwise.
    pub fn forget(&self) {
        self.forget_since(Duration::ZERO);
    }

    /// Forgets the series of failures that began at the monotonic time `since` or later.
    pub fn forget_since(&self, since: Duration) {
        let mut failing = self.failing.lock();
        failing.retain(|_, failures| failures.first_at < since);
        self.has_failures.store(!failing.is_empty(), Ordering::Relaxed);
    }

    /// Records a failure at the monotonic time `now`, unless it is the fault of the request.
    pub fn failed(&self, partition: usize, error: &AppendError, now: Duration) {
        if matches!(error, AppendError::TooLarge { .. }) {
            return;
        }
        let mut failing = self.failing.lock();
        let first = || Failures { first_at: now, last_at: now, error: error.to_string() };
        failing.entry(partition).or_insert_with(first).last_at = now;
        self.has_failures.store(true, Ordering::Relaxed);
    }

    /// Returns the failure that has lasted longest, if any partition is failing.
    pub fn longest_failure(&self, now: Duration) -> Option<AppendFailure> {
        let mut failing = self.failing.lock();
        failing.retain(|_, failures| now < failures.last_at + REMEMBERED_FOR);
        self.has_failures.store(!failing.is_empty(), Ordering::Relaxed);
        let lasted = |failures: &&Failures| failures.last_at.saturating_sub(failures.first_at);
        failing.values().max_by_key(lasted).map(|it| AppendFailure { lasted: lasted(&it), error: it.error.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_failing_until_an_append_to_it_succeeds_or_the_failure_is_old() {
        let health = AppendHealth::default();
        let seconds = Duration::from_secs;
        let lasted = |now| health.longest_failure(seconds(now)).map(|failure| failure.lasted.as_secs());
        let error = AppendError::Timeout(seconds(1));
        health.failed(0, &AppendError::TooLarge { reason: String::new() }, seconds(0));
        assert_eq!(lasted(0), None);
        for (partition, at) in [(1, 0), (1, 70), (2, 70)] {
            health.failed(partition, &error, seconds(at));
        }
        health.succeeded(3);
        assert_eq!(lasted(80), Some(70));
        health.succeeded(1);
        assert_eq!((lasted(80), lasted(220)), (Some(0), None));
    }

    #[test]
    fn a_failure_that_is_older_than_its_supposed_cause_is_kept() {
        let health = AppendHealth::default();
        let seconds = Duration::from_secs;
        for (partition, at) in [(1, 10), (2, 20), (1, 25), (2, 40)] {
            health.failed(partition, &AppendError::Timeout(seconds(1)), seconds(at));
        }
        health.forget_since(seconds(20));
        assert_eq!(health.longest_failure(seconds(40)).map(|failure| failure.lasted), Some(seconds(15)));
        health.forget();
        assert_eq!(health.longest_failure(seconds(40)), None);
    }
}
