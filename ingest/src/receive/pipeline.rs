//! Processes one request of any protocol, from admission to the response.
//!
//! It decodes the request, appends the batch, caches the returned handles, and resends the samples with stale handles
//! by their labels. Large bodies are decoded off the async threads.

mod ha;
mod labelled;
mod permit;
mod split;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch, Sink, WriteRequest};
use pharos_model::{Clock, TenantId, TimestampMs};
use pharos_overload::{Permits, WorkTimer};
use tokio::sync::Semaphore;

pub(crate) use self::permit::RequestPermit;
use super::decoder::{Decoded, Decoder, SampleOrigins, Scratch};
use super::deduplicate::Pass;
use super::delays::PushDelays;
use super::in_flight::Gate;
use super::limits::RequestLimits;
use super::rejections::{INVALID_LABELS, RefusedSamples, Rejections};
use super::response::Total;
use super::senders::{SampleTimes, Senders};
use super::{Decode, Destination, MetadataStore, Metrics, RequestMemory, SourceRules, WriteError, WriteSummary};
use crate::compression::BodyLimits;
use crate::series_cache::SeriesCache;
use crate::series_hash::SeriesHasher;

/// An append outcome with up to this many samples is processed inline. Larger ones are processed on a blocking thread.
const INLINE_SAMPLES_MAX: usize = 3_000;
/// The same for samples of which only the source has to be found.
const INLINE_SOURCE_SAMPLES_MAX: usize = 10_000;
/// Maximum number of pooled buffer sets, and the maximum size of a set that is returned to the pool.
const SCRATCHES_MAX: usize = 16;
const SCRATCH_BYTES_MAX: usize = 4 << 20;
/// The number of long requests per core that are decoded at once. It bounds the temporary memory of decoding, which is
/// not charged to the budget.
const DECODERS_PER_CORE: usize = 2;
/// The length of a cache generation. A series that is not written for one to two generations is evicted, and its next
/// sample is appended by labels.
const CACHE_GENERATION: Duration = Duration::from_secs(15 * 60);

/// The limits and settings of a receiver.
#[derive(Clone, Copy, Debug)]
pub struct ReceiverConfig {
    pub limits: RequestLimits,
    /// Memory limit of the cache from raw label bytes to series handles. Each series takes about 35 bytes.
    pub cache_bytes_max: usize,
    /// The number of concurrent requests from which tenants above their share have to wait.
    pub requests_in_flight_max: usize,
    /// The number of requests that may wait. Further ones are rejected with a retryable error.
    pub requests_waiting_max: usize,
    /// The number of cores that may decode requests.
    pub cores: usize,
    /// Samples further in the future than this are rejected.
    pub ahead_max: Duration,
    /// The hash seed, which must be random and secret. See [`SeriesHasher`].
    pub seed: u128,
    /// Whether the known type and unit of remote write 2.0 series are added as labels.
    pub metadata_labels: bool,
}

impl ReceiverConfig {
    /// Returns the default configuration: [`RequestLimits::default`], a 256 MiB cache (seven million series), 256
    /// concurrent requests and no waiting ones, two cores, and samples up to 10 minutes in the future.
    pub fn new(seed: u128) -> Self {
        Self {
            limits: RequestLimits::default(),
            cache_bytes_max: 256 << 20,
            requests_in_flight_max: 256,
            requests_waiting_max: 0,
            cores: 2,
            ahead_max: Duration::from_secs(600),
            seed,
            metadata_labels: false,
        }
    }
}

/// The size of the series cache, and the totals from which its misses for lack of room follow.
#[derive(Clone, Copy, Debug, Default)]
pub struct CacheUsage {
    pub bytes: usize,
    pub samples: u64,
    pub uncached_samples: u64,
}

