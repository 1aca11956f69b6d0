//! The background tasks that maintain the storage: sealing, flushing late samples, releasing ended series, WAL shipping,
//! retention, compaction, and retrying chunk writes that failed for lack of disk space.

mod compaction;
mod damage;
mod late;
mod release;
mod sealing;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pharos_cluster::agreed_clock::ClockFile;
use pharos_cluster::health::ProblemSource;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::liveness::Liveness;
use pharos_cluster::node as cluster;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, PartitionId, TenantId, TimestampMs};
use pharos_replica::config::Downsampling;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::tasks::Tasks;
use pharos_replica::{disk_cache, fence, file_sizes};
use pharos_storage::compact::MergeLimits;
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::manifest::PointerError;
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::retention::SeriesExpiry;
use pharos_storage::seal::{HeadLog, HeadLogError};
use pharos_storage::select::PartitionReader;
use pharos_write::router::WriteRouter;
use tracing::{debug, warn};

pub use self::compaction::merges_at_once;
pub use self::damage::Damage;
use self::sealing::IdleTimes;
use super::newest_samples::NewestSamples;
use super::restart::restart_loop;
use crate::retention::Retention;
use crate::shipping::{ship_loop, ship_remainder};

/// Number of checks for sealing and compaction work per block duration. The interval is clamped to the bounds below.
const SEAL_LOOKS_PER_BLOCK: u32 = 60;
const SEAL_LOOK_MIN: Duration = Duration::from_secs(1);
const SEAL_LOOK_MAX: Duration = Duration::from_secs(60);
/// Up to this many series, sealing or compacting a tenant mostly waits for the object store and takes little memory, so
/// several such tenants are handled at once.
const SMALL_SERIES_MAX: usize = 2_000;

/// Interval between attempts to write chunks that are held in memory because the disk was full.
const FLUSH_RETRY: Duration = Duration::from_secs(1);
/// Interval between reports of stalled work, and of replicas that may differ.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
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
    pub merge_limits: MergeLimits,
    pub merge_memory: CopyBudget,
    pub idle: Mutex<IdleTimes>,
    pub clock_file: ClockFile,
    pub damage: Damage,
    pub expiry: SeriesExpiry,
}

/// Returns the interval between checks for work that each new block causes.
fn look_pause(seal_interval: Duration) -> Duration {
    (seal_interval / SEAL_LOOKS_PER_BLOCK).clamp(SEAL_LOOK_MIN, SEAL_LOOK_MAX)
}

async fn save_clock(clock_file: ClockFile) {
    match pharos_blocking::spawn(move || clock_file.save()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => warn!(%error, "cannot persist the clock state"),
        Err(error) => warn!(%error, "the task that persists the clock state failed"),
    }
}

/// Aborts abandoned uploads at startup and once a day. Every node does this, because the node that started an upload
/// may never return.
async fn abort_uploads_loop(maintenance: Arc<Maintenance>) {
    loop {
        maintenance.local.catalogs.bucket().abort_abandoned_uploads(maintenance.clock.now_ms()).await;
        tokio::time::sleep(UPLOAD_SEARCH_PAUSE).await;
    }
}

/// Reports stalled work, and replicas that may differ. The passes cannot do that themselves, because one may last for hours.
async fn report_loop(maintenance: Arc<Maintenance>) {
    loop {
        pharos_tick::tick(REPORT_PAUSE).await;
        let local = &maintenance.local;
        local.cluster.set_problems(ProblemSource::StalledWork, maintenance.metrics.stalls.problems());

        // Such a replica must not stay in its group until the next pass, because its series references may be wrong.
        if local.stores.all().iter().any(|(_, store)| store.may_differ()) {
            local.report_damage();
        }
    }
}

async fn flush_loop(maintenance: Arc<Maintenance>) {
    loop {
        tokio::time::sleep(FLUSH_RETRY).await;
        let stores = maintenance.local.stores.all();
        for (_, partition) in stores.into_iter().filter(|(_, partition)| partition.check_writable().is_err()) {
            match pharos_blocking::spawn(move || partition.flush()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => debug!(%error, "cannot write chunks yet, they stay in memory"),
                Err(error) => warn!(%error, "writing chunks failed"),
            }
        }
    }
}

