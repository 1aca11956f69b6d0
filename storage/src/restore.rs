//! Finds out what an object store holds without the help of the metadata, for a cluster that restores from it or that
//! checks whether its metadata is outdated. [`crate::manifest::Change::adopt`] then takes over each manifest.

mod adoption;
mod state_objects;

pub use adoption::Adoption;
pub(crate) use state_objects::DIRECTORY as STATE_DIRECTORY;
pub use state_objects::{StateObjectError, StateObjects};

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{LabelSet, PartitionId, TenantId, partition};

use crate::datafile::Index;
use crate::keys::{ROOT, folder, partition_of_name};
pub use crate::manifest::newer_version;
use crate::manifest::{Catalog, CommitError, ManifestPointer, Origin};
use crate::object::{Bucket, ObjectError};
use crate::read::{ReadError, run_blocking};

/// Maximum number of concurrent listings.
const LISTINGS_AT_ONCE: usize = 16;
/// Maximum number of indexes that are read to determine the partition count.
const INDEXES_MAX: usize = 256;
/// Maximum number of series of one index that are hashed to determine the partition count.
const SERIES_PER_INDEX_MAX: usize = 256;

/// Returns the tenants that have objects in the store.
pub async fn stored_tenants(bucket: &Bucket) -> Result<Vec<TenantId>, ObjectError> {
    Ok(bucket.directories(ROOT).await?.iter().filter_map(|name| TenantId::new(name).ok()).collect())
}

/// Returns each pair of a tenant and a partition that has objects in the store.
pub async fn stored_partitions(bucket: &Bucket) -> Result<Vec<(TenantId, PartitionId)>, ObjectError> {
    let of_tenant = |tenant: TenantId| async move {
        let names = bucket.directories(&format!("{ROOT}/{tenant}")).await?;
        let partitions = names.iter().filter_map(|name| partition_of_name(name));
        Ok::<Vec<_>, ObjectError>(partitions.map(|partition| (tenant.clone(), partition)).collect())
    };
    stream::iter(stored_tenants(bucket).await?).map(of_tenant).buffered(LISTINGS_AT_ONCE).try_concat().await
}

/// Returns the version of the manifest that an adoption would take, or 0 if there is none.
pub async fn adoptable_version(bucket: &Bucket, tenant: &TenantId, partition: PartitionId) -> Result<u64, CommitError> {
    Ok(Catalog::of_store(partition, bucket).find_newest(tenant).await?.map_or(0, |found| found.manifest.version))
}

/// Returns whether two clusters have changed a manifest side by side, and no adoption has joined their histories yet.
pub async fn is_forked(bucket: &Bucket, tenant: &TenantId, partition: PartitionId) -> Result<bool, CommitError> {
    let copies = bucket.list(&format!("{}/copies", folder(tenant, partition))).await?;
    // The versions need not be equal, because a backup has only the newest manifest beside those of its forks.
    if copies.len() < 2 {
        return Ok(false);
    }
    let found = Catalog::of_store(partition, bucket).find_newest(tenant).await?;
    Ok(found.is_some_and(|found| !found.forks(None).is_empty()))
}

/// How the manifests of a tenant and partition in the store relate to a pointer in the metadata.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoredManifests {
    /// The version that an adoption would take, if that adds anything to the pointer's manifest.
    pub newer_version: Option<u64>,
    /// The highest Raft term in which one of them was written.
    pub newest_term: u64,
}

impl StoredManifests {
    /// Compares the store with the pointer of a stopped node. A newer manifest that is lost is not adoptable.
    pub async fn compare(
        bucket: &Bucket,
        tenant: &TenantId,
        partition: PartitionId,
        own: Option<&ManifestPointer>,
    ) -> Result<Self, CommitError> {
        let found = Catalog::of_store(partition, bucket).find_newest(tenant).await?;
        let Some(found) = found else { return Ok(Self::default()) };

        let is_newer = match &found.origin {
            // A store that is older than the pointer is left to the comparison that reports it.
            Origin::Stored(newest) if own.is_some_and(|own| own.version > newest.pointer.version) => false,
            Origin::Stored(newest) => {
                let is_other = |own: &ManifestPointer| newest.is_committed && *own != newest.pointer;
                own.is_none_or(|own| own.version < newest.pointer.version || is_other(own))
                    || !found.forks(own).is_empty()
            }
            Origin::Lost(_) | Origin::Files => false,
        };
        Ok(Self { newer_version: is_newer.then_some(found.manifest.version), newest_term: found.newest_term() })
    }
}

/// Returns the partition counts up to `count_max` under which a sample of the stored series hashes to the partitions
/// that hold them. It serves for stores of releases that did not record the count.
pub async fn possible_partition_counts(bucket: &Bucket, count_max: u16) -> Result<Vec<u16>, ReadError> {
    let stored = stored_partitions(bucket).await?;
    let mut counts: Vec<u16> = (1..=count_max).collect();
    counts.retain(|count| stored.iter().all(|(_, partition)| partition.0 < *count));

    let indexes_each = (INDEXES_MAX / stored.len().max(1)).max(1);
    for (tenant, partition) in stored.into_iter().take(INDEXES_MAX) {
        let mut keys = bucket.list(&format!("{}/data", folder(&tenant, partition))).await?;
        keys.retain(|key| key.ends_with(".idx"));
        for key in keys.into_iter().rev().take(indexes_each) {
            if counts.len() <= 1 {
                return Ok(counts);
            }
            let bytes = match bucket.get(&key).await {
                Err(ObjectError::NotFound { .. }) => continue,
                read => read?,
            };

            let tenant = tenant.clone();
            counts = run_blocking(move || {
                // A corrupt index is rebuilt later, and the other indexes suffice here.
                for labels in Index::open(&bytes).iter().flat_map(some_series) {
                    counts.retain(|count| partition::of_series(&tenant, &labels, *count) == partition);
                }
                Ok(counts)
            })
            .await?;
        }
    }

    Ok(counts)
}

fn some_series(index: &Index) -> Vec<LabelSet> {
    let mut bytes = Vec::new();
    let rows = (0..index.len()).step_by(index.len().div_ceil(SERIES_PER_INDEX_MAX).max(1));
    rows.filter_map(|row| {
        index.label_bytes(row as u32, &mut bytes);
        LabelSet::from_canonical(&bytes).ok()
    })
    .collect()
}

#[cfg(test)]
mod tests;
