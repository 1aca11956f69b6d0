//! The background tasks that maintain the storage: sealing, flushing late samples, WAL shipping, retention, compaction,
//! and retrying chunk writes that failed for lack of disk space.

mod compaction;
mod damage;
mod late;
mod sealing;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pharos_cluster::agreed_clock::ClockFile;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::liveness::Liveness;
use pharos_cluster::node as cluster;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, PartitionId, Supervisor, TenantId, TimestampMs};
use pharos_replica::config::Downsampling;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::{disk_cache, fence, file_sizes};
use pharos_storage::manifest::PointerError;
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::Bucket;
use pharos_storage::retention::{Notice, SeriesExpiry, Verdict};
use pharos_storage::seal::{HeadLog, HeadLogError};
use pharos_storage::select::PartitionReader;
use pharos_write::router::WriteRouter;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

pub use self::compaction::{has_downsampled, merges_at_once};
pub use self::damage::Damage;
use self::sealing::IdleTimes;
use super::eras::Eras;
use super::newest_samples::NewestSamples;
use super::restart::restart_loop;
use crate::retention::Retention;
use crate::shipping::ship_loop;
use crate::state_backup::StateBackup;
use crate::store_monitor::StoreMonitor;

/// Number of checks for sealing and compaction work per block duration. The interval is clamped to the bounds below.
const SEAL_LOOKS_PER_BLOCK: u32 = 60;
const SEAL_LOOK_MIN: Duration = Duration::from_secs(1);
const SEAL_LOOK_MAX: Duration = Duration::from_secs(60);
/// Up to this many series, sealing or compacting a tenant mostly waits for the object store and takes little memory, so
/// several such tenants are handled at once.
const SMALL_SERIES_MAX: usize = 2_000;

/// Interval between attempts to write chunks that are held in memory because the disk was full.
const FLUSH_RETRY: Duration = Duration::from_secs(1);
/// Interval between searches for abandoned uploads.
const UPLOAD_SEARCH_PAUSE: Duration = Duration::from_secs(24 * 3600);
/// Timeout of a maintenance command, including a possible change of leader.
const COMMAND_MAX: Duration = Duration::from_secs(30);

/// The parts of the node that maintenance uses.
#[derive(Debug)]
pub struct Maintenance {
    pub local: Arc<LocalPartitions>,
    /// `None` on a standalone node.
    pub peers: Option<Liveness>,
    pub metrics: StorageMetrics,
    pub router: Arc<WriteRouter>,
    pub clock: Arc<dyn Clock>,
    pub seal_interval: Duration,
    pub retention: Retention,
    pub downsampling: Downsampling,
    pub merges_at_once: usize,
    pub idle: Mutex<IdleTimes>,
    pub notice: Mutex<Notice>,
    pub clock_file: ClockFile,
    pub damage: Damage,
    pub expiry: SeriesExpiry,
}

/// The running maintenance tasks. When they are cancelled, they stop between two steps.
#[derive(Debug)]
pub struct Tasks {
    stop: CancellationToken,
    running: Mutex<Vec<JoinHandle<()>>>,
}

