mod workers;

use pharos_model::clock::ManualClock;
use pharos_model::{Clock, LabelSet, Matcher, Sample, TenantId};
use prometheus::core::Collector;

use super::*;
use crate::memory_source::MemorySource;
use crate::{Engine, EngineOptions, QueryOptions, QueryOutcome, QueryRange};

const MINUTE: i64 = 60_000;
/// The initial clock time, one day after the epoch.
const NOW: i64 = 24 * 60 * MINUTE;
const STEP: i64 = 15_000;

/// A fixture that counts the samples that its engine reads.
struct Fixture {
    engine: Engine,
    source: MemorySource,
    clock: Arc<ManualClock>,
}

impl Fixture {
    fn new(options: EngineOptions) -> Self {
        let source = filled();
        let clock = Arc::new(ManualClock::at(NOW));
        let engine = Engine::new(Arc::new(source.clone()), options, Arc::clone(&clock) as _).unwrap();
        Self { engine, source, clock }
    }

    fn cached() -> Self {
        Self::new(EngineOptions { results_cache_bytes: 1 << 20, parallelism: 1, ..EngineOptions::default() })
    }

    fn evaluate_with(&self, text: &str, start_ms: i64, end_ms: i64, options: QueryOptions) -> QueryOutcome {
        let range = QueryRange { start_ms, end_ms, step: Duration::from_millis(STEP as u64) };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(self.engine.range(&TenantId::anonymous(), text, range, options)).unwrap()
    }

    /// Runs a query and returns the number of samples read. Asserts that the result equals the uncached result.
    fn evaluate(&self, text: &str, start_ms: i64, end_ms: i64) -> u64 {
        let got = self.evaluate_with(text, start_ms, end_ms, QueryOptions::default());
        let bypass = QueryOptions { bypass_cache: true, ..QueryOptions::default() };
        assert_eq!(got.value, self.evaluate_with(text, start_ms, end_ms, bypass).value, "{text}");
        got.stats.total_queryable_samples
    }

    /// Queries the last hour.
    fn refresh(&self, text: &str) -> u64 {
        let now = self.clock.now_ms();
        self.evaluate(text, now - 60 * MINUTE, now)
    }

    fn pass(&self, ms: i64) {
        let now = self.clock.now_ms();
        self.clock.advance(Duration::from_millis(ms as u64));
        for job in ["a", "b"] {
            let samples = (now + 1..=now + ms).filter(|ts| ts % 15_000 == 0);
            self.source.append(&labels(job), samples.map(|ts| Sample { ts, value: (ts / 1000) as f64 }));
        }
    }

    fn outcomes(&self) -> Vec<(String, u64)> {
        let families = self.engine.metrics().collect();
        let family = families.iter().find(|family| family.name() == "pharos_query_results_cache_requests_total");
        let metrics = family.into_iter().flat_map(|family| family.get_metric());
        metrics.map(|of| (of.get_label()[0].value().to_owned(), of.get_counter().get_value() as u64)).collect()
    }
}

/// Returns a source with a counter that is sampled every 15 s over the last six hours.
fn filled() -> MemorySource {
    let source = MemorySource::new(2);
    for job in ["a", "b"] {
        let samples = (NOW - 360 * MINUTE..=NOW).step_by(15_000).map(|ts| Sample { ts, value: (ts / 1000) as f64 });
        source.append(&labels(job), samples);
    }
    source
}

fn labels(job: &str) -> LabelSet {
    LabelSet::from_pairs([("__name__", "m_total"), ("job", job)])
}

const QUERY: &str = "sum by (job) (rate(m_total[1m]))";

#[test]
fn a_dashboard_that_is_refreshed_reads_its_newest_minutes_alone() {
    let fixture = Fixture::cached();
    let first = fixture.refresh(QUERY);
    let mut read = Vec::new();
    for _ in 0..8 {
        fixture.pass(STEP);
        read.push(fixture.refresh(QUERY));
    }
    // The first run evaluates 241 steps. Later runs evaluate the steps of the last five minutes, plus the step that has
    // just become old enough to cache.
    assert_eq!(first, 241 * 4 * 2);
    assert!(read.iter().all(|read| *read == 21 * 4 * 2), "{read:?}");
}

#[test]
fn each_way_of_using_the_cache_is_counted() {
    let fixture = Fixture::cached();
    let start = NOW - 120 * MINUTE;
    let end = NOW - 60 * MINUTE;
    fixture.evaluate(QUERY, start, end);
    assert_eq!(fixture.evaluate(QUERY, start, end), 0);
    assert_eq!(fixture.evaluate("sum  by(job)(rate(m_total{}[60s]))", start + STEP, end - STEP), 0);
    fixture.evaluate(QUERY, start, end + 10 * MINUTE);
    // These steps fall between the cached steps.
    fixture.evaluate(QUERY, start + 5000, end);
    fixture.evaluate("m_total @ end()", start, end);
    let count =
        |outcome: &str| fixture.outcomes().into_iter().find(|(name, _)| name == outcome).map(|(_, count)| count);
    assert_eq!((count("hit"), count("partial"), count("miss")), (Some(2), Some(1), Some(2)));
    // The uncacheable expression bypasses the cache once, and so does each comparison query.
    assert_eq!(count("bypass"), Some(7));
}

