//! One request of any protocol from its permit to its answer.
//!
//! Decodes, appends, caches the handles of the outcome, and sends samples whose handles had gone stale once more with their labels.
//! Bodies that take long to decode do so away from the async threads.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch, Sink};
use pharos_model::{Clock, TenantId, TimestampMs};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::decoder::{Decoded, Decoder, RequestLimits, SampleOrigins, Scratch};
use super::rejections::{INVALID_LABELS, Rejections};
use super::response::Total;
use super::senders::{SampleTimes, Senders};
use super::{Decode, MetadataStore, Metrics, WriteError, WriteSummary};
use crate::compression::BodyLimits;
use crate::series_cache::SeriesCache;
use crate::series_hash::SeriesHasher;

/// Samples of a batch whose outcome is taken in where the request is served; that of larger ones by a task of its own.
const INLINE_SAMPLES_MAX: usize = 3_000;
/// Sets of buffers that are kept for the next requests, and the largest that is worth keeping.
const SCRATCHES_MAX: usize = 16;
const SCRATCH_BYTES_MAX: usize = 4 << 20;
/// A series that is not written for one to two of these has to be sent with its labels again.
const CACHE_GENERATION: Duration = Duration::from_secs(15 * 60);

/// What a receiver may use, and how it behaves.
#[derive(Clone, Copy, Debug)]
pub struct ReceiverConfig {
    pub limits: RequestLimits,
    /// Memory for the cache from raw label bytes to series; about 35 bytes a series.
    pub cache_bytes_max: usize,
    /// Requests that are served at once; further ones are told to come again.
    pub requests_in_flight_max: usize,
    /// Samples further in the future than this are refused.
    pub ahead_max: Duration,
    /// Random and private, see [`SeriesHasher`].
    pub seed: u128,
    /// Series of version 2.0 get what is known of their type and unit as labels.
    pub metadata_labels: bool,
}

impl ReceiverConfig {
    /// Limits of [`RequestLimits::default`], 256 MiB of cache (seven million series), 256 requests at once, 10 minutes ahead.
    pub fn new(seed: u128) -> Self {
        Self {
            limits: RequestLimits::default(),
            cache_bytes_max: 256 << 20,
            requests_in_flight_max: 256,
            ahead_max: Duration::from_secs(600),
            seed,
            metadata_labels: false,
        }
    }
}

/// Receives write requests of all tenants.
pub struct Receiver {
    decoder: Decoder,
    cache: Arc<SeriesCache>,
    sink: Arc<dyn Sink>,
    metadata: Arc<MetadataStore>,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
    in_flight: Arc<Semaphore>,
    in_flight_max: usize,
    ahead_ms: TimestampMs,
    senders: Senders,
    scratches: Mutex<Vec<Scratch>>,
    /// When the cache's generation ends, in milliseconds of the monotonic clock.
    generation_ends_ms: AtomicU64,
}

impl Receiver {
    pub fn new(
        config: ReceiverConfig,
        sink: Arc<dyn Sink>,
        metadata: Arc<MetadataStore>,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
    ) -> Arc<Self> {
        let cache = Arc::new(SeriesCache::new(config.cache_bytes_max));
        let generation_ends = clock.monotonic() + CACHE_GENERATION;
        Arc::new(Self {
            decoder: Decoder::new(cache.clone(), SeriesHasher::new(config.seed), config.limits)
                .with_metadata_labels(config.metadata_labels),
            cache,
            sink,
            metadata,
            clock,
            metrics,
            in_flight: Arc::new(Semaphore::new(config.requests_in_flight_max)),
            in_flight_max: config.requests_in_flight_max,
            ahead_ms: config.ahead_max.as_millis() as TimestampMs,
            senders: Senders::default(),
            scratches: Mutex::default(),
            generation_ends_ms: AtomicU64::new(generation_ends.as_millis() as u64),
        })
    }

    /// What senders said about their metrics.
    pub fn metadata(&self) -> &Arc<MetadataStore> {
        &self.metadata
    }

    /// Largest body, as it is sent, that is not refused for its size.
    pub fn body_bytes_max(&self) -> usize {
        self.body_limits().compressed_bytes_max
    }

