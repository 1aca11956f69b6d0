//! Limits the budget to what the real memory of the process has room for.
//!
//! Unlike a loan, this may leave large accounts nothing, because the alternative is that the kernel kills the process.

use std::sync::atomic::Ordering;

use super::MemoryBudget;

/// Small accounts keep the limit divided by this number, so that most rules continue.
const KEPT_DIVISOR: usize = 16;

impl MemoryBudget {
    /// Sets how much all accounts together may hold. Cached results beyond it are evicted. Running queries keep what
    /// they hold, but cannot grow.
    pub fn set_real_limit(&self, bytes: usize) {
        let before = self.0.real_limit.swap(bytes, Ordering::SeqCst);
        let excess = self.used().saturating_sub(bytes);
        if excess > 0 {
            self.take_from_cache(excess);
        }
        if bytes > before {
            self.serve_waiting();
        }
    }

    pub(super) fn real_ceiling(&self, is_small: bool) -> usize {
        self.0.real_limit.load(Ordering::SeqCst).saturating_add(if is_small { self.0.limit / KEPT_DIVISOR } else { 0 })
    }
}
