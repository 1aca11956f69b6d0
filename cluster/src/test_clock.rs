//! The clock of tests that run on simulated time.

use std::time::Duration;

use pharos_model::Clock;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// A clock that follows tokio's paused time.
#[derive(Debug)]
pub(crate) struct PausedClock(Instant, Handle);

impl PausedClock {
    pub(crate) fn new() -> Self {
        Self(Instant::now(), Handle::current())
    }
}

impl Clock for PausedClock {
    fn now_ms(&self) -> i64 {
        1_800_000_000_000 + self.monotonic().as_millis() as i64
    }

    fn monotonic(&self) -> Duration {
        // The WAL's threads see the paused time only inside the runtime.
        let _runtime = self.1.enter();
        self.0.elapsed()
    }
}
