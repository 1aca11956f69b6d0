//! Finds and deletes the objects of chains that are no longer needed.

use futures::future::try_join_all;
use pharos_model::PartitionId;

use super::{REQUEST_TIMEOUT, ShipError, Shipper, Work};
use crate::object::{Bucket, ObjectError, within};
use crate::receipt::PartitionReceipt;
use crate::shipping::names::{Listing, end_key, folder};
use crate::shipping::stored::Replaceable;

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
    /// Schedules all chains for deletion. Once shipping is off they become outdated, and replaying them would bring
    /// back series that were deleted since.
    pub(super) async fn discard_chains(&self, work: &mut Work) -> Result<(), ShipError> {
        let replaceable = self.list_predecessors().await?;
        let end = end_key(self.id());
        Box::pin(self.update_receipt(Some(false))).await?;
        if replaceable.has_end() {
            within(REQUEST_TIMEOUT, &end, self.catalog.bucket().delete(&end)).await?;
        }
        work.garbage = replaceable;
        Ok(())
    }

    /// Deletes some of the objects, newest first, so that what remains of a chain is still a valid chain.
    pub(super) async fn delete_some(&self, garbage: &mut Replaceable) -> Result<(), ShipError> {
        let kept = garbage.objects().len().saturating_sub(DELETES_PER_STEP);
        for batch in garbage.objects()[kept..].rchunks(DELETES_AT_ONCE) {
            let keys: Vec<String> = batch.iter().map(|name| name.key(self.id())).collect();
            let bucket = self.catalog.bucket();
            try_join_all(keys.iter().map(|key| within(REQUEST_TIMEOUT, key, bucket.delete(key)))).await?;
        }
        garbage.truncate(kept);
        Ok(())
    }
}
