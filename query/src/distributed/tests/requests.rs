//! Counts what a distributed query costs without bundles: requests to workers, and their waits for read indexes.

use pharos_model::Schedule;
use pharos_storage::select::PartitionReader;

use super::*;
use crate::priority::Priority;
use crate::source::{Local, Readers};
use crate::testing::stores::Stores;

const ROUND_TRIP: Duration = Duration::from_millis(100);

/// Returns options with which a query sends no bundles, because it is known to be large.
fn unbundled() -> QueryOptions {
    QueryOptions { broadcasts_joins: true, ..QueryOptions::default() }
}

/// Real partitions that count how often a node would request read indexes.
#[derive(Debug)]
struct CountedReaders {
    stores: Arc<Stores>,
    rounds: AtomicUsize,
}

#[async_trait]
impl Readers for CountedReaders {
    fn schedule(&self) -> Schedule {
        self.stores.schedule()
    }

    async fn readers(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(ROUND_TRIP).await;
        self.stores.readers(partitions).await
    }
}

#[derive(Debug)]
struct CountedTransport {
    worker: Worker,
    streams: AtomicUsize,
}

#[async_trait]
impl Transport for CountedTransport {
    async fn call(&self, _: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(self.worker.respond(&request).await)
    }

    async fn stream(&self, _: &WorkerId, _: Priority, request: Vec<u8>) -> Result<ByteStream, String> {
        self.streams.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(ROUND_TRIP).await;
        self.worker.serve(&request).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_gets_one_request_per_selector_and_waits_once_per_query_or_batch_of_rules() {
    let stores = Stores::of(&series(20), Schedule::fixed(6)).await.unwrap();
    let readers = Arc::new(CountedReaders { stores, rounds: AtomicUsize::new(0) });
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::at(10_000_000));
    let remote = Worker::new(Arc::new(Local::new(readers.clone())), clock.clone(), 0);
    let transport = Arc::new(CountedTransport { worker: remote, streams: AtomicUsize::new(0) });
    let placement = FixedPlacement { replicas: vec![vec![worker("a")]; 6], local_worker: None };
    let options = EngineOptions { parallelism: 4, results_cache_bytes: 1 << 20, ..EngineOptions::default() };
    let engine = Engine::new(Arc::new(MemorySource::new(6)), options, clock).unwrap();
    let engine = engine.with_workers(Arc::new(placement), Arc::new(Remote(transport.clone()))).unwrap();
    let cost = || [&transport.streams, &readers.rounds].map(|count| count.swap(0, Ordering::Relaxed));
    let tenant = TenantId::anonymous();

    // The results cache checks for changes before this query runs.
    let range = QueryRange { start_ms: 0, end_ms: 100_000, step: Duration::from_secs(10) };
    engine.range(&tenant, "m / on () group_left sum(m offset 1s)", range, unbundled()).await.unwrap();
    assert_eq!(cost(), [2, 1]);
    // Both sides of this join arrive at once.
    engine.instant(&tenant, "sum(m) / sum(m offset 1s)", 5_000, unbundled()).await.unwrap();
    assert_eq!(cost(), [2, 1]);

    for (shared_scans, expected) in [(None, [5, 5]), (Some(engine.shared_scans()), [3, 1])] {
        for (text, expected) in [
            ("sum(m)", 190.0),
            ("max(m)", 19.0),
            ("topk(1, m * 2)", 38.0),
            ("1 + sum(m)", 191.0),
            ("count(max(m))", 1.0),
        ] {
            let options = QueryOptions { shared_scans: shared_scans.clone(), ..unbundled() };
            let Value::Vector(found) = engine.instant(&tenant, text, 0, options).await.unwrap().value else { panic!() };
            assert_eq!(found[0].point, Point::Float(expected));
        }
        assert_eq!(cost(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_selectors_of_joins_share_a_round_trip_up_to_the_limit() {
    let remote = Worker::new(Arc::new(series(20)), clock(), 0);
    let transport = Arc::new(CountedTransport { worker: remote, streams: AtomicUsize::new(0) });
    let placement = FixedPlacement { replicas: vec![vec![worker("a")]; 6], local_worker: None };
    let engine = alone(MemorySource::new(6), EngineOptions::default());
    let engine = engine.with_workers(Arc::new(placement), Arc::new(Remote(transport))).unwrap();
    let tenant = TenantId::anonymous();
    // Each query has four joins.
    let text = "(sum(m) + max(m offset 1ms)) / (count(m offset 2ms) - min(m offset 3ms)) * count(m offset 4ms)";
    let local = alone(series(20), EngineOptions::default());
    let expected = local.instant(&tenant, text, 10, QueryOptions::default()).await.unwrap().value;

    for (queries, is_one_round_trip) in [(8, true), (9, false), (1, true)] {
        let began = tokio::time::Instant::now();
        let running = (0..queries).map(|_| engine.instant(&tenant, text, 10, unbundled()));
        for outcome in futures::future::join_all(running).await {
            assert_eq!(outcome.unwrap().value, expected);
        }
        assert_eq!(began.elapsed() < 2 * ROUND_TRIP, is_one_round_trip, "{queries} queries");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_workers_that_may_match_get_a_fragment() {
    let source = series(20);
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::at(10_000_000));
    let remote = Worker::new(Arc::new(source.clone()), clock.clone(), 0);
    let transport = Arc::new(CountedTransport { worker: remote, streams: AtomicUsize::new(0) });
    let replicas = ["a", "b", "c"].repeat(2).into_iter().map(|name| vec![worker(name)]).collect();
    let placement = FixedPlacement { replicas, local_worker: None };
    let options = EngineOptions { results_cache_bytes: 1 << 20, ..EngineOptions::default() };
    let engine = Engine::new(Arc::new(MemorySource::new(6)), options, clock).unwrap();
    let engine = engine.with_workers(Arc::new(placement), Arc::new(Remote(transport.clone()))).unwrap();
    let local = alone(source.clone(), EngineOptions::default());
    let check = async |text: &str, fragments: usize| {
        let tenant = TenantId::anonymous();
        let range = QueryRange { start_ms: 0, end_ms: 100_000, step: Duration::from_secs(10) };
        let run = async |engine: &Engine| {
            let instant = engine.instant(&tenant, text, 0, unbundled()).await.unwrap().value;
            (instant, engine.range(&tenant, text, range, unbundled()).await.unwrap().value)
        };
        assert_eq!(run(&engine).await, run(&local).await, "{text}");
        assert_eq!(transport.streams.swap(0, Ordering::Relaxed), 2 * fragments, "{text}");
    };
    check("sum(m)", 3).await;
    check("absent(rare)", 0).await;
    check("sum(rare) or sum(m)", 3).await;

    source.append(&LabelSet::from_pairs([("__name__", "rare")]), [Sample { ts: 0, value: 1.0 }]);
    check("absent(rare)", 1).await;
    check("sum(rare) or sum(m)", 4).await;
    // Each of the selectors beyond the limit goes to all workers.
    check(&Vec::from_iter((0..33).map(|at| format!("other{at}"))).join(" or "), 3).await;
    assert_eq!(engine.metrics().limited_probes.get(), 2);
    let labels = Vec::from_iter((0..16).map(|at| format!("label{at}='1'")));
    check(&format!("m{{{}}}", labels.join(",")), 0).await;
    assert_eq!(engine.metrics().limited_probes.get(), 4);
}
