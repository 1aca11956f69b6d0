//! Tests of queries that share one memory budget.

use futures::FutureExt;
use pharos_memory::{Account, MemoryError};
use prometheus::core::Collector;

use super::*;

const LIMIT: usize = 4 << 20;
/// The most memory that one account may use.
const HALF: usize = LIMIT / 2;

fn within(budget: &MemoryBudget, memory_wait: Duration) -> Engine {
    engine(series(1000), EngineOptions { memory: budget.clone(), memory_wait, ..EngineOptions::default() })
}

/// Returns other accounts that leave room only for small requests.
fn others(budget: &MemoryBudget) -> [Account; 2] {
    [HALF, LIMIT / 4].map(|bytes| {
        let account = budget.account(MemoryKind::Metadata);
        account.try_grow(bytes).unwrap();
        account
    })
}

fn waiting(budget: &MemoryBudget) -> f64 {
    let families = budget.metrics().collect();
    let waiting = families.iter().find(|family| family.name() == "pharos_query_memory_waiting");
    waiting.unwrap().get_metric()[0].get_gauge().get_value()
}

#[test]
fn a_query_finds_memory_in_use_and_small_ones_still_run() {
    let budget = MemoryBudget::new(LIMIT);
    let engine = within(&budget, Duration::ZERO);
    let others = others(&budget);
    let busy = QueryError::from(MemoryError::Busy { limit_bytes: LIMIT });
    assert_eq!(range(&engine, "m").unwrap_err().to_string(), busy.to_string());
    assert!(range(&engine, "m{i=\"1\"}").is_ok());
    drop(others);
    assert!(range(&engine, "m").is_ok());
}

#[test]
fn a_query_waits_for_memory_that_others_give_back() {
    let budget = MemoryBudget::new(LIMIT);
    let engine = within(&budget, Duration::from_secs(60));
    let others = others(&budget);
    let times = QueryRange { start_ms: 0, end_ms: 100_000, step: Duration::from_secs(10) };
    let result = block_on(async {
        let tenant = TenantId::anonymous();
        let mut requested = Box::pin(engine.range(&tenant, "m", times, QueryOptions::default()));
        while waiting(&budget) < 1.0 {
            assert!((&mut requested).now_or_never().is_none(), "it has no memory yet");
            tokio::task::yield_now().await;
        }
        drop(others);
        requested.await
    });
    let Value::Matrix(series) = result.unwrap().value else { panic!("a matrix") };
    assert_eq!(series.len(), 1000);
}

#[test]
fn a_query_that_never_fits_is_refused_at_once() {
    let budget = MemoryBudget::new(64 << 10);
    let error = range(&within(&budget, Duration::from_secs(3600)), "m").unwrap_err();
    assert!(matches!(error, QueryError::Memory(MemoryError::TooMuch { limit_bytes: 32_768 })), "{error}");
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_result_is_charged_until_it_is_dropped_and_the_cache_until_it_is_reclaimed() {
    let budget = MemoryBudget::new(LIMIT);
    let options = EngineOptions { memory: budget.clone(), results_cache_bytes: 1 << 20, ..EngineOptions::default() };
    // The samples are old enough for the result to be cached.
    let clock = Arc::new(ManualClock::at(10_000_000));
    let engine = Engine::new(Arc::new(series(100)), options, clock).unwrap();
    let result = range(&engine, "m").unwrap();
    let both = budget.used();
    drop(result);
    let kept = budget.used();
    assert!(0 < kept && kept < both, "{kept} of {both}");
    let _others = others(&budget);
    let more = budget.account(MemoryKind::Query);
    more.try_grow(LIMIT / 64).unwrap();
    assert!(budget.used() <= LIMIT);
    drop((more, engine));
    assert_eq!(budget.used(), LIMIT / 4 * 3);
}
