//! Lets an overloaded worker refuse the queries of other nodes, which then go to other replicas.
//!
//! Only the first fragment of a query can be refused, and none waits. Queries could otherwise hold the permit of one
//! worker while they wait for another's. The number of running fragments refuses nothing either, because the retry of a
//! query can arrive before its first attempt has ended.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_overload::{Permits, Throttle};
use tokio::time::Instant;

use crate::exec::ReadId;

/// The number of admitted reads that are remembered.
const READS_MAX: usize = 256;

#[derive(Clone, Debug)]
pub(super) struct WorkerThrottle(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    throttle: Throttle,
    /// The newest first.
    admitted: VecDeque<ReadId>,
}

/// Counts a fragment as running until it is dropped.
#[derive(Debug)]
pub(super) struct RunningFragment(WorkerThrottle);

impl WorkerThrottle {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(State { throttle: Throttle::new(Instant::now()), admitted: VecDeque::new() })))
    }

    pub(super) fn adjust(&self, permits: Permits) -> u64 {
        self.0.lock().throttle.adjust(permits, Instant::now())
    }

    pub(super) fn take_busy(&self) -> Duration {
        self.0.lock().throttle.take_busy(Instant::now())
    }

    pub(super) fn admit(&self, read: ReadId) -> Option<RunningFragment> {
        let now = Instant::now();
        let mut state = self.0.lock();
        if !state.admitted.contains(&read) {
            if !state.throttle.is_rested(now) {
                state.throttle.count_shed();
                return None;
            }
            state.admitted.truncate(READS_MAX - 1);
            state.admitted.push_front(read);
        }

        state.throttle.start(now);
        Some(RunningFragment(self.clone()))
    }
}

impl Drop for RunningFragment {
    fn drop(&mut self) {
        let Self(WorkerThrottle(state)) = self;
        state.lock().throttle.finish(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_resting_worker_refuses_new_queries_but_finishes_those_that_it_has_admitted() {
        let worker = WorkerThrottle::new();
        let [first, second] = [ReadId::unique(), ReadId::unique()];
        worker.adjust(Some(0.25));
        let running = worker.admit(first).unwrap();
        advance(Duration::from_secs(1)).await;
        assert!(worker.admit(second).is_none() && worker.admit(first).is_some());

        drop(running);
        advance(Duration::from_secs(3)).await;
        assert!(worker.admit(second).is_some());
        assert_eq!(worker.adjust(None), 1);
    }
}
