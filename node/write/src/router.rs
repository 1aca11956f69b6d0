//! Routes a batch of samples to their partitions, and merges the responses into one outcome.

mod admission;
mod backlog;
mod candidates;
mod global_limits;
mod handles;
mod joined;
mod limits;
mod moved_markers;
mod pacing;
mod reference;
mod release;
mod route;
mod routing;
mod split;
mod tenant_limit;
mod unsettled;
mod whole_scrape;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::{Mutex, RwLock};
use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch, SamplePosition, Sink};
use pharos_cluster::leader_router::{OnUnknownOutcome, Outbox, SendOptions};
use pharos_cluster::node as cluster;
use pharos_cluster::proposer::ProposeError;
use pharos_model::{Clock, PartitionId, TenantId, TimestampMs};
use pharos_replica::stores::Stores;
use pharos_replica::{dropped_tenants, fence};
use pharos_storage::record::{AppendLimits, AppendResponse, RecordTime, StartTimestampMode};
use tokio::time::Instant;

use crate::append_health::AppendHealth;
use crate::guard::MemoryGuard;
use crate::reserve::with_reserve;
use crate::sample_rates::WriteRates;
use crate::series_limit::Ledger;
use handles::handle;
use joined::JoinedAppends;
pub use limits::{PatternLimits, SeriesLimits, WriteLimits};
pub use release::ReleaseRule;
use route::Route;
use routing::TenantRouting;
use split::{Part, PartitionParts, RecordRules, SamplePositions, Selection, split};
use tenant_limit::TenantLimit;

/// Samples may be this far ahead of the node's clock, as in Prometheus.
const FUTURE_TOLERANCE: Duration = Duration::from_secs(600);
/// How long a sender should wait after a retryable rejection.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Maximum time for which a batch is retried, including a change of leader. Remote write senders time out after 30 s.
const WRITE_MAX: Duration = Duration::from_secs(25);
/// Maximum time for which a batch is routed again because fences refuse it.
const REROUTE_MAX: Duration = Duration::from_secs(10);
/// Batches above these limits are split on a blocking thread. Smaller ones take less than half a millisecond.
const SPLIT_INLINE_MAX: usize = 2_000;
const SPLIT_INLINE_LABEL_BYTES_MAX: usize = 256 << 10;
/// Maximum number of parts of one batch in flight to one partition. One is written while the next one waits.
const PARTS_OUTSTANDING_MAX: usize = 2;

/// Routes samples to the partitions that they belong to.
#[derive(Debug)]
pub struct WriteRouter {
    cluster: Arc<cluster::RaftNode>,
    stores: Arc<Stores>,
    clock: Arc<dyn Clock>,
    health: AppendHealth,
    out_of_order_window_ms: AtomicI64,
    stale_series_threshold: Mutex<f64>,
    start_timestamps: StartTimestampMode,
    limits: ArcSwap<SeriesLimits>,
    views: ArcSwap<BTreeSet<TenantId>>,
    /// All entries are of the same metadata, which may be outdated. The limit on tenants bounds their number.
    routings: RwLock<HashMap<TenantId, Arc<TenantRouting>>>,
    ledger: Mutex<Ledger>,
    rates: Arc<WriteRates>,
    tenants: TenantLimit,
    guard: Option<Arc<MemoryGuard>>,
    /// The number in the ID of the next scrape.
    scrapes: AtomicU64,
}

/// The settings that apply to the samples that a node accepts.
#[derive(Clone, Debug, Default)]
pub struct WriteRules {
    /// The per-partition series limits of tenants.
    pub limits: SeriesLimits,
    /// Maximum number of tenants from which samples are accepted. `None` means no limit.
    pub tenants_max: Option<usize>,
    /// How start timestamps are handled.
    pub start_timestamps: StartTimestampMode,
    /// Decides which new series fit into memory. Without it, all do.
    pub guard: Option<Arc<MemoryGuard>>,
    /// Counts the stored samples.
    pub rates: Arc<WriteRates>,
}

impl WriteRouter {
    pub fn new(
        cluster: Arc<cluster::RaftNode>,
        stores: Arc<Stores>,
        clock: Arc<dyn Clock>,
        write_rules: WriteRules,
    ) -> Self {
        let known = stores.all().into_iter().flat_map(|(_, store)| store.tenants());
        Self {
            tenants: TenantLimit::new(known, write_rules.tenants_max.unwrap_or(usize::MAX)),
            cluster,
            stores,
            clock,
            health: AppendHealth::default(),
            out_of_order_window_ms: AtomicI64::new(0),
            stale_series_threshold: Mutex::new(0.0),
            start_timestamps: write_rules.start_timestamps,
            limits: ArcSwap::from_pointee(write_rules.limits),
            views: ArcSwap::from_pointee(BTreeSet::new()),
            guard: write_rules.guard,
            scrapes: AtomicU64::new(0),
            routings: RwLock::default(),
            ledger: Mutex::default(),
            rates: write_rules.rates,
        }
    }

