//! The memory that all request bodies share, together with what they expand to.
//!
//! One request takes at most two thirds of the share, which leaves room for small requests and lets only one request of
//! that size run at a time. That request borrows whatever else it needs from the queries.

use std::sync::Arc;

use parking_lot::Mutex;
use pharos_ingest::receive::NeedsTooMuchMemory;
use pharos_memory::{Loan, MemoryBudget};
use prometheus::IntCounter;
use tokio::sync::Semaphore;

use super::BodyError;

/// The memory that requests may use.
#[derive(Debug)]
pub struct BodyMemory {
    /// The share of all requests together.
    pub share_bytes: usize,
    /// The limit of one request, including what it borrows.
    pub request_bytes_max: usize,
    pub queries: MemoryBudget,
}

#[derive(Debug)]
pub(super) struct Budget {
    memory: BodyMemory,
    /// One permit per byte of the share.
    pub(super) free: Semaphore,
    pub(super) refused: IntCounter,
}

/// The memory of one request. Dropping it returns the memory.
#[derive(Debug)]
pub(super) struct Share {
    budget: Arc<Budget>,
    held: Mutex<Held>,
}

#[derive(Debug)]
struct Held {
    bytes: usize,
    loan: Loan,
}

impl Budget {
    pub(super) fn new(memory: BodyMemory, refused: IntCounter) -> Arc<Self> {
        Arc::new(Self { free: Semaphore::new(memory.share_bytes), memory, refused })
    }

    pub(super) fn share(self: &Arc<Self>) -> Share {
        Share { budget: Arc::clone(self), held: Mutex::new(Held { bytes: 0, loan: self.memory.queries.loan() }) }
    }

    /// Returns how much of a request's memory counts against the share.
    fn not_borrowed(&self, bytes: usize) -> usize {
        bytes.min(self.memory.share_bytes / 3 * 2)
    }
}

impl Share {
    /// Charges `bytes` more. On failure, the request holds as much as before.
    pub(super) fn charge(&self, bytes: usize) -> Result<(), BodyError> {
        let budget = &self.budget;
        let mut held = self.held.lock();
        let total = held.bytes.saturating_add(bytes);
        let max = budget.memory.request_bytes_max;
        if total > max {
            return Err(BodyError::TooMuchMemory(NeedsTooMuchMemory { max }));
        }
        let of_share = budget.not_borrowed(total) - budget.not_borrowed(held.bytes);
        match u32::try_from(of_share).ok().and_then(|permits| budget.free.try_acquire_many(permits).ok()) {
            Some(permit) if of_share == bytes || held.loan.try_grow(bytes - of_share) => {
                permit.forget();
                held.bytes = total;
                Ok(())
            }
            _ => {
                budget.refused.inc();
                Err(BodyError::Full { max: budget.memory.share_bytes })
            }
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.free.add_permits(self.budget.not_borrowed(self.held.get_mut().bytes));
    }
}
