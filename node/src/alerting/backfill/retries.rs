//! Decides when a job that cannot continue is tried again, and when it is given up.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::meta::Backfill;
use tokio::time::Instant;

/// A job fails after this long without progress, because it holds up the later jobs of its tenant. A repair is not
/// repeated, so this is longer than most outages.
pub(super) const STALL_MAX: Duration = Duration::from_secs(24 * 3600);
/// After this long without progress, a repair skips the rules whose queries time out or find no memory.
const STUCK_AFTER: Duration = Duration::from_secs(10 * 60);
pub(super) const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The other jobs of the node wait too.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The pause is the time without progress divided by this number.
const PAUSE_DIVISOR: u32 = 10;

/// Since when each job of this node has failed at the same position, by tenant and ID.
#[derive(Debug, Default)]
pub(super) struct Stalls(HashMap<(String, String), (i64, Instant)>);

impl Stalls {
    /// Records a temporary failure at `next_ms`. Returns the pause before the next attempt, or `None` if there is none.
    pub(super) fn record(&mut self, tenant: &str, id: &str, next_ms: i64, now: Instant) -> Option<Duration> {
        let (at_ms, since) = self.0.entry((tenant.to_owned(), id.to_owned())).or_insert((next_ms, now));
        if *at_ms != next_ms {
            *at_ms = next_ms;
            *since = now;
        }

        let stalled = now - *since;
        (stalled < STALL_MAX).then(|| (stalled / PAUSE_DIVISOR).clamp(PAUSE_MIN, PAUSE_MAX))
    }

    /// Returns whether a job has failed at `next_ms` for so long that waiting is unlikely to help.
    pub(super) fn is_stuck(&self, tenant: &str, id: &str, next_ms: i64, now: Instant) -> bool {
        let stall = self.0.get(&(tenant.to_owned(), id.to_owned()));
        stall.is_some_and(|(at_ms, since)| *at_ms == next_ms && now - *since >= STUCK_AFTER)
    }

    /// Forgets all other jobs.
    pub(super) fn keep_only(&mut self, jobs: &[Arc<Backfill>]) {
        self.0.retain(|(tenant, id), _| jobs.iter().any(|job| job.tenant == *tenant && job.id == *id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_retried_ever_more_slowly_until_it_has_made_no_progress_for_a_day() {
        let start = Instant::now();
        let mut stalls = Stalls::default();
        let mut fail = |id: &str, next_ms: i64, after: Duration| stalls.record("a", id, next_ms, start + after);

        assert_eq!(fail("1", 5, Duration::ZERO), Some(PAUSE_MIN));
        assert_eq!(fail("1", 5, STALL_MAX / 2), Some(PAUSE_MAX));
        assert_eq!(fail("1", 5, STALL_MAX), None);
        assert_eq!(fail("2", 5, STALL_MAX), Some(PAUSE_MIN));
        assert_eq!(fail("2", 6, 2 * STALL_MAX), Some(PAUSE_MIN), "it has made progress");
    }

    #[test]
    fn a_job_is_stuck_once_it_has_failed_at_one_position_for_ten_minutes() {
        let start = Instant::now();
        let mut stalls = Stalls::default();
        stalls.record("a", "1", 5, start);

        let is_stuck = |next_ms: i64, after: Duration| stalls.is_stuck("a", "1", next_ms, start + after);
        assert_eq!(
            [is_stuck(5, STUCK_AFTER / 2), is_stuck(5, STUCK_AFTER), is_stuck(6, STUCK_AFTER)],
            [false, true, false]
        );
    }
}