    /// Sets the out-of-order window for subsequent appends.
    pub fn set_out_of_order_window(&self, window: Duration) {
        self.out_of_order_window_ms.store(window.as_millis() as i64, Ordering::Relaxed);
    }

    /// Sets the series limits for subsequent appends.
    pub fn set_series_limits(&self, limits: SeriesLimits) {
        self.limits.store(Arc::new(limits));
    }

    /// Sets the names of the views. They take no samples, because no query could read those.
    pub fn set_views(&self, views: BTreeSet<TenantId>) {
        self.views.store(Arc::new(views));
    }

    /// Returns the number of series that a tenant may have in each partition, which is `u32::MAX` without a limit.
    pub fn partition_series_limit(&self, tenant: &TenantId) -> u32 {
        self.limits.load().of(tenant)
    }

    /// Frees the place of a deleted tenant among the node's tenants, unless it has written again, and forgets its rates.
    pub fn forget_tenant(&self, tenant: &TenantId) {
        let has_samples =
            self.stores.all().iter().any(|(_, store)| store.extent(tenant).is_some_and(|head| head.max_ts.is_some()));
        if !has_samples || self.cluster.meta().deletions().is_deleting(tenant.as_str()) {
            self.tenants.remove(tenant);
        }
        self.routings.write().remove(tenant);
        self.rates.all.remove(tenant);
        self.rates.of_rules.remove(tenant);
    }

    pub fn health(&self) -> &AppendHealth {
        &self.health
    }

    pub fn out_of_order_window_ms(&self) -> i64 {
        self.out_of_order_window_ms.load(Ordering::Relaxed)
    }

    /// Returns the out-of-order window of a tenant.
    pub fn window_ms_of(&self, tenant: &TenantId) -> i64 {
        self.limits.load().write_limits(tenant).out_of_order_window_ms.unwrap_or_else(|| self.out_of_order_window_ms())
    }

    /// Returns the rules by which the selected samples of a batch are accepted or rejected.
    fn record_rules(&self, batch: &SampleBatch, selection: &Selection, routing: &TenantRouting) -> RecordRules {
        let may_be_any_age = batch.may_be_any_age || selection.may_be_any_age;
        let window_ms = if may_be_any_age { i64::MAX } else { self.window_ms_of(&batch.tenant) };
        let mut series_max = self.limits.load().of(&batch.tenant).saturating_mul(self.copies(routing));
        if selection.uses_reserve {
            series_max = u32::try_from(with_reserve(u64::from(series_max))).unwrap_or(u32::MAX);
        }
        let limits = AppendLimits {
            out_of_order_window_ms: if batch.in_order_only { 0 } else { window_ms },
            max_timestamp_ms: self.clock.now_ms() + FUTURE_TOLERANCE.as_millis() as i64,
            series_max,
        };

        let has_delta_ids = !batch.delta_ids.known.is_empty() || !batch.delta_ids.fresh.is_empty();
        let mut time = self.time_for(batch);
        let start_timestamps = self.start_timestamps;
        time.settled_ms = time.settled_ms.min(self.backlog_from_ms(batch, routing).unwrap_or(TimestampMs::MAX));

        RecordRules { limits, time, has_delta_ids, start_timestamps }
    }

    /// See [`TenantRouting::copies_at`].
    fn copies(&self, routing: &TenantRouting) -> u32 {
        if routing.has_changed_layout() {
            routing.copies_at(self.clock.now_ms(), FUTURE_TOLERANCE.as_millis() as i64)
        } else {
            1
        }
    }

    fn time_for(&self, batch: &SampleBatch) -> RecordTime {
        // The settled time follows the first minutes of a jump at once, which must not make samples too old.
        let steady_ms = self.clock.steady_ms();
        if steady_ms == TimestampMs::MIN {
            return RecordTime::UNKNOWN;
        }
        let time = RecordTime::of(self.clock.now_ms(), steady_ms);
        // A staleness marker must follow the newest sample of its series, even if that sample is in the future.
        if batch.in_order_only { RecordTime { future_from_ms: TimestampMs::MAX, ..time } } else { time }
    }

