//! Ships one partition for the duration of one leadership, and tracks how far the object store is behind.

mod base;
mod cleanup;
mod error;
mod leadership;
mod predecessors;
mod receipt;
mod segments;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use pharos_model::causes::with_causes;
use pharos_model::{PartitionId, TenantId, TimestampMs};
use pharos_watch::Latest;
use tokio::sync::{Mutex, Notify, watch};
use tracing::{info, warn};

pub(crate) use self::cleanup::delete_chains;
pub use self::error::ShipError;
pub use self::leadership::Leadership;
use self::receipt::ReceiptWrites;
use super::context::ShippingContext;
use super::encoding::{ManifestVersions, encode};
use super::names::{ChainId, ObjectKind, ObjectName, end_key, folder};
use super::plan::{Backlog, RETRY, is_renewal_due, is_segment_due};
use super::stored::{ForeignObject, Replaceable, StoredChains};
use crate::manifest::{Catalog, CommitError, WriterTerm};
use crate::object::{ObjectError, within};
use crate::partition::Partition;
use crate::read::{ReadError, run_blocking};

/// Interval between checks for work.
const TICK: Duration = Duration::from_secs(1);
/// Interval between checks while shipping is off. They only update the age.
const TICK_WHILE_OFF: Duration = Duration::from_secs(10);
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// How far the object store is behind a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShippingStatus {
    /// The time since the oldest change that may not be in the object store was applied. Zero if there is none.
    pub unshipped_age: Duration,
    /// Whether a new leader has yet to find out what earlier leaders left unshipped. The age is then only an estimate.
    pub is_preliminary: bool,
    /// The reason why the last attempt failed, if it did.
    pub error: Option<String>,
    /// The evidence that the store is newer than the partition.
    pub foreign: Option<ForeignObject>,
}

/// The shipper of one partition under one leader.
#[derive(Debug)]
pub struct Shipper {
    partition: Arc<Partition>,
    catalog: Arc<Catalog>,
    owner: WriterTerm,
    leadership: Arc<dyn Leadership>,
    context: Arc<ShippingContext>,
    work: Mutex<Work>,
    /// Held while the receipt is updated.
    receipt: Mutex<ReceiptWrites>,
    progress: watch::Sender<Progress>,
    /// The position that callers of [`Self::flush`] are waiting for.
    awaited: AtomicU64,
    wake: Notify,
}

#[derive(Clone, Debug, Default)]
struct Progress {
    /// The position before which all changes are in the object store, or `None` if that is not known.
    shipped: Option<u64>,
    /// The monotonic time up to which all changes are in the object store.
    caught_up_ms: i64,
    /// Whether `caught_up_ms` is still just the start of this leadership, or the time of the oldest sample.
    is_preliminary: bool,
    error: Option<String>,
    foreign: Option<ForeignObject>,
    /// Whether the partition is known to have the commands of the chains of earlier leaders.
    has_predecessors: bool,
    /// Whether shipping is off, and the chains from before that have been deleted.
    has_discarded_chains: bool,
}

#[derive(Debug, Default)]
struct Work {
    /// The chain that segments are added to.
    chain: Option<Chain>,
    /// The id of the newest chain that this shipper has started, whether or not any of it was written.
    last_started: Option<ChainId>,
    /// Whether the objects of earlier leaders have been examined.
    has_surveyed: bool,
    /// The monotonic time before which a partition without samples does not list its folder again.
    next_listing: Duration,
    garbage: Replaceable,
    failures: u32,
}

#[derive(Debug)]
struct Chain {
    /// The newest object that is known to be written.
    last: ObjectName,
    /// The position of the first change that the chain lacks.
    position: u64,
    started: Duration,
    has_segments: bool,
    /// The number of takeovers of the store when the chain was started.
    takeovers: u64,
    /// A segment whose name may be in the ledger, or whose write has an unknown outcome.
    /// It must be repeated with the same contents.
    unconfirmed: Option<segments::Segment>,
}

