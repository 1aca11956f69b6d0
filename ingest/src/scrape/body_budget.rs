//! The memory budget that the scraped bodies of all targets share.
//!
//! A body is charged for its bytes as they arrive, so a target that stalls holds only what it has sent. The bodies take
//! their memory from a pool of twice their share of the node's memory. Whatever exceeds the share is borrowed from the
//! queries.
//!
//! Invariants:
//!
//! - Large bodies leave a part of the pool to smaller ones.
//! - One body at a time may leave a full pool and grow to its own limit. It never waits, so bodies cannot deadlock.

use std::io::{self, Write};
use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_memory::{Loan, MemoryBudget};
use prometheus::IntGauge;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The largest share that a node chooses, however much memory it has.
pub const BODIES_BYTES_MAX: usize = 512 << 20;

/// A body is small, or of medium size, if it has at most the share divided by this number.
const SMALL_DIVISOR: usize = 64;
const MEDIUM_DIVISOR: usize = 8;
/// A buffer is allocated this fraction (1/16) larger than expected, because a body that outgrows it has to be copied.
const SPARE_PART: usize = 16;

/// The memory budget for bodies. Clones share the same budget.
#[derive(Clone, Debug)]
pub(super) struct BodyBudget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    share_bytes: usize,
    usage: Mutex<Usage>,
    /// Notified when the pool has more room.
    freed: Notify,
    /// The permission to grow outside the pool.
    overdraft: Arc<Semaphore>,
    /// The gauge of charged bytes.
    taken: IntGauge,
}

#[derive(Debug)]
struct Usage {
    pooled_bytes: usize,
    overdraft_bytes: usize,
    loan: Loan,
}

impl BodyBudget {
    pub(super) fn new(share_bytes: usize, queries: &MemoryBudget, taken: IntGauge) -> Self {
        Self(Arc::new(Shared {
            share_bytes,
            usage: Mutex::new(Usage { pooled_bytes: 0, overdraft_bytes: 0, loan: queries.loan() }),
            freed: Notify::new(),
            overdraft: Arc::new(Semaphore::new(1)),
            taken,
        }))
    }

    pub(super) fn share_bytes(&self) -> usize {
        self.0.share_bytes
    }

    /// Returns an empty body, whose writes fail if it would reach `bytes_max`. It counts as having at least
    /// `expected_bytes`, so that the start of a large body does not take the room of small ones.
    pub(super) fn body(&self, expected_bytes: usize, bytes_max: usize) -> BudgetedBody {
        BudgetedBody {
            bytes: Vec::new(),
            expected_bytes: expected_bytes.min(bytes_max),
            bytes_max,
            charged_bytes: 0,
            overdraft: None,
            waited: Duration::ZERO,
            waiting_since: None,
            budget: Arc::clone(&self.0),
        }
    }
}

impl Shared {
    /// Returns up to how many bytes a body of this size may fill the pool.
    fn ceiling(&self, body_bytes: usize) -> usize {
        let quarters = match body_bytes {
            bytes if bytes <= self.share_bytes / SMALL_DIVISOR => 8,
            bytes if bytes <= self.share_bytes / MEDIUM_DIVISOR => 7,
            _ => 6,
        };
        (self.share_bytes / 4).saturating_mul(quarters)
    }

    fn adjust_loan(&self, usage: &mut Usage) {
        let total_bytes = usage.pooled_bytes + usage.overdraft_bytes;
        usage.loan.resize(total_bytes.saturating_sub(self.share_bytes));
    }
}

/// A body and its charge in the budget.
#[derive(Debug)]
pub(super) struct BudgetedBody {
    bytes: Vec<u8>,
    expected_bytes: usize,
    bytes_max: usize,
    charged_bytes: usize,
    overdraft: Option<OwnedSemaphorePermit>,
    /// The duration of the waits that have ended, and the start of one that has not.
    waited: Duration,
    waiting_since: Option<Instant>,
    budget: Arc<Shared>,
}

impl BudgetedBody {
    /// Charges the bytes written so far, and waits if they do not fit. Call this after each small write.
    pub(super) async fn charge_written(&mut self) {
        if self.try_charge() {
            return;
        }

        self.waiting_since = Some(Instant::now());
        let budget = Arc::clone(&self.budget);
        // It is created only once, so that the body keeps its place in the queue.
        let mut overdraft = pin!(Arc::clone(&budget.overdraft).acquire_owned());
        loop {
            let freed = budget.freed.notified();
            if self.try_charge() {
                break;
            }
            tokio::select! {
                biased;
                permit = &mut overdraft => self.leave_pool(permit.expect("the semaphore is never closed")),
                () = freed => {}
            }
        }
        self.waited = self.waited();
        self.waiting_since = None;
    }

