//! The DataFusion memory pool of one query. It enforces the query's own limit and charges the query's account.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use pharos_memory::Account;

use crate::error::fail;

#[derive(Debug)]
pub(crate) struct QueryPool {
    limit: usize,
    held: AtomicUsize,
    account: Arc<Account>,
}

impl QueryPool {
    pub(crate) fn new(limit: usize, account: Arc<Account>) -> Self {
        Self { limit, held: AtomicUsize::new(0), account }
    }
}

impl fmt::Display for QueryPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "query({} of {} bytes)", self.reserved(), self.limit)
    }
}

impl MemoryPool for QueryPool {
    fn name(&self) -> &str {
        "query"
    }

    fn grow(&self, _: &MemoryReservation, additional: usize) {
        self.held.fetch_add(additional, Ordering::Relaxed);
        self.account.grow(additional);
    }

    fn shrink(&self, _: &MemoryReservation, shrink: usize) {
        self.held.fetch_sub(shrink, Ordering::Relaxed);
        self.account.shrink(shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let add = |held: usize| held.checked_add(additional).filter(|sum| *sum <= self.limit);
        if self.held.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            let consumer = reservation.consumer().name();
            return Err(DataFusionError::ResourcesExhausted(format!(
                "{consumer} needs {additional} bytes more: {self}"
            )));
        }
        self.account.try_grow(additional).map_err(|error| {
            self.held.fetch_sub(additional, Ordering::Relaxed);
            fail(error)
        })
    }

    fn reserved(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.limit)
    }
}
