//! Exponential backoff for failed background operations, such as deleting an object or listing a directory.
//!
//! No request waits for these operations. Each is logged on its first failure and on recovery, and is counted in a
//! gauge in between.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TimestampMs;
use pharos_model::backoff::Backoff;
use prometheus::IntGauge;

const BACKOFF: Backoff = Backoff::doubling(Duration::from_secs(60), Duration::from_secs(3600));

/// The backoff state of one failing operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Failures {
    count: u32,
    last_ms: TimestampMs,
}

impl Failures {
    fn record_failure(&mut self, now_ms: TimestampMs) {
        self.count = self.count.saturating_add(1);
        self.last_ms = now_ms;
    }

    /// Returns whether the backoff has elapsed. A clock that was set back also ends it, so that it cannot last longer
    /// than intended.
    fn is_due(&self, now_ms: TimestampMs) -> bool {
        let elapsed = Duration::from_millis(now_ms.abs_diff(self.last_ms));
        self.count == 0 || now_ms < self.last_ms || elapsed >= BACKOFF.delay(self.count)
    }
}

/// The operations that have failed and not succeeded since.
#[derive(Debug)]
pub(crate) struct Retries<K> {
    failing: Mutex<HashMap<K, Failures>>,
    /// The number of failing operations, summed over all trackers that share this gauge.
    count: IntGauge,
}

impl<K: Eq + Hash> Retries<K> {
    pub(crate) fn new(count: IntGauge) -> Self {
        Self { failing: Mutex::default(), count }
    }

    pub(crate) fn is_due(&self, key: &K, now_ms: TimestampMs) -> bool {
        self.failing.lock().get(key).is_none_or(|failures| failures.is_due(now_ms))
    }

    /// Records a failure. Returns whether it is the first, which the caller logs.
    pub(crate) fn record_failure(&self, key: K, now_ms: TimestampMs) -> bool {
        let mut failing = self.failing.lock();
        let failures = failing.entry(key).or_default();
        failures.record_failure(now_ms);
        let is_first = failures.count == 1;
        if is_first {
            self.count.inc();
        }
        is_first
    }

    /// Records a success. Returns whether the operation had been failing.
    pub(crate) fn record_success(&self, key: &K) -> bool {
        let had_failed = self.failing.lock().remove(key).is_some();
        if had_failed {
            self.count.dec();
        }
        had_failed
    }
}

impl<K> Retries<K> {
    /// Drops all entries, because another node has become responsible for them.
    pub(crate) fn clear(&self) {
        let mut failing = self.failing.lock();
        self.count.sub(failing.len() as i64);
        failing.clear();
    }
}

impl<K> Drop for Retries<K> {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_an_hour() {
        let mut failures = Failures::default();
        assert!(failures.is_due(0));
        let mut pauses = Vec::new();
        for _ in 0..8 {
            failures.record_failure(0);
            pauses
                .push((0..).map(|minutes| minutes * 60_000).find(|now_ms| failures.is_due(*now_ms)).unwrap() / 60_000);
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert!(failures.is_due(-1), "the clock was set back");
    }

    #[test]
    fn a_failure_is_logged_once_and_counted_until_it_succeeds() {
        let count = IntGauge::new("count", "-").unwrap();
        let retries = Retries::new(count.clone());
        assert_eq!(
            [retries.record_failure("a", 0), retries.record_failure("a", 1), retries.record_failure("b", 1)],
            [true, false, true]
        );
        assert_eq!(count.get(), 2);
        assert!(!retries.is_due(&"a", 2) && retries.is_due(&"c", 2));
        assert_eq!([retries.record_success(&"a"), retries.record_success(&"a")], [true, false]);
        retries.clear();
        assert_eq!((count.get(), retries.is_due(&"b", 2)), (0, true));
        retries.record_failure("c", 3);
        drop(retries);
        assert_eq!(count.get(), 0);
    }
}
