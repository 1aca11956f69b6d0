//! Decides when the store is compared with the metadata, and lets the node write to it while the two match.

use std::collections::BTreeSet;
use std::time::Duration;

use pharos_model::causes::with_causes;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::backup::Inventory;
use pharos_storage::object::{Access, ClaimError};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::{CHECK_INTERVAL_WHILE_FAILING, StoreMonitor};
use crate::open_error::OpenError;
use crate::restore_error::RestoreError;

/// Maximum time for which the comparison delays a start. A node without a quorum must still send notifications.
const START_DELAY_MAX: Duration = Duration::from_secs(10);
/// Maximum time for which a starting node waits for a quorum if nothing suggests that its disk is old.
const QUORUM_WAIT_MAX: Duration = Duration::from_millis(500);
/// The interval between comparisons grows with their cost, which is two requests per tenant and partition.
const INTERVAL_PER_MANIFEST: Duration = Duration::from_secs(10);
const INTERVAL_MIN: Duration = Duration::from_secs(30);
const INTERVAL_MAX: Duration = Duration::from_secs(6 * 3600);
/// A comparison that has not succeeded is repeated this many times as often.
const RETRIES_PER_INTERVAL: u32 = 200;
/// The pause after each comparison, however soon the next is requested.
const PAUSE_MIN: Duration = Duration::from_millis(500);

impl StoreMonitor {
    /// Fails if the store is newer than the disk. Any result other than a prompt match is left to the background task.
    pub(super) async fn compare_at_start(&self) -> Result<(), RestoreError> {
        if !self.is_shared {
            return Ok(());
        }

        let comparison = async {
            if let Some(evidence) = self.find_newer().await? {
                return Ok(Some(evidence));
            }
            if let Ok(committed) = timeout(QUORUM_WAIT_MAX, self.committed_manifests()).await {
                self.compare_mark().await?;
                if self.find_missing(committed).await?.is_empty() && self.inventory().await?.is_none() {
                    self.report_match();
                }
            }
            Ok::<_, OpenError>(None)
        };

        match timeout(START_DELAY_MAX, comparison).await {
            Ok(Ok(Some(evidence))) => Err(self.store_is_newer(evidence)),
            _ => Ok(()),
        }
    }

    pub(super) async fn keep_comparing(&self, local: &LocalPartitions) {
        loop {
            let mut pause = self.interval();
            if !self.store.is_released() || self.state.lock().obstacle.is_some() {
                pause = CHECK_INTERVAL_WHILE_FAILING.max(pause / RETRIES_PER_INTERVAL);
            }
            // A suspicion ends the pause.
            let _ = timeout(pause, self.store.wait_for(Access::Comparing)).await;
            if self.store.access() != Access::Closed && !self.state.lock().has_twin {
                self.compare_once(local).await;
            }
            sleep(PAUSE_MIN).await;
        }
    }

    fn interval(&self) -> Duration {
        let tenants: BTreeSet<_> = self.cluster.meta().local_manifests().into_iter().map(|row| row.tenant).collect();
        let manifests = u32::try_from(tenants.len() * usize::from(self.cluster.partitions())).unwrap_or(u32::MAX);
        INTERVAL_PER_MANIFEST.saturating_mul(manifests).clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    async fn compare_once(&self, local: &LocalPartitions) {
        let circumstances = || (self.store.access(), self.bucket().takeovers());
        let before = circumstances();
        let found = self.find_mismatch(local).await;
        // The comparison may have missed what has been noticed since it began.
        if circumstances() != before {
            return;
        }

        match found {
            Ok(Some(mismatch)) => self.report_mismatch(mismatch),
            Ok(None) => {
                self.report_match();
                // From now on, `pharos backup copy` must not overwrite the store. The next comparison tries again.
                if let Err(error) = Inventory::remove(self.bucket()).await {
                    self.report_obstacle(format!("it is still marked as a copy: {}", with_causes(&error)));
                }
            }
            Err(error) => {
                // A routine comparison that fails does not revoke the result of the previous one.
                if !self.store.is_released() {
                    self.store.stop_writes();
                }
                self.report_obstacle(format!("it cannot be compared with the metadata: {}", with_causes(&error)));
            }
        }
    }

    /// Returns the advice for the operator if the store does not match.
    async fn find_mismatch(&self, local: &LocalPartitions) -> Result<Option<String>, OpenError> {
        let newer = self.find_newer().await?;
        self.state.lock().is_store_newer = newer.is_some();
        if let Some(evidence) = newer {
            self.bucket().ensure_owned().await.map_err(ClaimError::from)?;
            // A node on an old disk must stop, because its queries lack the newer data.
            if !self.state.lock().has_matched {
                self.evidence.send_replace(Some(evidence.clone()));
                return Ok(Some(self.store_is_newer(evidence).to_string()));
            }
            return Ok(Some(format!(
                "another cluster has written to the object store: {evidence}. Make sure that it is stopped, and restart \
                 the nodes with --object-store.restore-from={}",
                self.cluster.cluster().id
            )));
        }

        if let Some(foreign) = local.shippers.foreign_object() {
            return Ok(Some(self.store_is_newer(foreign.to_string()).to_string()));
        }

        let committed = self.committed_manifests().await;
        let missing = self.find_missing(committed).await?;
        self.compare_mark().await?;
        Ok(Box::pin(self.complete_store(missing, &local.catalogs)).await?)
    }

    /// Fails if this is not the cluster's store. Nothing is missing from a directory that is merely not mounted.
    async fn compare_mark(&self) -> Result<(), OpenError> {
        self.bucket().ensure_claimed_and_owned().await.map_err(ClaimError::from)?;
        match self.bucket().read_claim().await? {
            Some(claim) => self.compare_with_cluster(claim.mark).await,
            None => Ok(()),
        }
    }

    fn report_match(&self) {
        if self.store.access() == Access::ReadOnly {
            info!("the object store matches the metadata, writing to it again");
        }
        if self.state.lock().incomplete_rounds > 0 {
            self.store.note_foreign_change();
        }
        self.store.allow_writes();
        self.update(|state| {
            state.has_matched = true;
            state.incomplete_rounds = 0;
            state.obstacle = None;
            state.mismatch = None;
        });
    }

    fn report_obstacle(&self, obstacle: String) {
        self.update(|state| {
            // The check of the claim logs an outage, and the details of an error differ between attempts.
            let is_repeated =
                state.obstacle.as_ref().is_some_and(|last| last.split(':').next() == obstacle.split(':').next());
            if state.failure.is_none() && !is_repeated {
                warn!(obstacle, "cannot check the object store, retrying");
            }
            state.obstacle = Some(obstacle);
        });
    }
}
