//! Tests, on simulated time, that a clock which is wrong for an hour causes no sample to be deleted and no current
//! sample to be rejected permanently.
//!
//! The first node has the wrong clock. It also does all the work: it scrapes, accepts pushed samples, seals and
//! deletes. The other nodes only report their time.

use std::net::SocketAddr;

use pharos_append::{FreshSample, SampleBatch, Sink};
use pharos_cluster::agreed_clock::{AgreedClock, ClockMetrics, ClockResponses, OtherClock};
use pharos_cluster::checkpoint::CheckpointPolicy;
use pharos_cluster::metrics::Metrics;
use pharos_cluster::node::{ClusterOptions, NewIds, NodeDir, NodeOptions, RaftNode};
use pharos_cluster::proposer::ProposerOptions;
use pharos_fs::Disk;
use pharos_model::clock::{Certainty, ManualClock};
use pharos_model::{LabelSet, Matcher, NodeId, Sample, Supervisor, TimeRange};
use pharos_replica::manifest_pointers::MetaPointers;
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::shippers::Shippers;
use pharos_replica::stores::{StoreOptions, Stores};
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_storage::partition;
use pharos_storage::select::{SampleColumns, SelectRequest};
use pharos_storage::shipping::ShippingContext;
use pharos_wal::LogOptions;
use pharos_write::router::WriteRules;
use prometheus::Registry;

use super::*;

const BEGAN_MS: i64 = 1_790_000_000_000;
const MINUTE_MS: i64 = 60_000;
pub(super) const HOUR_MS: i64 = 60 * MINUTE_MS;
/// Slightly more than a day, so that samples from the wrong hour do not collide with later timestamps.
const DAY_MS: i64 = 24 * HOUR_MS + MINUTE_MS;
/// The interval between samples.
const STEP_MS: i64 = 10 * MINUTE_MS;
const STEPS_PER_HOUR: i64 = HOUR_MS / STEP_MS;
const RETENTION: Duration = Duration::from_secs(48 * 3600);
const SAMPLE_AHEAD_MAX_MS: i64 = 10 * MINUTE_MS;

pub(super) struct Cluster {
    true_clock: ManualClock,
    /// The system clock and the agreed clock of each node, starting with the first node.
    pub(super) clocks: Vec<(Arc<ManualClock>, Arc<AgreedClock>)>,
    pub(super) first: Maintenance,
    /// The samples that the sender holds for a retry.
    kept: Vec<i64>,
    _dir: tempfile::TempDir,
}

fn clock() -> (Arc<ManualClock>, Arc<AgreedClock>) {
    let own = Arc::new(ManualClock::at(BEGAN_MS));
    let agreed = AgreedClock::new(own.clone(), ClockMetrics::register(&Registry::new()).unwrap());
    agreed.begin(None);
    (own, Arc::new(agreed))
}

impl Cluster {
    pub(super) async fn of(nodes: usize) -> Self {
        Self::with_store(nodes, None).await
    }