impl Shipper {
    pub fn new(
        partition: Arc<Partition>,
        catalog: Arc<Catalog>,
        owner: WriterTerm,
        leadership: Arc<dyn Leadership>,
        context: Arc<ShippingContext>,
    ) -> Self {
        let progress = Progress { caught_up_ms: context.monotonic_ms(), is_preliminary: true, ..Progress::default() };
        let work = Mutex::default();
        let awaited = AtomicU64::new(0);
        let wake = Notify::new();
        Self {
            partition,
            catalog,
            owner,
            leadership,
            context,
            work,
            receipt: Mutex::default(),
            progress: watch::Sender::new(progress),
            awaited,
            wake,
        }
    }

    /// Ships until the future is dropped, which is safe at any time.
    pub async fn run(&self) {
        let steps = async {
            loop {
                let pause = self.step().await;
                // A wake-up and the end of the pause both lead to the next step.
                let until =
                    if pause == TICK { pharos_tick::next_tick(TICK) } else { tokio::time::Instant::now() + pause };
                let _ = tokio::time::timeout_at(until, self.wake.notified()).await;
            }
        };
        futures::future::join(steps, self.keep_receipt()).await;
    }

    /// Waits until everything that has been applied is in the object store, and the receipt has the manifests that this
    /// node has committed. [`Self::run`] must be running. If shipping is off, this waits until the store has no chain,
    /// which would lack the changes.
    pub async fn flush(&self) {
        if self.context.interval.is_none() {
            if self.look(|it| !it.tenants().is_empty()).await.unwrap_or(true) {
                self.wake.notify_one();
                drop(self.progress.subscribe().wait_for(|progress| progress.has_discarded_chains).await);
            }
            return;
        }

        let position = self.partition.recorder().end();
        self.awaited.fetch_max(position, Ordering::Relaxed);
        self.wake.notify_one();
        // This cannot fail, because the shipper owns the sender.
        drop(self.progress.subscribe().wait_for(|progress| progress.shipped >= Some(position)).await);
        Box::pin(self.flush_receipt()).await;
    }

    /// Ships the backlog before a shutdown, unless that would take a new base.
    pub async fn finish(&self) -> Result<(), ShipError> {
        self.ship_segments(&mut *self.work.lock().await).await
    }

    pub fn status(&self) -> ShippingStatus {
        let Progress { shipped, caught_up_ms, is_preliminary, error, foreign, .. } = self.progress.latest();
        let is_behind = shipped != Some(self.partition.recorder().end());
        // Zero must mean that all is shipped.
        let age_ms = if is_behind { self.context.monotonic_ms().saturating_sub(caught_up_ms).max(1) } else { 0 };
        ShippingStatus { unshipped_age: Duration::from_millis(age_ms as u64), is_preliminary, error, foreign }
    }

    /// Does the work that is due, and returns the pause before the next step.
    pub(super) async fn step(&self) -> Duration {
        let work = &mut *self.work.lock().await;
        let done = match self.context.interval {
            Some(interval) => self.ship(work, interval).await,
            None => self.stand_by(work).await,
        };
        let done = match done {
            Ok(()) if !self.catalog.bucket().defers_cleanup() => self.delete_some(&mut work.garbage).await,
            done => done,
        };

        if let Err(ShipError::Foreign(found)) = &done {
            self.progress.send_modify(|progress| progress.foreign = Some(found.clone()));
            self.catalog.bucket().suspect_mismatch();
        }

        // Such an attempt makes no request, and the backup should be current soon after the store is back.
        let is_held_back = matches!(done, Err(ShipError::Object(ObjectError::Unverified { .. })));
        let error = done.err().map(|error| with_causes(&error));
        let partition = self.id();
        match (&error, work.failures) {
            (Some(error), 0) => warn!(error, %partition, "cannot ship the WAL to the object store, retrying"),
            (None, 1..) => info!(%partition, "shipping the WAL works again"),
            _ => {}
        }

        work.failures = if error.is_some() { work.failures.saturating_add(1) } else { 0 };
        self.context.metrics.failures.inc_by(u64::from(error.is_some()));
        self.progress.send_modify(|progress| {
            progress.error = error;
            progress.has_discarded_chains =
                self.context.interval.is_none() && work.has_surveyed && work.garbage.objects().is_empty();
        });

        match work.failures {
            0 if self.context.interval.is_none() && work.garbage.objects().is_empty() => TICK_WHILE_OFF,
            failures if failures == 0 || is_held_back => TICK,
            failures => RETRY.delay(failures),
        }
    }

