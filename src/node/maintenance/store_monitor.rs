//! Opens the object store, verifies that it belongs to this cluster, and keeps checking that it works.
//!
//! A member of an existing cluster starts even if its bucket is down, so that ingestion and alerting survive a restart
//! during an outage. Invariant: nothing else uses the store until it has been verified.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pharos_cluster::node::RaftNode;
use pharos_fs::Disk;
use pharos_model::causes::with_causes;
use pharos_storage::object::{Bucket, ObjectMetrics, UnverifiedBucket};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::flags::node_config::NodeConfig;
use crate::node::{OpenError, random_bytes};

/// The default store, below the storage path.
const OBJECTS_DIR: &str = "objects";
/// The timeout of a check. It bounds how long an unresponsive bucket delays a restart.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const CHECK_INTERVAL_WHILE_FAILING: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct StoreMonitor {
    store: UnverifiedBucket,
    cluster: Arc<RaftNode>,
    /// False for a node that is only an Alertmanager, which has no data files to share.
    is_shared: bool,
    is_verified: Arc<AtomicBool>,
}

impl StoreMonitor {
    pub async fn open(config: &NodeConfig, cluster: Arc<RaftNode>, metrics: ObjectMetrics) -> Result<Self, OpenError> {
        let bucket = Bucket::open(&object_store_url(config)?, std::env::vars(), Arc::new(Disk), metrics)?;
        // A new cluster fails instead of waiting, because a store that has never worked is probably misconfigured.
        let can_wait = config.has_bucket() && cluster.meta().store().is_some();
        let store = UnverifiedBucket::new(bucket);
        let monitor = Self { store, cluster, is_shared: !config.is_only_alertmanager, is_verified: Arc::default() };
        match monitor.verify(if can_wait { CHECK_TIMEOUT } else { Duration::MAX }).await {
            Err(OpenError::Claim(error)) if can_wait && error.is_outage() => monitor.report(Some(with_causes(&error))),
            verified => verified?,
        }
        Ok(monitor)
    }

    /// Returns the store. Its requests fail until it has been verified.
    pub fn bucket(&self) -> &Bucket {
        self.store.guarded()
    }

    /// Checks the store periodically until `stop` is cancelled.
    pub async fn run(self, stop: CancellationToken) {
        let checks = async {
            loop {
                let is_failing = self.cluster.health().object_store_error.is_some();
                sleep(if is_failing { CHECK_INTERVAL_WHILE_FAILING } else { CHECK_INTERVAL }).await;
                self.report(self.check().await.err());
            }
        };
        stop.run_until_cancelled(checks).await;
    }

    async fn check(&self) -> Result<(), String> {
        if !self.is_verified.load(Ordering::Relaxed) {
            return self.verify(CHECK_TIMEOUT).await.map_err(|error| with_causes(&error));
        }
        let checked = timeout(CHECK_TIMEOUT, self.bucket().check_claim()).await;
        checked.map_err(|_| format!("no response within {CHECK_TIMEOUT:?}"))?.map_err(|error| with_causes(&error))
    }

    async fn verify(&self, timeout: Duration) -> Result<(), OpenError> {
        let fresh_mark = format!("{:016x}", random_bytes::<8>().map(u64::from_le_bytes)?);
        let mark = self.store.claim(&self.cluster.cluster().id, &fresh_mark, timeout).await?;
        if self.is_shared {
            self.compare_with_cluster(mark).await?;
        }
        self.store.release();
        self.is_verified.store(true, Ordering::Relaxed);
        Ok(())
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

/// Returns the URL from the flag, or that of a folder below the storage path.
fn object_store_url(config: &NodeConfig) -> Result<String, OpenError> {
    if let Some(url) = &config.object_store {
        return Ok(url.clone());
    }
    let path = config.storage_path.join(OBJECTS_DIR);
    let absolute =
        std::path::absolute(&path).map_err(|source| OpenError::Path { path: path.display().to_string(), source })?;
    Ok(format!("file://{}", absolute.display()))
}
