//! Lets so many queries run at a time; the others wait for their turn, in order.

use tokio::sync::{Semaphore, SemaphorePermit};

#[derive(Debug)]
pub(super) struct Gate {
    permits: Semaphore,
}

impl Gate {
    pub(super) fn new(permits: usize) -> Self {
        Self { permits: Semaphore::new(permits.clamp(1, Semaphore::MAX_PERMITS)) }
    }

    /// Waits for a permit. It is free again when it is dropped, and so is one waited for when the wait is.
    pub(super) async fn enter(&self) -> SemaphorePermit<'_> {
        self.permits.acquire().await.expect("the gate is never closed")
    }
}
