//! Delivers batches to a destination, retrying until it accepts or permanently rejects them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use parking_lot::Mutex;
use pharos_config::remote::{WriteMessage, WriteMode};
use pharos_http_client::quote_body;
use pharos_model::Clock;
use pharos_model::causes::with_causes;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, warn};

use crate::batch::{Batch, Counts};
use crate::destination::Destination;
use crate::encode::encode;
use crate::metadata_cache::{KnownMetadata, MetadataCache};
use crate::metrics::{DestinationMetrics, DropReason};
use crate::response::{RequestSummary, Verdict, judge};

const VERSION: HeaderName = HeaderName::from_static("x-prometheus-remote-write-version");
const RETRY_ATTEMPT: HeaderName = HeaderName::from_static("retry-attempt");
/// The maximum number of bytes of a response body that are logged.
const LOGGED_RESPONSE_CHARS_MAX: usize = 1024;
/// The minimum interval between repeated log messages.
const LOG_PAUSE: Duration = Duration::from_secs(10);
/// How long to use version 1.0 before trying 2.0 again on a destination that did not support it.
const FALLBACK: Duration = Duration::from_secs(3600);
/// After this many 413 responses without a success, batches are no longer split, because the destination evidently
/// rejects every part.
const REFUSALS_MAX: u32 = 64;
/// Prometheus' error messages for a sample that it already has, unless that sample is the newest in its series.
const KNOWN_SAMPLE: [&str; 3] = ["out of order sample", "out of bounds", "too old sample"];

/// The sender that all shards of a destination share.
#[derive(Debug)]
pub(crate) struct Sender {
    pub destination: Destination,
    pub metrics: DestinationMetrics,
    pub metadata: Arc<MetadataCache>,
    clock: Arc<dyn Clock>,
    /// The time until which version 1.0 is sent instead of 2.0.
    fallback_until: Mutex<Option<Instant>>,
    refusals: AtomicU32,
    logged: Mutex<Option<Instant>>,
    /// The total duration of successful requests, in microseconds.
    busy: AtomicU64,
    failures: AtomicU64,
}

/// The result of sending one batch.
enum Outcome {
    Done,
    TooLarge { reason: String },
    Invalid { reason: String },
}