impl Maintenance {
    /// Starts the tasks. A shutdown abandons the steps in progress, because every step can be repeated.
    pub fn start(self, tasks: &Tasks) {
        let local = self.local.clone();
        let clock_file = self.clock_file.clone();
        let pause = look_pause(self.seal_interval);
        let maintenance = Arc::new(self);
        // No task is vital. Without them the node still accepts samples and serves queries until it runs out of space.
        tasks.spawn("seal", Need::Optional, maintenance.clone(), sealing::seal_loop);
        tasks.spawn("late", Need::Optional, maintenance.clone(), late::flush_late_loop);
        tasks.spawn("release", Need::Optional, maintenance.clone(), release::release_loop);
        tasks.spawn("flush", Need::Optional, maintenance.clone(), flush_loop);
        tasks.spawn("compact", Need::Optional, maintenance.clone(), compaction::compact_loop);
        tasks.spawn("stalls", Need::Optional, maintenance.clone(), report_loop);
        tasks.spawn("uploads", Need::Optional, maintenance, abort_uploads_loop);
        tasks.spawn("restart", Need::Optional, local.clone(), restart_loop);
        tasks.spawn("cache", Need::Optional, local.clone(), move |local| disk_cache::follow_loop(local, pause));
        tasks.spawn("pin", Need::Optional, local.clone(), disk_cache::pin_loop);
        tasks.spawn("ship", Need::Optional, local.clone(), ship_loop);
        tasks.on_shutdown("ship", ship_remainder(local));
        tasks.spawn("time", Need::Optional, clock_file.clone(), ClockFile::run);
        tasks.on_shutdown("time", save_clock(clock_file));
    }

    /// Releases the partitions that this node does not lead. Their files are counted in the leader's gauges.
    fn resign(&self) {
        self.local.resign();
        let partitions = self.local.partitions();
        partitions.filter(|it| self.local.owner(*it).is_none()).for_each(|it| self.metrics.forget(it));
    }

    /// Returns the time up to which data files must be deleted, because together with the heads and the WAL they exceed
    /// the retention size. Returns `None` if that cannot be determined, so that nothing is deleted.
    async fn expired_by_size_until(&self) -> Option<TimestampMs> {
        let Some(bytes_max) = self.retention.enforced().rule().bytes else {
            self.metrics.stalls.record_size_check(None);
            self.retention.admit_excess(None, 0, self.clock.now_ms());
            return None;
        };
        let sizes = file_sizes::collect(&self.local, self.peers.as_ref()).await;
        self.metrics.stalls.record_size_check(sizes.as_ref().err().map(ToString::to_string));
        let sizes = sizes
            .inspect_err(|error| warn!(%error, "cannot read all manifests, retrying: size-based retention is paused"))
            .ok()?;
        let excess = sizes.excess(bytes_max, self.local.bytes());
        self.retention.admit_excess(excess, bytes_max, self.clock.now_ms()).map(|excess| excess.until_ms)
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

/// The adapter through which the sealer changes the heads, by proposing to their Raft groups.
#[derive(Debug)]
pub struct RaftHeadLog(pub Arc<cluster::RaftNode>);

#[async_trait]
impl HeadLog for RaftHeadLog {
    async fn propose(&self, partition: PartitionId, command: Bytes) -> Result<(), HeadLogError> {
        let sending = SendOptions { linger: Duration::ZERO, timeout: COMMAND_MAX, repeat: OnUnknownOutcome::Retry };
        let proposed = self.0.propose(partition, fence::exempt(command), sending).await;
        proposed.map(drop).map_err(|error| HeadLogError(error.to_string()))
    }
}

#[cfg(test)]
mod wrong_clock_tests;

#[cfg(test)]
mod tests {
    use pharos_model::Supervisor;
    use prometheus::Registry;
    use tokio::io::{AsyncBufReadExt, BufReader};
    use tokio::net::TcpListener;
    use tokio::time::{Instant, sleep};

    use super::wrong_clock_tests::{Cluster, HOUR_MS};
    use super::*;

    #[tokio::test]
    async fn a_shutdown_abandons_a_seal_while_the_object_store_hangs() {
        let store = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut cluster = Cluster::with_store(1, Some(store.local_addr().unwrap())).await;
        let now_ms = cluster.first.clock.now_ms();
        assert_eq!(cluster.append("m", &[now_ms - 36 * HOUR_MS, now_ms - 30 * HOUR_MS]).await, 0);
        cluster.first.seal_interval = SEAL_LOOK_MIN * SEAL_LOOKS_PER_BLOCK;
        let clock_file = cluster.first.clock_file.clone();
        let tasks = Tasks::new(Supervisor::register(&Registry::new(), cluster.first.clock.clone(), sleep).unwrap());
        cluster.first.start(&tasks);
        // The store never responds. Only the seal sends it a request that concerns the tenant.
        let mut connections = Vec::new();
        let mut request = String::new();
        while !request.contains("anonymous") {
            let mut connection = BufReader::new(store.accept().await.unwrap().0);
            connection.read_line(&mut request).await.unwrap();
            connections.push(connection);
        }

        tokio::time::pause();
        let began = Instant::now();
        tasks.shutdown().await;
        assert_eq!(began.elapsed().as_secs(), 0);
        assert!(clock_file.load().is_some(), "the final steps have run");
    }
}
