//! Decides whether a failed request to a remote store is still worth retrying.
//!
//! Retries bridge short interruptions, such as throttling or a restart of the service. Their time is counted from the
//! start of the outage, so that in a long outage requests fail at once instead of piling up.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The retry time for health checks, during shutdown, and for a store that has not worked since the process started.
/// Such a store may be misconfigured, and the start of the process waits for it.
pub(super) const BRIEF_RETRY_MAX: Duration = Duration::from_secs(3);

/// The recent outcomes of the requests to one store.
#[derive(Debug, Default)]
pub(super) struct Availability(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    has_worked: bool,
    /// The time of the first failure after the last success.
    failing_since: Option<Instant>,
    shutdown_at: Option<Instant>,
}

impl Availability {
    pub(super) fn record_success(&self) {
        let mut state = self.0.lock();
        (state.has_worked, state.failing_since) = (true, None);
    }

    /// Records a transient failure, and returns whether a request that waits up to `retry_max` should be retried.
    pub(super) fn record_failure(&self, now: Instant, retry_max: Duration) -> bool {
        let mut state = self.0.lock();
        let outage = now - *state.failing_since.get_or_insert(now);
        let retry_max = if state.has_worked { retry_max } else { BRIEF_RETRY_MAX };
        outage < retry_max && state.shutdown_at.is_none_or(|at| now - at < BRIEF_RETRY_MAX)
    }

    pub(super) fn begin_shutdown(&self, now: Instant) {
        self.0.lock().shutdown_at.get_or_insert(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_bounded_by_the_length_of_the_outage() {
        let store = Availability::default();
        let start = Instant::now();
        let retries = |seconds| store.record_failure(start + Duration::from_secs(seconds), Duration::from_secs(30));
        assert_eq!([0, 2, 3].map(retries), [true, true, false], "the store has never worked");
        store.record_success();
        assert_eq!([10, 39, 40, 500].map(retries), [true, true, false, false]);
        store.record_success();
        store.begin_shutdown(start + Duration::from_secs(600));
        assert_eq!([600, 602, 603].map(retries), [true, true, false]);
    }
}
