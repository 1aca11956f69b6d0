//! Keeps the [receipt](crate::receipt) of the partition up to date, whether or not shipping is on.

use std::time::Duration;

use pharos_model::TenantId;
use pharos_model::causes::with_causes;
use tracing::debug;

use super::{REQUEST_TIMEOUT, ShipError, Shipper, TICK};
use crate::manifest::CommitError;
use crate::object::within;
use crate::receipt::{PartitionReceipt, ReceiptVersions};

/// The longest pause between two checks for changed manifests. One update covers all changes of that time.
const RECEIPT_INTERVAL: Duration = Duration::from_secs(10);

/// The writes of the receipt under one leader.
#[derive(Debug, Default)]
pub(super) struct ReceiptWrites {
    attempts: u64,
    /// Whether the last attempt has succeeded. Until then, an earlier write that is still in flight could become current.
    is_settled: bool,
}

impl Shipper {
    /// Never returns. It makes requests only at first, and after a manifest or the owner of the store has changed.
    pub(super) async fn keep_receipt(&self) {
        let mut recorded = None;
        loop {
            let current = Some((self.catalog.publications(), self.catalog.bucket().takeovers()));
            if recorded != current {
                match Box::pin(self.update_receipt(None)).await {
                    Ok(()) => recorded = current,
                    // A failing store is reported elsewhere.
                    Err(error) => debug!(error = with_causes(&error), "cannot write the receipt of a partition"),
                }
            }
            tokio::time::sleep(self.context.interval.unwrap_or(RECEIPT_INTERVAL).min(RECEIPT_INTERVAL)).await;
        }
    }

    /// Returns once the receipt has all manifests that are committed.
    pub(super) async fn flush_receipt(&self) {
        while self.publish_all().await.is_err() || self.update_receipt(None).await.is_err() {
            tokio::time::sleep(TICK).await;
        }
    }

    async fn publish_all(&self) -> Result<(), ShipError> {
        self.publish(self.catalog.versions().await.map_err(CommitError::from)?).await
    }

    /// Adds the manifests that this node has published. With `None`, it keeps what the receipt says of the chain.
    pub(super) async fn update_receipt(&self, has_chain: Option<bool>) -> Result<(), ShipError> {
        let mut writes = self.receipt.lock().await;
        let bucket = self.catalog.bucket();
        let key = PartitionReceipt::key(self.id());
        let stored = within(REQUEST_TIMEOUT, &key, ReceiptVersions::read(bucket, self.id())).await?;
        if stored.current.is_none() {
            self.publish_all().await?;
        }

        let mut receipt = stored.current.clone().unwrap_or_default();
        receipt.has_chain = has_chain.unwrap_or(receipt.has_chain);
        for (tenant, version) in self.catalog.published_versions() {
            let known = receipt.manifests.entry(tenant.to_string()).or_default();
            *known = version.max(*known);
        }
        receipt
            .manifests
            .retain(|tenant, version| TenantId::new(tenant).is_ok_and(|id| !self.catalog.is_deleted(&id, *version)));

        if !writes.is_settled || stored.current.as_ref() != Some(&receipt) {
            // This shows that every later leader reads after this one, and so writes a higher version.
            self.leadership.confirm(self.id(), self.owner).await.map_err(ShipError::Leadership)?;
            let attempt = writes.attempts + 1;
            *writes = ReceiptWrites { attempts: attempt, is_settled: false };
            within(REQUEST_TIMEOUT, &key, stored.add(&receipt, self.owner, attempt)).await?;
            writes.is_settled = true;
        }
        Ok(())
    }
}