    /// Stores a batch. With an `outbox`, its first attempt shares the calls of other batches.
    async fn append_through(
        &self,
        batch: Arc<SampleBatch>,
        outbox: Option<&Arc<Outbox>>,
    ) -> Result<AppendOutcome, AppendError> {
        self.check_tenant(&batch.tenant)?;
        if self.cluster.meta().deletions().is_deleting(batch.tenant.as_str()) {
            return Err(tenant_deleted());
        }
        self.tenants.admit(&batch.tenant, || self.limits.load().tenants.contains_key(&batch.tenant))?;

        let mut route = self.route(&batch.tenant).await?;
        route.outbox = outbox.cloned();
        let mut deadline = None;
        loop {
            let appended = if self.can_judge_age(&batch) {
                self.append_by(&route, Arc::clone(&batch)).await
            } else {
                Box::pin(self.append_unsettled(&route, &batch)).await
            };
            if route.refusal().is_none() || Instant::now() >= *deadline.get_or_insert(Instant::now() + REROUTE_MAX) {
                return appended;
            }

            // The parts that passed before a fence was raised are then reported as duplicates.
            route = Box::pin(self.reroute(&batch.tenant, &route)).await?;
        }
    }

    async fn append_by(&self, route: &Route, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
        let mut outcome = AppendOutcome { handles: vec![None; batch.fresh.len()], ..AppendOutcome::default() };
        if batch.in_order_only {
            self.send_moved_markers(&batch, route).await?;
        }

        let batch = route.routing.without_old_handles(batch);
        self.fix_reference_times(&batch, &route.routing).await?;
        match (&batch.scrape_markers, self.guard.as_deref().filter(|_| !batch.fresh.is_empty())) {
            (Some(markers), _) => Box::pin(self.append_scrape(&batch, markers, route, &mut outcome)).await?,
            (None, Some(guard)) => self.append_guarded(guard, &batch, route, &mut outcome).await?,
            (None, None) => drop(self.propose(&batch, route, Selection::default(), &mut outcome).await?),
        }

        // Deltas cannot be late.
        if route.routing.has_changed_layout() && !(outcome.rejected.is_empty() || batch.in_order_only || batch.is_delta)
        {
            Box::pin(self.store_sealed_backlog(&batch, route, &mut outcome)).await?;
        }

        route.routing.stamp(&batch, &mut outcome.handles);
        // These samples are counted with the batch that follows.
        if batch.creates_series_only || (batch.scrape_markers.is_some() && !outcome.unknown_handles.is_empty()) {
            return Ok(outcome);
        }
        let left_out = outcome.rejected.len() + outcome.unknown_handles.len();
        let stored = (batch.known.len() + batch.fresh.len()).saturating_sub(left_out);
        self.rates.count_stored(&batch.tenant, stored, self.clock.monotonic());
        Ok(outcome)
    }

    /// Proposes the selected samples and adds the responses to `outcome`. Returns the positions of the fresh samples
    /// that a ceiling held back, which `outcome` does not list.
    async fn propose(
        &self,
        batch: &Arc<SampleBatch>,
        route: &Route,
        selection: Selection,
        outcome: &mut AppendOutcome,
    ) -> Result<Vec<usize>, AppendError> {
        // A series that moves is stored era by era, or remote write could send its later samples first. A handle is
        // valid in only one era, so such a series has fresh samples.
        let is_divided = !batch.fresh.is_empty() || batch.is_delta;
        let eras = if is_divided { route.routing.divide(batch.timestamps()) } else { Vec::new() };
        if eras.is_empty() {
            return self.propose_together(batch, route, selection, outcome).await;
        }

        let mut delayed = Vec::new();
        for times in eras {
            let selection = Selection { times: Some(times), ..selection.clone() };
            delayed.extend(Box::pin(self.propose_together(batch, route, selection, outcome)).await?);
        }
        Ok(delayed)
    }