    pub(crate) fn body_limits(&self) -> BodyLimits {
        self.decoder.body_limits()
    }

    /// Lets a request in unless too many are served.
    pub(crate) fn permit(self: &Arc<Self>) -> Result<RequestPermit, WriteError> {
        let permit = self.in_flight.clone().try_acquire_owned();
        let permit = permit.map_err(|_| WriteError::Busy { max: self.in_flight_max });
        let permit = permit.inspect_err(|error| self.count_refused(error))?;
        self.metrics.in_flight.inc();
        Ok(RequestPermit { receiver: self.clone(), _permit: permit })
    }

    /// Counts a request that was refused as a whole.
    pub fn count_refused(&self, error: &WriteError) {
        if !matches!(error, WriteError::PartlyRejected { .. }) {
            self.metrics.refused_requests.with_label_values(&[error.status().as_str()]).inc();
        }
    }

    /// Counts samples of which there are only points of another format.
    pub(crate) fn count_refused_samples(&self, reason: &str, samples: usize) {
        self.metrics.refused.with_label_values(&[reason]).inc_by(samples as u64);
    }

    async fn write<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        tenant: &TenantId,
        mut request: D,
    ) -> Result<(D, Total), WriteError> {
        self.maintain_cache();
        let mut total = Total::default();
        loop {
            let (decoded, scratch);
            (request, decoded, scratch) = self.decode(tenant, request).await?;
            match decoded {
                Ok(decoded) => total.add(self.store(tenant, decoded, scratch).await)?,
                Err(error) => {
                    self.reuse_scratch(scratch);
                    return Err(error);
                }
            }
            if !request.has_more() {
                return Ok((request, total));
            }
        }
    }

    async fn decode<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        tenant: &TenantId,
        mut request: D,
    ) -> Result<(D, Result<Decoded, WriteError>, Scratch), WriteError> {
        let ts_max = self.clock.now_ms().saturating_add(self.ahead_ms);
        let mut scratch = self.scratches.lock().pop().unwrap_or_default();
        let (receiver, tenant, is_long) = (self.clone(), tenant.clone(), request.is_long());
        let decode = move || {
            let decoded = receiver.decoder.decode(&tenant, &mut request, ts_max, &mut scratch);
            (request, decoded, scratch)
        };
        if is_long { defer(decode).await } else { Ok(decode()) }
    }

    async fn store(
        self: &Arc<Self>,
        tenant: &TenantId,
        decoded: Decoded,
        scratch: Scratch,
    ) -> Result<WriteSummary, WriteError> {
        let Decoded { mut batch, metadata, samples, histograms, fresh_series, rejections, sent } = decoded;
        let is_delta = batch.is_delta;
        self.metadata.put(tenant, metadata);
        self.metrics.fresh.inc_by(fresh_series as u64);
        let mut summary = WriteSummary { samples, histograms, duplicates: 0, exemplars: batch.exemplars.len() };
        let ahead = RejectReason::TooFarAhead.reason();
        let brought = SampleTimes { current: self.is_current(&batch), ahead: rejections.count(ahead) > 0 };
        let must_wait = self.senders.must_wait(brought, &*self.clock);
        let mut waiting = PendingAppend { sent, rejections, scratch };
        // A second time only for what comes back as stale; what is sent with labels never does.
        while !(batch.known.is_empty() && batch.fresh.is_empty() && batch.exemplars.is_empty()) {
            let outcome = self.sink.append(Arc::new(batch)).await?;
            summary.duplicates += outcome.duplicates;
            self.metrics.stale.inc_by(outcome.unknown_handles.len() as u64);
            (batch, waiting) = self.finish_append(outcome, waiting).await?;
            batch.is_delta = is_delta;
        }
        self.reuse_scratch(waiting.scratch);
        if must_wait {
            return Err(WriteError::Ahead { ahead: waiting.rejections.count(ahead), samples });
        }
        self.answer(summary, waiting.rejections)
    }

    /// Whether a request brings samples of now, by its last one.
    fn is_current(&self, batch: &SampleBatch) -> bool {
        let last = batch.known.last().map(|known| known.ts).or(batch.fresh.last().map(|fresh| fresh.sample.ts));
        last.is_some_and(|ts| ts >= self.clock.now_ms().saturating_sub(self.ahead_ms))
    }

    /// Takes in an outcome; answers what is to be sent once more.
    async fn finish_append(
        self: &Arc<Self>,
        outcome: AppendOutcome,
        mut waiting: PendingAppend,
    ) -> Result<(SampleBatch, PendingAppend), WriteError> {
        let receiver = self.clone();
        let is_long =
            outcome.handles.len() + outcome.unknown_handles.len() + outcome.rejected.len() > INLINE_SAMPLES_MAX;
        let settle = move || {
            let PendingAppend { sent, rejections, scratch } = &mut waiting;
            let (batch, again) = receiver.decoder.map_results(sent, &outcome, rejections, scratch)?;
            *sent = again;
            Ok((batch, waiting))
        };
        if is_long { defer(settle).await? } else { settle() }
    }

    fn answer(&self, mut summary: WriteSummary, rejections: Rejections) -> Result<WriteSummary, WriteError> {
        let samples = summary.samples;
        summary.samples -= rejections.samples;
        summary.histograms -= rejections.histograms;
        self.metrics.samples.inc_by(summary.samples as u64);
        self.metrics.duplicates.inc_by(summary.duplicates as u64);
        let invalid_labels = rejections.count(INVALID_LABELS);
        self.metrics.invalid_labels.inc_by(invalid_labels as u64);
        for (reason, refused) in &rejections.by_reason {
            self.metrics.refused.with_label_values(&[reason]).inc_by(*refused as u64);
        }
        if let Some(first) = &rejections.left_out {
            tracing::warn!(samples = invalid_labels, %first, "rejected series of a remote write request: invalid labels");
        }
        match rejections.first {
            None => Ok(summary),
            Some(first) => {
                Err(WriteError::PartlyRejected { first, refused: rejections.samples, samples, stored: summary })
            }
        }
    }

    fn reuse_scratch(&self, scratch: Scratch) {
        let mut scratches = self.scratches.lock();
        if scratches.len() < SCRATCHES_MAX && scratch.capacity_bytes() <= SCRATCH_BYTES_MAX {
            scratches.push(scratch);
        }
    }

    /// Lets series go that nobody writes any more, a part of the cache for each request.
    fn maintain_cache(&self) {
        let now_ms = self.clock.monotonic().as_millis() as u64;
        let ends_ms = self.generation_ends_ms.load(Ordering::Relaxed);
        let next_ms = now_ms + CACHE_GENERATION.as_millis() as u64;
        let is_mine = || {
            let swapped =
                self.generation_ends_ms.compare_exchange(ends_ms, next_ms, Ordering::Relaxed, Ordering::Relaxed);
            swapped.is_ok()
        };
        if now_ms >= ends_ms && is_mine() {
            self.cache.advance_generation();
        }
        self.cache.maintain();
        self.metrics.cache_bytes.set(self.cache.memory_bytes() as i64);
    }
}

