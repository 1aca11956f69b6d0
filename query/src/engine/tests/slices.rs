//! Tests of range queries over a year in which the pods keep changing.

use super::*;

const HOUR_MS: i64 = 3_600_000;
const DAYS: i64 = 360;
const JOIN: &str = "sum by (workload) (memory * on (pod) group_left (workload) owner)";

/// Returns series of two pods that are replaced every day, with a sample every six hours.
fn churned() -> MemorySource {
    let source = MemorySource::new(4);
    for day in 0..DAYS {
        for workload in ["a", "b"] {
            let pod = format!("{workload}-{day}");
            let samples = |value| (0..4).map(move |at| Sample { ts: (day * 24 + at * 6) * HOUR_MS, value });
            source.append(&LabelSet::from_pairs([("__name__", "memory"), ("pod", &pod)]), samples(day as f64));
            let owner = LabelSet::from_pairs([("__name__", "owner"), ("pod", &pod), ("workload", workload)]);
            source.append(&owner, samples(1.0));
        }
    }
    source
}

fn over_days(engine: &Engine, text: &str, days: i64) -> Result<Value, QueryError> {
    let step = Duration::from_secs(6 * 3600);
    let range = QueryRange { start_ms: 0, end_ms: (days * 24 - 6) * HOUR_MS, step };
    block_on(engine.range(&TenantId::anonymous(), text, range, QueryOptions::default())).map(|outcome| outcome.value)
}

fn expected() -> Value {
    let samples = || (0..DAYS * 4).map(|at| Sample { ts: at * 6 * HOUR_MS, value: (at / 4) as f64 }).collect();
    let series = ["a", "b"].map(|workload| Series {
        labels: LabelSet::from_pairs([("workload", workload)]),
        samples: samples(),
        ..Series::default()
    });
    Value::Matrix(series.into())
}

#[test]
fn a_join_that_exceeds_the_memory_limit_succeeds_in_slices() {
    for results_cache_bytes in [0, 1 << 20] {
        let options = EngineOptions { memory_limit: 1 << 20, results_cache_bytes, ..EngineOptions::default() };
        let clock = Arc::new(ManualClock::at(2 * DAYS * 24 * HOUR_MS));
        let engine = Engine::new(Arc::new(churned()), options, clock).unwrap();
        assert_eq!(over_days(&engine, JOIN, DAYS).unwrap(), expected());
        assert_eq!(engine.metrics.slice_retries.get(), 1);
    }
}

#[test]
fn a_join_that_exceeds_its_share_of_the_budget_succeeds_in_slices() {
    let budget = MemoryBudget::new(4 << 20);
    let engine = engine(churned(), EngineOptions { memory: budget.clone(), ..EngineOptions::default() });
    assert_eq!(over_days(&engine, JOIN, DAYS).unwrap(), expected());
    assert_eq!(budget.used(), 0);
}

#[test]
fn slices_keep_the_start_and_the_end_of_the_whole_query() {
    let engine = engine(churned(), EngineOptions { memory_limit: 1 << 20, ..EngineOptions::default() });
    let text = format!("{JOIN} + scalar(max(memory @ end())) - {} + scalar(max(memory @ start()))", DAYS - 1);
    assert_eq!(over_days(&engine, &text, DAYS).unwrap(), expected());
}

#[test]
fn a_small_query_is_not_sliced() {
    let engine = engine(churned(), EngineOptions::default());
    over_days(&engine, "memory{pod='a-7'} * on (pod) owner{pod='a-7'}", DAYS).unwrap();
    assert_eq!(engine.metrics.slice_retries.get(), 0);
}

#[test]
fn a_query_that_fits_in_no_slice_fails_with_its_own_limit() {
    let engine = engine(churned(), EngineOptions { memory_limit: 64, ..EngineOptions::default() });
    for (days, retries) in [(1, 0), (10, 2), (DAYS, 3)] {
        let before = engine.metrics.slice_retries.get();
        let error = over_days(&engine, JOIN, days).unwrap_err();
        assert!(matches!(error, QueryError::MemoryLimit { limit_bytes: 64 }), "{error}");
        assert_eq!(engine.metrics.slice_retries.get() - before, retries, "{days} days");
    }
}

#[test]
fn a_query_is_not_sliced_if_each_slice_would_read_all_of_its_range() {
    let engine = engine(churned(), EngineOptions { memory_limit: 64, ..EngineOptions::default() });
    for text in ["memory and topk(1, max_over_time(memory[360d] @ end()))", "max_over_time(memory[360d])"] {
        over_days(&engine, text, DAYS).unwrap_err();
        assert_eq!(engine.metrics.slice_retries.get(), 0, "{text}");
    }
}

#[test]
fn the_results_of_all_slices_together_stay_within_the_memory_limit() {
    // The result has 720 series with four samples each, and that of a slice of eight days has 16.
    let engine = engine(churned(), EngineOptions { memory_limit: 64 << 10, ..EngineOptions::default() });
    let error = over_days(&engine, "memory", DAYS).unwrap_err();
    assert!(matches!(error, QueryError::MemoryLimit { .. }), "{error}");
    assert!(over_days(&engine, "memory", DAYS / 4).is_ok());
}
