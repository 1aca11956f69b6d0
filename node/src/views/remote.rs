//! A source behind the Prometheus query API. Its URLs are alternatives, and one response is used whole.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method};
use parking_lot::Mutex;
use pharos_config::RedactedUrl;
use pharos_http_client::{SentSecrets, body_problem};
use pharos_ingest::compression::{BodyCollector, BodyError, BodyLimits, Encoding};
use pharos_model::duration::format_ms;
use pharos_model::{TimestampMs, metrics, redact};
use pharos_query::QueryError;
use pharos_query::engine::START_TIMESTAMPS_HEADER;
use pharos_query::source::RemoteMemory;
use pharos_query::view::{RemoteSource, SourceError, SourceRequest, SourceResponse};
use pharos_remote_read::PATH_HEADER;
use pharos_remote_write::Clients;
use pharos_replica::off_thread;
use prometheus::{IntCounter, IntCounterVec, Registry};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::client::SourceClient;
use super::decoded_size::structure_bytes;
use super::document::{SourceConfig, SourceKind};
use super::response;

/// Maximum number of a node's concurrent requests to one source. Others wait within their timeout.
const IN_FLIGHT_MAX: usize = 64;
/// A source is reported once its requests have failed for this long, and until none has been sent for that long.
const OUTAGE_AFTER: Duration = Duration::from_secs(10);
const OUTAGE_FORGOTTEN_AFTER: Duration = Duration::from_secs(300);
/// Number of bytes of a response that are decompressed at a time. They expand to at most 4 MiB.
const STEP_BYTES: usize = 4 << 10;
/// The caller's memory limit bounds a response.
const BODY_LIMITS: BodyLimits = BodyLimits { compressed_bytes_max: usize::MAX, decompressed_bytes_max: usize::MAX };
/// The only parameters that a source of the kind `managed` is sent.
const BASIC_PARAMS: [&str; 6] = ["query", "time", "start", "end", "step", "match[]"];

#[derive(Debug)]
pub(super) struct HttpSource {
    config: SourceConfig,
    clients: Clients,
    /// Built on first use, so that a missing certificate fails only requests, and only until it is there.
    client: Mutex<Option<Arc<SourceClient>>>,
    /// The position of the URL that responded last. It is tried first, so that one which hangs is not waited for again.
    preferred: AtomicUsize,
    in_flight: Semaphore,
    failures: Mutex<Option<Failures>>,
    metrics: SourceMetrics,
}

/// The failed calls since the last response, with times of the monotonic clock.
#[derive(Debug)]
struct Failures {
    first: Duration,
    last: Duration,
    problem: String,
}

/// A request to an endpoint below `/api/v1`.
pub(super) struct Call<'a> {
    pub method: Method,
    pub path: Vec<String>,
    pub params: Vec<(&'static str, String)>,
    pub ends: Instant,
    pub read_path: &'a str,
    pub use_start_timestamps: Option<bool>,
    /// Charges bytes to the caller's memory.
    pub charge: &'a (dyn Fn(usize) -> Result<(), QueryError> + Sync),
}

type Decode<T> = fn(&[u8], &SentSecrets) -> Result<T, SourceError>;

impl RemoteSource for HttpSource {
    fn query<'a>(
        &'a self,
        request: SourceRequest<'a>,
        memory: &'a RemoteMemory,
    ) -> BoxFuture<'a, Result<SourceResponse, SourceError>> {
        let SourceRequest { text, grid, lookback, use_start_timestamps, ends, read_path } = request;
        let mut params = vec![
            ("query", text.to_owned()),
            ("lookback_delta", format!("{}ms", lookback.as_millis())),
            ("exact_histograms", "true".to_owned()),
            // An omitted warning could be one that changes how the responses are combined.
            ("all_warnings", "true".to_owned()),
        ];
        let endpoint = if grid.n > 1 {
            params.extend([("start", seconds(grid.start_ms)), ("end", seconds(grid.range().end_ms))]);
            // A step in seconds could be rounded down.
            params.push(("step", format!("{}ms", grid.step_ms)));
            "query_range"
        } else {
            params.push(("time", seconds(grid.start_ms)));
            "query"
        };

        Box::pin(async move {
            let charge = move |bytes: usize| memory.try_grow(bytes);
            let path = vec![endpoint.to_owned()];
            let call =
                Call { method: Method::POST, path, params, ends, read_path, use_start_timestamps, charge: &charge };
            self.call(&call, response::query).await
        })
    }
}

