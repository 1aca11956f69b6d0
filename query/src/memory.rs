//! The memory of everything that a node does for those who ask it, under one limit: queries with their answers, parts of other nodes'
//! queries, questions about indexes, and the results cache, which gives its memory back when others need it.
//!
//! Whoever holds memory has an [`Account`], and grows it before taking more. Who is refused because others have it gives up everything,
//! waits for as much as was needed and more ([`MemoryBudget::reserve`]), and begins again: nobody waits with memory in hand, so nobody
//! waits for each other.
//!
//! Invariants: accounts hold no more than the limit together, no account more than half of it, and the last quarter is for small ones. So
//! neither one huge request nor many large ones keep small ones from an answer.

mod metrics;
mod pool;
mod waiting;
mod waits;

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use datafusion::execution::memory_pool::MemoryReservation;
use parking_lot::{Mutex, RwLock};

pub use self::metrics::Metrics;
pub(crate) use self::pool::QueryPool;
use self::waiting::Queue;
pub use self::waits::{MEMORY_WAIT_MAX, MemoryWaits};
pub use crate::error::MemoryError;

/// One account may have this part of the limit.
const ACCOUNT_PART: usize = 2;
/// An account of up to this part of the limit is small.
const SMALL_PART: usize = 64;
/// Only small accounts may take this last part of the limit.
const KEPT_FOR_SMALL_PART: usize = 4;

/// What memory is held for: the label `kind` of the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryKind {
    /// A query that this node was asked, and its answer until that is sent.
    Query,
    /// A part of a query that another node was asked.
    Part,
    /// Labels, series, exemplars, newest samples.
    Metadata,
    ResultsCache,
    /// What queries have read that are asked together.
    SharedScans,
}

impl MemoryKind {
    /// Whether it spares work alone: it takes only what nobody else needs.
    fn is_spare(self) -> bool {
        matches!(self, Self::ResultsCache | Self::SharedScans)
    }
}

/// What an answer takes of the memory for queries. The last copy gives it back.
#[derive(Clone, Debug, Default)]
pub struct AnswerMemory {
    _reservations: Arc<[MemoryReservation]>,
}

impl AnswerMemory {
    pub(crate) fn of(reservations: Vec<MemoryReservation>) -> Self {
        Self { _reservations: reservations.into() }
    }
}

/// Who has memory that can be had back at any time.
pub(crate) trait GivesBack: fmt::Debug + Send + Sync {
    /// Gives up so many bytes, or what there is. Returns how many.
    fn give_back(&self, bytes: usize) -> usize;
}

/// All memory for queries of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limit: usize,
    used: AtomicUsize,
    waiting: Queue,
    cache: RwLock<Option<Weak<dyn GivesBack>>>,
    metrics: Metrics,
}

/// What one request holds. Gives all of it back when it is dropped.
#[derive(Debug)]
pub struct Account {
    budget: MemoryBudget,
    kind: MemoryKind,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    held: usize,
    /// Paid for in advance, whether held or not.
    reserved: usize,
    /// What it would have held when it was refused for want of memory.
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
            waiting,
            cache: RwLock::default(),
            metrics,
        }))
    }

    /// Without a limit, for engines by themselves.
    pub fn unlimited() -> Self {
        Self::new(usize::MAX)
    }

    /// Collectors for the node's registry.
    pub fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// Bytes that all accounts have together.
    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::Relaxed)
    }

    /// The most that one account may have.
    pub fn account_limit(&self) -> usize {
        self.0.limit / ACCOUNT_PART
    }

    pub fn account(&self, kind: MemoryKind) -> Account {
        self.account_with(kind, 0)
    }

    /// An account for which so many bytes are paid already.
    fn account_with(&self, kind: MemoryKind, reserved: usize) -> Account {
        Account { budget: self.clone(), kind, state: Mutex::new(State { reserved, ..State::default() }) }
    }

    /// Asked for its memory when others need it.
    pub(crate) fn set_cache(&self, cache: Weak<dyn GivesBack>) {
        *self.0.cache.write() = Some(cache);
    }

    /// Takes `more` bytes for an account that then has `total`.
    fn take(&self, kind: MemoryKind, total: usize, more: usize) -> Result<(), MemoryError> {
        let rejected = |error| {
            self.0.metrics.rejected(kind);
            Err(error)
        };
        if total > self.account_limit() {
            return rejected(MemoryError::TooMuch { limit_bytes: self.account_limit() });
        }
        // What the cache gives back may be taken by somebody else meanwhile; it ends when the cache has nothing left.
        while !self.take_free(kind, total, more) {
            if kind.is_spare() || self.take_from_cache(more) == 0 {
                return rejected(MemoryError::Busy { limit_bytes: self.0.limit });
            }
        }
        Ok(())
    }

    /// Takes memory that nobody has.
    fn take_free(&self, kind: MemoryKind, total: usize, more: usize) -> bool {
        let limit = self.0.limit;
        if kind.is_spare() && !self.0.waiting.is_empty() {
            // Nobody asks it to give way to those who wait already.
            return false;
        }
        let is_small = total <= limit / SMALL_PART && !kind.is_spare();
        let ceiling = if is_small { limit } else { limit - limit / KEPT_FOR_SMALL_PART };
        let add = |used: usize| used.checked_add(more).filter(|sum| *sum <= ceiling);
        // Who gives memory back looks for those who wait afterwards, and who waits looks for memory afterwards: one sees the other.
        let taken = self.0.used.fetch_update(Ordering::SeqCst, Ordering::SeqCst, add).is_ok();
        if taken {
            self.0.metrics.took(kind, more);
        }
        taken
    }

    fn take_from_cache(&self, bytes: usize) -> usize {
        let cache = self.0.cache.read().as_ref().and_then(Weak::upgrade);
        cache.map_or(0, |cache| cache.give_back(bytes))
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
    /// The most that it can hold.
    pub fn limit(&self) -> usize {
        self.budget.account_limit()
    }

    /// Holds more, or as much as before where that is refused.
    pub fn try_grow(&self, bytes: usize) -> Result<(), MemoryError> {
        let mut state = self.state.lock();
        let held = state.held.saturating_add(bytes);
        if held > state.paid() {
            let taken = self.budget.take(self.kind, held, held - state.paid());
            if let Err(error) = taken {
                state.needed = Some(held).filter(|_| matches!(error, MemoryError::Busy { .. }));
                return Err(error);
            }
        }
        state.held = held;
        Ok(())
    }

    /// Holds more, whatever the limit: it is there already.
    fn grow(&self, bytes: usize) {
        let mut state = self.state.lock();
        let more = (state.held + bytes).saturating_sub(state.paid());
        self.budget.0.used.fetch_add(more, Ordering::SeqCst);
        self.budget.0.metrics.took(self.kind, more);
        state.held += bytes;
    }

    pub fn shrink(&self, bytes: usize) {
        self.lessen(|state| state.held = state.held.saturating_sub(bytes));
    }

    /// Holds nothing any more: what it has paid for is gone.
    pub fn clear(&self) {
        self.lessen(|state| state.held = 0);
    }

    /// Gives back what was reserved and is not held: it will not grow any more.
    fn settle(&self) {
        self.lessen(|state| state.reserved = 0);
    }

    fn lessen(&self, change: impl FnOnce(&mut State)) {
        let given = {
            let mut state = self.state.lock();
            let paid = state.paid();
            change(&mut state);
            paid - state.paid()
        };
        self.budget.give(self.kind, given);
    }

    /// What it would have held when it was refused because others had the memory.
    pub(crate) fn needed(&self) -> Option<usize> {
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
