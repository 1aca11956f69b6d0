//! Counts the requests of queries whose fragments go in bundles.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use pharos_model::Schedule;

use super::*;
use crate::engine::QueryOrigin;
use crate::priority::Priority;
use crate::source::Local;
use crate::testing::SplitSource;
use crate::testing::stores::Stores;

const RANGE: QueryRange = QueryRange { start_ms: 0, end_ms: 100_000, step: Duration::from_secs(10) };

/// Three workers, and the number of calls and streams that each has received.
#[derive(Debug)]
struct Counted {
    workers: BTreeMap<WorkerId, Worker>,
    requests: Mutex<BTreeMap<WorkerId, usize>>,
    /// The priority of each stream.
    priorities: Mutex<Vec<Priority>>,
}

impl Counted {
    fn receive(&self, id: &WorkerId) -> &Worker {
        *self.requests.lock().entry(id.clone()).or_default() += 1;
        &self.workers[id]
    }

    /// Returns the requests of each worker since the last call.
    fn take(&self) -> Vec<usize> {
        let requests = std::mem::take(&mut *self.requests.lock());
        self.workers.keys().map(|id| requests.get(id).copied().unwrap_or(0)).collect()
    }
}

#[async_trait]
impl Transport for Counted {
    async fn call(&self, id: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(self.receive(id).respond(&request).await)
    }

    async fn stream(&self, id: &WorkerId, priority: Priority, request: Vec<u8>) -> Result<ByteStream, String> {
        self.priorities.lock().push(priority);
        self.receive(id).serve_unless_overloaded(&request).await
    }
}

/// Returns a coordinator with a results cache, whose workers read two of six partitions each.
fn over(source: Arc<dyn SeriesSource>) -> (Engine, Arc<Counted>) {
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::at(10_000_000));
    let ids = ["a", "b", "c"].map(worker);
    let workers = ids.iter().map(|id| (id.clone(), Worker::new(Arc::clone(&source), Arc::clone(&clock), 0))).collect();
    let counted = Arc::new(Counted { workers, requests: Mutex::default(), priorities: Mutex::default() });

    let replicas = (0..6).map(|partition| vec![ids[partition % 3].clone()]).collect();
    let placement = Arc::new(FixedPlacement { replicas, local_worker: None });
    let options = EngineOptions { results_cache_bytes: 1 << 20, ..EngineOptions::default() };
    let engine = Engine::new(Arc::new(MemorySource::new(6)), options, clock).unwrap();
    (engine.with_workers(placement, Arc::new(Remote(counted.clone()))).unwrap(), counted)
}

/// Returns a source that calls every read small.
fn always_small(source: &MemorySource) -> Arc<dyn SeriesSource> {
    Arc::new(SplitSource::new(source.clone(), (0..6).collect(), 0))
}

async fn at_once(engine: &Engine, text: &str, options: QueryOptions) -> Result<QueryOutcome, QueryError> {
    engine.instant(&TenantId::anonymous(), text, 50_000, options).await
}

async fn over_range(engine: &Engine, text: &str, range: QueryRange) -> Value {
    engine.range(&TenantId::anonymous(), text, range, QueryOptions::default()).await.unwrap().value
}

#[tokio::test]
async fn a_small_query_costs_one_request_per_worker() {
    let stores = Stores::of(&series(20), Schedule::fixed(6)).await.unwrap();
    let (engine, counted) = over(Arc::new(Local::new(stores)));
    let single = alone(series(20), EngineOptions::default());
    for text in [
        "m",
        "absent(rare)",
        "sum(m) / count(m)",
        "m / on () group_left sum(m) + m",
        "(sum(m) + max(m offset 1ms)) / count(m offset 2ms) or sum(rare)",
    ] {
        let expected = at_once(&single, text, QueryOptions::default()).await.unwrap();
        let got = at_once(&engine, text, QueryOptions::default()).await.unwrap();
        assert_eq!(got.value, expected.value, "{text}");
        assert_eq!(got.stats.total_queryable_samples, expected.stats.total_queryable_samples, "{text}");
        assert_eq!(counted.take(), [1, 1, 1], "{text}");

        // The results cache has none of the steps, then the older ones, and then all.
        for range in [QueryRange { end_ms: 50_000, ..RANGE }, RANGE, RANGE] {
            assert_eq!(over_range(&engine, text, range).await, over_range(&single, text, range).await, "{text}");
            assert_eq!(counted.take(), [1, 1, 1], "{text} over {range:?}");
        }
    }
    assert_eq!(engine.metrics().declined_fragments.get(), 0);
}