impl Tasks {
    pub fn start(maintenance: Maintenance, store_monitor: StoreMonitor, supervisor: &Supervisor) -> Self {
        let stop = CancellationToken::new();
        let maintenance = Arc::new(maintenance);
        let keeping = (maintenance.clock_file.clone(), stop.clone());
        let restarting = (maintenance.local.clone(), stop.clone());
        let restarting =
            supervisor.run("restart", Need::Optional, move || restart_loop(restarting.0.clone(), restarting.1.clone()));
        let compacting = (maintenance.clone(), stop.clone());
        let aborting = (maintenance.clone(), stop.clone());
        let late = (maintenance.clone(), stop.clone());
        let shipping = (maintenance.local.clone(), stop.clone());
        let caching = (maintenance.local.clone(), look_pause(maintenance.seal_interval), stop.clone());
        let (sealing, flushing) = ((maintenance.clone(), stop.clone()), (maintenance, stop.clone()));
        // No task is vital. Without them the node still accepts samples and serves queries until it runs out of space.
        let sealing =
            supervisor.run("seal", Need::Optional, move || sealing::seal_loop(sealing.0.clone(), sealing.1.clone()));
        let flushing =
            supervisor.run("flush", Need::Optional, move || flush_loop(flushing.0.clone(), flushing.1.clone()));
        let compacting = supervisor.run("compact", Need::Optional, move || {
            compaction::compact_loop(compacting.0.clone(), compacting.1.clone())
        });
        let late =
            supervisor.run("late", Need::Optional, move || late::flush_late_loop(late.0.clone(), late.1.clone()));
        let keeping = supervisor.run("time", Need::Optional, move || keep_time(keeping.0.clone(), keeping.1.clone()));
        let caching = supervisor.run("cache", Need::Optional, move || {
            disk_cache::follow_loop(caching.0.clone(), caching.1, caching.2.clone())
        });
        let aborting = supervisor
            .run("uploads", Need::Optional, move || abort_uploads_loop(aborting.0.clone(), aborting.1.clone()));
        let shipping =
            supervisor.run("ship", Need::Optional, move || ship_loop(shipping.0.clone(), shipping.1.clone()));
        let checking = stop.clone();
        let checking =
            supervisor.run("object-store", Need::Optional, move || store_monitor.clone().run(checking.clone()));
        let running = vec![
            tokio::spawn(checking),
            tokio::spawn(sealing),
            tokio::spawn(late),
            tokio::spawn(shipping),
            tokio::spawn(flushing),
            tokio::spawn(restarting),
            tokio::spawn(compacting),
            tokio::spawn(keeping),
            tokio::spawn(caching),
            tokio::spawn(aborting),
        ];
        Self { stop, running: Mutex::new(running) }
    }

    /// Adds the task that backs up documents and silences to `bucket`.
    pub fn back_up_state(&self, backup: StateBackup, bucket: Bucket, supervisor: &Supervisor) {
        let stop = self.stop.clone();
        let task =
            supervisor.run("state-backup", Need::Optional, move || backup.clone().run(bucket.clone(), stop.clone()));
        self.running.lock().push(tokio::spawn(task));
    }

    /// Adds the task that prepares new eras and spreads huge targets.
    pub fn change_eras(&self, eras: Eras, supervisor: &Supervisor) {
        let stop = self.stop.clone();
        let task = supervisor.run("eras", Need::Optional, move || eras.clone().run(stop.clone()));
        self.running.lock().push(tokio::spawn(task));
    }

    /// Stops the tasks and waits for the steps in progress. Every step can be repeated, so no work stays half done
    /// permanently.
    pub async fn stop(&self) {
        self.stop.cancel();
        let running = std::mem::take(&mut *self.running.lock());
        for task in running {
            if let Err(error) = task.await {
                warn!(%error, "a maintenance task failed");
            }
        }
    }
}

/// Returns the interval between checks for work that each new block causes.
fn look_pause(seal_interval: Duration) -> Duration {
    (seal_interval / SEAL_LOOKS_PER_BLOCK).clamp(SEAL_LOOK_MIN, SEAL_LOOK_MAX)
}

/// Periodically persists the node's clock state, and once more on shutdown.
async fn keep_time(clock_file: ClockFile, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = clock_file.clone().run() => {}
    }
    match tokio::task::spawn_blocking(move || clock_file.save()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => warn!(%error, "cannot persist the clock state"),
        Err(error) => warn!(%error, "the task that persists the clock state failed"),
    }
}

/// Aborts abandoned uploads at startup and once a day. Every node does this, because the node that started an upload
/// may never return.
async fn abort_uploads_loop(maintenance: Arc<Maintenance>, stop: CancellationToken) {
    let work = async {
        loop {
            maintenance.local.catalogs.bucket().abort_abandoned_uploads(maintenance.clock.now_ms()).await;
            tokio::time::sleep(UPLOAD_SEARCH_PAUSE).await;
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = work => {}
    }
}

async fn flush_loop(maintenance: Arc<Maintenance>, stop: CancellationToken) {
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(FLUSH_RETRY) => {}
        }
        let stores = maintenance.local.stores.all();
        for (_, partition) in stores.into_iter().filter(|(_, partition)| partition.check_writable().is_err()) {
            match tokio::task::spawn_blocking(move || partition.flush()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => debug!(%error, "cannot write chunks yet, they stay in memory"),
                Err(error) => warn!(%error, "writing chunks failed"),
            }
        }
    }
}

