//! Times one fetch, and finds out whether this node's lack of CPU is what delays it. Only such a delay counts as
//! lateness. A node that is short of CPU also extends the timeout by its grace.
//!
//! Blaming the node for a slow target would hide an outage, and shed requests for nothing. It therefore takes evidence
//! from both ends: the body kept arriving, and the thread that reads it waited for a CPU for much of that time.

use std::time::Duration;

use parking_lot::Mutex;
use pharos_overload::{Deadlines, STEP, ThreadTimes};
use tokio::time::{Instant, sleep};

/// A body that grows by less than this in a period may be waiting for its target.
const FLOWING_BYTES_MIN: usize = 32 << 10;
/// The node is the cause if the thread has waited for this fraction (1/2) of the period.
const BLAMED_WAIT_PART: u32 = 2;

/// The timer must be used on the thread of the fetch.
#[derive(Debug)]
pub(super) struct FetchTimer<'a> {
    deadlines: &'a Deadlines,
    timeout: Duration,
    /// Reads the times of the current thread.
    thread_times: fn() -> ThreadTimes,
    body: Mutex<BodyProgress>,
}

#[derive(Debug, Default)]
struct BodyProgress {
    received_bytes: usize,
    /// When the current period began. The first one begins with the first piece of the body.
    period_began: Option<Instant>,
    /// The reading at that time. The first period has none, so that a quick body costs no system call.
    reading: Option<Reading>,
    /// The sum of the periods in which the node has delayed the body.
    delayed: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    received_bytes: usize,
    waiting: Duration,
}

/// What is known about the cause of a timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeoutCause {
    OwnCpu,
    Unknown,
}

impl<'a> FetchTimer<'a> {
    pub(super) fn new(deadlines: &'a Deadlines, timeout: Duration, thread_times: fn() -> ThreadTimes) -> Self {
        Self { deadlines, timeout, thread_times, body: Mutex::default() }
    }

    pub(super) fn count_received(&self, bytes: usize) {
        let now = Instant::now();
        let mut body = self.body.lock();
        body.received_bytes += bytes;
        let period = now - *body.period_began.get_or_insert(now);
        if period < STEP {
            return;
        }

        let reading = self.read(&body);
        body.period_began = Some(now);
        if body.reading.replace(reading).is_some_and(|earlier| reading.blames_node_since(earlier, period)) {
            body.delayed += period;
            self.deadlines.record(body.delayed, self.timeout);
        }
    }

    /// Returns when the time is up. It must be polled from the start of the fetch.
    pub(super) async fn expired(&self) -> TimeoutCause {
        sleep(self.timeout).await;
        let grace = self.deadlines.grace();
        if grace.is_zero() {
            return TimeoutCause::Unknown;
        }

        let before = self.read(&self.body.lock());
        sleep(grace).await;
        let after = self.read(&self.body.lock());
        if after.blames_node_since(before, grace) { TimeoutCause::OwnCpu } else { TimeoutCause::Unknown }
    }

    fn read(&self, body: &BodyProgress) -> Reading {
        Reading { received_bytes: body.received_bytes, waiting: (self.thread_times)().waiting }
    }
}

impl Reading {
    fn blames_node_since(self, earlier: Self, period: Duration) -> bool {
        let is_flowing = self.received_bytes - earlier.received_bytes >= FLOWING_BYTES_MIN;
        is_flowing && self.waiting.saturating_sub(earlier.waiting) >= period / BLAMED_WAIT_PART
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const PAUSE: Duration = Duration::from_millis(100);

    thread_local! {
        static WAITING: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    }

    /// Receives `bytes` ten times per second, with a timeout of ten seconds. Returns when and why that expires.
    async fn expiry_with(deadlines: &Deadlines, bytes: usize, waiting_part: f64) -> (u64, TimeoutCause) {
        let times = || ThreadTimes { waiting: WAITING.get(), ..ThreadTimes::default() };
        let timer = FetchTimer::new(deadlines, Duration::from_secs(10), times);
        let began = Instant::now();

        let mut expired = std::pin::pin!(timer.expired());
        loop {
            tokio::select! {
                biased;
                cause = &mut expired => return (began.elapsed().as_secs(), cause),
                () = sleep(PAUSE) => {
                    WAITING.set(WAITING.get() + PAUSE.mul_f64(waiting_part));
                    timer.count_received(bytes);
                }
            }
        }
    }

    async fn expiry(grace_seconds: u64, bytes: usize, waiting_part: f64) -> (u64, TimeoutCause) {
        let deadlines = Deadlines::default();
        deadlines.set_grace(Duration::from_secs(grace_seconds));
        expiry_with(&deadlines, bytes, waiting_part).await
    }

    async fn lateness(bytes: usize, waiting_part: f64) -> f64 {
        let deadlines = Deadlines::default();
        expiry_with(&deadlines, bytes, waiting_part).await;
        deadlines.take_lateness()
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_gets_the_grace_and_is_blamed_on_the_node_only_with_evidence() {
        assert_eq!(expiry(2, 1 << 20, 0.9).await, (12, TimeoutCause::OwnCpu));
        assert_eq!(expiry(0, 1 << 20, 0.9).await, (10, TimeoutCause::Unknown));
        assert_eq!(expiry(2, 1 << 20, 0.1).await, (12, TimeoutCause::Unknown), "the thread had time");
        assert_eq!(expiry(2, 100, 0.9).await, (12, TimeoutCause::Unknown), "the target trickles");
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_is_late_only_for_the_time_in_which_the_node_delays_it() {
        let starved = lateness(1 << 20, 0.9).await;
        assert!((0.8..1.0).contains(&starved), "{starved}");
        assert_eq!(lateness(1 << 20, 0.1).await, 0.0, "the thread had time");
        assert_eq!(lateness(100, 0.9).await, 0.0, "the target trickles");
    }
}
