//! Lends memory of the query budget to other work of the node, such as a large checkpoint or a large write request.
//!
//! A loan lowers the limit for large accounts and caches. It never affects small accounts, and leaves large ones a
//! part of the budget, so that rules continue even if an upload holds its loan throughout a bucket outage.

use std::sync::atomic::Ordering;

use super::{MemoryBudget, SMALL_RESERVE_DIVISOR};

/// Queries keep the limit divided by this number, however much is lent.
const KEPT_DIVISOR: usize = 4;

/// Memory that queries may not use until this is dropped.
#[derive(Debug)]
pub struct Loan {
    budget: MemoryBudget,
    bytes: usize,
}

impl MemoryBudget {
    /// Returns a loan of zero bytes.
    pub fn loan(&self) -> Loan {
        Loan { budget: self.clone(), bytes: 0 }
    }

    /// Returns how much memory all accounts together may hold, for a small or a large account to grow.
    pub(super) fn ceiling(&self, is_small: bool) -> usize {
        let limit = self.0.limit;
        if is_small { limit } else { self.without_loans(limit - limit / SMALL_RESERVE_DIVISOR) }
    }

    /// Returns how much of the lent memory accounts still hold.
    fn overcommitted_bytes(&self) -> usize {
        self.used().saturating_sub(self.without_loans(self.0.limit))
    }

    fn without_loans(&self, bytes: usize) -> usize {
        bytes.saturating_sub(self.0.lent.load(Ordering::SeqCst)).max(self.0.limit / KEPT_DIVISOR)
    }
}

impl Loan {
    /// Sets the size of the loan, for work that cannot wait. Cached results are evicted. Running queries keep what they
    /// hold, but large ones cannot grow.
    pub fn resize(&mut self, bytes: usize) {
        let shared = &self.budget.0;
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            shared.lent.fetch_add(bytes - before, Ordering::SeqCst);
            shared.metrics.lent.add((bytes - before) as i64);
            self.budget.take_from_cache(self.budget.overcommitted_bytes());
        } else if bytes < before {
            shared.lent.fetch_sub(before - bytes, Ordering::SeqCst);
            shared.metrics.lent.sub((before - bytes) as i64);
            self.budget.serve_waiting();
        }
    }

    /// Grows the loan by `bytes`, unless running queries hold that memory. Returns whether it has grown.
    #[must_use]
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        self.resize(self.bytes + bytes);
        let is_free = self.budget.overcommitted_bytes() == 0;
        if !is_free {
            self.resize(self.bytes - bytes);
        }
        is_free
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.resize(0);
    }
}
