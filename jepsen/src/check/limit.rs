//! Time limits for the checkers, each with a promised and an enforced value.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// For half of all leader failures, all series must accept writes again within this time (M3).
pub const RESUMPTION_MEDIAN_MAX: Duration = Duration::from_secs(5);
/// While a quorum of nodes is alive, a writer is served again within this time. It covers an election and the client's
/// own timeout.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// The longest allowed recovery from one node failure.
const RESUMPTION_MAX: Duration = Duration::from_secs(15);
/// While a healthy quorum exists, writes succeed within this time, however long another node stays sick (R3).
const SICK_NODE_GAP_MAX: Duration = Duration::from_secs(15);
/// What lenient bounds add to the limits that apply during a lasting fault.
const LASTING_FAULT_SLACK: Duration = Duration::from_secs(12);
/// The time beyond the shipping interval in which an acknowledged sample must reach the object store (D2). It covers the
/// shipper's tick and one upload.
const SHIPPING_DELAY_MAX: Duration = Duration::from_secs(3);
/// The allowed scrape gap in addition to one missed scrape (W5).
const FAILOVER_MAX: Duration = Duration::from_secs(10);
/// By how much a lost quorum may delay the notification of a new fault (A5).
const EMERGENCY_DELAY_MAX: Duration = Duration::from_secs(40);

/// How strictly time limits are enforced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum TimeBounds {
    /// Enforce the promised limits. For an otherwise idle machine.
    #[default]
    Strict,
    /// Fail only on delays that other load on the machine cannot explain. Durations that exceed a promise are still
    /// reported.
    Lenient,
}

/// The promised and the enforced limit of one duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    pub promised: Duration,
    /// The enforced limit, beyond which the promise is certainly broken.
    pub judged: Duration,
}

impl TimeBounds {
    pub fn silence(self) -> Limit {
        self.limit(SILENCE_MAX, Duration::from_secs(60))
    }

    pub fn resumption(self) -> Limit {
        self.limit(RESUMPTION_MAX, Duration::from_secs(30))
    }

    pub fn failover(self) -> Limit {
        self.limit(FAILOVER_MAX, Duration::from_secs(60))
    }

    pub fn writes_with_an_unhealthy_node(self) -> Limit {
        self.limit(SICK_NODE_GAP_MAX, SICK_NODE_GAP_MAX + LASTING_FAULT_SLACK)
    }

    pub fn emergency_delay(self) -> Limit {
        self.limit(EMERGENCY_DELAY_MAX, Duration::from_secs(90))
    }

    pub fn unshipped(self) -> Limit {
        self.limit(SHIPPING_DELAY_MAX, Duration::from_secs(8))
    }

    /// Returns the limit for the time until the status reports a fault.
    pub fn status(self, promised: Duration) -> Limit {
        self.limit(promised, promised + LASTING_FAULT_SLACK)
    }

    fn limit(self, promised: Duration, lenient: Duration) -> Limit {
        Limit { promised, judged: if self == Self::Strict { promised } else { lenient } }
    }
}

impl Limit {
    /// Returns this limit with both values extended by `more`.
    #[must_use]
    pub fn and(self, more: Duration) -> Self {
        Self { promised: self.promised + more, judged: self.judged + more }
    }

    pub fn is_beyond_promise(self, ns: u64) -> bool {
        u128::from(ns) > self.promised.as_nanos()
    }

    pub fn is_broken(self, ns: u64) -> bool {
        u128::from(ns) > self.judged.as_nanos()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceeding_the_promise_is_a_violation_under_strict_bounds() {
        let beyond = |bounds: TimeBounds, seconds: u64| {
            let ns = seconds * 1_000_000_000;
            let limit = bounds.silence().and(Duration::from_secs(1));
            (limit.is_beyond_promise(ns), limit.is_broken(ns))
        };
        assert_eq!(beyond(TimeBounds::Strict, 21), (false, false));
        assert_eq!(beyond(TimeBounds::Strict, 22), (true, true));
        assert_eq!(beyond(TimeBounds::Lenient, 22), (true, false));
        assert_eq!(beyond(TimeBounds::Lenient, 62), (true, true));
    }
}
