//! Tests that a repeated subexpression is evaluated once, with no visible effect other than speed.

use super::*;

/// Returns an engine over the metric `m` of [`series`], and a counter of the batches that it reads.
fn counting(count: usize, memory_limit: usize) -> (Engine, Arc<AtomicUsize>) {
    let batches = Arc::new(AtomicUsize::new(0));
    let source = Counting { inner: series(count), batches: Arc::clone(&batches) };
    (engine(source, EngineOptions { memory_limit, parallelism: 2, ..EngineOptions::default() }), batches)
}

const AMPLE: usize = 1 << 30;

fn batches_of(text: &str, (engine, batches): &(Engine, Arc<AtomicUsize>)) -> (QueryOutcome, usize) {
    batches.store(0, Ordering::SeqCst);
    let outcome = range(engine, text).unwrap_or_else(|error| panic!("{text}: {error}"));
    (outcome, batches.load(Ordering::SeqCst))
}

#[test]
fn equal_parts_are_read_once_and_counted_as_often_as_written() {
    let all = counting(300, AMPLE);
    let (once, read_once) = batches_of("sum(m)", &all);
    for (text, value, written) in [
        ("sum(m) / sum(m)", 1.0, 2),
        ("sum(m) / count(m)", 149.5, 2),
        ("count(m and m)", 300.0, 2),
        // The right side is read first.
        ("sum(m unless on (i) (m > 10))", 55.0, 2),
        ("sum(m * m) / sum(m * m) + count(m)", 301.0, 5),
        ("count(clamp_max(m, scalar(sum(m))))", 300.0, 2),
        ("count(topk(scalar(sum(m)), m))", 300.0, 2),
        ("sum(m) - scalar(sum(m))", 0.0, 2),
    ] {
        let (outcome, read) = batches_of(text, &all);
        let Value::Matrix(series) = outcome.value else { panic!("{text}") };
        assert!(series[0].samples.len() == 11 && series[0].samples.iter().all(|at| at.value == value), "{text}");
        assert_eq!(read, read_once, "{text}");
        let total = outcome.stats.total_queryable_samples;
        let total_once = once.stats.total_queryable_samples;
        assert_eq!(total, written * total_once, "{text}");
    }
}

/// Knows the number of its series only every other time, like a partition that is being written.
#[derive(Debug)]
struct SometimesLocked {
    inner: MemorySource,
    looks: AtomicUsize,
}

#[async_trait]
impl SeriesSource for SometimesLocked {
    fn partitions(&self) -> usize {
        self.inner.partitions()
    }

    fn partition_of(&self, _: usize, _: &SelectRequest) -> Option<PartitionId> {
        None
    }

    fn series_bound(&self, _: &[ReadUnit], _: &SelectRequest) -> Option<usize> {
        self.looks.fetch_add(1, Ordering::SeqCst).is_multiple_of(2).then_some(300)
    }

    async fn select(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        self.inner.select(units, request, projection).await
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        self.inner.track_changes(tracked, since).await
    }
}

#[test]
fn equal_parts_have_all_series_even_if_only_one_is_planned_as_small() {
    let options = || EngineOptions { parallelism: 2, ..EngineOptions::default() };
    let steady = engine(series(300), options());

    for text in ["sum(m) / count(m)", "count(m and m)", "m unless m", "sum(m * m) / sum(m * m) + count(m)"] {
        let expected = instant(&steady, text).unwrap();
        for first_look in [0, 1] {
            let source = SometimesLocked { inner: series(300), looks: AtomicUsize::new(first_look) };
            let outcome = instant(&engine(source, options()), text).unwrap();

            assert_eq!(outcome.value, expected.value, "{text}, {first_look}");
            assert_eq!(outcome.stats.total_queryable_samples, expected.stats.total_queryable_samples, "{text}");
        }
    }
}

#[test]
fn rows_that_would_take_too_much_memory_are_evaluated_again() {
    let text = "sum(m) / count(m) + count(m * 2 and m)";
    let (ample, read_once) = batches_of(text, &counting(2000, AMPLE));
    // An eighth of this limit is far too small for all rows.
    let (tight, read) = batches_of(text, &counting(2000, 1_500_000));
    assert_eq!(ample.value, tight.value);
    assert!(read > read_once, "{read} batches, {read_once} when all fits");
    assert_eq!(ample.stats.total_queryable_samples, tight.stats.total_queryable_samples);
}