/// What the outcome of an append is taken in with.
struct PendingAppend {
    sent: SampleOrigins,
    rejections: Rejections,
    scratch: Scratch,
}

/// Does long work away from the async threads.
pub(crate) async fn defer<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, WriteError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => Ok(done),
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(_) => {
            let (reason, retry_after) = ("the node is shutting down".into(), Duration::from_secs(1));
            Err(AppendError::Unavailable { reason, retry_after }.into())
        }
    }
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").field("sink", &self.sink).field("cached_series", &self.cache.len()).finish()
    }
}

/// A request that is served. Counts as in flight until it is dropped.
#[derive(Debug)]
pub(crate) struct RequestPermit {
    receiver: Arc<Receiver>,
    _permit: OwnedSemaphorePermit,
}

impl RequestPermit {
    pub(crate) fn receiver(&self) -> &Receiver {
        &self.receiver
    }

    /// Stores a request part by part, and gives it back with what became of its samples. An error is one of the whole request, and counted.
    pub(crate) async fn write<D: Decode + Send + 'static>(
        &self,
        tenant: &TenantId,
        request: D,
    ) -> Result<(D, Total), WriteError> {
        self.receiver.write(tenant, request).await.inspect_err(|error| self.receiver.count_refused(error))
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        self.receiver.metrics.in_flight.dec();
    }
}
