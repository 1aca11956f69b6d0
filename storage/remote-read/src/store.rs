//! One `remote_read` entry: builds its queries, sends them and decodes the responses.

use std::error::Error;

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use pharos_config::remote::RemoteReadConfig;
use pharos_http_client::{HttpClient, body_problem, quote_body};
use pharos_model::labels::quote;
use pharos_model::{MatchOp, Matcher, TimeRange};
use prost::Message;
use reqwest::Response;
use tokio::time::{Instant, timeout};
use url::Url;

use crate::frames::Frames;
use crate::message::{ChunkedReadResponse, LabelMatcher, Query, ReadHints, ReadRequest, ReadResponse};
use crate::metrics::StoreMetrics;
use crate::samples;
use crate::series::Series;

/// The header that lists the clusters that a request has passed through. A cluster that finds itself in the list
/// queries no remote store, which prevents endless loops.
pub const PATH_HEADER: HeaderName = HeaderName::from_static("x-pharos-read-path");
const VERSION: HeaderName = HeaderName::from_static("x-prometheus-remote-read-version");
/// The response type numbers in a request: all samples in one message, or a stream of chunks.
const SAMPLES: i32 = 0;
const STREAMED_CHUNKS: i32 = 1;
/// The function hint that requests only the labels of series.
const SERIES: &str = "series";
const STREAMED: &str = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";
/// The maximum ratio of a message's decompressed size to its compressed size.
const EXPANSION_MAX: usize = 22;
/// The maximum number of characters of an error response to include in the error message.
const ERROR_BODY_CHARS_MAX: usize = 4096;

/// The memory budget that a read is charged to.
pub trait Memory: Send + Sync {
    /// Charges `bytes` to the budget. An error aborts the read.
    fn grow(&self, bytes: usize) -> Result<(), Box<dyn Error + Send + Sync>>;
    fn shrink(&self, bytes: usize);
}

/// The reason why reading from a store failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The store returned no usable response. The samples from other sources are still valid.
    #[error("remote_read: {0}")]
    NoResponse(String),
    /// The response stream failed partway through.
    #[error("remote_read: {0}")]
    Aborted(String),
    #[error(transparent)]
    Memory(Box<dyn Error + Send + Sync>),
}

/// The query that is sent to a store for one selector.
#[derive(Clone, Debug)]
pub struct StoreQuery {
    query: Query,
    range: TimeRange,
    /// The names of the labels that were added to the selector. They are removed from the returned series.
    added: Vec<String>,
    /// The value of [`PATH_HEADER`].
    path: Option<HeaderValue>,
}

impl StoreQuery {
    /// Sets the path of clusters that the request has passed through.
    pub fn through(self, path: &str) -> Self {
        Self { path: HeaderValue::from_str(path).ok(), ..self }
    }

    /// Requests only the series, without their samples. A store may send the samples anyway.
    pub fn without_samples(mut self) -> Self {
        self.query.hints.get_or_insert_default().func = SERIES.into();
        self
    }

    /// Returns the accepted response types. A request without samples cannot use streaming, because a stream contains
    /// only series that have chunks.
    fn accepted_response_types(&self) -> Vec<i32> {
        let wants_samples = self.query.hints.as_ref().is_none_or(|hints| hints.func != SERIES);
        if wants_samples { vec![STREAMED_CHUNKS, SAMPLES] } else { vec![SAMPLES] }
    }
}

/// A remote store that queries read in addition to the local data.
#[derive(Debug)]
pub struct Store {
    pub(crate) config: RemoteReadConfig,
    pub(crate) url: Url,
    pub(crate) shown_url: String,
    pub(crate) headers: HeaderMap,
    pub(crate) client: HttpClient,
    /// The external labels, which series have in the remote store but not in the local one.
    pub(crate) external_labels: Vec<(String, String)>,
    pub(crate) metrics: StoreMetrics,
}

impl Store {
    /// Returns whether the store is also queried for time ranges that the local storage covers completely.
    pub fn reads_recent(&self) -> bool {
        self.config.read_recent
    }

