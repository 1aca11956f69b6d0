//! The time of day as an argument: nothing below `src/` asks the system for it.

use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::time::TimestampMs;

/// Wall time for timestamps, monotonic time for measuring. Implementations: [`SystemClock`], [`ManualClock`], the clock that the nodes of a
/// cluster agree on.
pub trait Clock: fmt::Debug + Send + Sync {
    fn now_ms(&self) -> TimestampMs;
    /// Time since an arbitrary point that never goes back.
    fn monotonic(&self) -> Duration;
    /// How far the wall time can be relied on.
    fn certainty(&self) -> Certainty {
        Certainty::Unknown
    }
    /// The time by which data may be closed and deleted: never ahead of [`Self::now_ms`], and not by a clock that was just set.
    fn settled_ms(&self) -> TimestampMs {
        self.now_ms()
    }
}

/// What other clocks say of a wall time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Certainty {
    /// Most of the cluster's clocks agree: whoever differs is wrong.
    Agreed,
    /// There is nobody to compare with.
    Unknown,
    /// Other clocks differ and nobody has a majority, or it was set back lately: it may be wrong.
    Disputed,
}

/// The machine's clock.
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

/// A clock that moves when told, for tests and simulation.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicI64,
    /// How far the wall time was set.
    set_by_ms: AtomicI64,
}

impl ManualClock {
    pub fn at(now_ms: TimestampMs) -> Self {
        Self { now_ms: AtomicI64::new(now_ms), ..Self::default() }
    }

    pub fn advance(&self, by: Duration) {
        self.now_ms.fetch_add(by.as_millis() as i64, Ordering::SeqCst);
    }

    /// Sets the wall time ahead, or back, of what it shows. The monotonic time goes on.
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