impl Maintenance {
    /// Releases the partitions that this node does not lead. Their files are counted in the leader's gauges.
    fn resign(&self) {
        self.local.resign();
        let partitions = self.local.partitions();
        partitions.filter(|it| self.local.owner(*it).is_none()).for_each(|it| self.metrics.forget(it));
    }

    /// Returns the time up to which data files must be deleted, because together with the heads and the WAL they exceed
    /// the retention size. Returns `None` if that cannot be determined, so that nothing is deleted.
    async fn expired_by_size_until(&self) -> Option<TimestampMs> {
        let Some(bytes_max) = self.retention.rule().bytes else {
            // If a size is set again later, the one-day grace period starts over.
            *self.notice.lock() = Notice::default();
            self.metrics.notice_bytes.set(0);
            return None;
        };
        let sizes = file_sizes::collect(&self.local, self.peers.as_ref()).await;
        let sizes = sizes
            .inspect_err(|error| warn!(%error, "cannot read all manifests, retrying: size-based retention is paused"))
            .ok()?;
        let excess = sizes.excess(bytes_max, self.local.bytes());
        let bytes = excess.map_or(0, |excess| excess.bytes);
        let verdict = self.notice.lock().verdict(bytes, bytes_max, self.clock.monotonic());
        self.metrics.notice_bytes.set(if verdict == Verdict::Delete { 0 } else { bytes as i64 });
        let excess = excess?;
        match verdict {
            Verdict::Delete => return Some(excess.until_ms),
            Verdict::Keep { is_new: false } => {}
            Verdict::Keep { is_new: true } => warn!(
                limit = self.retention.text(),
                bytes,
                from_ms = excess.from_ms,
                until_ms = excess.until_ms,
                "data files are much larger than the retention size: the oldest are deleted in a day, unless the size is raised"
            ),
        }
        None
    }
}

/// Returns the tenants that have a head or only data files in the partition.
pub async fn tenants(reader: &PartitionReader) -> Result<Vec<TenantId>, PointerError> {
    let mut tenants = reader.partition().tenants();
    tenants.extend(reader.catalog().tenants().await?);
    tenants.sort_unstable();
    tenants.dedup();
    Ok(tenants)
}

/// The first peer protocol version in which a deletion removes series from the heads.
const REMOVES_SERIES_SINCE: u32 = 7;

/// The adapter through which the sealer changes the heads, by proposing to their Raft groups.
#[derive(Debug)]
pub struct RaftHeadLog(pub Arc<cluster::RaftNode>);

#[async_trait]
impl HeadLog for RaftHeadLog {
    async fn propose(&self, partition: PartitionId, command: Bytes) -> Result<(), HeadLogError> {
        let sending = SendOptions { linger: Duration::ZERO, timeout: COMMAND_MAX, repeat: OnUnknownOutcome::Retry };
        let proposed = self.0.propose(partition, fence::exempt(self.0.protocol(), command), sending).await;
        proposed.map(drop).map_err(|error| HeadLogError(error.to_string()))
    }

    fn can_remove_series(&self) -> bool {
        self.0.protocol() >= REMOVES_SERIES_SINCE
    }
}

#[cfg(test)]
mod wrong_clock_tests;

#[cfg(test)]
mod tests {
    use super::wrong_clock_tests::{Cluster, HOUR_MS};
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_size_that_was_taken_back_gives_a_days_notice_again() {
        let mut cluster = Cluster::of(1).await;
        cluster.pass(6 * HOUR_MS).await;
        for bytes in [Some(1), None, Some(1)] {
            cluster.first.retention = Retention::of(None, bytes);
            assert_eq!(cluster.first.expired_by_size_until().await, None, "{bytes:?}");
            cluster.clocks[0].0.advance(Duration::from_secs(24 * 3600));
        }
        assert!(cluster.first.expired_by_size_until().await.is_some());
    }
}