impl Sender {
    pub(crate) fn new(
        destination: Destination,
        metrics: DestinationMetrics,
        metadata: KnownMetadata,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            destination,
            metrics,
            clock,
            fallback_until: Mutex::default(),
            refusals: AtomicU32::new(0),
            logged: Mutex::default(),
            busy: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            metadata: Arc::new(MetadataCache::new(metadata)),
        }
    }

    /// Returns the protobuf message type that is currently sent to the destination.
    pub(crate) fn message(&self) -> WriteMessage {
        let falls_back = self.fallback_until.lock().is_some_and(|until| Instant::now() < until);
        if falls_back { WriteMessage::V1 } else { self.destination.config.protobuf_message }
    }

    /// Returns the total duration of successful requests and the number of failed requests since the last call.
    pub(crate) fn take_load(&self) -> (Duration, u64) {
        let busy = Duration::from_micros(self.busy.swap(0, Ordering::Relaxed));
        (busy, self.failures.swap(0, Ordering::Relaxed))
    }

    /// Returns once the destination has accepted or permanently rejected the batch. `is_repeated` means that the
    /// destination may already have part of it.
    pub(crate) async fn deliver(&self, batch: Batch, is_repeated: bool) {
        let mut parts = vec![batch];
        while let Some(mut part) = parts.pop() {
            let before = part.counts();
            let outcome = self.send(&mut part).await;
            self.metrics.change_pending(before, -1);

            let (is_split, reason) = match outcome {
                Outcome::Done => continue,
                Outcome::TooLarge { reason } => (self.refusals.fetch_add(1, Ordering::Relaxed) < REFUSALS_MAX, reason),
                // The specification forbids resending after a 400. The exception is a time range of which an earlier
                // leader has sent a part: Prometheus rejects the new samples together with those that it already has.
                Outcome::Invalid { reason } => {
                    (is_repeated && KNOWN_SAMPLE.iter().any(|words| reason.contains(words)), reason)
                }
            };

            if is_split {
                // Exemplars are not worth additional requests.
                self.metrics.count_failed(part.take_exemplars());
            }
            match is_split.then(|| part.halves()).flatten() {
                Some((older, newer)) => {
                    self.metrics.change_pending(part.counts(), 1);
                    parts.extend([newer, older]);
                }
                None => self.give_up(part.counts(), &reason),
            }
        }
    }

    /// Sends a batch, retrying until there is a final response.
    async fn send(&self, batch: &mut Batch) -> Outcome {
        let mut attempt = 0;
        let mut encoded: Option<(WriteMessage, Bytes)> = None;
        loop {
            if self.drop_old(batch) {
                encoded = None;
            }
            if batch.is_empty() {
                return Outcome::Done;
            }

            let message = self.message();
            let body = match &encoded {
                Some((of, body)) if *of == message => Bytes::clone(body),
                _ => {
                    let body = self.encode(message, batch).await;
                    encoded = Some((message, body.clone()));
                    body
                }
            };

            let counts = batch.counts();
            let bytes = body.len();
            let begun = Instant::now();
            self.metrics.count_sent(counts);
            let response = self.request(message, body, attempt).await;
            self.metrics.duration.observe(begun.elapsed().as_secs_f64());

            let sent = RequestSummary {
                message,
                counts,
                retry_on_429: self.destination.config.queue_config.retry_on_http_429.unwrap_or(true),
                now_ms: self.clock.now_ms(),
            };
            let (verdict, reason) = match response {
                Ok(response) => (judge(response.status, &response.headers, sent), response.reason()),
                Err(reason) => (Verdict::Retry { after: None }, reason),
            };

            match verdict {
                Verdict::Taken { refused } => {
                    self.busy.fetch_add(begun.elapsed().as_micros() as u64, Ordering::Relaxed);
                    self.refusals.store(0, Ordering::Relaxed);
                    self.metrics.bytes.inc_by(bytes as u64);
                    if refused != Counts::default() {
                        self.give_up(refused, &reason);
                    }
                    return Outcome::Done;
                }
                Verdict::TooLarge => return Outcome::TooLarge { reason },
                Verdict::Invalid => return Outcome::Invalid { reason },
                Verdict::Dropped => {
                    self.give_up(counts, &reason);
                    return Outcome::Done;
                }
                Verdict::UnknownMessage => self.fall_back(),
                Verdict::Retry { after } => {
                    attempt += 1;
                    self.failures.fetch_add(1, Ordering::Relaxed);
                    self.metrics.count_retried(counts);
                    let pause = after.unwrap_or_else(|| self.destination.backoff(attempt));
                    if self.may_log() {
                        let Destination { remote_name, shown_url: url, .. } = &self.destination;
                        warn!(remote_name, url, err = reason, ?pause, "Failed to send batch, retrying");
                    }
                    sleep(pause).await;
                }
            }
        }
    }

    /// Encodes and compresses the body of a request. That runs on a blocking thread, unless it takes less than half a
    /// millisecond. Version 2.0 always does, because it may have to collect metadata.
    async fn encode(&self, message: WriteMessage, batch: &mut Batch) -> Bytes {
        if message == WriteMessage::V1 && batch.is_small() {
            return compress(&encode(message, batch, &Default::default()));
        }
        let metadata = Arc::clone(&self.metadata);
        let own = std::mem::take(batch);
        let encoded = tokio::task::spawn_blocking(move || {
            let metadata = if message == WriteMessage::V2 { metadata.for_batch(&own) } else { Arc::default() };
            (compress(&encode(message, &own, &metadata)), own)
        });
        let body;
        (body, *batch) = encoded.await.expect("encoding does not panic");
        body
    }

    /// Removes the samples that are older than `sample_age_limit`. Returns whether there were any.
    fn drop_old(&self, batch: &mut Batch) -> bool {
        let limit = self.destination.config.queue_config.sample_age_limit.0;
        if limit <= 0 {
            return false;
        }
        let dropped = batch.drop_before(self.clock.now_ms().saturating_sub(limit));
        self.metrics.count_dropped(DropReason::TooOld, dropped);
        dropped.samples() > 0
    }

    /// Falls back to version 1.0 for a while, because the destination does not support 2.0.
    fn fall_back(&self) {
        let mut until = self.fallback_until.lock();
        let now = Instant::now();
        if until.is_none_or(|until| until <= now) {
            let Destination { remote_name, shown_url, .. } = &self.destination;
            warn!(
                remote_name,
                url = shown_url,
                "the destination does not support remote write 2.0, falling back to 1.0 for one hour"
            );
            *until = Some(now + FALLBACK);
        }
    }

    fn give_up(&self, counts: Counts, reason: &str) {
        self.metrics.count_failed(counts);
        if self.may_log() {
            let Destination { remote_name, shown_url: url, .. } = &self.destination;
            error!(
                remote_name,
                url,
                failedSampleCount = counts.floats,
                failedHistogramCount = counts.histograms,
                failedExemplarCount = counts.exemplars,
                err = reason,
                "non-recoverable error"
            );
        }
    }

    fn may_log(&self) -> bool {
        let mut logged = self.logged.lock();
        let may = logged.is_none_or(|at| at.elapsed() >= LOG_PAUSE);
        if may {
            *logged = Some(Instant::now());
        }
        may
    }

    /// Sends one request. An error means that no response was received.
    async fn request(&self, message: WriteMessage, body: Bytes, attempt: u32) -> Result<DestinationResponse, String> {
        let mut headers = self.headers(message, attempt);
        let Destination { client, url, config, credentials, .. } = &self.destination;
        let reply = async {
            if let Some(credentials) = credentials {
                let authorized = credentials.authorize(&Method::POST, url, &mut headers, &body).await;
                authorized.map_err(|error| format!("cannot sign the request: {}", with_causes(&error)))?;
            }
            let response = client.send(Method::POST, url, &headers, body).await.map_err(|error| error.to_string())?;
            let status = response.status();
            let headers = response.headers().clone();
            if let (Some(credentials), StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED) = (credentials, status) {
                credentials.forget().await;
            }
            // The body of a success is read too, so that the connection can be reused.
            Ok(DestinationResponse { status, headers, text: quote_body(response, LOGGED_RESPONSE_CHARS_MAX).await })
        };
        let limit = config.remote_timeout.as_std();
        timeout(limit, reply).await.unwrap_or_else(|_| Err(format!("no response within {limit:?}")))
    }

    fn headers(&self, message: WriteMessage, attempt: u32) -> HeaderMap {
        let mut headers = self.destination.headers.clone();
        let (content_type, version) = match message {
            WriteMessage::V1 => ("application/x-protobuf", "0.1.0"),
            WriteMessage::V2 => (content_type_of_version2(self.destination.config.mode), "2.0.0"),
        };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("snappy"));
        headers.insert(VERSION, HeaderValue::from_static(version));
        if attempt > 0 {
            headers.insert(RETRY_ATTEMPT, HeaderValue::from(attempt));
        }
        headers
    }

    /// Sends one metadata request, with a limited number of retries.
    pub(crate) async fn deliver_metadata(&self, entries: usize, request: &[u8]) {
        let body = compress(request);
        for attempt in 0..METADATA_ATTEMPTS_MAX {
            let response = self.request(WriteMessage::V1, body.clone(), attempt).await;
            let reason = match response {
                Ok(response) if response.status.is_success() => {
                    self.metrics.metadata_sent.inc_by(entries as u64);
                    self.metrics.metadata_bytes.inc_by(body.len() as u64);
                    return;
                }
                Ok(response)
                    if !response.status.is_server_error() && response.status != StatusCode::TOO_MANY_REQUESTS =>
                {
                    let Destination { remote_name, shown_url: url, .. } = &self.destination;
                    let err = response.reason();
                    error!(remote_name, url, count = entries, err, "non-recoverable error while sending metadata");
                    break;
                }
                Ok(response) => response.reason(),
                Err(reason) => reason,
            };

            if self.may_log() {
                let Destination { remote_name, shown_url: url, .. } = &self.destination;
                warn!(remote_name, url, err = reason, "Failed to send batch, retrying");
            }
            self.metrics.metadata_retried.inc_by(entries as u64);
            sleep(self.destination.backoff(attempt + 1)).await;
        }

        self.metrics.metadata_failed.inc_by(entries as u64);
    }
}

/// The maximum number of attempts for a metadata request. It is small because metadata is resent periodically anyway.
const METADATA_ATTEMPTS_MAX: u32 = 3;

struct DestinationResponse {
    status: StatusCode,
    headers: HeaderMap,
    /// The beginning of the response body.
    text: String,
}

impl DestinationResponse {
    fn reason(&self) -> String {
        format!("server returned HTTP status {}: {}", self.status, self.text.trim())
    }
}

fn content_type_of_version2(mode: Option<WriteMode>) -> &'static str {
    match mode {
        None | Some(WriteMode::Unrestricted) => "application/x-protobuf;proto=io.prometheus.write.v2.Request",
        Some(WriteMode::Stateless) => "application/x-protobuf;proto=io.prometheus.write.v2.Request;mode=stateless",
        Some(WriteMode::StatelessSt) => "application/x-protobuf;proto=io.prometheus.write.v2.Request;mode=stateless-st",
    }
}

/// Compresses bytes in Snappy's block format.
fn compress(bytes: &[u8]) -> Bytes {
    let compressed = snap::raw::Encoder::new().compress_vec(bytes);
    compressed.expect("a request is shorter than 4 GiB").into()
}
