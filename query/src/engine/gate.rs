//! The limit on concurrent queries. Queries above the limit wait in FIFO order.

use tokio::sync::{Semaphore, SemaphorePermit};

#[derive(Debug)]
pub(super) struct Gate {
    permits: Semaphore,
}

impl Gate {
    pub(super) fn new(permits: usize) -> Self {
        Self { permits: Semaphore::new(permits.clamp(1, Semaphore::MAX_PERMITS)) }
    }

    /// Waits for a permit. Dropping the permit releases it, and dropping the future leaves the queue.
    pub(super) async fn enter(&self) -> SemaphorePermit<'_> {
        self.permits.acquire().await.expect("the gate is never closed")
    }
}