    /// The object store is the S3 server at `s3`, or else a directory.
    pub(super) async fn with_store(nodes: usize, s3: Option<SocketAddr>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let clocks: Vec<_> = (0..nodes).map(|_| clock()).collect();
        let first: Arc<dyn Clock> = clocks[0].1.clone();
        let stores = Arc::new(Stores::new(StoreOptions {
            files: Arc::new(Disk),
            root: dir.path().join("head"),
            metrics: partition::Metrics::register(&Registry::new()).unwrap(),
            copies: CopyBudget::default(),
            hash_seed: 1,
        }));
        let options = NodeOptions {
            partitions: 1,
            fresh: NewIds { node: NodeId(1), cluster: 1 },
            log: LogOptions::default(),
            proposer: ProposerOptions::default(),
            checkpoints: CheckpointPolicy::default(),
            leader_wait_max: Duration::from_secs(20),
            drain_max: Duration::from_secs(20),
            cluster: ClusterOptions::alone(),
            clock: first.clone(),
            supervisor: Supervisor::register(&Registry::new(), first.clone(), tokio::time::sleep).unwrap(),
            metrics: Metrics::register(&Registry::new()).unwrap(),
        };
        let node_dir = NodeDir::lock(Arc::new(Disk), &dir.path().join("node")).unwrap();
        let cluster = Arc::new(RaftNode::open(node_dir, options, stores.opener()).await.unwrap());
        let registry = Registry::new();
        let (url, environment) = match s3 {
            Some(address) => {
                let endpoint = format!("http://{address}");
                let variables = [
                    ("AWS_ENDPOINT_URL", &*endpoint),
                    ("AWS_ACCESS_KEY_ID", "id"),
                    ("AWS_SECRET_ACCESS_KEY", "secret"),
                ];
                ("s3://bucket".to_owned(), variables.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec())
            }
            None => (format!("file://{}", dir.path().join("objects").display()), Vec::new()),
        };
        let object_metrics = ObjectMetrics::register(&registry).unwrap();
        let bucket = Bucket::open(&url, environment, Arc::new(Disk), object_metrics).unwrap();
        let pointers = Arc::new(MetaPointers(cluster.meta().clone()));
        let metrics = StorageMetrics::register(&registry).unwrap();
        let shipping = ShippingContext::new(None, 0, first.clone(), &registry).unwrap();
        let local = Arc::new(LocalPartitions {
            cluster: cluster.clone(),
            locator: PartitionLocator::of(&cluster, None),
            stores: stores.clone(),
            catalogs: pharos_replica::catalogs::Catalogs::new(bucket, pointers, HOUR_MS, None, 1),
            cache: Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, metrics.clone())),
            metrics: metrics.clone(),
            shippers: Shippers::new(shipping),
            is_clustered: false,
        });
        let maintenance = Maintenance {
            local,
            metrics,
            router: Arc::new(WriteRouter::new(cluster, stores, first.clone(), WriteRules::default())),
            clock: first.clone(),
            seal_interval: Duration::from_secs(7200),
            retention: Retention::of(Some(RETENTION), None),
            downsampling: Downsampling { is_on: true, ..Downsampling::default() },
            peers: None,
            merges_at_once: 1,
            merge_limits: MergeLimits::LARGEST,
            merge_memory: CopyBudget::default(),
            idle: Mutex::default(),
            damage: Damage::default(),
            expiry: SeriesExpiry::default(),
            clock_file: ClockFile::new(Arc::new(Disk), dir.path(), clocks[0].1.clone()),
        };
        Self { true_clock: ManualClock::at(BEGAN_MS), clocks, first: maintenance, kept: Vec::new(), _dir: dir }
    }

    /// Lets every node compare its clock with those of the others.
    fn compare(&self) {
        let started_ms = self.true_clock.monotonic().as_millis() as i64;
        for (at, (_, clock)) in self.clocks.iter().enumerate().filter(|_| self.clocks.len() > 1) {
            let others = self.clocks.iter().enumerate().filter(|(other, _)| *other != at);
            let shown = |(_, (_, other)): (usize, &(_, Arc<AgreedClock>))| {
                let (now_ms, settled_ms) = other.shown();
                OtherClock { start_ms: now_ms - started_ms, settled_start_ms: settled_ms.map(|ms| ms - started_ms) }
            };
            let clocks: Vec<OtherClock> = others.map(shown).collect();
            clock.observe(&ClockResponses { polled: clocks.len(), own_votes: true, clocks });
        }
    }

    pub(super) async fn append(&self, name: &str, times: &[i64]) -> usize {
        let labels = LabelSet::from_pairs([("__name__", name)]);
        let fresh = times.iter().map(|&ts| FreshSample { labels: labels.clone(), sample: Sample { ts, value: 1.0 } });
        let batch = SampleBatch { fresh: fresh.collect(), ..SampleBatch::default() };
        self.first.router.append(Arc::new(batch)).await.unwrap().rejected.len()
    }

    pub(super) async fn pass(&mut self, ms: i64) {
        let clock = self.clocks[0].1.clone();
        for _ in 0..ms / STEP_MS {
            let by = Duration::from_millis(STEP_MS.unsigned_abs());
            self.true_clock.advance(by);
            for (own, agreed) in &self.clocks {
                own.advance(by);
                agreed.look();
            }
            self.compare();
            self.append("scraped", &[clock.now_ms()]).await;
            self.push(&clock).await;
            self.first.seal().await;
            self.first.compact().await;
        }
    }

    /// Pushes a sample from a sender with a correct clock. The sender drops rejected samples unless the error is
    /// retryable.
    async fn push(&mut self, clock: &AgreedClock) {
        let now_ms = self.true_clock.now_ms();
        self.kept.push(now_ms);
        if now_ms > clock.now_ms() + SAMPLE_AHEAD_MAX_MS {
            assert_ne!(clock.certainty(), Certainty::Agreed, "a sample of now is refused for good");
            return;
        }
        let kept = std::mem::take(&mut self.kept);
        assert_eq!(self.append("pushed", &kept).await, 0, "samples of now are refused");
    }

    /// Counts the samples of the series in the last `hours`.
    async fn count(&self, name: &str, hours: i64) -> i64 {
        let now_ms = self.true_clock.now_ms();
        let request = SelectRequest {
            tenant: TenantId::anonymous(),
            matchers: vec![Matcher::equal("__name__", name)],
            range: TimeRange::new(now_ms - hours * HOUR_MS + 1, now_ms),
            newest_only: false,
            totals_only: false,
            start_timestamps: false,
            downsampling: None,
        };
        let mut selection = self.first.local.all()[0].select(&request).await.unwrap();
        let mut count = 0;
        let mut scratch = SampleColumns::default();
        while let Some(batch) = selection.next_batch().await.unwrap() {
            for series in 0..batch.len() {
                count += batch.samples(series, &mut scratch).unwrap().ts.len() as i64;
            }
        }
        count
    }

    pub(super) async fn has_all(&self, name: &str, hours: i64) {
        assert_eq!(self.count(name, hours).await, hours * STEPS_PER_HOUR, "{name} in the last {hours} h");
    }
}