#[tokio::test]
async fn a_large_fragment_gets_a_second_request_only_where_it_can_match() {
    // This source cannot tell that a read is small.
    let (engine, counted) = over(Arc::new(series(20)));
    at_once(&engine, "sum(m)", QueryOptions::default()).await.unwrap();
    assert_eq!(counted.take(), [2, 2, 2]);
    at_once(&engine, "sum(rare)", QueryOptions::default()).await.unwrap();
    assert_eq!(counted.take(), [2, 1, 1]);
    assert_eq!(engine.metrics().declined_fragments.get(), 4);
}

#[tokio::test]
async fn bundles_and_large_fragments_have_the_priority_of_their_query() {
    let (engine, counted) = over(Arc::new(series(20)));
    let rule = QueryOrigin::RuleGroup { file: "f".to_owned(), name: "g".to_owned() };
    for (origin, expected) in [(None, Priority::Request), (Some(Arc::new(rule)), Priority::Rule)] {
        at_once(&engine, "sum(m)", QueryOptions { origin, ..QueryOptions::default() }).await.unwrap();
        assert_eq!(std::mem::take(&mut *counted.priorities.lock()), [expected; 6]);
    }
}

#[tokio::test]
async fn rows_that_do_not_fit_into_a_response_are_streamed() {
    let source = series(300);
    let (engine, counted) = over(always_small(&source));
    let range = QueryRange { step: Duration::from_millis(10), ..RANGE };
    let Value::Matrix(found) = over_range(&engine, "last_over_time(m[1ms])", range).await else { panic!("a matrix") };
    assert_eq!(found.iter().map(|series| series.samples.len()).collect::<Vec<_>>(), [11; 300]);
    assert_eq!(counted.take(), [2, 2, 2]);
}

#[tokio::test]
async fn a_change_that_is_reported_with_the_new_steps_invalidates_the_cached_ones() {
    let source = series(20);
    let (engine, counted) = over(always_small(&source));
    let single = alone(source.clone(), EngineOptions::default());
    over_range(&engine, "sum(m)", QueryRange { end_ms: 50_000, ..RANGE }).await;
    counted.take();

    source.append(&LabelSet::from_pairs([("__name__", "m"), ("i", "late")]), [Sample { ts: 30_000, value: 7.0 }]);
    for requests in [2, 1] {
        assert_eq!(over_range(&engine, "sum(m)", RANGE).await, over_range(&single, "sum(m)", RANGE).await);
        assert_eq!(counted.take(), [requests; 3]);
    }
}

#[tokio::test]
async fn a_rule_sends_nothing_for_an_aggregation_that_its_group_has() {
    let (engine, counted) = over(always_small(&series(20)));
    let options = QueryOptions { shared_scans: Some(engine.shared_scans()), ..QueryOptions::default() };
    for (text, value, requests) in [("sum(m)", 190.0, 1), ("1 + sum(m)", 191.0, 0), ("sum(m) + max(m)", 209.0, 1)] {
        let Value::Vector(found) = at_once(&engine, text, options.clone()).await.unwrap().value else { panic!() };
        assert_eq!(found[0].point, Point::Float(value), "{text}");
        assert_eq!(counted.take(), [requests; 3], "{text}");
    }
}

#[tokio::test]
async fn selectors_beyond_the_limit_get_their_own_requests() {
    let (engine, counted) = over(always_small(&series(20)));
    let text = Vec::from_iter((0..33).map(|at| format!("other{at}"))).join(" or ");
    at_once(&engine, &text, QueryOptions::default()).await.unwrap();
    assert_eq!(counted.take(), [2, 2, 2]);
    assert_eq!(engine.metrics().limited_probes.get(), 1);
}

#[tokio::test]
async fn plans_that_do_not_fit_into_a_bundle_get_their_own_requests() {
    let (engine, counted) = over(always_small(&series(20)));
    // The matcher is pushed down to the next two selectors, and only two of these three plans fit.
    let text = format!("count(m{{i='{}'}} and m offset 1ms and m offset 2ms) or count(m)", "x".repeat(400_000));

    let Value::Vector(found) = at_once(&engine, &text, QueryOptions::default()).await.unwrap().value else { panic!() };
    assert_eq!(found[0].point, Point::Float(20.0));
    assert_eq!(counted.take(), [2, 2, 2]);
    assert_eq!(engine.metrics().declined_fragments.get(), 3);
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_worker_refuses_only_a_bundle_that_it_can_match() {
    let (engine, counted) = over(always_small(&series(20)));
    let overloaded = &counted.workers[&worker("c")];
    overloaded.throttle(Some(0.25));
    let _running = overloaded.throttle.admit(crate::exec::ReadId::unique());
    tokio::time::advance(Duration::from_secs(1)).await;

    at_once(&engine, "sum(rare)", QueryOptions::default()).await.unwrap();
    let error = at_once(&engine, "sum(m)", QueryOptions::default()).await.unwrap_err().to_string();
    assert!(error.starts_with("worker c: this node is overloaded"), "{error}");
}
