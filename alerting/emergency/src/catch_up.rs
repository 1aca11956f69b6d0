//! Makes up for the scrapes and evaluations that were due before a session started. Waiting for their next slots would
//! delay alerts by whole intervals, which are a minute by default.

use std::time::Duration;

use pharos_model::TimestampMs;
use pharos_rules::manager::EXTRA_EVALUATION_PAUSE_MS;

/// A session starts within this time after the loss of a quorum.
const MISSED_MAX: Duration = Duration::from_secs(20);
/// The missed scrapes are made this many times as fast as they were due. A burst could make them time out.
const SPEED: u32 = 3;
/// For this long, rules are evaluated between their slots. It covers those scrapes, and a chain of recording rules.
pub(crate) const DURATION_MS: i64 = 23_000;

/// Returns how soon to make the scrape that was due `overdue` ago, unless a leader has made it.
pub(crate) fn scrape_delay(overdue: Duration) -> Option<Duration> {
    Some(MISSED_MAX.checked_sub(overdue)? / SPEED)
}

/// Returns whether a series can have samples between its slots after `from`, which would falsify their count and their sum.
/// `interval_ms` is 0 if it is unknown.
pub(crate) fn adds_samples(interval_ms: i64, from: TimestampMs, catches_up_until: TimestampMs) -> bool {
    from < catches_up_until && !(1..=EXTRA_EVALUATION_PAUSE_MS).contains(&interval_ms)
}