    async fn propose_together(
        &self,
        batch: &Arc<SampleBatch>,
        route: &Route,
        selection: Selection,
        outcome: &mut AppendOutcome,
    ) -> Result<Vec<usize>, AppendError> {
        let mut rules = self.record_rules(batch, &selection, &route.routing);
        let selection = Arc::new(selection);
        // The total of a late delta is stored at a later timestamp, which must belong to the same partition.
        if rules.has_delta_ids
            && let Some(ts) = batch.timestamps().find(|ts| selection.times.is_none_or(|times| times.contains(*ts)))
        {
            rules.limits.max_timestamp_ms = rules.limits.max_timestamp_ms.min(route.routing.span_end_ms(ts));
        }

        let selected = Arc::clone(&selection);
        let partitions =
            scan_batch(batch, &route.routing, move |batch, routing| split(batch, &selected, rules, routing)).await?;
        partitions.iter().try_for_each(|parts| self.check_space(parts.partition))?;
        let mut delayed = Vec::new();
        let linger = if selection.is_repeat { Duration::ZERO } else { batch.linger };
        let own = (partitions.len() > 1).then(|| self.cluster.outbox());
        let outbox = route.outbox.as_deref().or(own.as_ref());
        // Wait for all partitions even after an error, so that the samples of a retry are already applied and are
        // reported as duplicates.
        let send = |parts: PartitionParts| self.send(parts, route, linger, outbox);
        for responses in join_all(partitions.into_iter().map(send)).await {
            for PartResponse { partition, positions, response } in responses? {
                let from = outcome.rejected.len();
                merge(outcome, partition, &positions, &response)?;

                let held = outcome.rejected.extract_if(from.., |(_, reason)| *reason == RejectReason::MemoryLimit);
                delayed.extend(held.filter_map(|(position, _)| match position {
                    SamplePosition::Fresh(at) => Some(at),
                    SamplePosition::Known(_) => None,
                }));
            }
        }

        Ok(delayed)
    }

    /// Rejects new samples while full chunks stay in memory, because the disk is full.
    fn check_space(&self, partition: usize) -> Result<(), AppendError> {
        if self.is_full(partition) && self.leads(partition) {
            let reason = format!("node {} cannot write its chunk files", self.cluster.node_id());
            return Err(self.failed(partition, AppendError::DiskFull { reason, retry_after: RETRY_AFTER }));
        }
        Ok(())
    }

    /// Returns whether the local replica has no space for more samples. A remote replica reports this when the proposal
    /// fails.
    fn is_full(&self, partition: usize) -> bool {
        self.stores.get(PartitionId(partition as u16)).is_some_and(|store| store.check_writable().is_err())
    }

    fn failed(&self, partition: usize, error: AppendError) -> AppendError {
        self.health.failed(partition, &error, self.clock.monotonic());
        error
    }

    fn leads(&self, partition: usize) -> bool {
        self.cluster.replica(PartitionId(partition as u16)).is_some_and(|group| group.status().is_leader)
    }

    /// Proposes the parts of one partition in order, a few at a time. If they were sent all at once, a large batch
    /// would fill the queue on its own, and again on every retry.
    async fn send(
        &self,
        PartitionParts { partition, parts }: PartitionParts,
        route: &Route,
        linger: Duration,
        outbox: Option<&Outbox>,
    ) -> Result<Vec<PartResponse>, AppendError> {
        // An outbox would not keep several parts in order.
        let outbox = outbox.filter(|_| parts.len() == 1);
        // A full record gains nothing from sharing its entry, and each wait would hold up the parts after it.
        let linger = if parts.len() == 1 { linger } else { Duration::ZERO };
        let propose = |Part { command, positions }| async move {
            let command = fence::routed(route.routing.layout_epoch, route.routing.newest_era, command);
            let response = self.send_command(partition, command, route, linger, outbox).await?;
            Ok(PartResponse { partition, positions, response })
        };

        // A part that stopped for tokio's budget before it was queued could be passed by the next.
        tokio::task::unconstrained(stream::iter(parts).map(propose).buffered(PARTS_OUTSTANDING_MAX).try_collect()).await
    }

    async fn send_command(
        &self,
        partition: usize,
        command: Bytes,
        route: &Route,
        linger: Duration,
        outbox: Option<&Outbox>,
    ) -> Result<Bytes, AppendError> {
        let id = PartitionId(partition as u16);
        let generation = route.routing.generation(partition);
        // A retry after an unknown outcome is safe, because repeated samples are reported as duplicates.
        let sending = SendOptions { linger, timeout: WRITE_MAX, repeat: OnUnknownOutcome::Retry };
        let proposed = match outbox {
            Some(outbox) => outbox.propose_in(id, generation, command, sending).await,
            None => self.cluster.propose_in(id, generation, command, sending).await,
        };
        let response = proposed.map_err(|error| self.failed(partition, append_error(partition, error)))?;
        self.health.succeeded(partition);
        route.check(&response)?;
        Ok(response)
    }
}