#[test]
fn a_query_whose_parts_stream_holds_no_more_samples_than_before() {
    let options = EngineOptions { max_samples: 600_000, parallelism: 1, ..EngineOptions::default() };
    let engine = engine(series(2000), options);
    // The query covers two million samples, about 130,000 per batch.
    let range = QueryRange { start_ms: 0, end_ms: 99_900, step: Duration::from_millis(100) };
    let run = |text| block_on(engine.range(&TenantId::anonymous(), text, range, QueryOptions::default()));
    assert!(matches!(run("m"), Err(QueryError::TooManySamples { .. })));
    assert!(run("sum(m) / count(m)").is_ok());
}

#[test]
fn step_statistics_count_each_occurrence_of_a_shared_subplan() {
    let engine = engine(series(2), EngineOptions::default());
    let options = QueryOptions { per_step_stats: true, ..QueryOptions::default() };
    let range = QueryRange { start_ms: 0, end_ms: 20_000, step: Duration::from_secs(10) };
    let text = "sum(count_over_time(m[15s])) + sum(count_over_time(m[15s]))";
    let outcome = block_on(engine.range(&TenantId::anonymous(), text, range, options)).unwrap();
    assert_eq!(outcome.stats.samples_per_step, Some(vec![(0, 4), (10_000, 8), (20_000, 8)]));
}

#[test]
fn remarks_are_those_of_two_evaluations_at_the_last_place() {
    let source = MemorySource::new(1);
    for (bound, value) in [("1", 5.0), ("2", 4.0), ("+Inf", 5.0)] {
        let labels = LabelSet::from_pairs([("__name__", "b"), ("le", bound)]);
        source.append(&labels, [60_000, 100_000].map(|ts| Sample { ts, value }));
    }
    let engine = engine(source, EngineOptions::default());
    let infos = |text: &str| instant(&engine, text).unwrap().infos;
    let once = infos("histogram_quantile(0.5, b)");
    assert!(once[0].contains("over 1 samples"), "{once:?}");
    for part in ["histogram_quantile(0.5, b)", "rate(b[2m])"] {
        let twice = infos(&format!("{part} + {part}"));
        let last = infos(&format!("{:width$}{part}", "", width = part.len() + 3));
        assert_eq!(twice, [last[0].replace("over 1 samples", "over 2 samples")]);
    }
}

#[test]
fn a_part_that_fails_fails_at_all_its_places() {
    let engine = engine(series(2), EngineOptions::default());
    let text = "sum(m * on () m) or sum(m * on () m)";
    let error = range(&engine, text).unwrap_err();
    assert!(error.to_string().starts_with("found duplicate series for the match group {}"), "{error}");
}

#[test]
fn queries_of_one_batch_read_common_scans_once() {
    let (engine, batches) = counting(300, AMPLE);
    let evaluate = |shared: &Arc<SharedScans>, text: &str, at_ms| {
        batches.store(0, Ordering::SeqCst);
        let options = QueryOptions { shared_scans: Some(Arc::clone(shared)), ..QueryOptions::default() };
        let outcome = block_on(engine.instant(&TenantId::anonymous(), text, at_ms, options)).unwrap();
        let alone = block_on(engine.instant(&TenantId::anonymous(), text, at_ms, QueryOptions::default())).unwrap();
        assert_eq!(outcome.value, alone.value, "{text}");
        // Each query runs twice.
        batches.load(Ordering::SeqCst)
    };
    let shared = engine.shared_scans();
    let alone = evaluate(&engine.shared_scans(), "count(m)", 100_000) / 2;
    for (text, at_ms, reads) in [
        ("sum by (i) (rate(m[1m]))", 100_000, true),
        ("rate(m[1m]) > 1", 100_000, false),
        ("3 + sum(rate(m[1m])) / count(rate(m[1m]))", 100_000, false),
        ("rate(m[1m]) > 1", 90_000, true),
        ("rate(m[50s])", 100_000, true),
        ("absent(m)", 100_000, true),
        ("count(m)", 100_000, false),
        // A scan that depends on another part of the query is not shared.
        ("quantile_over_time(time() / 1e9, m[1m])", 100_000, true),
        ("quantile_over_time(time() / 1e9, m[1m])", 100_000, true),
    ] {
        assert_eq!(evaluate(&shared, text, at_ms), if reads { 2 * alone } else { alone }, "{text} at {at_ms}");
    }
}

