//! Opens the object store, verifies that it belongs to this cluster and is not newer than the metadata, and keeps
//! checking that it works.
//!
//! A member of an existing cluster starts even if its bucket is down, so that ingestion and alerting survive a restart
//! during an outage. Invariant: nothing else uses the store until it has been verified.

mod catch_up;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pharos_cluster::lineage::supersedes;
use pharos_cluster::member::Phase;
use pharos_cluster::node::RaftNode;
use pharos_model::causes::with_causes;
use pharos_model::supervisor::Need;
use pharos_replica::config::NodeConfig;
use pharos_replica::host::Host;
use pharos_replica::tasks::Tasks;
use pharos_storage::backup::{Inventory, Takeover};
use pharos_storage::object::{Bucket, Claim, ClaimError, ObjectError, ObjectMetrics, UnverifiedBucket};
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::disk_counter::{COUNT_INTERVAL, DiskAge, DiskCounter};
use crate::adoption::{Adopter, Outdated};
use crate::liveness;
use crate::open_error::OpenError;
use crate::restore_error::RestoreError;
use crate::state_backup::{SavedState, forgotten_eras};

/// The default store, below the storage path.
const OBJECTS_DIR: &str = "objects";
/// The timeout of a check. It bounds how long an unresponsive bucket delays a restart.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const CHECK_INTERVAL_WHILE_FAILING: Duration = Duration::from_secs(3);
/// Maximum number of manifests that a starting node compares with the store. Each costs one listing.
const COMPARED_MANIFESTS_MAX: usize = 2_048;
/// The pause between attempts to reach the metadata quorum.
const QUORUM_PAUSE: Duration = Duration::from_millis(100);
/// Maximum time that a starting node waits for the metadata quorum, if the store seems to be newer than its disk.
const QUORUM_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct StoreMonitor {
    store: UnverifiedBucket,
    cluster: Arc<RaftNode>,
    adopter: Adopter,
    /// False for a node that is only an Alertmanager, which has no data files to share.
    is_shared: bool,
    /// Whether the store is known not to be newer than the metadata.
    is_compared: Arc<AtomicBool>,
    /// The evidence that the store is newer, if it was found after the node had started.
    evidence: watch::Sender<Option<String>>,
    /// The explanation, while another cluster has the store.
    replaced: watch::Sender<Option<String>>,
    /// `None` if the store is inside the storage path, where it is copied together with the rest.
    counter: Option<DiskCounter>,
}

impl StoreMonitor {
    pub async fn open(config: &NodeConfig, adopter: Adopter, phase: &watch::Sender<Phase>) -> Result<Self, OpenError> {
        let cluster = adopter.cluster.clone();
        // A new cluster fails instead of waiting, because a store that has never worked is probably misconfigured.
        let can_wait = config.has_bucket() && cluster.meta().store().is_some();
        let monitor = Self {
            store: UnverifiedBucket::new(adopter.bucket.clone(), &cluster.cluster().id),
            is_shared: !config.is_only_alertmanager,
            is_compared: Arc::default(),
            evidence: watch::Sender::new(None),
            replaced: watch::Sender::new(None),
            counter: (config.object_store.is_some() && !config.is_only_alertmanager)
                .then(|| DiskCounter::new(&adopter)),
            cluster,
            adopter,
        };
        if config.catches_up(&monitor.cluster.cluster().id) {
            Box::pin(monitor.catch_up(phase)).await?;
        }
        match monitor.verify_claim(if can_wait { CHECK_TIMEOUT } else { Duration::MAX }).await {
            Err(OpenError::Claim(error)) if can_wait && error.is_outage() => {
                monitor.report(Some(with_causes(&error)));
                return Ok(monitor);
            }
            verified => verified?,
        }
        let suspects = monitor.find_outdated().await?;
        // A node without a quorum must still start, because it sends notifications.
        match timeout(QUORUM_WAIT_MAX, monitor.release_unless_outdated(suspects)).await {
            Ok(released) => released?,
            Err(_) => monitor.report(Some("waiting for a quorum, to check that the store is not newer".to_owned())),
        }
        Ok(monitor)
    }

