//! The objects that show that a partition has a chain. They are outside the shipped WAL, so that they remain if a copy of
//! the store lacks the partition's whole folder.
//!
//! A receipt holds the mark of the store's claim. It is void under another mark, as in a snapshot or after a restore.

use pharos_model::PartitionId;

use crate::object::{Bucket, ObjectError};

const DIRECTORY: &str = "state/shipped";

pub(crate) fn key(partition: PartitionId) -> String {
    format!("{DIRECTORY}/{:05}", partition.0)
}

/// Must be called only after a base has been written.
pub(super) async fn write(bucket: &Bucket, partition: PartitionId) -> Result<(), ObjectError> {
    let mark = bucket.read_claim_of_any_format().await?.map(|claim| claim.mark).unwrap_or_default();
    bucket.put(&key(partition), mark.into()).await
}

/// Must be called before the last chain is deleted.
pub(super) async fn remove(bucket: &Bucket, partition: PartitionId) -> Result<(), ObjectError> {
    let key = key(partition);
    if bucket.exists(&key).await? { bucket.delete(&key).await } else { Ok(()) }
}

/// Returns whether a listing that is made afterwards must have a chain.
pub(crate) async fn is_valid(bucket: &Bucket, partition: PartitionId) -> Result<bool, ObjectError> {
    let Some(mark) = bucket.get_optional(&key(partition)).await? else { return Ok(false) };
    Ok(bucket.read_claim_of_any_format().await?.is_none_or(|claim| claim.mark.as_bytes() == &mark[..]))
}

/// Returns the partitions that have a receipt, which may be void.
pub(crate) async fn partitions(bucket: &Bucket) -> Result<Vec<PartitionId>, ObjectError> {
    let keys = bucket.list(DIRECTORY).await?;
    Ok(keys.iter().filter_map(|key| key.rsplit('/').next()?.parse().ok().map(PartitionId)).collect())
}