#[test]
fn queries_of_one_batch_share_an_aggregation_whose_input_is_too_large_to_keep() {
    // Each execution partition is cached by itself, so half of the series must already exceed the cache's 32 KiB.
    let (engine, batches) = counting(2000, 256 << 10);
    instant(&engine, "count(m)").unwrap();
    let all_batches = batches.load(Ordering::SeqCst);
    assert!(all_batches > 0);
    let options = QueryOptions { shared_scans: Some(engine.shared_scans()), ..QueryOptions::default() };
    for (text, expected, expected_batches) in [
        ("count(m)", 2000.0, all_batches),
        ("1 + count(m)", 2001.0, 0),
        ("count(count(m))", 1.0, 0),
        ("group(m)", 1.0, all_batches),
        ("sum(m ^ 0)", 2000.0, all_batches),
        ("sum(m * 0)", 0.0, all_batches),
        ("sum(m ^ 0) - 1", 1999.0, 0),
        ("sum(m ^ 0 * time())", 200_000.0, all_batches),
        ("sum(m ^ 0 * (time() + 1))", 202_000.0, all_batches),
    ] {
        batches.store(0, Ordering::SeqCst);
        let outcome = block_on(engine.instant(&TenantId::anonymous(), text, 100_000, options.clone())).unwrap();
        let Value::Vector(found) = outcome.value else { panic!("a vector") };
        assert_eq!(found[0].point, Point::Float(expected), "{text}");
        assert_eq!(batches.load(Ordering::SeqCst), expected_batches, "{text}");
    }
}

#[test]
fn later_queries_see_later_writes() {
    let source = series(1);
    let engine = engine(source.clone(), EngineOptions::default());
    let sum = |shared: Arc<SharedScans>| {
        let options = QueryOptions { shared_scans: Some(shared), ..QueryOptions::default() };
        let outcome = block_on(engine.instant(&TenantId::anonymous(), "count(m)", 100_000, options)).unwrap();
        let Value::Vector(found) = outcome.value else { panic!("a vector") };
        found[0].point.clone()
    };
    assert_eq!(sum(engine.shared_scans()), Point::Float(1.0));
    // A new group of queries also sees late samples.
    source.append(&LabelSet::from_pairs([("__name__", "m"), ("i", "late")]), [Sample { ts: 50_000, value: 1.0 }]);
    assert_eq!(sum(engine.shared_scans()), Point::Float(2.0));
}

#[test]
fn shared_scans_are_bounded_and_released_when_their_queries_need_the_memory() {
    let limit = 4 << 20;
    let budget = MemoryBudget::new(limit);
    let engine = engine(
        series(1000),
        EngineOptions {
            memory: budget.clone(),
            memory_limit: 1 << 20,
            memory_wait: Duration::ZERO,
            ..EngineOptions::default()
        },
    );
    let shared = engine.shared_scans();
    let options = QueryOptions { shared_scans: Some(Arc::clone(&shared)), ..QueryOptions::default() };
    let evaluate =
        |text: &str| block_on(engine.instant(&TenantId::anonymous(), text, 100_000, options.clone())).map(drop);
    for second in 1..40 {
        evaluate(&format!("count(rate(m[{second}s]))")).unwrap();
    }
    let kept = budget.used();
    assert!(0 < kept && kept <= (1 << 20) / 8, "{kept}");
    // Let other accounts take all remaining memory.
    let mut others = Vec::new();
    while budget.used() < limit {
        let account = budget.account(MemoryKind::Metadata);
        account.try_grow((limit / 64).min(limit - budget.used())).unwrap();
        others.push(account);
    }
    _ = evaluate("m");
    assert!(budget.used() <= limit - kept, "{} of {limit}, {kept} were kept", budget.used());
    drop((others, shared));
}