    /// Returns the store. Its requests fail until it has been verified.
    pub fn bucket(&self) -> &Bucket {
        self.store.guarded()
    }

    /// Waits until a check finds that the store is newer than the metadata. The node must then stop.
    pub async fn refusal(&self) -> OpenError {
        let mut evidence = self.evidence.subscribe();
        let found = evidence.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        self.store_is_newer(found.expect("the sender outlives this call")).into()
    }

    /// Returns the reason why this node must not get requests, if another cluster has taken the store over.
    pub fn replacement(&self) -> Option<String> {
        self.replaced.latest()
    }

    /// Checks the store periodically. A shutdown ends the retries of all requests to the store.
    pub fn start(&self, tasks: &Tasks) {
        tasks.spawn("object-store", Need::Optional, self.clone(), Self::run);
        let bucket = self.bucket().clone();
        tasks.on_shutdown("object-store", async move { bucket.begin_shutdown() });
    }

    async fn run(self) {
        let checks = async {
            if !self.store.is_released() {
                self.report(self.check().await.err());
            }
            loop {
                let is_failing = self.cluster.health().object_store_error.is_some();
                sleep(if is_failing { CHECK_INTERVAL_WHILE_FAILING } else { CHECK_INTERVAL }).await;
                self.report(self.check().await.err());
            }
        };
        futures::future::join3(checks, self.count(), self.show_use()).await;
    }