    /// Returns the query for a selector, or `None` if the store should not be queried for it.
    pub fn query(&self, selector: &[Matcher], range: TimeRange) -> Option<StoreQuery> {
        let names = |(name, value): (&String, &String)| {
            selector.iter().any(|own| (own.op, &own.name, &own.value) == (MatchOp::Equal, name, value))
        };
        if !self.config.required_matchers.iter().all(names) || range.is_empty() {
            return None;
        }

        let matcher = |r#type, name: &str, value: &str| LabelMatcher { r#type, name: name.into(), value: value.into() };
        let own = selector.iter().map(|own| {
            let r#type = match own.op {
                MatchOp::Equal => 0,
                MatchOp::NotEqual => 1,
                MatchOp::Regex => 2,
                MatchOp::NotRegex => 3,
            };
            matcher(r#type, &own.name, &own.value)
        });

        // An explicit matcher on an external label overrides the external label's value.
        let added = self.external_labels.iter().filter(|(name, _)| !selector.iter().any(|own| own.name == *name));
        let matchers = own.chain(added.clone().map(|(name, value)| matcher(0, name, value))).collect();

        let TimeRange { start_ms, end_ms } = range;
        let hints = Some(ReadHints { func: String::new(), start_ms, end_ms });
        let query = Query { start_timestamp_ms: start_ms, end_timestamp_ms: end_ms, matchers, hints };
        Some(StoreQuery { query, range, added: added.map(|(name, _)| name.clone()).collect(), path: None })
    }

    /// Fetches the matching series within `remote_timeout`. Their size is charged to `memory`.
    pub async fn read(&self, query: &StoreQuery, memory: &dyn Memory) -> Result<Vec<Series>, ReadError> {
        let _running = self.metrics.begin();
        let limit = self.config.remote_timeout.as_std();
        let mut has_begun = false;
        let read = timeout(limit, self.read_response(query, memory, &mut has_begun)).await;
        read.unwrap_or_else(|_| {
            let text = format!("context deadline exceeded: request timed out after {}", self.config.remote_timeout);
            Err(if has_begun { ReadError::Aborted(text) } else { ReadError::NoResponse(self.not_sent(&text)) })
        })
    }

    fn not_sent(&self, problem: &str) -> String {
        format!("error sending request: Post {}: {problem}", quote(&self.shown_url))
    }

    async fn read_response(
        &self,
        query: &StoreQuery,
        memory: &dyn Memory,
        has_begun: &mut bool,
    ) -> Result<Vec<Series>, ReadError> {
        let requested_at = Instant::now();
        let accepted_response_types = query.accepted_response_types();
        let request = ReadRequest { queries: vec![query.query.clone()], accepted_response_types };
        let body = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec());
        let body = Bytes::from(body.map_err(|error| ReadError::NoResponse(error.to_string()))?);

        let response = self.client.send(Method::POST, &self.url, &self.headers(query), body).await;
        let response = response.map_err(|error| ReadError::NoResponse(self.not_sent(&error.problem)))?;
        let status = response.status();
        if !status.is_success() {
            let url = &self.shown_url;
            let text = quote_body(response, ERROR_BODY_CHARS_MAX).await;
            let text = format!("remote server {url} returned http status {status}: {}", text.trim_matches('\n'));
            return Err(ReadError::NoResponse(text));
        }

        let content_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let content_type = content_type.unwrap_or_default().to_owned();
        let code = status.as_str().to_owned();
        let seconds = requested_at.elapsed().as_secs_f64();
        if content_type.starts_with(STREAMED) {
            self.metrics.record_response("chunked", seconds);
            let frames = Frames::new(response, self.config.chunked_read_limit);
            let read = streamed(frames, query, memory, has_begun).await;
            self.metrics.ended("chunked", if read.is_ok() { &code } else { "aborted_stream" });
            return read;
        }

        if content_type.starts_with("application/x-protobuf") {
            self.metrics.record_response("sampled", seconds);
            self.metrics.ended("sampled", &code);
            return read_sampled(response, query, memory).await;
        }

