//! Commits changes to the manifests of one partition.
//!
//! A sealed file has the contents of the head at one moment, and a deletion is applied to the head first and to the
//! manifest second. If the two interleaved, a file written before a deletion could be committed after it and resurrect
//! deleted samples.
//!
//! Invariant: every writer holds a [`Change`] from before it reads the head until it has committed.

use std::sync::Arc;

use bytes::Bytes;
use pharos_model::{TenantId, TimestampMs};
use tokio::sync::OwnedMutexGuard;

use super::publish::newer_version;
use super::{Catalog, CommitError};
use crate::keys::{copy_key, folder, manifest_key, pointer_key};
use crate::manifest::{Edit, Manifest, ManifestPointer, PointerError, Retired, SwapOutcome, WriterTerm};
use crate::object::ObjectError;

/// Number of conflicts after which a commit fails, on the assumption that another node leads the partition.
pub const COMMIT_ATTEMPTS_MAX: usize = 5;

/// The exclusive right within this process to change one tenant's manifest. It is released on drop.
#[derive(Debug)]
pub struct Change<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) tenant: TenantId,
    /// The tenant's version floor when the change began. A deletion raises it, which voids the change.
    pub(crate) version_floor: u64,
    _alone: OwnedMutexGuard<()>,
}

impl<'a> Change<'a> {
    pub(super) fn new(catalog: &'a Catalog, tenant: TenantId, alone: OwnedMutexGuard<()>) -> Self {
        let version_floor = catalog.pointers.version_floor(&tenant);
        Self { catalog, tenant, version_floor, _alone: alone }
    }

    /// Commits an edit and returns the manifest version that contains it. An edit that is already applied changes
    /// nothing.
    pub async fn commit(
        &self,
        edit: &Edit,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<Arc<Manifest>, CommitError> {
        let Self { catalog, tenant, .. } = self;
        let partition = catalog.partition;
        for _ in 0..COMMIT_ATTEMPTS_MAX {
            let (current, pointer) = catalog.current_with_pointer(tenant).await?;
            if current.fences(owner) || catalog.leadership.is_over(tenant, owner) {
                return Err(CommitError::Deposed { partition, term: owner.term });
            }

            let Some(mut next) = current.apply(edit, now_ms) else {
                catalog.publish(tenant, now_ms).await;
                return Ok(current);
            };

            if catalog.bucket.is_guarded() && !Box::pin(self.is_newest_in_store(pointer.as_ref())).await? {
                if catalog.pointer(tenant).await? != pointer {
                    continue;
                }
                catalog.bucket.suspect_mismatch();
                return Err(ObjectError::Unverified { key: folder(tenant, partition) }.into());
            }

            next.expired.record(&current, edit, now_ms);
            #[cfg(test)]
            if !catalog.pointers.records_removals() {
                next.expired.clone_from(&current.expired);
            }

            next.leader = Some(owner);
            let before = pointer
                .map(|pointer| [copy_key(&pointer.key), pointer.key, pointer_key(tenant, partition, pointer.version)]);
            next.retired.extend(before.into_iter().flatten().map(|key| Retired { key, since_ms: now_ms }));
            let deleted = catalog.garbage.deleted(tenant);
            next.retired.retain(|retired| !deleted.contains(&retired.key));

            if let Some(done) = self.make_current(current.version, next, owner, now_ms).await? {
                catalog.garbage.forget_deleted(tenant, &deleted);
                catalog.publish(tenant, now_ms).await;
                return Ok(done);
            }
        }

        Err(CommitError::Contended { tenant: tenant.clone(), partition })
    }

    /// Returns whether the store has this version and no successor. A commit would otherwise hide that the store has
    /// been rolled back, or that another cluster writes to it.
    async fn is_newest_in_store(&self, pointer: Option<&ManifestPointer>) -> Result<bool, ObjectError> {
        let Catalog { bucket, partition, .. } = self.catalog;
        if let Some(ManifestPointer { key, .. }) = pointer
            && !bucket.exists(key).await?
            && !bucket.exists(&copy_key(key)).await?
        {
            return Ok(false);
        }
        let version = pointer.map_or(0, |pointer| pointer.version).max(self.version_floor);
        let successor = pointer_key(&self.tenant, *partition, version.saturating_add(1));
        Ok(!bucket.exists(&successor).await?
            || newer_version(bucket, &self.tenant, *partition, version).await?.is_none())
    }

    /// Installs an existing manifest as the first version in this catalog. Backups are created this way.
    pub async fn install(&self, manifest: Manifest, owner: WriterTerm) -> Result<Arc<Manifest>, CommitError> {
        let Some(made) = self.make_current(0, manifest, owner, 0).await? else {
            return Err(CommitError::Contended { tenant: self.tenant.clone(), partition: self.catalog.partition });
        };
        // A backup is unusable without its pointer object.
        self.catalog.try_publish(&self.tenant).await?;
        Ok(made)
    }

    /// Writes a manifest and swaps the pointer to it. Returns `None` if the current version is not `expected`.
    pub(super) async fn make_current(
        &self,
        expected: u64,
        mut next: Manifest,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<Option<Arc<Manifest>>, CommitError> {
        let Self { catalog, tenant, .. } = self;
        if self.version_floor == u64::MAX || self.version_floor != catalog.pointers.version_floor(tenant) {
            return Err(PointerError(format!("tenant {tenant} has been deleted")).into());
        }

        next.version = next.version.max(self.version_floor + 1);
        catalog.bucket.ensure_owned().await?;

        next.format = next.required_format();
        let bytes = Bytes::from(next.encode());
        let checksum = crc32fast::hash(&bytes);
        let key = manifest_key(tenant, catalog.partition, next.version, checksum, owner);
        catalog.garbage.add_uncertain(tenant, [key.clone()]);
        catalog.bucket.put(&key, bytes.clone()).await?;
        catalog.cache_on_disk(&next, super::Slot::Proposed, bytes).await;

        let pointer = ManifestPointer { version: next.version, key: key.clone(), checksum };
        catalog.leadership.begin_swap(tenant);
        let swapped = catalog.pointers.compare_and_swap(tenant, catalog.partition, expected, pointer).await?;
        catalog.leadership.end_swap(tenant);
        if swapped == SwapOutcome::Conflict {
            self.discard(key, now_ms).await?;
            return Ok(None);
        }

        catalog.garbage.settle(tenant, &key, &next);
        let next = Arc::new(next);
        catalog.cache_manifest(tenant, &next);
        if let Some(cache) = &catalog.local_cache {
            cache.promote(tenant).await;
        }
        Ok(Some(next))
    }

    /// Deletes a manifest whose swap was rejected, unless it is current because of an earlier attempt whose response
    /// was lost.
    async fn discard(&self, key: String, now_ms: TimestampMs) -> Result<(), CommitError> {
        let current = self.catalog.pointer(&self.tenant).await?;
        if current.is_none_or(|current| current.key != key) {
            self.catalog.garbage.add_leftovers(&self.tenant, [key.clone()]);
            self.catalog.delete(&self.tenant, key, now_ms).await;
        }
        Ok(())
    }
}