    /// Keeps the store from being taken over by a restore, or from being overwritten as if it were still a copy.
    async fn show_use(&self) {
        if !self.is_shared {
            return;
        }
        let remove_inventory = async {
            while Inventory::remove(self.bucket()).await.is_err() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        // A node that has not verified the store yet is running too.
        let responses = liveness::respond(&self.adopter.bucket, &self.cluster.cluster().id);
        futures::future::join(remove_inventory, responses).await;
    }

    /// Keeps advancing the counter. It waits for the comparison, whose evidence it would otherwise erase.
    async fn count(&self) {
        let Some(counter) = &self.counter else { return };
        loop {
            let may_advance = self.store.is_released() && self.is_compared.load(Ordering::Relaxed);
            // A full disk and a failing store are reported elsewhere.
            let is_advanced = may_advance && matches!(timeout(CHECK_TIMEOUT, counter.advance()).await, Ok(Ok(())));
            sleep(if is_advanced { COUNT_INTERVAL } else { CHECK_INTERVAL_WHILE_FAILING }).await;
        }
    }

    async fn check(&self) -> Result<(), String> {
        if !self.store.is_released() {
            self.verify_claim(CHECK_TIMEOUT).await.map_err(|error| with_causes(&error))?;
        }
        if !self.store.is_released() || !self.is_compared.load(Ordering::Relaxed) {
            let suspects = self.find_outdated().await.map_err(|error| with_causes(&error))?;
            self.release_unless_outdated(suspects).await.map_err(|error| with_causes(&error))?;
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
        if self.is_shared {
            self.compare_with_cluster(mark).await?;
        }
        Ok(())
    }

    async fn disk_age(&self) -> Result<DiskAge, ObjectError> {
        let Some(counter) = &self.counter else { return Ok(DiskAge::Current) };
        counter.compare().await
    }

    /// Returns the manifests that seem to be newer in the store, or `None` if the store cannot be listed. Fails if
    /// this node's disk is an old copy.
    async fn find_outdated(&self) -> Result<Option<Vec<Outdated>>, RestoreError> {
        // A store that was given back may have a single manifest that must be adopted, so none is left out.
        if self.adopter.bucket.takeovers() > 0 {
            return Ok(Some(self.adopter.find_outdated(usize::MAX).await?));
        }
        let compare = async {
            match self.disk_age().await? {
                DiskAge::Old { evidence } => Ok(Err(self.refuse(evidence.to_owned()))),
                _ => self.adopter.find_outdated(COMPARED_MANIFESTS_MAX).await.map(Ok),
            }
        };
        let error = match timeout(CHECK_TIMEOUT, compare).await {
            Ok(Ok(suspects)) => return suspects.map(Some),
            Ok(Err(error)) => with_causes(&error),
            Err(_) => format!("no result within {CHECK_TIMEOUT:?}"),
        };
        warn!(error, "cannot check that the object store is not newer than --storage.path, retrying");
        Ok(None)
    }

    /// Lets the node use the store, unless the metadata has been rolled back. If there are suspects, it waits for a
    /// quorum for as long as that takes. A store that cannot be listed is used, and compared again at the next check.
    async fn release_unless_outdated(&self, suspects: Option<Vec<Outdated>>) -> Result<(), RestoreError> {
        let is_compared = suspects.is_some() && Box::pin(self.compare_eras()).await?;
        let mut suspects = suspects.unwrap_or_default();
        while !suspects.is_empty() {
            let Ok(confirmed) = self.adopter.confirm(suspects.clone()).await else {
                sleep(QUORUM_PAUSE).await;
                continue;
            };
            suspects = confirmed;
            if let Some(Outdated { tenant, partition, stored, known }) = suspects.first() {
                return Err(self.refuse(format!(
                    "tenant {tenant} has manifest version {stored} in partition {partition}, and the cluster knows only version {known}"
                )));
            }
        }
        self.is_compared.store(is_compared, Ordering::Relaxed);
        self.store.release();
        Ok(())
    }

    /// Fails if the metadata lacks a change of the partitions. Only a catch-up may add it, because that does not serve
    /// until the new partitions have their replicas. Returns false if the comparison must be repeated.
    async fn compare_eras(&self) -> Result<bool, RestoreError> {
        let saved = match timeout(CHECK_TIMEOUT, SavedState::read(&self.adopter.bucket)).await {
            Ok(Ok(saved)) => saved,
            // A backup that cannot be decoded proves nothing.
            Ok(Err(error)) => return Ok(!error.is_temporary()),
            Err(_) => return Ok(false),
        };
        loop {
            match forgotten_eras(&self.cluster, &saved).await {
                Ok(None) => return Ok(true),
                Ok(Some(evidence)) => return Err(self.refuse(evidence)),
                Err(_) => sleep(QUORUM_PAUSE).await,
            }
        }
    }

    /// Makes the node stop, and returns the error.
    fn refuse(&self, evidence: String) -> RestoreError {
        self.evidence.send_replace(Some(evidence.clone()));
        self.store_is_newer(evidence)
    }

    fn store_is_newer(&self, evidence: String) -> RestoreError {
        RestoreError::StoreIsNewer { evidence, cluster: self.cluster.cluster().id.clone() }
    }

    /// Checks that the other nodes use the same store. They could not read data files in a folder that is not shared.
    async fn compare_with_cluster(&self, mark: String) -> Result<(), OpenError> {
        let meta = self.cluster.meta();
        let agreed = match meta.store() {
            Some(known) => Ok(known),
            None => meta.mark_store(mark.clone()).await,
        };
        match agreed {
            Ok(agreed) if agreed != mark => return Err(OpenError::OtherStore),
            Ok(_) => {}
            Err(error) => warn!(
                error = &error as &dyn std::error::Error,
                "could not check that all nodes use the same --object-store, the next start checks again"
            ),
        }
        Ok(())
    }

    /// Publishes the result of a check in the cluster status, and logs it if it has changed.
    fn report(&self, error: Option<String>) {
        match (self.cluster.health().object_store_error, &error) {
            (None, Some(error)) => warn!(
                error,
                "cannot use the object store, retrying: ingestion and alerting continue, queries for older samples fail"
            ),
            (Some(_), None) => info!("the object store works again"),
            _ => {}
        }
        self.cluster.set_object_store_error(error);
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
