//! A node's memory budget for serving reads. One limit covers queries and their results, fragments of other nodes'
//! queries, index lookups, and the results cache, which releases memory when others need it.
//!
//! Each request has an [`Account`], which it grows before it allocates. A request that is rejected because the budget
//! is exhausted releases all of its memory, waits for more than it needed ([`MemoryBudget::reserve`]), and restarts. No
//! request holds memory while it waits, so requests cannot deadlock.
//!
//! Invariants: all accounts together stay within the limit, no account holds more than half of it, and the last quarter
//! is reserved for small accounts. Neither one huge request nor many large ones can therefore starve small requests.

mod charge;
mod loan;
mod metrics;
mod real_limit;
mod waiting;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

pub use self::charge::Charge;
pub use self::loan::Loan;
pub use self::metrics::Metrics;
use self::waiting::Queue;

/// One account may hold the limit divided by this number.
const ACCOUNT_LIMIT_DIVISOR: usize = 2;
/// An account is small if it holds at most the limit divided by this number.
const SMALL_ACCOUNT_DIVISOR: usize = 64;
/// The limit divided by this number is reserved for small accounts.
const SMALL_RESERVE_DIVISOR: usize = 4;

/// The purpose that memory is held for, reported in the `kind` label of the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryKind {
    /// A query that this node received, and its result until that has been sent.
    Query,
    /// A fragment of a query that another node received.
    Part,
    /// A lookup of labels, series, exemplars or newest samples.
    Metadata,
    ResultsCache,
    /// The scan results shared by a group of queries.
    SharedScans,
}

impl MemoryKind {
    /// Returns whether the memory is only a cache, which may take only memory that no request needs.
    fn is_cache(self) -> bool {
        matches!(self, Self::ResultsCache | Self::SharedScans)
    }
}

/// The reason why a memory reservation was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemoryError {
    /// The request exceeds the limit for a single request, so waiting cannot help.
    #[error(
        "the request needs more than {limit_bytes} bytes of memory, the limit for a single request (half of --query.max-total-memory)"
    )]
    TooMuch { limit_bytes: usize },
    /// Other requests are currently using the memory.
    #[error("the query memory budget of {limit_bytes} bytes is exhausted (--query.max-total-memory); try again later")]
    Busy { limit_bytes: usize },
}

/// A holder of memory that can be reclaimed at any time.
pub trait Reclaimable: fmt::Debug + Send + Sync {
    /// Releases `bytes` bytes, or as many as it holds. Returns the number released.
    fn reclaim(&self, bytes: usize) -> usize;
}

/// A node's memory budget for all queries. Cheap to clone.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limit: usize,
    used: AtomicUsize,
    /// The size of all [`Loan`]s.
    lent: AtomicUsize,
    /// How much of the budget the real memory of the process has room for.
    real_limit: AtomicUsize,
    /// Whether `real_limit` has rejected a request since [`MemoryBudget::take_has_shed`].
    has_shed: AtomicBool,
    waiting: Queue,
    cache: RwLock<Option<Weak<dyn Reclaimable>>>,
    metrics: Metrics,
}

/// The memory that one request holds. Dropping the account releases all of it.
#[derive(Debug)]
pub struct Account {
    budget: MemoryBudget,
    kind: MemoryKind,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    held: usize,
    /// Bytes charged to the budget in advance, whether or not they are in use.
    reserved: usize,
    /// The total that the account would have held when it was rejected because the budget was exhausted.
    needed: Option<usize>,
}

impl State {
    fn paid(&self) -> usize {
        self.held.max(self.reserved)
    }
}

impl MemoryBudget {
    pub fn new(limit_bytes: usize) -> Self {
        let metrics = Metrics::new(limit_bytes);
        let waiting = Queue::default();
        Self(Arc::new(Shared {
            limit: limit_bytes,
            used: AtomicUsize::new(0),
            lent: AtomicUsize::new(0),
            real_limit: AtomicUsize::new(usize::MAX),
            has_shed: AtomicBool::new(false),
            waiting,
            cache: RwLock::default(),
            metrics,
        }))
    }

    /// Creates a budget without a limit, for standalone engines.
    pub fn unlimited() -> Self {
        Self::new(usize::MAX)
    }

    /// Returns the collectors for the node's metrics registry.
    pub fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// Returns the bytes charged to all accounts together.
    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Returns the maximum number of bytes that one account may hold.
    pub fn account_limit(&self) -> usize {
        self.0.limit / ACCOUNT_LIMIT_DIVISOR
    }

    /// Returns the maximum number of bytes with which an account counts as small.
    pub fn small_account_limit(&self) -> usize {
        self.0.limit / SMALL_ACCOUNT_DIVISOR
    }

    pub fn account(&self, kind: MemoryKind) -> Account {
        self.account_with(kind, 0)
    }

    /// Creates an account for `reserved` bytes that are already charged to the budget.
    fn account_with(&self, kind: MemoryKind, reserved: usize) -> Account {
        Account { budget: self.clone(), kind, state: Mutex::new(State { reserved, ..State::default() }) }
    }