        self.metrics.record_response("unsupported", seconds);
        self.metrics.ended("unsupported", &code);
        Err(ReadError::NoResponse(format!("unsupported content type: {content_type}")))
    }

    fn headers(&self, query: &StoreQuery) -> HeaderMap {
        let mut headers = self.headers.clone();
        headers.extend(query.path.clone().map(|path| (PATH_HEADER, path)));
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("snappy"));
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("snappy"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.insert(VERSION, HeaderValue::from_static("0.1.0"));
        headers
    }
}

/// Reads a streamed response. A series may be split across several consecutive frames.
async fn streamed(
    mut frames: Frames,
    query: &StoreQuery,
    memory: &dyn Memory,
    has_begun: &mut bool,
) -> Result<Vec<Series>, ReadError> {
    let mut all: Vec<Series> = Vec::new();
    loop {
        let broken = |text| if *has_begun { ReadError::Aborted(text) } else { ReadError::NoResponse(text) };
        let Some(frame) = frames.next().await.map_err(broken)? else { return Ok(all) };
        let message = ChunkedReadResponse::decode(frame).map_err(|error| broken(error.to_string()))?;
        for own in &message.chunked_series {
            let labels = samples::labels(&own.labels, &query.added);
            let mut series = Series { labels, ..Series::default() };
            samples::add_chunks(&mut series, own, query.range).map_err(|error| broken(error.to_string()))?;
            check(&series).map_err(broken)?;
            memory.grow(series.memory_bytes()).map_err(ReadError::Memory)?;

            match all.last_mut().filter(|last| last.labels == series.labels) {
                Some(last) => {
                    last.samples.append(&mut series.samples);
                    last.histograms.append(&mut series.histograms);
                    last.start_timestamps.append(&mut series.start_timestamps);
                }
                None => all.push(series),
            }
        }
        *has_begun = true;
    }
}

/// Reads a response that consists of one message. The message is charged to the memory budget until it has been
/// decoded.
async fn read_sampled(
    mut response: Response,
    query: &StoreQuery,
    memory: &dyn Memory,
) -> Result<Vec<Series>, ReadError> {
    let failed = |text| ReadError::NoResponse(format!("error reading response: {text}"));
    let mut compressed = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(|error| failed(body_problem(&error)))? {
        memory.grow(piece.len()).map_err(ReadError::Memory)?;
        compressed.extend_from_slice(&piece);
    }

    let length = snap::raw::decompress_len(&compressed).map_err(|error| failed(error.to_string()))?;
    if length > compressed.len().saturating_mul(EXPANSION_MAX) {
        return Err(failed(format!(
            "{} bytes cannot decompress to the declared size of {length} bytes",
            compressed.len()
        )));
    }

    // The message is held twice: as decompressed bytes and in decoded form.
    let transient = compressed.len() + 2 * length;
    memory.grow(2 * length).map_err(ReadError::Memory)?;
    let message = snap::raw::Decoder::new().decompress_vec(&compressed).map_err(|error| failed(error.to_string()))?;
    let message = ReadResponse::decode(message.as_slice());
    let mut results = message.map_err(|error| failed(error.to_string()))?.results;
    if results.len() != 1 {
        return Err(ReadError::NoResponse(format!("responses: want 1, got {}", results.len())));
    }

    let mut all = Vec::new();
    for own in results.remove(0).timeseries {
        let series = samples::of_message(own, &query.added);
        check(&series).map_err(failed)?;
        memory.grow(series.memory_bytes()).map_err(ReadError::Memory)?;
        all.push(series);
    }

    memory.shrink(transient);
    Ok(all)
}

/// Validates the histograms of a series, because query functions rely on the same invariants as for local histograms.
fn check(series: &Series) -> Result<(), String> {
    let wrong = series.histograms.iter().find_map(|(_, histogram)| histogram.validate().err());
    wrong.map_or(Ok(()), |error| Err(error.to_string()))
}