    /// Returns how long the body has waited for memory.
    pub(super) fn waited(&self) -> Duration {
        self.waited + self.waiting_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn try_charge(&mut self) -> bool {
        let due = self.bytes.len() - self.charged_bytes;
        let mut usage = self.budget.usage.lock();
        if self.overdraft.is_some() {
            usage.overdraft_bytes += due;
        } else if due == 0 || usage.pooled_bytes + due <= self.budget.ceiling(self.expected_bytes.max(self.bytes.len()))
        {
            usage.pooled_bytes += due;
        } else {
            return false;
        }
        self.budget.adjust_loan(&mut usage);
        self.budget.taken.add(due as i64);
        self.charged_bytes += due;
        true
    }

    fn leave_pool(&mut self, permit: OwnedSemaphorePermit) {
        self.overdraft = Some(permit);
        let mut usage = self.budget.usage.lock();
        usage.pooled_bytes -= self.charged_bytes;
        usage.overdraft_bytes += self.charged_bytes;
        drop(usage);
        self.budget.freed.notify_waiters();
    }
}

impl Drop for BudgetedBody {
    fn drop(&mut self) {
        let mut usage = self.budget.usage.lock();
        match self.overdraft {
            Some(_) => usage.overdraft_bytes -= self.charged_bytes,
            None => usage.pooled_bytes -= self.charged_bytes,
        }
        self.budget.adjust_loan(&mut usage);
        drop(usage);
        self.budget.taken.sub(self.charged_bytes as i64);
        self.budget.freed.notify_waiters();
    }
}

impl Deref for BudgetedBody {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Fails when the limit is reached. As in Prometheus, a body of exactly the limit is too long.
impl Write for BudgetedBody {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + piece.len() >= self.bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        if self.bytes.is_empty() {
            // A target can declare any length. If even this much is not available, the buffer grows as bytes arrive.
            let bytes = self.expected_bytes.min(self.budget.ceiling(self.expected_bytes));
            _ = self.bytes.try_reserve(bytes.saturating_add(bytes / SPARE_PART));
        }
        self.bytes.extend_from_slice(piece);
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const SHARE: usize = 6_400;

    fn budget() -> BodyBudget {
        BodyBudget::new(SHARE, &MemoryBudget::unlimited(), IntGauge::new("taken", "Bytes.").unwrap())
    }

    /// Returns whether the body has grown without waiting.
    fn grows(body: &mut BudgetedBody, bytes: usize) -> bool {
        body.write_all(&vec![b'#'; bytes]).unwrap();
        body.charge_written().now_or_never().is_some()
    }

    /// Returns the body that has the overdraft, and one that leaves no room for large ones in the pool.
    fn exhaust(budget: &BodyBudget) -> [BudgetedBody; 2] {
        [3 * SHARE, 3 * SHARE / 2].map(|bytes| {
            let mut body = budget.body(0, usize::MAX);
            assert!(grows(&mut body, bytes));
            body
        })
    }

    #[test]
    fn of_bodies_that_fill_the_pool_together_one_can_always_finish() {
        let budget = budget();
        let mut bodies = [(); 3].map(|()| budget.body(0, usize::MAX));
        assert!(bodies.iter_mut().all(|body| grows(body, SHARE / 2)));

        assert!(grows(&mut bodies[0], 1) && grows(&mut bodies[0], 10 * SHARE));
        assert!(grows(&mut bodies[1], SHARE / 2), "the first body has left the pool");
        assert!(!grows(&mut bodies[2], 1));

        let [first, _second, mut third] = bodies;
        let mut waiting = pin!(third.charge_written());
        assert!((&mut waiting).now_or_never().is_none());
        drop(first);
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn large_bodies_leave_room_for_medium_ones_and_those_for_small_ones() {
        let budget = budget();
        let _large = exhaust(&budget);
        let mut kept = Vec::new();
        let mut count_fitting = |expected_bytes, bytes| {
            let before = kept.len();
            let bodies = std::iter::repeat_with(|| budget.body(expected_bytes, usize::MAX));
            kept.extend(bodies.map_while(|mut body| grows(&mut body, bytes).then_some(body)));
            kept.len() - before
        };
        assert_eq!(count_fitting(SHARE, 1), 0, "a body that was large before is large from its first byte");
        assert_eq!(count_fitting(0, SHARE / MEDIUM_DIVISOR), 2);
        assert_eq!(count_fitting(0, SHARE / SMALL_DIVISOR), 16);
    }

    #[test]
    fn only_bytes_that_have_arrived_are_charged() {
        let budget = budget();
        let _stalled = budget.body(SHARE, usize::MAX);
        assert_eq!(budget.0.taken.get(), 0);

        let bodies = exhaust(&budget);
        assert_eq!(budget.0.taken.get() as usize, 9 * SHARE / 2);
        drop(bodies);
        let usage = budget.0.usage.lock();
        assert_eq!((budget.0.taken.get(), usage.pooled_bytes, usage.overdraft_bytes), (0, 0, 0));
    }

    #[test]
    fn a_body_of_exactly_its_limit_is_too_long() {
        let mut body = budget().body(0, 100);
        assert!(grows(&mut body, 99));
        assert!(body.write_all(b"#").is_err());
    }
}