    /// Registers the cache from which memory is reclaimed when requests need it.
    pub fn set_cache(&self, cache: Weak<dyn Reclaimable>) {
        *self.0.cache.write() = Some(cache);
    }

    /// Charges `more` bytes for an account that will then hold `total`.
    fn take(&self, kind: MemoryKind, total: usize, more: usize) -> Result<(), MemoryError> {
        let rejected = |error| {
            self.0.metrics.rejected(kind);
            Err(error)
        };
        if total > self.account_limit() {
            return rejected(MemoryError::TooMuch { limit_bytes: self.account_limit() });
        }
        // Another request may take the memory that the cache releases, so loop until the cache is empty.
        while !self.take_free(kind, total, more) {
            if kind.is_cache() || self.take_from_cache(more) == 0 {
                if !kind.is_cache() && self.lacks_only_real_memory(total, more) {
                    self.0.has_shed.store(true, Ordering::Relaxed);
                }
                return rejected(MemoryError::Busy { limit_bytes: self.0.limit });
            }
        }
        Ok(())
    }

    /// Charges `more` bytes if they are free, without reclaiming from the cache. Returns whether it succeeded.
    fn take_free(&self, kind: MemoryKind, total: usize, more: usize) -> bool {
        if kind.is_cache() && !self.0.waiting.is_empty() {
            // A cache must not grow while requests are waiting, because they will not reclaim from it again.
            return false;
        }
        let is_small = total <= self.small_account_limit() && !kind.is_cache();
        let ceiling = self.ceiling(is_small).min(self.real_ceiling(is_small));
        let add = |used: usize| used.checked_add(more).filter(|sum| *sum <= ceiling);
        // A releaser checks for waiters after releasing, and a waiter checks for free memory after queueing. `SeqCst`
        // ensures that at least one sees the other.
        let taken = self.0.used.try_update(Ordering::SeqCst, Ordering::SeqCst, add).is_ok();
        if taken {
            self.0.metrics.took(kind, more);
        }
        taken
    }

    fn take_from_cache(&self, bytes: usize) -> usize {
        let cache = self.0.cache.read().as_ref().and_then(Weak::upgrade);
        cache.map_or(0, |cache| cache.reclaim(bytes))
    }

    fn give(&self, kind: MemoryKind, bytes: usize) {
        if bytes > 0 {
            self.0.used.fetch_sub(bytes, Ordering::SeqCst);
            self.0.metrics.gave(kind, bytes);
            self.serve_waiting();
        }
    }
}

impl Account {
    /// Returns the maximum number of bytes that the account may hold.
    pub fn limit(&self) -> usize {
        self.budget.account_limit()
    }

    /// Charges the compiled regular expressions of a request. Small ones count as part of the request's fixed overhead,
    /// so that a request which needs no other memory does not fail while the budget is in use.
    pub fn charge_regexes(&self, bytes: usize) -> Result<(), MemoryError> {
        const UNCHARGED_BYTES_MAX: usize = 256 << 10;
        if bytes > UNCHARGED_BYTES_MAX { self.try_grow(bytes) } else { Ok(()) }
    }

    /// Grows the account by `bytes`. On failure, the account holds as much as before.
    pub fn try_grow(&self, bytes: usize) -> Result<(), MemoryError> {
        let mut state = self.state.lock();
        let held = state.held.saturating_add(bytes);
        if held > state.paid() {
            let taken = self.budget.take(self.kind, held, held - state.paid());
            if let Err(error) = taken {
                state.needed = matches!(error, MemoryError::Busy { .. }).then_some(held);
                return Err(error);
            }
        }
        state.held = held;
        Ok(())
    }

    /// Grows the account regardless of the limit, for memory that is already allocated.
    pub fn grow(&self, bytes: usize) {
        let mut state = self.state.lock();
        let more = (state.held + bytes).saturating_sub(state.paid());
        self.budget.0.used.fetch_add(more, Ordering::SeqCst);
        self.budget.0.metrics.took(self.kind, more);
        state.held += bytes;
    }

    pub fn shrink(&self, bytes: usize) {
        self.update_and_release(|state| state.held = state.held.saturating_sub(bytes));
    }

    /// Marks all of the account's memory as freed.
    pub fn clear(&self) {
        self.update_and_release(|state| state.held = 0);
    }

    /// Releases the memory that was reserved in advance but is not in use. Call it once the account will not grow any
    /// more.
    pub fn settle(&self) {
        self.update_and_release(|state| state.reserved = 0);
    }

    fn update_and_release(&self, change: impl FnOnce(&mut State)) {
        let given = {
            let mut state = self.state.lock();
            let paid = state.paid();
            change(&mut state);
            paid - state.paid()
        };
        self.budget.give(self.kind, given);
    }

    /// Returns the total that the account would have held when it was rejected because the budget was exhausted.
    pub fn needed(&self) -> Option<usize> {
        self.state.lock().needed
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.budget.give(self.kind, self.state.get_mut().paid());
    }
}

#[cfg(test)]
mod tests;