    async fn ship(&self, work: &mut Work, interval: Duration) -> Result<(), ShipError> {
        let recorder = self.partition.recorder();
        let now_ms = self.context.monotonic_ms();
        let end = recorder.end();
        if work.chain.as_ref().is_some_and(|chain| recorder.backlog_bytes(chain.position).is_none()) {
            self.context.metrics.overflows.inc();
            work.chain = None;
        }

        // A cluster that had the store for a while has replaced the chain.
        if work.chain.take_if(|chain| chain.takeovers != self.catalog.bucket().takeovers()).is_some() {
            self.progress.send_modify(|progress| progress.shipped = None);
        }

        let Some(chain) = &work.chain else {
            if self.look(|partition| partition.tenants().is_empty()).await? {
                self.record_shipped(end, now_ms);
                return self.check_while_empty(work).await;
            }
            self.survey(work).await?;
            let _permit = self.context.bases.acquire().await;
            return self.ship_base(work).await;
        };

        let backlog = Backlog {
            bytes: recorder.backlog_bytes(chain.position).unwrap_or(0),
            age: self.status().unshipped_age,
            is_awaited: self.awaited.load(Ordering::Relaxed) > chain.position,
            is_pressed: self.context.budget.is_half_used(),
        };

        let renews = is_renewal_due(self.context.clock.monotonic().saturating_sub(chain.started), chain.has_segments);
        // A renewal does not wait for its turn, because the segments must keep flowing meanwhile.
        let permit = renews.then(|| self.context.bases.try_acquire().ok()).flatten();

        if chain.position == end {
            self.record_shipped(end, now_ms);
        } else if permit.is_some() || is_segment_due(backlog, interval) {
            self.ship_segments(work).await?;
        }

        if permit.is_some() { self.ship_base(work).await } else { Ok(()) }
    }

    /// Finds out how far the earlier leaders got, so that a change of leader does not reset the age.
    async fn survey(&self, work: &mut Work) -> Result<(), ShipError> {
        if work.has_surveyed || self.progress.peek(|progress| progress.shipped.is_some()) {
            return Ok(());
        }

        // The store may be slow to respond, and until then no sample is known to be in it.
        let oldest_ms = self.look(oldest_sample_ms).await?;
        if let Some(caught_up_ms) = oldest_ms.map(|oldest_ms| self.monotonic_ms_at(oldest_ms)) {
            self.progress.send_modify(|progress| progress.caught_up_ms = caught_up_ms);
        }

        let listing = self.list().await.map(|stored| stored.listing);
        let shipped_until_ms = listing.as_ref().ok().and_then(|listing| Some(listing.current()?.last()?.until_ms));
        match shipped_until_ms.or(oldest_ms) {
            Some(since_ms) => self.record_unshipped_since(since_ms),
            None => self.progress.send_modify(|progress| progress.is_preliminary = false),
        }
        work.has_surveyed = listing.is_ok();
        listing.map(drop)
    }

    /// Runs instead of shipping. All of the head then counts as unshipped.
    async fn stand_by(&self, work: &mut Work) -> Result<(), ShipError> {
        if let Some(oldest_ms) = self.look(oldest_sample_ms).await? {
            self.record_unshipped_since(oldest_ms);
        } else {
            self.record_shipped(self.partition.recorder().end(), self.context.monotonic_ms());
            self.check_while_empty(work).await?;
            // A head that a deletion has emptied may still have a chain.
            if self.look(|partition| partition.tenants().is_empty()).await? {
                return Ok(());
            }
        }
        if self.context.interval.is_none() && !work.has_surveyed {
            let _permit = self.context.bases.acquire().await;
            self.discard_chains(work).await?;
            work.has_surveyed = true;
        }
        Ok(())
    }

