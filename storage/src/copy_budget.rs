//! The memory for temporary copies of heads: checkpoints, Raft snapshots, and the blocks that are being sealed.
//! Compaction has a second budget of this kind.
//!
//! A copy is never refused, because these are the steps that free memory and disk space. Background work waits for
//! other copies to end, and what still exceeds the budget is reported to the node, which takes it from the queries.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// The longest wait for other copies. A Raft snapshot on a slow link must not stop sealing and shipping.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The budget that all partitions of a node share. It is cheap to clone, and the default has no limit.
#[derive(Clone)]
pub struct CopyBudget(Arc<Shared>);

struct Shared {
    bytes_max: usize,
    usage: Mutex<Usage>,
    released: Condvar,
}

struct Usage {
    bytes: usize,
    on_change: Box<dyn FnMut(usize) + Send>,
}

/// The memory of one copy. Dropping it returns the memory to the budget.
#[derive(Debug)]
pub(crate) struct CopyCharge {
    budget: CopyBudget,
    bytes: usize,
}

impl CopyBudget {
    /// `on_change` receives the size of all copies whenever it changes. That size may exceed `bytes_max`.
    pub fn new(bytes_max: usize, on_change: impl FnMut(usize) + Send + 'static) -> Self {
        let usage = Mutex::new(Usage { bytes: 0, on_change: Box::new(on_change) });
        Self(Arc::new(Shared { bytes_max, usage, released: Condvar::new() }))
    }

    /// Charges a copy at once, for a caller that holds up its Raft group.
    pub(crate) fn charge(&self, bytes: usize) -> CopyCharge {
        self.charge_within(bytes, Duration::ZERO)
    }

    /// Blocks until the copy fits or is the only one, and charges it. The caller must not hold a partition's lock.
    pub(crate) fn charge_in_turn(&self, bytes: usize) -> CopyCharge {
        self.charge_within(bytes, WAIT_MAX)
    }

    fn charge_within(&self, bytes: usize, timeout: Duration) -> CopyCharge {
        let mut usage = self.0.usage.lock();
        let must_wait = |usage: &mut Usage| must_wait(bytes, usage.bytes, self.0.bytes_max);
        self.0.released.wait_while_for(&mut usage, must_wait, timeout);
        usage.replace(0, bytes);
        CopyCharge { budget: self.clone(), bytes }
    }
}

/// Small copies do not wait, because the waits of thousands of small tenants would add up to hours.
fn must_wait(bytes: usize, used_bytes: usize, bytes_max: usize) -> bool {
    used_bytes > 0 && bytes > bytes_max / 8 && used_bytes.saturating_add(bytes) > bytes_max
}

impl Usage {
    fn replace(&mut self, old_bytes: usize, new_bytes: usize) {
        self.bytes = self.bytes - old_bytes + new_bytes;
        (self.on_change)(self.bytes);
    }
}

impl CopyCharge {
    /// Replaces the estimate with which the copy was charged.
    pub(crate) fn resize(&mut self, bytes: usize) {
        let shared = &self.budget.0;
        shared.usage.lock().replace(std::mem::replace(&mut self.bytes, bytes), bytes);
        shared.released.notify_all();
    }
}

impl Drop for CopyCharge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl Default for CopyBudget {
    fn default() -> Self {
        Self::new(usize::MAX, |_| {})
    }
}

impl fmt::Debug for CopyBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CopyBudget").field("bytes_max", &self.0.bytes_max).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn only_a_large_copy_that_does_not_fit_beside_others_waits() {
        for (bytes, used_bytes, waits) in [(400, 400, false), (401, 400, true), (9_000, 0, false), (100, 9_000, false)]
        {
            assert_eq!(must_wait(bytes, used_bytes, 800), waits, "{bytes} beside {used_bytes}");
        }
    }

    #[test]
    fn a_waiting_copy_starts_when_the_other_ends() {
        let (sender, sizes) = mpsc::channel();
        let budget = CopyBudget::new(100, move |bytes| sender.send(bytes).unwrap());
        let first = budget.charge(80);
        std::thread::scope(|scope| {
            scope.spawn(|| drop(budget.charge_within(70, Duration::from_secs(3_600))));
            drop(budget.charge(60));
            drop(first);
        });
        assert_eq!(Vec::from_iter(sizes.try_iter()), [80, 140, 80, 0, 70, 0]);
    }
}
