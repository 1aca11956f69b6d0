//! Compatibility tests against messages recorded from released versions, stored in `testdata/wire`.
//!
//! They check that current workers serve a released coordinator, and that the current coordinator sends the same
//! requests as a released one and understands the responses of released workers. `docs/format/wire.md` describes when
//! to add a recording.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{TryStreamExt, future, stream};
use parking_lot::Mutex;
use pharos_model::clock::ManualClock;
use pharos_model::{Clock, CounterResetHint, FloatHistogram, LabelSet, Sample, TenantId};

use super::*;
use crate::distributed::worker_request::{WorkerRequest, WorkerResponse, decode, encode};
use crate::distributed::{FixedPlacement, WorkerId};
use crate::engine::{Engine, EngineOptions, ExplainRequest, ExplainTimes, QueryOptions, QueryRange};
use crate::exec::ReadId;
use crate::memory_source::{MemorySample, MemorySource};
use crate::priority::Priority;
use crate::source::Revision;
use crate::testing::SplitSource;
use crate::value::Value;

/// One recording for each version whose messages differ from those of earlier versions, with that protocol
/// version.
const RECORDINGS: &[(u32, &[u8])] = &[(10, include_bytes!("../../../testdata/wire/10.snappy"))];
/// Environment variable that names a file to record this version's messages to.
const KEEP: &str = "PHAROS_KEEP_WIRE";

/// One expression for each kind of fragment: rows, aggregation states, top-k selection, `absent`, subqueries, native
/// histograms and raw samples.
const EXPRESSIONS: &[&str] = &[
    "m",
    "sum by (i) (rate(m[30s]))",
    "topk(2, m * 2)",
    "absent(n{a=\"b\"})",
    "max_over_time(m[40s:10s])",
    "histogram_count(h) + on () group_left () count(m)",
    "stddev(clamp_max(m, 2))",
];
const SAMPLES: &str = "m[30s]";

/// A request and its response. The chunks of a streamed response are concatenated.
type Exchange = (Vec<u8>, Vec<u8>);
/// The recorded exchanges of each expression.
type ReleasedExchanges = Vec<(String, Vec<Exchange>)>;

fn source() -> MemorySource {
    let source = MemorySource::new(4);
    for i in 0..4 {
        let name = i.to_string();
        let float = |k: i64| Sample { ts: k * 10_000, value: (k * i) as f64 };
        source.append(&LabelSet::from_pairs([("__name__", "m"), ("i", &name)]), (0..=10).map(float));
    }
    let histogram =
        FloatHistogram { counter_reset_hint: CounterResetHint::Gauge, count: 3.0, ..FloatHistogram::default() };
    let sample = MemorySample { ts: 50_000, start_ts: 0, point: histogram.into() };
    source.append_points(&LabelSet::from_pairs([("__name__", "h")]), [sample]);
    source
}

fn clock() -> Arc<dyn Clock> {
    Arc::new(ManualClock::at(10_000_000))
}

fn options() -> EngineOptions {
    EngineOptions { parallelism: 1, results_cache_bytes: 1 << 20, ..EngineOptions::default() }
}

fn engine(transport: Arc<dyn Transport>) -> Engine {
    let [a, b] = ["a", "b"].map(|name| WorkerId::new(name).unwrap());
    let replicas = vec![vec![a.clone()], vec![b.clone()], vec![a], vec![b]];
    let engine = Engine::new(Arc::new(source()), options(), clock()).unwrap();
    engine.with_workers(Arc::new(FixedPlacement { replicas, local_worker: None }), Arc::new(Remote(transport))).unwrap()
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_time().build().unwrap().block_on(future)
}

fn evaluate(engine: &Engine, text: &str) -> Value {
    let tenant = TenantId::anonymous();
    let range = QueryRange { start_ms: 0, end_ms: 100_000, step: Duration::from_secs(20) };
    let requested = async {
        match text == SAMPLES {
            true => {
                // Explaining the query also sends estimate requests.
                let request = ExplainRequest { text, times: ExplainTimes::Instant(100_000), analyze: false };
                engine.explain(&tenant, request, QueryOptions::default()).await.unwrap();
                engine.instant(&tenant, text, 100_000, QueryOptions::default()).await
            }
            false => {
                let options = QueryOptions { broadcasts_joins: text.contains("group_left"), ..QueryOptions::default() };
                engine.range(&tenant, text, range, options).await
            }
        }
    };
    block_on(requested).unwrap_or_else(|error| panic!("{text}: {error}")).value
}

fn alone(text: &str) -> Value {
    evaluate(&Engine::new(Arc::new(source()), options(), clock()).unwrap(), text)
}

/// The part of a request that is the same in every run of a query, regardless of its IDs.
#[derive(Debug, PartialEq)]
enum Purpose {
    Run { plan: Vec<u8> },
    Bundle { bytes: Vec<u8> },
}

fn purpose(request: &[u8]) -> Purpose {
    match Request::from_bytes(request).unwrap() {
        Request::Run(run) => Purpose::Run { plan: run.plan.to_vec() },
        Request::Bundle(bundle) => {
            Purpose::Bundle { bytes: Bundle { read: ReadId { high: 0, low: 0 }, ..bundle }.to_bytes() }
        }
        Request::Scan(_) => panic!("PromQL scans no tables"),
    }
}