/// Runs `work`, which visits every sample of a batch. It gets a blocking thread if the batch is large.
async fn scan_batch<T: Send + 'static>(
    batch: &Arc<SampleBatch>,
    routing: &Arc<TenantRouting>,
    work: impl FnOnce(&SampleBatch, &TenantRouting) -> T + Send + 'static,
) -> Result<T, AppendError> {
    if is_small(batch) {
        return Ok(work(batch, routing));
    }
    let batch = Arc::clone(batch);
    let routing = Arc::clone(routing);
    let result = pharos_blocking::spawn(move || work(&batch, &routing)).await;
    result.map_err(|panicked| unavailable(panicked.to_string()))
}

fn is_small(batch: &SampleBatch) -> bool {
    let label_bytes = || batch.fresh.iter().map(|fresh| fresh.labels.as_bytes().len()).sum::<usize>();
    batch.known.len() + batch.fresh.len() + batch.exemplars.len() <= SPLIT_INLINE_MAX
        && label_bytes() <= SPLIT_INLINE_LABEL_BYTES_MAX
}

/// A partition's response to one part.
struct PartResponse {
    partition: usize,
    positions: SamplePositions,
    response: Bytes,
}

#[async_trait]
impl Sink for WriteRouter {
    #[tracing::instrument(
        level = "debug",
        skip_all,
        fields(tenant = %batch.tenant, known = batch.known.len(), fresh = batch.fresh.len())
    )]
    async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
        self.append_through(batch, None).await
    }

    fn joined(self: Arc<Self>) -> Option<Arc<dyn Sink>> {
        Some(Arc::new(JoinedAppends { outbox: Arc::new(self.cluster.outbox()), router: self }))
    }

    fn stores_whole_scrapes(&self) -> bool {
        true
    }

    fn spans_partitions(&self, batch: &SampleBatch) -> bool {
        self.known_routing(&batch.tenant).is_some_and(|routing| reference::partitions_of(batch, &routing).len() > 1)
    }

    fn check_tenant(&self, tenant: &TenantId) -> Result<(), AppendError> {
        if self.views.load().contains(tenant) { Err(AppendError::View(tenant.clone())) } else { Ok(()) }
    }
}

fn merge(
    outcome: &mut AppendOutcome,
    partition: usize,
    positions: &SamplePositions,
    response: &Bytes,
) -> Result<(), AppendError> {
    let SamplePositions { known, fresh } = positions;
    if response.is_empty() && fresh.is_empty() {
        return Ok(());
    }
    if *response == dropped_tenants::REFUSED {
        return Err(tenant_deleted());
    }

    let response = AppendResponse::decode(response)
        .map_err(|error| unavailable(format!("partition {partition} returned an invalid append response: {error}")))?;
    if response.deferred > 0 {
        return Err(AppendError::Overloaded {
            limit: "late samples that wait for data files",
            retry_after: RETRY_AFTER,
        });
    }

    for (&position, series) in fresh.iter().zip(&response.fresh) {
        outcome.handles[position] = series.map(|series| handle(PartitionId(partition as u16), series));
    }
    outcome.unknown_handles.extend(response.unknown_refs.iter().map(|&position| known[position as usize]));
    outcome.rejected.extend(response.rejected.iter().map(|rejected| {
        let position = match rejected.position {
            SamplePosition::Known(position) => SamplePosition::Known(known[position]),
            SamplePosition::Fresh(position) => SamplePosition::Fresh(fresh[position]),
        };
        (position, rejected.reason)
    }));
    outcome.duplicates += response.duplicates as usize;
    Ok(())
}

fn append_error(partition: usize, error: ProposeError) -> AppendError {
    match error {
        ProposeError::Overloaded { .. } => {
            AppendError::Overloaded { limit: "proposer queue", retry_after: RETRY_AFTER }
        }
        ProposeError::ForwardLimit { .. } => {
            AppendError::Overloaded { limit: "writes in flight to other nodes", retry_after: RETRY_AFTER }
        }
        ProposeError::DiskFull { reason } => AppendError::DiskFull { reason, retry_after: RETRY_AFTER },
        ProposeError::TimedOut { waited } => AppendError::Timeout(waited),
        ProposeError::TooLarge { .. } => AppendError::TooLarge { reason: error.to_string() },
        other => unavailable(format!("partition {partition}: {other}")),
    }
}

fn tenant_deleted() -> AppendError {
    unavailable("the tenant is being deleted".to_owned())
}

fn unavailable(reason: String) -> AppendError {
    AppendError::Unavailable { reason, retry_after: RETRY_AFTER }
}

#[cfg(test)]
mod tests;
