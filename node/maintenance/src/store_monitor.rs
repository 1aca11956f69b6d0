//! Opens the object store, verifies that it belongs to this cluster and matches the metadata, and keeps checking both.
//!
//! A member of an existing cluster starts even if its bucket is down, so that ingestion and alerting survive a restart
//! during an outage. Invariant: nothing else reads the store until its claim has been verified, or changes it until the
//! comparison has succeeded. See `docs/adr/0053-matching-disks-and-store.md`.

mod catch_up;
mod comparison;
mod newer_store;
mod older_store;
mod twins;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_cluster::lineage::supersedes;
use pharos_cluster::member::Phase;
use pharos_cluster::node::RaftNode;
use pharos_model::NodeId;
use pharos_model::causes::with_causes;
use pharos_model::supervisor::Need;
use pharos_replica::config::NodeConfig;
use pharos_replica::host::Host;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::tasks::Tasks;
use pharos_storage::backup::{KnockResponse, Takeover};
use pharos_storage::object::{Access, Bucket, Claim, ClaimError, ObjectError, ObjectMetrics, UnverifiedBucket};
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use super::disk_counter::{DiskAge, DiskCounter};
use crate::adoption::Adopter;
use crate::liveness;
use crate::open_error::OpenError;
use crate::restore_error::RestoreError;
use crate::state_backup::{KeyFiles, StateKeys};

/// The default store, below the storage path.
const OBJECTS_DIR: &str = "objects";
/// The timeout of a check. It bounds how long an unresponsive bucket delays a restart.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);
/// A store that takes longer to tell whether this node could start counts as down.
const START_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const CHECK_INTERVAL_WHILE_FAILING: Duration = Duration::from_secs(3);
/// The pause between attempts to reach the metadata quorum.
const QUORUM_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub struct StoreMonitor {
    store: UnverifiedBucket,
    cluster: Arc<RaftNode>,
    adopter: Adopter,
    /// False for a node that is only an Alertmanager, which has no data files to share.
    is_shared: bool,
    /// False if the store is a directory.
    has_bucket: bool,
    state: Arc<Mutex<State>>,
    /// The evidence that the store is newer, if it was found after the node had started.
    evidence: watch::Sender<Option<String>>,
    /// The explanation, while another cluster has the store.
    replaced: watch::Sender<Option<String>>,
    /// `None` if the store is inside the storage path, where it is copied together with the rest.
    counter: Option<DiskCounter>,
    process: u64,
}

/// The results of the checks.
#[derive(Debug, Default)]
struct State {
    /// Why the last check of the claim has failed.
    failure: Option<String>,
    /// Why the last comparison has no result.
    obstacle: Option<String>,
    /// How the store differs from the metadata, and what the operator can do.
    mismatch: Option<String>,
    /// Whether the last comparison has found that the store is newer, which makes a starting node exit.
    is_store_newer: bool,
    /// Whether a cluster with the same ID is running too.
    has_twin: bool,
    /// Whether a comparison has succeeded since the claim was verified.
    has_matched: bool,
    /// The number of consecutive comparisons that have found manifests missing.
    incomplete_rounds: u32,
}