/// Clears the random part of a call.
fn without_read_id(request: &[u8]) -> Vec<u8> {
    match decode(request) {
        Ok(WorkerRequest::Prepare { layout_epoch, tracking, probes, .. }) => {
            encode(&WorkerRequest::Prepare { read: ReadId { high: 0, low: 0 }, layout_epoch, tracking, probes })
        }
        _ => request.to_vec(),
    }
}

/// Workers of the current version that record their exchanges.
#[derive(Debug)]
struct Recording {
    workers: BTreeMap<WorkerId, Worker>,
    exchanges: Mutex<Vec<Exchange>>,
    /// Recorded requests that are delivered to the workers instead of those that the coordinator sends.
    instead: Vec<Exchange>,
}

impl Recording {
    fn new(instead: Vec<Exchange>) -> Self {
        // The first worker runs the fragments of a bundle, and the second declines them.
        let worker = |(name, seed)| {
            let source = SplitSource::new(source(), vec![0, 1, 2, 3], seed);
            (WorkerId::new(name).unwrap(), Worker::new(Arc::new(source), clock(), 7))
        };
        Self { workers: [("a", 0), ("b", 1)].map(worker).into(), exchanges: Mutex::default(), instead }
    }
}

#[async_trait]
impl Transport for Recording {
    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        let response = self.workers[worker].respond(&request).await;
        self.exchanges.lock().push((request, response.clone()));
        Ok(response)
    }

    async fn stream(&self, worker: &WorkerId, _: Priority, request: Vec<u8>) -> Result<ByteStream, String> {
        let at = purpose(&request);
        let streams = self.instead.iter().filter(|(request, _)| Request::from_bytes(request).is_ok());
        let recorded = streams.map(|(request, _)| request).find(|request| purpose(request) == at);
        let request = recorded.cloned().unwrap_or(request);
        let pieces = self.workers[worker].serve(&request).await?;
        let whole = pieces.try_collect::<Vec<_>>().await?.concat();
        self.exchanges.lock().push((request, whole.clone()));
        Ok(stream::once(future::ready(Ok(whole.into()))).boxed())
    }
}

/// Workers of a released version, simulated by replaying their recorded responses.
#[derive(Debug)]
struct Replaying {
    exchanges: Vec<Exchange>,
}

#[async_trait]
impl Transport for Replaying {
    async fn call(&self, _: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        let recorded =
            self.exchanges.iter().find(|(recorded, _)| without_read_id(recorded) == without_read_id(&request));
        Ok(recorded.unwrap_or_else(|| panic!("a question that was not asked before: {request:?}")).1.clone())
    }

    async fn stream(&self, _: &WorkerId, _: Priority, request: Vec<u8>) -> Result<ByteStream, String> {
        let at = purpose(&request);
        let mut streams = self.exchanges.iter().filter(|(request, _)| Request::from_bytes(request).is_ok());
        let (_, response) =
            streams.find(|(request, _)| purpose(request) == at).expect("a part that was asked for before");
        Ok(stream::once(future::ready(Ok(response.clone().into()))).boxed())
    }
}

fn recorded() -> impl Iterator<Item = (u32, ReleasedExchanges)> {
    let read =
        |bytes| ReleasedExchanges::from_bytes(&snap::raw::Decoder::new().decompress_vec(bytes).unwrap()).unwrap();
    RECORDINGS.iter().map(move |(version, bytes)| (*version, read(*bytes)))
}

/// Decodes a response and clears its revision, which is meaningless to another process.
fn lasting(response: &[u8]) -> WorkerResponse {
    let mut response = decode(response).unwrap();
    if let WorkerResponse::Prepared { changes: Some(changes), .. } = &mut response {
        changes.worker_revision.revision = Revision::Whole(0);
    }
    response
}

#[test]
fn workers_respond_to_released_coordinators() {
    for (version, recorded) in recorded() {
        for (text, exchanges) in recorded {
            for (request, response) in exchanges.iter().filter(|(request, _)| Request::from_bytes(request).is_err()) {
                let worker = Worker::new(Arc::new(source()), clock(), 7);
                assert_eq!(lasting(&block_on(worker.respond(request))), lasting(response), "version {version}, {text}");
            }
            let workers = Arc::new(Recording::new(exchanges));
            assert_eq!(evaluate(&engine(workers), &text), alone(&text), "version {version}, {text}");
        }
    }
}

#[test]
fn released_workers_get_their_own_request_format_and_are_understood() {
    for (version, recorded) in recorded() {
        for (text, exchanges) in recorded {
            let workers = Arc::new(Replaying { exchanges });
            assert_eq!(evaluate(&engine(workers), &text), alone(&text), "version {version}, {text}");
        }
    }
}

#[test]
fn recorded_exchanges_can_be_replayed() {
    let record = |text: &str| {
        let workers = Arc::new(Recording::new(Vec::new()));
        assert_eq!(evaluate(&engine(Arc::clone(&workers) as _), text), alone(text), "{text}");
        let exchanges = std::mem::take(&mut *workers.exchanges.lock());
        let replaying = Replaying { exchanges: exchanges.clone() };
        assert_eq!(evaluate(&engine(Arc::new(replaying)), text), alone(text), "{text}");
        (text.to_owned(), exchanges)
    };
    let recorded: ReleasedExchanges = EXPRESSIONS.iter().chain([&SAMPLES]).map(|text| record(text)).collect();
    if let Some(path) = std::env::var_os(KEEP) {
        std::fs::write(path, snap::raw::Encoder::new().compress_vec(&recorded.to_bytes()).unwrap()).unwrap();
    }
}
