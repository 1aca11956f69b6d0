//! An injectable clock. The library crates take the time from it instead of reading the system clock.

use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::time::TimestampMs;

/// A source of wall time for timestamps and of monotonic time for durations. It is implemented by [`SystemClock`],
/// [`ManualClock`], and the clock that the nodes of a cluster agree on.
pub trait Clock: fmt::Debug + Send + Sync {
    fn now_ms(&self) -> TimestampMs;
    /// Returns the time since an arbitrary origin. It never decreases.
    fn monotonic(&self) -> Duration;
    /// Returns how reliable the wall time is.
    fn certainty(&self) -> Certainty {
        Certainty::Unknown
    }
    /// Returns the time that sealing and retention may use. It is never ahead of [`Self::now_ms`], and does not follow
    /// a recent clock jump.
    fn settled_ms(&self) -> TimestampMs {
        self.now_ms()
    }
    /// Like [`Self::settled_ms`], but it does not follow even the first minutes of a forward jump.
    fn steady_ms(&self) -> TimestampMs {
        self.settled_ms()
    }
}

/// The result of comparing the wall time with the clocks of other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Certainty {
    /// A majority of the cluster's clocks agree, so any clock that differs is wrong.
    Agreed,
    /// There are no other clocks to compare with.
    Unknown,
    /// The time may be wrong: the clocks differ and no majority agrees, or the clock was recently set back.
    Disputed,
}

/// The system clock.
#[derive(Debug)]
pub struct SystemClock {
    started: Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self { started: Instant::now() }
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> TimestampMs {
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since) => since.as_millis() as TimestampMs,
            Err(before) => -(before.duration().as_millis() as TimestampMs),
        }
    }

    fn monotonic(&self) -> Duration {
        self.started.elapsed()
    }
}

/// A clock that is advanced manually, for tests and simulation.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicI64,
    /// The total offset by which the wall time has been stepped, in milliseconds.
    set_by_ms: AtomicI64,
}

impl ManualClock {
    pub fn at(now_ms: TimestampMs) -> Self {
        Self { now_ms: AtomicI64::new(now_ms), ..Self::default() }
    }

    pub fn advance(&self, by: Duration) {
        self.now_ms.fetch_add(by.as_millis() as i64, Ordering::SeqCst);
    }

    /// Steps the wall time forward or backward. The monotonic time is not affected.
    pub fn set_by(&self, by_ms: i64) {
        self.set_by_ms.fetch_add(by_ms, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> TimestampMs {
        self.now_ms.load(Ordering::SeqCst) + self.set_by_ms.load(Ordering::SeqCst)
    }

    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Ordering::SeqCst).max(0) as u64)
    }
}
