//! Looks for evidence that the store is newer than this node's disk or than the metadata.

use tokio::time::sleep;

use super::{QUORUM_PAUSE, StoreMonitor};
use crate::adoption::Outdated;
use crate::disk_counter::DiskAge;
use crate::restore_error::RestoreError;
use crate::state_backup::{SavedState, forgotten_eras};

impl StoreMonitor {
    /// Returns the evidence, if there is any. If the local replica of the metadata seems outdated, this waits for a
    /// quorum for as long as that takes.
    pub(super) async fn find_newer(&self) -> Result<Option<String>, RestoreError> {
        // After the first match, the counter is watched for twins instead.
        let has_matched = self.state.lock().has_matched;
        if !has_matched && let DiskAge::Old { evidence } = self.disk_age().await? {
            return Ok(Some(evidence.to_owned()));
        }
        // While the cluster writes to the store, the backup of the state is its own.
        if !self.store.is_released()
            && let Some(evidence) = Box::pin(self.find_newer_eras()).await?
        {
            return Ok(Some(evidence));
        }
        self.find_newer_manifest().await
    }

    async fn find_newer_manifest(&self) -> Result<Option<String>, RestoreError> {
        let suspects = self.adopter.find_outdated().await?;
        if suspects.is_empty() {
            return Ok(None);
        }
        let confirmed = loop {
            match self.adopter.confirm(suspects.clone()).await {
                Ok(confirmed) => break confirmed,
                Err(_) => sleep(QUORUM_PAUSE).await,
            }
        };
        let Some(Outdated { tenant, partition, stored, known }) = confirmed.first() else { return Ok(None) };
        Ok(Some(format!(
            "tenant {tenant} has manifest version {stored} in partition {partition}, and the cluster knows only version {known}"
        )))
    }

    /// Looks for a change of the partitions that the metadata lacks. Only a catch-up may add it, because that does not
    /// serve until the new partitions have their replicas.
    async fn find_newer_eras(&self) -> Result<Option<String>, RestoreError> {
        let saved = match SavedState::read(&self.adopter.bucket).await {
            // A backup that cannot be decoded proves nothing, and only a write can replace it.
            Err(error) if !error.is_temporary() => return Ok(None),
            read => read?,
        };
        loop {
            match forgotten_eras(&self.cluster, &saved).await {
                Ok(evidence) => return Ok(evidence),
                Err(_) => sleep(QUORUM_PAUSE).await,
            }
        }
    }
}
