//! Connects queries to the node's memory budget: the DataFusion pool of a query, and the retry after a rejection.

mod pool;
mod waits;

use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryReservation;

pub(crate) use self::pool::QueryPool;
pub use self::waits::{MEMORY_WAIT_MAX, MemoryWaits};

/// The memory reserved for a query result. It is released when the last clone is dropped.
#[derive(Clone, Debug, Default)]
pub struct ResultMemory {
    _reservations: Arc<[MemoryReservation]>,
}

impl ResultMemory {
    pub(crate) fn of(reservations: Vec<MemoryReservation>) -> Self {
        Self { _reservations: reservations.into() }
    }
}