/// Receives the write requests of all tenants.
pub struct Receiver {
    decoder: Decoder,
    cache: Arc<SeriesCache>,
    /// Hashes canonical labels. It has a seed of its own, so that no request can produce the same keys.
    label_hasher: SeriesHasher,
    sink: Arc<dyn Sink>,
    metadata: Arc<MetadataStore>,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
    gate: Arc<Gate>,
    computing: WorkTimer,
    delays: PushDelays,
    decoders: Arc<Semaphore>,
    ahead_ms: TimestampMs,
    senders: Senders,
    scratches: Mutex<Vec<Scratch>>,
    /// The end of the current cache generation, in milliseconds on the monotonic clock.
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
            label_hasher: SeriesHasher::new(!config.seed),
            sink,
            metadata,
            clock,
            gate: Gate::new(config.requests_in_flight_max, config.requests_waiting_max, metrics.waiting.clone()),
            computing: WorkTimer::default(),
            delays: PushDelays::default(),
            metrics,
            decoders: Arc::new(Semaphore::new(DECODERS_PER_CORE * config.cores)),
            ahead_ms: config.ahead_max.as_millis() as TimestampMs,
            senders: Senders::default(),
            scratches: Mutex::default(),
            generation_ends_ms: AtomicU64::new(generation_ends.as_millis() as u64),
        })
    }

    /// Returns the metric metadata that senders have reported.
    pub fn metadata(&self) -> &Arc<MetadataStore> {
        &self.metadata
    }

    /// Returns the state of the series cache. It also evicts old series, so that the cache shrinks when senders stop.
    pub fn check_cache(&self) -> CacheUsage {
        self.maintain_cache();
        CacheUsage {
            bytes: self.cache.memory_bytes(),
            samples: self.metrics.samples.get(),
            uncached_samples: self.metrics.uncached.get(),
        }
    }

    /// Holds back requests, and returns how many found no place since the last call. It must be called regularly.
    pub fn throttle(&self, permits: Permits) -> u64 {
        self.gate.throttle(permits)
    }

    /// Returns the time spent on decoding and routing requests since the last call.
    pub fn take_computing_time(&self) -> Duration {
        self.computing.take()
    }

    /// Returns the maximum accepted body size on the wire, in bytes.
    pub fn body_bytes_max(&self) -> usize {
        self.body_limits().compressed_bytes_max
    }

    pub(crate) fn body_limits(&self) -> BodyLimits {
        self.decoder.body_limits()
    }

    /// Counts a request that was rejected as a whole.
    pub fn count_refused(&self, error: &WriteError) {
        if !matches!(
            error,
            WriteError::PartlyRejected { .. } | WriteError::AwaitsElection { .. } | WriteError::AwaitsDelta
        ) {
            self.metrics.refused_requests.with_label_values(&[error.status().as_str()]).inc();
        }
    }

    async fn write<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        permit: &RequestPermit,
        mut request: D,
    ) -> Result<(D, Total), WriteError> {
        self.maintain_cache();
        let memory = permit.memory.clone();
        let mut writing = Writing { permit, memory, ts_max: 0, requests: BTreeMap::new(), total: Total::default() };
        loop {
            writing.ts_max = self.clock.now_ms().saturating_add(self.ahead_ms);
            request = match &permit.destination.rules.ha {
                None => self.store_part(&mut writing, request, Pass::Rest).await?,
                // Boxed, so that the futures of other tenants do not grow.
                Some(ha) => Box::pin(self.store_ha_part(&mut writing, ha, request)).await?,
            };

            if !request.has_more() {
                let mut total = writing.total;
                return total.retry.take().map_or(Ok((request, total)), Err);
            }
            // Only the first part is charged, because the later parts reuse its memory.
            writing.memory = RequestMemory::default();
        }
    }

    /// Decodes and stores the next part of a request, or one pass over the part of an HA pair.
    async fn store_part<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        writing: &mut Writing<'_>,
        request: D,
        pass: Pass,
    ) -> Result<D, WriteError> {
        let permit = writing.permit;
        if let Some(split) = &permit.split {
            return Box::pin(self.store_shares(writing, split, request, pass)).await;
        }

        let destination = &permit.destination;
        let (request, decoded, scratch) =
            self.decode(destination, request, writing.memory.clone(), writing.ts_max).await?;
        let mut decoded = match decoded {
            Ok(decoded) => decoded,
            Err(error) => {
                self.reuse_scratch(scratch);
                return Err(error);
            }
        };

        writing.prepare(&mut decoded, pass, request.has_more());
        let target = Target { destination, sink: &*self.sink, split_from: None };
        let written = self.store(target, decoded, scratch, pass).await;
        writing.total.add(written)?;
        Ok(request)
    }

    fn scratch_for(&self, destination: &Destination, memory: RequestMemory) -> Scratch {
        let mut scratch = self.scratches.lock().pop().unwrap_or_default();
        (scratch.memory, scratch.label_limits) = (memory, destination.rules.labels);
        scratch.out_of_order_window_ms = destination.rules.out_of_order_window_ms;
        scratch.drops.clone_from(&destination.rules.drops);
        scratch
    }

    async fn decode<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        destination: &Destination,
        mut request: D,
        memory: RequestMemory,
        ts_max: TimestampMs,
    ) -> Result<(D, Result<Decoded, WriteError>, Scratch), WriteError> {
        let mut scratch = self.scratch_for(destination, memory);
        let receiver = self.clone();
        let tenant = destination.tenant.clone();
        let is_long = request.is_long();
        let decode = move || {
            let decoded = receiver.decoder.decode(&tenant, &mut request, ts_max, &mut scratch);
            (request, decoded, scratch)
        };
        if is_long { self.decode_off_thread(decode).await } else { Ok(decode()) }
    }

    /// Runs the decompression or decoding of a long request off the async threads, once a decoder is free.
    pub(crate) async fn decode_off_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, WriteError> {
        let decoder = self.decoders.clone().acquire_owned().await.expect("the semaphore is never closed");
        let computing = self.computing.clone();
        defer(move || {
            let _decoder = decoder;
            computing.time(work)
        })
        .await
    }

    async fn store(
        self: &Arc<Self>,
        target: Target<'_>,
        decoded: Decoded,
        scratch: Scratch,
        pass: Pass,
    ) -> Result<WriteSummary, WriteError> {
        if pass == Pass::StandbyDeltas {
            return Box::pin(self.check_standby_deltas(target, decoded, scratch)).await;
        }
        let (summary, rejections) = self.append(target, decoded, scratch).await?;
        self.write_result(target.destination, summary, rejections)
    }

    /// Appends a batch. The summary still includes the rejected samples.
    async fn append(
        self: &Arc<Self>,
        target: Target<'_>,
        decoded: Decoded,
        scratch: Scratch,
    ) -> Result<(WriteSummary, Rejections), WriteError> {
        let Destination { tenant, rules, .. } = target.destination;
        let Decoded { mut batch, metadata, samples, histograms, fresh_series, dropped, rejections, sent } = decoded;
        let is_delta = batch.is_delta;
        let in_order_only = batch.in_order_only;
        let request = batch.request.clone();
        self.metrics.count_dropped_metadata(tenant, self.metadata.put(tenant, metadata));
        self.metrics.fresh.inc_by(fresh_series as u64);

        let mut summary =
            WriteSummary { samples, histograms, exemplars: batch.exemplars.len(), dropped, ..WriteSummary::default() };

        let ahead = RejectReason::TooFarAhead.reason();
        let brought = SampleTimes { current: self.is_current(&batch), ahead: rejections.count(ahead) > 0 };
        let must_wait = self.senders.must_wait(brought, &*self.clock);
        let mut waiting = PendingAppend { sent, rejections, scratch, sources: rules.sources.clone() };

        // The loop repeats only for samples with stale handles. They are resent by labels, which cannot be stale.
        while !(batch.known.is_empty() && batch.fresh.is_empty() && batch.exemplars.is_empty()) {
            if let Some(from) = target.split_from.filter(|_| !batch.fresh.is_empty()) {
                self.delays.add_share(from, tenant);
                self.metadata.claims().add(from, tenant, batch.fresh.iter().filter_map(|it| it.labels.metric_name()));
            }

            batch.is_retried = true;
            let mut outcome = target.sink.append(Arc::new(batch)).await?;
            if in_order_only {
                // The other server of an HA pair has already stored these times.
                use RejectReason::{DuplicateTimestamp, OutOfBounds, OutOfOrder};
                let is_behind =
                    |(_, reason): &mut (_, _)| matches!(reason, OutOfOrder | DuplicateTimestamp | OutOfBounds);
                outcome.duplicates += outcome.rejected.extract_if(.., is_behind).count();
            }

            summary.duplicates += outcome.duplicates;
            self.metrics.stale.inc_by(outcome.unknown_handles.len() as u64);
            (batch, waiting) = self.finish_append(outcome, waiting).await?;
            (batch.in_order_only, batch.request) = (in_order_only, request.clone());
            if is_delta {
                waiting.scratch.identify_deltas(&mut batch, &waiting.sent);
            }
        }

        self.reuse_scratch(waiting.scratch);
        if must_wait {
            return Err(WriteError::Ahead { ahead: waiting.rejections.count(ahead), samples });
        }
        Ok((summary, waiting.rejections))
    }

    /// Returns whether a batch contains current samples, judging by its last sample.
    fn is_current(&self, batch: &SampleBatch) -> bool {
        let last = batch.known.last().map(|known| known.ts).or(batch.fresh.last().map(|fresh| fresh.sample.ts));
        last.is_some_and(|ts| ts >= self.clock.now_ms().saturating_sub(self.ahead_ms))
    }

    /// Processes the outcome of an append, and returns the batch of samples to resend.
    async fn finish_append(
        self: &Arc<Self>,
        outcome: AppendOutcome,
        mut waiting: PendingAppend,
    ) -> Result<(SampleBatch, PendingAppend), WriteError> {
        let receiver = self.clone();
        let is_long = outcome.handles.len() + outcome.unknown_handles.len() + outcome.rejected.len()
            > INLINE_SAMPLES_MAX
            || (waiting.sources.is_some() && waiting.sent.len() > INLINE_SOURCE_SAMPLES_MAX);
        let settle = move || {
            let PendingAppend { sent, rejections, scratch, sources } = &mut waiting;
            if let Some(sources) = sources {
                scratch.note_sources(sources, sent, &outcome);
            }
            let (batch, again) = receiver.decoder.map_results(sent, &outcome, rejections, scratch)?;
            *sent = again;
            Ok((batch, waiting))
        };
        if is_long { defer(settle).await? } else { settle() }
    }

    /// Returns the result for samples of which none is stored.
    fn only_rejections(&self, destination: &Destination, rejections: Rejections) -> Result<WriteSummary, WriteError> {
        let Rejections { samples, histograms, .. } = rejections;
        self.write_result(destination, WriteSummary { samples, histograms, ..WriteSummary::default() }, rejections)
    }

    fn write_result(
        &self,
        destination: &Destination,
        mut summary: WriteSummary,
        rejections: Rejections,
    ) -> Result<WriteSummary, WriteError> {
        let samples = summary.samples;
        summary.samples -= rejections.samples;
        summary.histograms -= rejections.histograms;

        self.metrics.samples.inc_by(summary.samples as u64);
        self.metrics.duplicates.inc_by(summary.duplicates as u64);
        self.metrics.dropped.inc_by((summary.dropped.floats + summary.dropped.histograms) as u64);
        self.metrics.invalid_labels.inc_by(rejections.count(INVALID_LABELS) as u64);
        for (reason, refused) in rejections.by_reason {
            self.report_refused(destination, reason, refused);
        }

        match rejections.first {
            None => Ok(summary),
            Some(first) => {
                Err(WriteError::PartlyRejected { first, refused: rejections.samples, samples, stored: summary })
            }
        }
    }

    /// Counts samples that were rejected permanently, and tells the observer.
    fn report_refused(&self, destination: &Destination, reason: &'static str, refused: RefusedSamples) {
        self.metrics.refused.with_label_values(&[reason]).inc_by(refused.count as u64);
        destination.refusals.notify(reason, refused);
    }

    fn reuse_scratch(&self, mut scratch: Scratch) {
        scratch.memory = RequestMemory::default();
        let mut scratches = self.scratches.lock();
        if scratches.len() < SCRATCHES_MAX && scratch.capacity_bytes() <= SCRATCH_BYTES_MAX {
            scratches.push(scratch);
        }
    }

    /// Evicts series that are no longer written. Each request sweeps a part of the cache.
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
        self.metrics.uncached.inc_by(self.cache.take_left_out());
        self.metrics.cache_bytes.set(self.cache.memory_bytes() as i64);
    }
}