#[test]
fn a_window_that_moves_back_computes_only_the_earlier_steps() {
    let fixture = Fixture::cached();
    let start = NOW - 180 * MINUTE;
    let end = NOW - 120 * MINUTE;
    let whole = fixture.evaluate(QUERY, start, end);
    assert_eq!(fixture.evaluate(QUERY, start - 30 * MINUTE, end - 30 * MINUTE), 120 * 4 * 2);
    assert_eq!(fixture.evaluate(QUERY, start - 30 * MINUTE, end), 0);
    // A query for a distant range evicts all cached steps.
    fixture.evaluate(QUERY, NOW - 340 * MINUTE, NOW - 330 * MINUTE);
    assert_eq!(fixture.evaluate(QUERY, start, end), whole);
}

#[test]
fn late_samples_and_deletions_take_the_steps_that_see_them() {
    let fixture = Fixture::cached();
    let start = NOW - 120 * MINUTE;
    let end = NOW - 60 * MINUTE;
    fixture.evaluate(QUERY, start, end);
    fixture.source.append(&labels("a"), [Sample { ts: NOW - 90 * MINUTE + 1, value: 5.0 }]);
    let after_out_of_order = fixture.evaluate(QUERY, start, end);
    assert!(0 < after_out_of_order && after_out_of_order <= 4 * 5 * 2, "{after_out_of_order}");
    assert_eq!(fixture.evaluate(QUERY, start, end), 0);
    let range = TimeRange::new(NOW - 100 * MINUTE, NOW - 95 * MINUTE);
    fixture.source.delete(&[Matcher::equal("job", "b")], range);
    let after_deletion = fixture.evaluate(QUERY, start, end);
    assert!(0 < after_deletion && after_deletion < 30 * 5 * 2, "{after_deletion}");
    fixture.source.clear();
    assert_eq!(fixture.evaluate(QUERY, start, end), 0);
}

#[test]
fn a_source_that_catches_up_invalidates_the_results_of_its_gap() {
    let fixture = Fixture::cached();
    let fresh = labels("c");
    assert!(fixture.refresh("m_total{job=\"c\"}") == 0 && fixture.refresh("m_total{job=\"c\"}") == 0);
    let samples = (NOW - 300 * MINUTE..NOW - 20 * MINUTE).step_by(15_000).map(|ts| Sample { ts, value: 1.0 });
    fixture.source.append(&fresh, samples);
    assert!(fixture.refresh("m_total{job=\"c\"}") > 0);
}

#[test]
fn results_with_annotations_are_not_cached() {
    let fixture = Fixture::cached();
    let start = NOW - 120 * MINUTE;
    let end = NOW - 60 * MINUTE;
    let text = "quantile(2, m_total)";
    let first = fixture.evaluate_with(text, start, end, QueryOptions::default());
    assert_eq!(first.warnings.len(), 1);
    let second = fixture.evaluate_with(text, start, end, QueryOptions::default());
    assert_eq!((first.warnings, first.value), (second.warnings, second.value));
    assert!(fixture.outcomes().contains(&("miss".into(), 2)));
}

#[test]
fn queries_with_different_parameters_are_cached_separately() {
    let fixture = Fixture::cached();
    let start = NOW - 120 * MINUTE;
    let end = NOW - 60 * MINUTE;
    let text = "max_over_time(m_total[5m:])";
    let whole = fixture.evaluate(text, start, end);
    let lookback = QueryOptions { lookback: Some(Duration::from_secs(10)), ..QueryOptions::default() };
    assert!(fixture.evaluate_with(text, start, end, lookback).stats.total_queryable_samples > 0);
    let starts = QueryOptions { use_start_timestamps: Some(true), ..QueryOptions::default() };
    assert_eq!(fixture.evaluate_with(text, start, end, starts).stats.total_queryable_samples, whole);
    fixture.engine.set_subquery_step(Duration::from_secs(30));
    assert!(fixture.evaluate(text, start, end) > whole);
    assert_eq!(fixture.evaluate(text, start, end), 0);
    let stats = QueryOptions { per_step_stats: true, ..QueryOptions::default() };
    assert!(fixture.evaluate_with(text, start, end, stats).stats.total_queryable_samples > whole);
}

#[test]
fn the_ends_of_time_are_no_trouble() {
    let fixture = Fixture::cached();
    for (start, end) in [(i64::MAX - 10 * STEP, i64::MAX - 1), (i64::MIN, i64::MIN + 10 * STEP)] {
        for _ in 0..2 {
            fixture.evaluate("time()", start, end);
        }
    }
}

#[test]
fn results_larger_than_the_cache_are_recomputed() {
    let options = EngineOptions { results_cache_bytes: 4000, parallelism: 1, ..EngineOptions::default() };
    let fixture = Fixture::new(options);
    let start = NOW - 120 * MINUTE;
    let end = NOW - 60 * MINUTE;
    let whole = fixture.evaluate(QUERY, start, end);
    assert_eq!(fixture.evaluate(QUERY, start, end), whole);
    fixture.evaluate(QUERY, start, start + 5 * MINUTE);
    assert_eq!(fixture.evaluate(QUERY, start, start + 5 * MINUTE), 0);
}