    fn record_shipped(&self, position: u64, caught_up_ms: i64) {
        self.record_progress(Some(position), caught_up_ms);
    }

    fn record_unshipped_since(&self, since_ms: TimestampMs) {
        self.record_progress(None, self.monotonic_ms_at(since_ms));
    }

    fn monotonic_ms_at(&self, time_ms: TimestampMs) -> i64 {
        let age_ms = self.context.clock.now_ms().saturating_sub(time_ms).max(0);
        self.context.monotonic_ms().saturating_sub(age_ms)
    }

    fn record_progress(&self, shipped: Option<u64>, caught_up_ms: i64) {
        self.progress.send_modify(|progress| {
            progress.shipped = shipped;
            progress.caught_up_ms = caught_up_ms;
            progress.is_preliminary = false;
        });
    }

    fn id(&self) -> PartitionId {
        self.catalog.partition()
    }

    /// Reads the partition on a blocking thread, because a checkpoint may be holding its lock.
    async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Partition) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let partition = Arc::clone(&self.partition);
        run_blocking(move || Ok(look(&partition))).await
    }

    async fn list(&self) -> Result<StoredChains, ShipError> {
        Ok(within(LIST_TIMEOUT, &folder(self.id()), StoredChains::read(self.catalog.bucket(), self.id())).await?)
    }

    async fn put(&self, name: ObjectName, object: Bytes) -> Result<(), ShipError> {
        let key = name.key(self.id());
        let bytes = object.len();
        within(REQUEST_TIMEOUT, &key, self.catalog.bucket().put(&key, object)).await?;
        self.context.metrics.count(name.kind, bytes);
        // Without this, a copy of the store that lacks the last objects would look like a complete one.
        if name.kind != ObjectKind::Part {
            let key = end_key(self.id());
            let end = encode(&key, |out| out.extend_from_slice(name.to_string().as_bytes()));
            within(REQUEST_TIMEOUT, &key, self.catalog.bucket().put(&key, end)).await?;
            if name.kind == ObjectKind::Base {
                Box::pin(self.update_receipt(Some(true))).await?;
            }
        }
        Ok(())
    }

    /// Ensures that the object store names the data files that have replaced samples in the head. Otherwise a restore
    /// would find those samples in neither. Returns the versions of the manifests.
    async fn publish_manifests(&self) -> Result<ManifestVersions, ShipError> {
        let with_heads = self.look(Partition::tenants).await?;
        let mut pending = self.catalog.versions().await.map_err(CommitError::from)?;
        pending.retain(|(tenant, _)| with_heads.binary_search(tenant).is_ok());
        let versions = pending.iter().cloned().collect();
        self.publish(pending).await?;
        Ok(versions)
    }

    /// Publishes the manifests of these tenants, unless this node has published these versions.
    async fn publish(&self, mut pending: Vec<(TenantId, u64)>) -> Result<(), ShipError> {
        pending.retain(|(tenant, version)| !self.catalog.is_published(tenant, *version));
        let publish = |(tenant, _): (TenantId, u64)| async move { self.catalog.try_publish(&tenant).await };
        let mut results = stream::iter(pending).map(publish).buffer_unordered(Catalog::TENANTS_AT_ONCE);
        while let Some(published) = results.next().await {
            match published {
                // Retrying would not help, and the other tenants must still be shipped.
                Ok(()) | Err(CommitError::Lost { .. } | CommitError::Manifest { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

impl Drop for Shipper {
    fn drop(&mut self) {
        self.partition.recorder().stop();
    }
}

fn oldest_sample_ms(partition: &Partition) -> Option<TimestampMs> {
    partition.extents().into_iter().filter_map(|(_, extent)| extent.min_ts).chain(partition.late_since_ms()).min()
}