pub(super) fn seconds(ms: TimestampMs) -> String {
    format!("{:.3}", ms as f64 / 1000.0)
}

impl HttpSource {
    pub(super) fn new(config: SourceConfig, clients: Clients, metrics: SourceMetrics) -> Self {
        let preferred = AtomicUsize::new(0);
        let in_flight = Semaphore::new(IN_FLIGHT_MAX);
        Self { config, clients, client: Mutex::default(), preferred, in_flight, failures: Mutex::default(), metrics }
    }

    /// Returns the newest error, if the requests keep failing.
    pub(super) fn outage(&self) -> Option<String> {
        let now = self.clients.context.clock.monotonic();
        let failures = self.failures.lock();
        let lasts = |it: &&Failures| it.last >= it.first + OUTAGE_AFTER && now < it.last + OUTAGE_FORGOTTEN_AFTER;
        failures.as_ref().filter(lasts).map(|it| it.problem.clone())
    }

    /// Tries the URLs in turn until one responds. They share the time that is left.
    pub(super) async fn call<T: Send + 'static>(&self, call: &Call<'_>, decode: Decode<T>) -> Result<T, SourceError> {
        let urls = &self.config.urls;
        let first = self.preferred.load(Ordering::Relaxed);
        let mut problems = Vec::new();
        for tried in 0..urls.len() {
            let at = (first + tried) % urls.len();
            let share = call.ends.saturating_duration_since(Instant::now()) / (urls.len() - tried) as u32;
            let limit = self.config.timeout.min(share);
            let attempt = timeout(limit, Box::pin(self.attempt(&urls[at], call, limit, decode))).await;

            let (counter, problem) = match attempt {
                Ok(Err(SourceError::Unavailable(problem))) => (&self.metrics.failed, problem),
                Err(_) => {
                    (&self.metrics.timed_out, format!("no response within {}", format_ms(limit.as_millis() as i64)))
                }
                Ok(outcome) => {
                    self.metrics.responded.inc();
                    self.preferred.store(at, Ordering::Relaxed);
                    *self.failures.lock() = None;
                    return outcome;
                }
            };

            counter.inc();
            problems.push(redact::urls_in(&problem).into_owned());
        }

        let problem = problems.join("; ");
        self.note_failure(problem.clone());
        Err(SourceError::Unavailable(problem))
    }

    fn note_failure(&self, problem: String) {
        let last = self.clients.context.clock.monotonic();
        let mut failures = self.failures.lock();
        // Readers of the view get only the name of the source.
        if failures.as_ref().is_none_or(|it| last >= it.last + OUTAGE_FORGOTTEN_AFTER) {
            warn!(urls = ?self.config.urls, problem, "the source of a view is failing");
        }
        let first = failures.as_ref().map_or(last, |it| it.first);
        *failures = Some(Failures { first, last, problem });
    }

    async fn attempt<T: Send + 'static>(
        &self,
        base: &RedactedUrl,
        call: &Call<'_>,
        limit: Duration,
        decode: Decode<T>,
    ) -> Result<T, SourceError> {
        let _turn = self.in_flight.acquire().await.expect("the semaphore is never closed");
        let client = self.client()?;
        let mut headers = self.headers(call);
        let (url, form) = encode(base, self.config.kind(), call, limit);

        if let Some(cloud) = &client.cloud {
            let authorized = cloud.authorize(&call.method, url.expose(), &mut headers, &form).await;
            authorized.map_err(|error| SourceError::Unavailable(error.to_string()))?;
        }

        let sent = client.http.send(call.method.clone(), url.expose(), &headers, form).await;
        let mut received = sent.map_err(|error| SourceError::Unavailable(error.problem))?;
        if let (Some(cloud), 401 | 403) = (&client.cloud, received.status().as_u16()) {
            cloud.forget().await;
        }

        let encoding = Encoding::from_header(received.headers().get(CONTENT_ENCODING).and_then(|it| it.to_str().ok()));
        let mut collector = BodyCollector::new(encoding, BODY_LIMITS, Vec::new());
        while let Some(piece) = received.chunk().await.map_err(|it| SourceError::Unavailable(body_problem(&it)))? {
            self.metrics.bytes.inc_by(piece.len() as u64);
            for step in piece.chunks(STEP_BYTES) {
                let before = collector.decompressed_bytes();
                collector.push(step).map_err(corrupt)?;
                // Decoding copies the text once.
                (call.charge)(2 * (collector.decompressed_bytes() - before)).map_err(SourceError::Memory)?;
                if encoding == Encoding::Gzip && piece.len() > STEP_BYTES {
                    tokio::task::yield_now().await;
                }
            }
        }

        let body = collector.finish().map_err(corrupt)?;
        let (structure, body) = off_thread(move || (structure_bytes(&body), body)).await;
        (call.charge)(structure).map_err(SourceError::Memory)?;

        let status = received.status().as_u16();
        let secrets = SentSecrets::from_response(&received);
        off_thread(move || match status {
            200 => decode(&body, &secrets),
            _ => Err(response::failure(status, &body, &secrets)),
        })
        .await
    }

    fn client(&self) -> Result<Arc<SourceClient>, SourceError> {
        let mut built = self.client.lock();
        if let Some(client) = &*built {
            return Ok(client.clone());
        }
        let client = SourceClient::new(&self.config, &self.clients).map(Arc::new);
        let client = client.map_err(|error| SourceError::Unavailable(error.to_string()))?;
        *built = Some(client.clone());
        Ok(client)
    }

    fn headers(&self, call: &Call<'_>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        if let Ok(path) = HeaderValue::from_str(call.read_path) {
            headers.insert(PATH_HEADER, path);
        }
        if let Some(is_used) = call.use_start_timestamps {
            headers.insert(START_TIMESTAMPS_HEADER, HeaderValue::from_static(if is_used { "true" } else { "false" }));
        }
        if let Some(tenant) = &self.config.tenant {
            headers.insert("x-scope-orgid", HeaderValue::from_str(tenant.as_str()).expect("a tenant ID is ASCII"));
        }
        headers
    }
}

