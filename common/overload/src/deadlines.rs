//! Tracks how much of their time the scrapes and rule evaluations of a node use up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Work counts as having at least this long, because brief delays say nothing about the load.
const ALLOWED_MIN: Duration = Duration::from_secs(4);

/// The urgent work of a node. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Deadlines(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    last_id: u64,
    /// The start of each work in progress, and the time that it is allowed.
    running: BTreeMap<u64, (Instant, Duration)>,
    /// The highest lateness that has been recorded since it was last taken.
    recorded: f64,
    grace: Duration,
}

/// Counts as work in progress until it is dropped.
#[derive(Debug)]
pub struct UrgentWork {
    all: Deadlines,
    id: u64,
}

impl Deadlines {
    pub fn begin(&self, allowed: Duration) -> UrgentWork {
        self.begin_late(Duration::ZERO, allowed)
    }

    /// Begins work that has already used up some of its time by waiting.
    pub fn begin_late(&self, delay: Duration, allowed: Duration) -> UrgentWork {
        let now = Instant::now();
        let mut state = self.0.lock();
        state.last_id += 1;
        let id = state.last_id;
        state.running.insert(id, (now.checked_sub(delay).unwrap_or(now), allowed));
        UrgentWork { all: self.clone(), id }
    }

    /// Records the time that some work has used. Work that depends on somebody else passes only this node's part.
    pub fn record(&self, used: Duration, allowed: Duration) {
        let mut state = self.0.lock();
        state.recorded = state.recorded.max(lateness(used, allowed));
    }

    /// Returns the largest part of its time that any work has used up since the last call. Work is overdue above 1.
    pub fn take_lateness(&self) -> f64 {
        let mut state = self.0.lock();
        let recorded = std::mem::take(&mut state.recorded);
        state.running.values().map(|(began, allowed)| lateness(began.elapsed(), *allowed)).fold(recorded, f64::max)
    }

    /// Returns the time that urgent work adds to its timeouts, because the node is short of CPU.
    pub fn grace(&self) -> Duration {
        self.0.lock().grace
    }

    pub fn set_grace(&self, grace: Duration) {
        self.0.lock().grace = grace;
    }
}

pub(crate) fn lateness(used: Duration, allowed: Duration) -> f64 {
    used.div_duration_f64(allowed.max(ALLOWED_MIN))
}

impl Drop for UrgentWork {
    fn drop(&mut self) {
        let ended = self.all.0.lock().running.remove(&self.id);
        if let Some((began, allowed)) = ended {
            self.all.record(began.elapsed(), allowed);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_is_late_while_it_runs_and_once_more_after_its_end() {
        let deadlines = Deadlines::default();
        let _slow = deadlines.begin(Duration::from_secs(8));
        let frequent = deadlines.begin(Duration::from_millis(100));
        advance(Duration::from_secs(2)).await;
        assert_eq!(deadlines.take_lateness(), 0.5);

        drop(frequent);
        assert_eq!([deadlines.take_lateness(), deadlines.take_lateness()], [0.5, 0.25]);

        let _delayed = deadlines.begin_late(Duration::from_secs(6), Duration::from_secs(8));
        assert_eq!(deadlines.take_lateness(), 0.75);
    }
}