/// The state of a request that is being stored.
struct Writing<'a> {
    permit: &'a RequestPermit,
    /// The budget of the current part, and the newest timestamp that it may have.
    memory: RequestMemory,
    ts_max: TimestampMs,
    /// What the batches of each tenant have in common.
    requests: BTreeMap<TenantId, Arc<WriteRequest>>,
    total: Total,
}

impl Writing<'_> {
    /// Completes a batch of a pass, and counts it as submitted. `has_more` says whether another part follows.
    fn prepare(&mut self, decoded: &mut Decoded, pass: Pass, has_more: bool) {
        match pass {
            Pass::StandbyDeltas => return,
            Pass::Continuations => decoded.batch.in_order_only = true,
            Pass::Rest => {
                let request = self.requests.entry(decoded.batch.tenant.clone());
                let request = request.or_insert_with(|| Arc::new(WriteRequest::new(has_more)));
                decoded.batch.request = Some(Arc::clone(request));
            }
        }
        self.permit.submitted.add(decoded.samples - decoded.rejections.samples);
    }
}

/// Where a batch goes.
#[derive(Clone, Copy)]
struct Target<'a> {
    destination: &'a Destination,
    sink: &'a dyn Sink,
    /// The tenant of the request, if the batch is a share of it.
    split_from: Option<&'a TenantId>,
}

/// The state that is needed to process the outcome of an append.
struct PendingAppend {
    sent: SampleOrigins,
    rejections: Rejections,
    scratch: Scratch,
    sources: Option<Arc<SourceRules>>,
}

/// Runs long CPU-bound work off the async threads.
async fn defer<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, WriteError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => Ok(done),
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(_) => {
            let reason = "the node is shutting down".into();
            let retry_after = Duration::from_secs(1);
            Err(AppendError::Unavailable { reason, retry_after }.into())
        }
    }
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").field("sink", &self.sink).field("cached_series", &self.cache.len()).finish()
    }
}