fn corrupt(error: BodyError) -> SourceError {
    SourceError::Unavailable(format!("its response is invalid: {error}"))
}

/// Returns the URL and the body of a request. Parameters in the configured URL are kept.
fn encode(base: &RedactedUrl, kind: SourceKind, call: &Call<'_>, limit: Duration) -> (RedactedUrl, Bytes) {
    let mut url = base.expose().clone();
    url.path_segments_mut().expect("an HTTP URL has a path").pop_if_empty().push("api").push("v1").extend(&call.path);
    let mut with_params = url.clone();
    let is_form = call.method == Method::POST;
    if is_form {
        with_params.set_query(None);
    }

    let common = [
        // Thanos and VictoriaMetrics would otherwise leave out their own stores that are down.
        ("partial_response", "false".to_owned()),
        ("deny_partial_response", "1".to_owned()),
        ("timeout", format!("{}ms", limit.as_millis().max(1))),
    ];
    for (name, value) in call.params.iter().chain(&common) {
        if kind == SourceKind::Generic || BASIC_PARAMS.contains(name) {
            with_params.query_pairs_mut().append_pair(name, value);
        }
    }

    if is_form {
        (RedactedUrl::from(url), Bytes::from(with_params.query().unwrap_or_default().to_owned()))
    } else {
        // An AWS signature covers a space as `%20`, and services disagree on the meaning of `+`.
        let query = with_params.query().map(|query| query.replace('+', "%20"));
        with_params.set_query(query.as_deref());
        (RedactedUrl::from(with_params), Bytes::new())
    }
}

#[derive(Debug)]
pub(super) struct Metrics {
    requests: IntCounterVec,
    bytes: IntCounterVec,
}

#[derive(Debug)]
pub(super) struct SourceMetrics {
    responded: IntCounter,
    failed: IntCounter,
    timed_out: IntCounter,
    bytes: IntCounter,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let help = "Requests to a URL of a view's source, by outcome: responded, failed or timed_out.";
        let labels = ["view", "source", "outcome"];
        let requests = metrics::counters(registry, "pharos_view_source_requests_total", help, &labels)?;
        let help = "Bytes of the responses of a view's source.";
        let bytes = metrics::counters(registry, "pharos_view_source_response_bytes_total", help, &labels[..2])?;
        Ok(Self { requests, bytes })
    }

    pub(super) fn of(&self, view: &str, source: &str) -> SourceMetrics {
        let requests = |outcome: &str| self.requests.with_label_values(&[view, source, outcome]);
        SourceMetrics {
            responded: requests("responded"),
            failed: requests("failed"),
            timed_out: requests("timed_out"),
            bytes: self.bytes.with_label_values(&[view, source]),
        }
    }
}
