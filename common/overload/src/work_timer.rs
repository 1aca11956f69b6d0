//! Adds up the time in which some kind of work computes, as opposed to waiting for a disk, a peer or its turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Clones share the total. It includes the time in which the kernel interrupts the work.
#[derive(Clone, Debug, Default)]
pub struct WorkTimer {
    nanoseconds: Arc<AtomicU64>,
}

impl WorkTimer {
    pub fn time<T>(&self, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let output = work();
        self.nanoseconds.fetch_add(began.elapsed().as_nanos() as u64, Ordering::Relaxed);
        output
    }

    /// Returns the total since the last call.
    pub fn take(&self) -> Duration {
        Duration::from_nanos(self.nanoseconds.swap(0, Ordering::Relaxed))
    }
}
