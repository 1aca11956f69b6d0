//! Checks that a temporarily wrong clock, on one node or on all, neither seals or deletes data early nor causes current
//! samples to be rejected permanently.

use std::time::Duration;

use pharos_model::Clock;
use pharos_model::clock::Certainty;

use crate::agreed_clock::SETTLED_AHEAD_MAX_MS;

/// Samples that are this far ahead of a node's clock are rejected, permanently if the clock is certain.
const SAMPLE_AHEAD_MAX_MS: i64 = 600_000;
/// Maximum latency of other nodes' responses.
const LATENCY_MAX_MS: i64 = 1_000;

/// Checks one node's clock against the true time `now`.
pub(in super::super) fn check(node: usize, clock: &dyn Clock, now: Duration) -> Option<String> {
    let now_ms = i64::try_from(now.as_millis()).expect("a run is short");
    let ahead_ms = clock.settled_ms().saturating_sub(now_ms);
    if ahead_ms > SETTLED_AHEAD_MAX_MS + LATENCY_MAX_MS {
        return Some(format!("node {node} would delete data {ahead_ms} ms too early"));
    }
    let behind_ms = now_ms.saturating_sub(clock.now_ms());
    let is_certain = clock.certainty() == Certainty::Agreed;
    (behind_ms > SAMPLE_AHEAD_MAX_MS + LATENCY_MAX_MS && is_certain)
        .then(|| format!("node {node} would refuse samples of now for good: its clock is {behind_ms} ms behind"))
}

#[cfg(test)]
mod tests {
    use pharos_model::TimestampMs;

    use super::*;

    #[derive(Debug)]
    struct Fixed(TimestampMs, Certainty, TimestampMs);

    impl Clock for Fixed {
        fn now_ms(&self) -> TimestampMs {
            self.0
        }

        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn certainty(&self) -> Certainty {
            self.1
        }

        fn settled_ms(&self) -> TimestampMs {
            self.2
        }
    }

    #[test]
    fn clock_errors_that_would_lose_data_are_reported() {
        const HOUR: i64 = 3_600_000;
        let check = |clock| check(7, &clock, Duration::from_secs(36_000)).unwrap_or_default();
        assert_eq!(check(Fixed(10 * HOUR, Certainty::Agreed, 10 * HOUR)), "");
        assert_eq!(check(Fixed(9 * HOUR, Certainty::Disputed, 9 * HOUR)), "");
        assert!(check(Fixed(9 * HOUR, Certainty::Agreed, 9 * HOUR)).contains("refuse samples of now"));
        assert!(check(Fixed(11 * HOUR, Certainty::Agreed, 11 * HOUR)).contains("delete data 3600000 ms too early"));
    }
}
