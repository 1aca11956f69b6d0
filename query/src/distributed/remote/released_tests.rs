//! Compatibility tests against messages recorded from released versions, stored in `testdata/wire`.
//!
//! They check that current workers serve a released coordinator, and that the current coordinator sends the same
//! requests as a released one and understands the responses of released workers. `docs/format/wire.md` describes when
//! to add a recording.

use std::collections::BTreeMap;
use std::time::Duration;

use datafusion_distributed::ExecuteTaskRequest;
use futures::{TryStreamExt, future, stream};
use parking_lot::Mutex;
use pharos_model::clock::ManualClock;
use pharos_model::{Clock, CounterResetHint, FloatHistogram, LabelSet, Sample, TenantId};

use super::*;
use crate::distributed::worker_request::{WorkerResponse, WorkerRevision, decode};
use crate::distributed::{FixedPlacement, WorkerId};
use crate::engine::{Engine, EngineOptions, ExplainRequest, ExplainTimes, QueryOptions, QueryRange};
use crate::memory_source::{MemorySample, MemorySource};
use crate::source::Revision;
use crate::value::Value;

/// One recording for each version whose messages differ from those of earlier versions.
const RECORDINGS: &[(&str, &[u8])] = &[("1", include_bytes!("../../../testdata/wire/1.snappy"))];
/// The last protocol version with the messages of the first recording.
const RELEASED_PROTOCOL: u32 = 8;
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
            false => engine.range(&tenant, text, range, QueryOptions::default()).await,
        }
    };
    block_on(requested).unwrap_or_else(|error| panic!("{text}: {error}")).value
}

fn alone(text: &str) -> Value {
    evaluate(&Engine::new(Arc::new(source()), options(), clock()).unwrap(), text)
}

/// Returns the stage, task and partition of a request. They are the same in every run of a query, regardless of the
/// query ID.
fn purpose(request: &[u8]) -> (usize, usize, Option<usize>) {
    match Request::from_bytes(request).unwrap() {
        Request::Plan(plan) => {
            let key = plan.into_parts().unwrap().1.task_key;
            (key.stage_id, key.task_number, None)
        }
        Request::Task(task) => {
            let task = ExecuteTaskRequest::from(task);
            (task.task_key.stage_id, task.task_key.task_number, Some(task.target_partition_start))
        }
        Request::Run(_) => panic!("a released worker does not know this request"),
        Request::Scan(_) => panic!("PromQL scans no tables"),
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
        let worker = |name| (WorkerId::new(name).unwrap(), Worker::new(Arc::new(source()), clock(), 7));
        Self { workers: ["a", "b"].map(worker).into(), exchanges: Mutex::default(), instead }
    }
}

#[async_trait]
impl Transport for Recording {
    fn protocol(&self) -> u32 {
        RELEASED_PROTOCOL
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        let response = self.workers[worker].respond(&request).await;
        self.exchanges.lock().push((request, response.clone()));
        Ok(response)
    }

    async fn stream(&self, worker: &WorkerId, request: Vec<u8>) -> Result<ByteStream, String> {
        let at = purpose(&request);
        let streams = self.instead.iter().filter(|(request, _)| Request::from_bytes(request).is_ok());
        let recorded = streams.map(|(request, _)| request).find(|request| purpose(request) == at);
        let request = recorded.cloned().unwrap_or(request);
        let mut pieces = self.workers[worker].serve(&request).await?;
        if at.2.is_none() {
            // A plan stream stays open as long as the query runs.
            let taken = pieces.try_next().await?.unwrap();
            self.exchanges.lock().push((request, taken.to_vec()));
            return Ok(stream::once(future::ready(Ok(taken))).chain(pieces).boxed());
        }
        let whole = pieces.try_collect::<Vec<_>>().await?.concat();
        self.exchanges.lock().push((request, whole.clone()));
        Ok(stream::once(future::ready(Ok(whole.into()))).boxed())
    }
}

/// Workers of a released version, simulated by replaying their recorded responses.
#[derive(Debug)]
struct Replaying(Vec<Exchange>);

#[async_trait]
impl Transport for Replaying {
    fn protocol(&self) -> u32 {
        RELEASED_PROTOCOL
    }

    async fn call(&self, _: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        let recorded = self.0.iter().find(|(recorded, _)| *recorded == request);
        Ok(recorded.unwrap_or_else(|| panic!("a question that was not asked before: {request:?}")).1.clone())
    }

    async fn stream(&self, _: &WorkerId, request: Vec<u8>) -> Result<ByteStream, String> {
        let at = purpose(&request);
        let mut streams = self.0.iter().filter(|(request, _)| Request::from_bytes(request).is_ok());
        let (recorded, response) =
            streams.find(|(request, _)| purpose(request) == at).expect("a part that was asked for before");
        assert_eq!(plan_of(&request), plan_of(recorded), "the plan is written as it was");
        let lasts = at.2.is_none().then(stream::pending);
        let response = stream::once(future::ready(Ok(response.clone().into())));
        Ok(response.chain(stream::iter(lasts).flatten()).boxed())
    }
}

fn plan_of(request: &[u8]) -> Option<Vec<u8>> {
    let Request::Plan(plan) = Request::from_bytes(request).unwrap() else { return None };
    Some(plan.into_parts().unwrap().1.plan.encode(&Arc::default()).unwrap())
}

fn recorded() -> impl Iterator<Item = (&'static str, ReleasedExchanges)> {
    let read =
        |bytes| ReleasedExchanges::from_bytes(&snap::raw::Decoder::new().decompress_vec(bytes).unwrap()).unwrap();
    RECORDINGS.iter().map(move |(version, bytes)| (*version, read(*bytes)))
}

/// Decodes a response and clears its revision, which is meaningless to another process.
fn lasting(response: &[u8]) -> WorkerResponse {
    match decode(response).unwrap() {
        WorkerResponse::Changes { worker_revision, changed } => WorkerResponse::Changes {
            worker_revision: WorkerRevision { revision: Revision::Whole(0), ..worker_revision },
            changed,
        },
        other => other,
    }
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
            let workers = Arc::new(Replaying(exchanges));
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
        assert_eq!(evaluate(&engine(Arc::new(Replaying(exchanges.clone()))), text), alone(text), "{text}");
        (text.to_owned(), exchanges)
    };
    let recorded: ReleasedExchanges = EXPRESSIONS.iter().chain([&SAMPLES]).map(|text| record(text)).collect();
    if let Some(path) = std::env::var_os(KEEP) {
        std::fs::write(path, snap::raw::Encoder::new().compress_vec(&recorded.to_bytes()).unwrap()).unwrap();
    }
}
