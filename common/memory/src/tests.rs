use futures::FutureExt;

use super::*;

const LIMIT: usize = 64_000;
const SMALL: usize = LIMIT / SMALL_ACCOUNT_DIVISOR;
const ONE: usize = LIMIT / ACCOUNT_LIMIT_DIVISOR;

fn busy() -> Result<(), MemoryError> {
    Err(MemoryError::Busy { limit_bytes: LIMIT })
}

#[test]
fn large_accounts_leave_room_for_small_ones() {
    let budget = MemoryBudget::new(LIMIT);
    let [first, second, small] = [(); 3].map(|()| budget.account(MemoryKind::Query));
    assert_eq!(first.try_grow(ONE + 1), Err(MemoryError::TooMuch { limit_bytes: ONE }));
    first.try_grow(ONE).unwrap();
    assert_eq!(second.try_grow(ONE), busy());
    second.try_grow(LIMIT - LIMIT / SMALL_RESERVE_DIVISOR - ONE).unwrap();
    assert_eq!(second.try_grow(1), busy());
    assert_eq!(second.needed(), Some(ONE / 2 + 1));
    small.try_grow(SMALL).unwrap();
    assert_eq!(small.try_grow(1), busy(), "it is not small any more");
    drop((first, second, small));
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_waiting_reservation_gets_released_memory() {
    let budget = MemoryBudget::new(LIMIT);
    let holder = budget.account(MemoryKind::Query);
    holder.try_grow(ONE).unwrap();
    let mut huge = Box::pin(budget.reserve(MemoryKind::Query, ONE));
    let mut gone = Box::pin(budget.reserve(MemoryKind::Query, ONE));
    assert!(huge.as_mut().now_or_never().is_none() && gone.as_mut().now_or_never().is_none());
    // A huge waiting request does not block smaller ones.
    let little = budget.reserve(MemoryKind::Query, SMALL).now_or_never().flatten().unwrap();
    drop(gone);
    holder.shrink(ONE);
    let huge = huge.now_or_never().flatten().unwrap();
    assert_eq!(budget.used(), ONE + SMALL);
    // Growing into reserved memory succeeds and charges nothing more.
    huge.try_grow(ONE).unwrap();
    assert_eq!(budget.used(), ONE + SMALL);
    huge.clear();
    assert_eq!(budget.used(), ONE + SMALL);
    huge.settle();
    drop((huge, little, holder));
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_wait_that_was_given_up_keeps_nothing() {
    let budget = MemoryBudget::new(LIMIT);
    let holder = budget.account(MemoryKind::Query);
    holder.try_grow(ONE).unwrap();
    let mut waits = Box::pin(budget.reserve(MemoryKind::Part, ONE));
    assert!(waits.as_mut().now_or_never().is_none());
    // The waiting request is granted its memory but has not been polled yet.
    drop(holder);
    assert_eq!(budget.used(), ONE);
    drop(waits);
    assert_eq!(budget.used(), 0);
}

/// A cache that holds memory until it is reclaimed.
#[derive(Debug)]
struct Cache(Account, AtomicBool);

impl Reclaimable for Cache {
    fn reclaim(&self, _: usize) -> usize {
        if self.1.swap(true, Ordering::SeqCst) {
            return 0;
        }
        self.0.shrink(ONE);
        ONE
    }
}

#[test]
fn the_cache_gives_way_to_queries() {
    let budget = MemoryBudget::new(LIMIT);
    let cache = Arc::new(Cache(budget.account(MemoryKind::ResultsCache), AtomicBool::new(false)));
    cache.0.try_grow(ONE).unwrap();
    let weak = Arc::downgrade(&cache);
    budget.set_cache(weak);
    let query = budget.account(MemoryKind::Query);
    query.try_grow(ONE).unwrap();
    assert_eq!(budget.used(), ONE);
    assert_eq!(budget.account(MemoryKind::Metadata).try_grow(ONE), busy());
}

#[test]
fn the_cache_does_not_take_memory_that_a_query_waits_for() {
    let budget = MemoryBudget::new(LIMIT);
    let [holder, cache] = [MemoryKind::Query, MemoryKind::ResultsCache].map(|kind| budget.account(kind));
    holder.try_grow(ONE / 2 + 1).unwrap();
    let mut waits = Box::pin(budget.reserve(MemoryKind::Query, ONE));
    assert!(waits.as_mut().now_or_never().is_none());
    assert_eq!(cache.try_grow(ONE - 1), busy());
    drop(holder);
    let account = waits.now_or_never().flatten().unwrap();
    cache.try_grow(ONE / 2).unwrap();
    drop((account, cache));
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_loan_holds_back_large_requests_until_it_ends_and_spares_small_ones() {
    let budget = MemoryBudget::new(LIMIT);
    let mut loan = budget.loan();
    loan.resize(2 * LIMIT);
    let rule = budget.account(MemoryKind::Query);
    rule.try_grow(LIMIT / 4).unwrap();
    budget.account(MemoryKind::Query).try_grow(SMALL).unwrap();
    assert_eq!(budget.account(MemoryKind::Query).try_grow(SMALL + 1), busy());
    let mut waiting = Box::pin(budget.reserve(MemoryKind::Query, ONE));
    assert!(waiting.as_mut().now_or_never().is_none());
    drop(loan);
    assert!(waiting.now_or_never().flatten().is_some());
}

#[test]
fn memory_that_a_query_holds_cannot_be_borrowed() {
    let budget = MemoryBudget::new(LIMIT);
    let query = budget.account(MemoryKind::Query);
    let mut loan = budget.loan();
    query.try_grow(ONE).unwrap();
    assert!(loan.try_grow(LIMIT - ONE) && !loan.try_grow(1));
    drop(query);
    assert!(loan.try_grow(1));
    assert_eq!(budget.metrics().lent.get() as usize, LIMIT - ONE + 1);
}

#[test]
fn without_real_memory_the_cache_is_evicted_and_only_a_few_small_requests_run() {
    let budget = MemoryBudget::new(LIMIT);
    let cache = Arc::new(Cache(budget.account(MemoryKind::ResultsCache), AtomicBool::new(false)));
    cache.0.try_grow(ONE).unwrap();
    let weak = Arc::downgrade(&cache);
    budget.set_cache(weak);
    budget.set_real_limit(0);
    assert_eq!(budget.used(), 0);
    assert_eq!(budget.account(MemoryKind::Query).try_grow(SMALL + 1), busy());
    let small = [(); 5].map(|()| budget.account(MemoryKind::Query));
    assert_eq!(small.iter().filter(|account| account.try_grow(SMALL).is_ok()).count(), 4);
    let mut waiting = Box::pin(budget.reserve(MemoryKind::Query, ONE));
    assert!(waiting.as_mut().now_or_never().is_none());
    budget.set_real_limit(LIMIT);
    assert!(waiting.now_or_never().flatten().is_some());
}

#[test]
fn only_requests_that_the_real_limit_holds_back_count_as_shed() {
    let budget = MemoryBudget::new(LIMIT);
    let [first, second] = [(); 2].map(|()| budget.account(MemoryKind::Query));
    first.try_grow(ONE).unwrap();
    assert_eq!((second.try_grow(ONE), budget.take_has_shed()), (busy(), false));
    first.clear();
    budget.set_real_limit(ONE - 1);
    assert_eq!((second.try_grow(ONE), budget.take_has_shed()), (busy(), true));
    assert!(!budget.take_has_shed());
    let mut waiting = Box::pin(budget.reserve(MemoryKind::Query, ONE));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert!(budget.take_has_shed());
    drop(waiting);
    assert!(!budget.take_has_shed());
}
