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

    /// Returns whether the real limit holds back a waiting request, or has rejected one since the last call.
    pub fn take_has_shed(&self) -> bool {
        self.0.has_shed.swap(false, Ordering::Relaxed)
            || self.0.waiting.any(|bytes| self.lacks_only_real_memory(bytes, bytes))
    }

    /// Returns whether an account could grow by `more` to `total` if it were not for the real limit.
    pub(super) fn lacks_only_real_memory(&self, total: usize, more: usize) -> bool {
        let is_small = total <= self.small_account_limit();
        let sum = self.used().saturating_add(more);
        sum > self.real_ceiling(is_small) && sum <= self.ceiling(is_small)
    }

    pub(super) fn real_ceiling(&self, is_small: bool) -> usize {
        self.0.real_limit.load(Ordering::SeqCst).saturating_add(if is_small { self.0.limit / KEPT_DIVISOR } else { 0 })
    }
}
