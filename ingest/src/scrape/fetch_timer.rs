//! Times one fetch. A node that is short of CPU extends the timeout by its grace, and finds out meanwhile whether it is
//! the cause.
//!
//! Blaming the node for a target that is down would hide an outage. It therefore takes evidence from both ends: the body
//! kept arriving during the grace, and the thread that reads it waited for a CPU for much of that time.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use pharos_overload::{Deadlines, ThreadTimes};
use tokio::time::{Instant, sleep};

/// A body that grows by less than this during the grace may be waiting for its target.
const FLOWING_BYTES_MIN: usize = 32 << 10;
/// The node is the cause if the thread has waited for this fraction (1/2) of the grace.
const BLAMED_WAIT_PART: u32 = 2;

#[derive(Debug)]
pub(super) struct FetchTimer<'a> {
    deadlines: &'a Deadlines,
    timeout: Duration,
    /// When the first piece of the body arrived. The time before that is mostly the target's.
    body_began: OnceLock<Instant>,
    received_bytes: AtomicUsize,
}

/// What is known about the cause of a timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeoutCause {
    OwnCpu,
    Unknown,
}

impl<'a> FetchTimer<'a> {
    pub(super) fn new(deadlines: &'a Deadlines, timeout: Duration) -> Self {
        Self { deadlines, timeout, body_began: OnceLock::new(), received_bytes: AtomicUsize::new(0) }
    }

    pub(super) fn count_received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.deadlines.record(*self.body_began.get_or_init(Instant::now), self.timeout);
    }

    /// Returns when the time is up. It must be polled from the start of the fetch, and on the thread of the fetch.
    /// `thread_times` reads the times of that thread.
    pub(super) async fn expired(&self, thread_times: impl Fn() -> ThreadTimes) -> TimeoutCause {
        sleep(self.timeout).await;
        let grace = self.deadlines.grace();
        if grace.is_zero() {
            return TimeoutCause::Unknown;
        }

        let bytes_before = self.received_bytes.load(Ordering::Relaxed);
        let times_before = thread_times();
        sleep(grace).await;

        let is_flowing = self.received_bytes.load(Ordering::Relaxed) - bytes_before >= FLOWING_BYTES_MIN;
        let waited = thread_times().waiting.saturating_sub(times_before.waiting);
        if is_flowing && waited >= grace / BLAMED_WAIT_PART { TimeoutCause::OwnCpu } else { TimeoutCause::Unknown }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Receives `bytes` ten times per second, with a timeout of ten seconds. Returns when and why that expires.
    async fn expiry(grace_seconds: u64, bytes: usize, waiting_part: f64) -> (u64, TimeoutCause) {
        let deadlines = Deadlines::default();
        deadlines.set_grace(Duration::from_secs(grace_seconds));
        let timer = FetchTimer::new(&deadlines, Duration::from_secs(10));
        let began = Instant::now();
        let times = || ThreadTimes { waiting: began.elapsed().mul_f64(waiting_part), ..ThreadTimes::default() };

        let mut expired = std::pin::pin!(timer.expired(times));
        loop {
            tokio::select! {
                biased;
                cause = &mut expired => return (began.elapsed().as_secs(), cause),
                () = sleep(Duration::from_millis(100)) => timer.count_received(bytes),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_gets_the_grace_and_is_blamed_on_the_node_only_with_evidence() {
        assert_eq!(expiry(2, 1 << 20, 0.9).await, (12, TimeoutCause::OwnCpu));
        assert_eq!(expiry(0, 1 << 20, 0.9).await, (10, TimeoutCause::Unknown));
        assert_eq!(expiry(2, 1 << 20, 0.1).await, (12, TimeoutCause::Unknown), "the thread had time");
        assert_eq!(expiry(2, 100, 0.9).await, (12, TimeoutCause::Unknown), "the target trickles");
    }
}
