//! Bounds the number of joins that read both of their sides from the workers at once.

use prometheus::IntCounter;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Each such join opens one more stream to every worker, and a node may have 128 streams to another.
const CONCURRENT_JOINS_MAX: usize = 32;

/// The permits that all queries of a node share. A join without one reads its sides in turn.
#[derive(Debug)]
pub(crate) struct ConcurrentJoins {
    permits: Semaphore,
    refusals: IntCounter,
}

impl ConcurrentJoins {
    pub(crate) fn new(refusals: IntCounter) -> Self {
        Self { permits: Semaphore::new(CONCURRENT_JOINS_MAX), refusals }
    }

    pub(super) fn try_acquire(&self) -> Option<SemaphorePermit<'_>> {
        self.permits.try_acquire().inspect_err(|_| self.refusals.inc()).ok()
    }
}