impl StoreMonitor {
    pub fn open<'a>(
        config: &'a NodeConfig,
        adopter: Adopter,
        phase: &'a watch::Sender<Phase>,
    ) -> BoxFuture<'a, Result<Self, OpenError>> {
        Box::pin(async move {
            let cluster = adopter.cluster.clone();
            // A new cluster fails instead of waiting, because a store that has never worked is probably misconfigured.
            let is_existing = cluster.meta().store().is_some();
            let can_wait = config.has_bucket() && is_existing;

            let process = adopter.host.random_u64()?;
            let monitor = Self {
                store: UnverifiedBucket::new(adopter.bucket.clone(), &cluster.cluster().id),
                is_shared: !config.is_only_alertmanager,
                has_bucket: config.has_bucket(),
                state: Arc::default(),
                evidence: watch::Sender::new(None),
                replaced: watch::Sender::new(None),
                counter: (config.object_store.is_some() && !config.is_only_alertmanager)
                    .then(|| DiskCounter::new(&adopter, process)),
                process,
                cluster,
                adopter,
            };
            monitor.store.set_defers_cleanup(is_existing && monitor.counter.is_some());

            if config.catches_up(&monitor.cluster.cluster().id) {
                let keys = StateKeys::read(KeyFiles::of_node(config))?;
                Box::pin(monitor.catch_up(&keys, phase)).await?;
            }

            match monitor.verify_claim(if can_wait { CHECK_TIMEOUT } else { Duration::MAX }).await {
                Err(OpenError::Claim(error)) if can_wait && error.is_outage() => {
                    monitor.report(Some(with_causes(&error)));
                    return Ok(monitor);
                }
                verified => verified?,
            }

            monitor.admit();
            Box::pin(monitor.compare_at_start()).await?;
            Ok(monitor)
        })
    }

    /// Returns the store. Its requests fail until it has been verified.
    pub fn bucket(&self) -> &Bucket {
        self.store.guarded()
    }

    /// Returns the random number that tells this process from one that runs on a copy of its disk.
    pub fn process(&self) -> u64 {
        self.process
    }

    /// Asks nodes for a sign of life, which needs no quorum, and returns their last ones. Returns none if the store fails
    /// or is not known to belong to this cluster.
    pub fn knock(&self, nodes: BTreeSet<NodeId>) -> BoxFuture<'_, BTreeMap<NodeId, KnockResponse>> {
        Box::pin(async move {
            if self.store.access() == Access::Closed || self.state.lock().failure.is_some() {
                return BTreeMap::new();
            }
            liveness::ask_nodes(&self.adopter.bucket, &self.cluster.cluster().id, self.cluster.node_id(), nodes).await
        })
    }

    /// Waits until the first comparison finds that the store is newer than the metadata. The node must then stop.
    pub async fn refusal(&self) -> OpenError {
        let mut evidence = self.evidence.subscribe();
        let found = evidence.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        self.store_is_newer(found.expect("the sender outlives this call")).into()
    }

    /// Returns the reason why this node must not get requests, if another cluster has taken the store over.
    pub fn replacement(&self) -> Option<String> {
        self.replaced.latest()
    }

    /// Returns why this node has stopped writing to the store, if an operator has to act.
    pub fn mismatch(&self) -> Option<String> {
        self.state.lock().mismatch.clone()
    }

    /// Returns why this node would exit if it opened the store now. It would not if a bucket merely failed to respond.
    pub async fn start_error(&self) -> Option<String> {
        let probe = self.adopter.bucket.for_health_checks();
        let error: OpenError = match timeout(START_CHECK_TIMEOUT, probe.read_claim()).await.ok()? {
            Err(error) if error.is_outage() && self.has_bucket => return None,
            Err(error) => error.into(),
            // A node that is only an Alertmanager claims its store again.
            Ok(None) => return self.is_shared.then(|| "its claim v1/cluster.json is missing or corrupt".to_owned()),
            Ok(Some(claim)) if claim.cluster != self.cluster.cluster().id => {
                ClaimError::OtherCluster { found: claim.cluster, ours: self.cluster.cluster().id.clone() }.into()
            }
            Ok(Some(claim)) if self.is_shared && self.cluster.meta().store().is_some_and(|mark| mark != claim.mark) => {
                OpenError::OtherStore
            }
            Ok(Some(_)) => {
                let state = self.state.lock();
                return state.mismatch.clone().filter(|_| state.is_store_newer);
            }
        };
        Some(with_causes(&error))
    }

    /// Checks the store periodically. A shutdown ends the retries of all requests to the store.
    pub fn start(&self, tasks: &Tasks, local: Arc<LocalPartitions>) {
        tasks.spawn("object-store", Need::Optional, (self.clone(), local), |(monitor, local)| monitor.run(local));
        let bucket = self.bucket().clone();
        tasks.on_shutdown("object-store", async move { bucket.begin_shutdown() });
    }

    async fn run(self, local: Arc<LocalPartitions>) {
        if !self.is_shared {
            return self.keep_checking_claim().await;
        }
        // This keeps a restore from taking the store over. A node that has not verified the store yet is running too.
        let responses = liveness::respond(&self.adopter.bucket, &local, &*self.adopter.clock);
        let comparisons = Box::pin(self.keep_comparing(&local));
        futures::future::join4(self.keep_checking_claim(), comparisons, self.keep_counting(), responses).await;
    }

    async fn keep_checking_claim(&self) {
        if self.store.access() == Access::Closed {
            self.report(self.check_claim().await.err());
        }
        loop {
            let is_failing = self.state.lock().failure.is_some();
            sleep(if is_failing { CHECK_INTERVAL_WHILE_FAILING } else { CHECK_INTERVAL }).await;
            self.report(self.check_claim().await.err());
        }
    }

    /// Lets the node read the store, whose claim has just been verified.
    fn admit(&self) {
        if !self.is_shared {
            return self.store.release();
        }
        self.update(|state| {
            state.has_matched = false;
            state.obstacle = Some("it has not been compared with the metadata yet, which needs a quorum".to_owned());
        });
        self.store.allow_reads();
    }

    async fn check_claim(&self) -> Result<(), String> {
        if self.store.access() == Access::Closed {
            self.verify_claim(CHECK_TIMEOUT).await.map_err(|error| with_causes(&error))?;
            self.admit();
        }
        let checked = timeout(CHECK_TIMEOUT, self.bucket().for_health_checks().ensure_claimed_and_owned()).await;
        match checked.map_err(|_| format!("no response within {CHECK_TIMEOUT:?}"))? {
            Err(ObjectError::TakenOver { cluster }) => Err(with_causes(&self.lose_store(cluster).await)),
            checked => checked.map_err(|error| with_causes(&error)),
        }
    }

    /// Records that cluster `found` has the store, and returns the advice for that.
    async fn lose_store(&self, found: String) -> OpenError {
        let ours = self.cluster.cluster().id.clone();
        // The record can be large, so it is read only by a node that has not seen the takeover itself.
        let has_seen = self.replaced.latest().is_some() || self.adopter.bucket.takeovers() > 0;
        let is_ours = |takeover: Takeover| takeover.previous.cluster == ours;
        let error = if supersedes(&found, &ours) {
            OpenError::Recovered { cluster: ours }
        } else if has_seen || Takeover::read(&self.adopter.bucket).await.ok().flatten().is_some_and(is_ours) {
            OpenError::Restored { by: found }
        } else {
            return ClaimError::OtherCluster { found, ours }.into();
        };
        self.replaced.send_replace(Some(error.to_string()));
        error
    }

    async fn verify_claim(&self, timeout: Duration) -> Result<(), OpenError> {
        let id = &self.cluster.cluster().id;
        let fresh_mark = format!("{:016x}", self.adopter.host.random_u64()?);
        let mark = match (self.store.claim(id, &fresh_mark, timeout).await, self.cluster.meta().store()) {
            // The metadata says that the restore has ended, so a delayed write of a former leader has undone its end.
            (Err(ClaimError::Restoring), Some(mark)) => {
                self.adopter
                    .bucket
                    .replace_claim(&Claim::new(id, &mark, Vec::new()))
                    .await
                    .map_err(ClaimError::from)?;
                mark
            }
            (Err(ClaimError::OtherCluster { found, .. }), _) => return Err(self.lose_store(found).await),
            (claimed, _) => claimed?,
        };

        self.replaced.send_replace(None);
        if !self.is_shared {
            return Ok(());
        }
        match self.compare_with_cluster(mark).await {
            // The comparison with the metadata repeats this once there is a quorum.
            Err(OpenError::Restore(RestoreError::Meta(_))) => Ok(()),
            compared => compared,
        }
    }

    async fn disk_age(&self) -> Result<DiskAge, ObjectError> {
        let Some(counter) = &self.counter else { return Ok(DiskAge::Current) };
        counter.compare().await
    }

    fn store_is_newer(&self, evidence: String) -> RestoreError {
        RestoreError::StoreIsNewer { evidence, cluster: self.cluster.cluster().id.clone() }
    }

    /// Checks that the other nodes use the same store. They could not read data files in a folder that is not shared.
    async fn compare_with_cluster(&self, mark: String) -> Result<(), OpenError> {
        let meta = self.cluster.meta();
        let agreed = match meta.store() {
            Some(known) => known,
            None => meta.mark_store(mark.clone()).await.map_err(RestoreError::from)?,
        };
        if agreed == mark { Ok(()) } else { Err(OpenError::OtherStore) }
    }

    /// Publishes the result of a check of the claim, and logs it if it has changed.
    fn report(&self, error: Option<String>) {
        match (self.update(|state| std::mem::replace(&mut state.failure, error.clone())), &error) {
            (None, Some(error)) => warn!(
                error,
                "cannot use the object store, retrying: ingestion and alerting continue, queries for older samples fail"
            ),
            (Some(_), None) => info!("the object store works again"),
            _ => {}
        }
    }

    /// Stops all writes to the store, and alerts the operator.
    fn report_mismatch(&self, mismatch: String) {
        self.store.stop_writes();
        self.store.note_foreign_change();
        if self.update(|state| state.mismatch.replace(mismatch.clone())).as_ref() != Some(&mismatch) {
            error!(mismatch, "stopped writing to the object store: ingestion and alerting continue");
        }
    }

    /// Changes the state, and publishes its most fundamental problem in the cluster status.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        let problem = state.failure.as_ref().or(state.mismatch.as_ref()).or(state.obstacle.as_ref());
        self.cluster.set_object_store_error(problem.cloned());
        result
    }
}

/// Opens the store without any check.
pub fn open_bucket(config: &NodeConfig, host: &dyn Host, metrics: ObjectMetrics) -> Result<Bucket, OpenError> {
    Ok(host.open_bucket(&object_store_url(config)?, metrics)?)
}

/// Returns the URL from the flag, or that of a folder below the storage path.
fn object_store_url(config: &NodeConfig) -> Result<String, OpenError> {
    config.object_store.clone().map_or_else(|| default_object_store_url(&config.storage_path), Ok)
}

pub fn default_object_store_url(storage_path: &std::path::Path) -> Result<String, OpenError> {
    let path = storage_path.join(OBJECTS_DIR);
    let absolute =
        std::path::absolute(&path).map_err(|source| OpenError::Path { path: path.display().to_string(), source })?;
    Ok(format!("file://{}", absolute.display()))
}