async fn wrong_for_an_hour(nodes: usize, by_ms: i64) -> Cluster {
    let mut cluster = Cluster::of(nodes).await;
    cluster.pass(60 * HOUR_MS).await;
    cluster.has_all("pushed", 47).await;
    assert!(cluster.count("pushed", 60).await < 60 * STEPS_PER_HOUR, "what is old is deleted");
    cluster.clocks[0].0.set_by(by_ms);
    cluster.pass(HOUR_MS).await;
    cluster.clocks[0].0.set_by(-by_ms);
    cluster.pass(2 * HOUR_MS).await;
    for name in ["pushed", "scraped"] {
        cluster.has_all(name, 2).await;
    }
    cluster.has_all("pushed", 47).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_clock_of_three_that_is_a_day_off_for_an_hour_costs_nothing() {
    for by_ms in [DAY_MS, -DAY_MS] {
        let mut cluster = wrong_for_an_hour(3, by_ms).await;
        cluster.has_all("scraped", 47).await;
        cluster.pass(30 * HOUR_MS).await;
        for name in ["pushed", "scraped"] {
            cluster.has_all(name, 47).await;
        }
        assert!(cluster.count("pushed", 93).await < 51 * STEPS_PER_HOUR, "what is old is deleted again");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_whose_clock_is_a_day_off_for_an_hour_keeps_pushed_samples() {
    for by_ms in [DAY_MS, -DAY_MS] {
        let mut cluster = wrong_for_an_hour(1, by_ms).await;
        cluster.pass(30 * HOUR_MS).await;
        cluster.has_all("pushed", 47).await;
        assert!(cluster.count("pushed", 93).await < 51 * STEPS_PER_HOUR, "what is old is deleted again");
    }
}
