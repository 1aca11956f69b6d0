//! Finds and deletes the objects of chains that are no longer needed.

use futures::future::try_join_all;
use pharos_model::PartitionId;

use super::{REQUEST_TIMEOUT, ShipError, Shipper, Work};
use crate::object::{Bucket, ObjectError, within};
use crate::receipt::PartitionReceipt;
use crate::shipping::names::{Listing, ObjectName, end_key, folder, protection_key};

/// Number of objects that are deleted concurrently.
const DELETES_AT_ONCE: usize = 8;
/// Maximum number of objects that one step deletes, so that deleting does not delay the next segment.
const DELETES_PER_STEP: usize = 64;

/// Deletes all chains of a partition. No leader may be shipping to it.
pub(crate) async fn delete_chains(bucket: &Bucket, partition: PartitionId) -> Result<(), ObjectError> {
    PartitionReceipt::default().write(bucket, partition).await?;
    bucket.delete(&end_key(partition)).await?;
    let listing = Listing::of(partition, &bucket.list(&folder(partition)).await?);
    for name in listing.objects.into_iter().rev() {
        bucket.delete(&name.key(partition)).await?;
    }
    Ok(())
}

impl Shipper {
    /// Lists the objects that this leader may replace. The leadership is confirmed after the listing, so no later
    /// leader can have written any of them, and this replica has every command that they contain.
    pub(super) async fn list_predecessors(&self) -> Result<Listing, ShipError> {
        let listing = self.list().await?;
        if listing.is_protected {
            return Err(ShipError::Protected { key: protection_key(self.id()) });
        }
        // A cluster that has been replaced by a restore still has a quorum of its own.
        within(REQUEST_TIMEOUT, &folder(self.id()), self.catalog.bucket().ensure_owned()).await?;
        self.leadership.confirm(self.id(), self.owner).await.map_err(ShipError::Leadership)?;
        Ok(listing)
    }

    /// Schedules all chains for deletion. Once shipping is off they become outdated, and replaying them would bring
    /// back series that were deleted since.
    pub(super) async fn discard_chains(&self, work: &mut Work) -> Result<(), ShipError> {
        let (listing, end) = (self.list_predecessors().await?, end_key(self.id()));
        Box::pin(self.update_receipt(Some(false))).await?;
        if listing.has_end {
            within(REQUEST_TIMEOUT, &end, self.catalog.bucket().delete(&end)).await?;
        }
        work.garbage = listing.objects;
        Ok(())
    }

    /// Deletes some of the garbage, newest first, so that what remains of a chain is still a valid chain.
    pub(super) async fn delete_garbage(&self, work: &mut Work) -> Result<(), ShipError> {
        if self.catalog.bucket().defers_cleanup() {
            return Ok(());
        }
        let kept = work.garbage.len().saturating_sub(DELETES_PER_STEP);
        self.delete(&work.garbage[kept..]).await?;
        work.garbage.truncate(kept);
        Ok(())
    }

    pub(super) async fn delete(&self, objects: &[ObjectName]) -> Result<(), ShipError> {
        for batch in objects.rchunks(DELETES_AT_ONCE) {
            let keys: Vec<String> = batch.iter().map(|name| name.key(self.id())).collect();
            let bucket = self.catalog.bucket();
            try_join_all(keys.iter().map(|key| within(REQUEST_TIMEOUT, key, bucket.delete(key)))).await?;
        }
        Ok(())
    }
}
