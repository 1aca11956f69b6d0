//! Changes the manifests of one partition.
//!
//! A file is made of what the head had at one moment, and a deletion goes to the head first and to the manifest after it. Were
//! the two mixed, a file made before the deletion could come into the manifest after it, and bring back what was
//! deleted. So whoever changes anything holds a [`Change`] from before it looks at the head until it has committed.

use std::sync::Arc;

use bytes::Bytes;
use pharos_model::{TenantId, TimestampMs};
use tokio::sync::OwnedMutexGuard;

use super::{Catalog, CommitError};
use crate::keys::{copy_key, manifest_key, pointer_key};
use crate::manifest::{Edit, Manifest, ManifestPointer, Retired, SwapOutcome, WriterTerm};

/// A commit that meets other versions this often gives up: somebody else leads the partition.
pub const COMMIT_ATTEMPTS_MAX: usize = 5;

/// The right to change one tenant's manifest: one in the process at a time, given back when it is dropped.
#[derive(Debug)]
pub struct Change<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) tenant: TenantId,
    _alone: OwnedMutexGuard<()>,
}

impl<'a> Change<'a> {
    pub(super) fn new(catalog: &'a Catalog, tenant: TenantId, alone: OwnedMutexGuard<()>) -> Self {
        Self { catalog, tenant, _alone: alone }
    }

    /// Makes an edit current and returns the version that has it; an edit that is there already is left alone.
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
            next.leader = Some(owner);
            let before = pointer
                .map(|pointer| [copy_key(&pointer.key), pointer.key, pointer_key(tenant, partition, pointer.version)]);
            next.retired.extend(before.into_iter().flatten().map(|key| Retired { key, since_ms: now_ms }));
            let deleted = catalog.garbage.deleted(tenant);
            next.retired.retain(|retired| !deleted.contains(&retired.key));
            if let Some(done) = self.make_current(current.version, next, (owner, now_ms)).await? {
                catalog.garbage.forget_deleted(tenant, &deleted);
                catalog.publish(tenant, now_ms).await;
                return Ok(done);
            }
        }
        Err(CommitError::Contended { tenant: tenant.clone(), partition })
    }

    /// Makes a manifest of other origin the first one here: how a copy is begun.
    pub async fn install(&self, manifest: Manifest, owner: WriterTerm) -> Result<Arc<Manifest>, CommitError> {
        let Some(made) = self.make_current(0, manifest, (owner, 0)).await? else {
            return Err(CommitError::Contended { tenant: self.tenant.clone(), partition: self.catalog.partition });
        };
        // A copy is of no use without its pointer.
        self.catalog.try_publish(&self.tenant).await?;
        Ok(made)
    }

    /// Writes a version and swaps the pointer to it; `None` when another version than `expected` is current.
    pub(super) async fn make_current(
        &self,
        expected: u64,
        next: Manifest,
        (owner, now_ms): (WriterTerm, TimestampMs),
    ) -> Result<Option<Arc<Manifest>>, CommitError> {
        let Self { catalog, tenant, .. } = self;
        let bytes = Bytes::from(next.encode());
        let checksum = crc32fast::hash(&bytes);
        let key = manifest_key(tenant, catalog.partition, next.version, checksum, owner);
        catalog.garbage.add_uncertain(tenant, [key.clone()]);
        catalog.bucket.put(&key, bytes).await?;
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
        Ok(Some(next))
    }

    /// Deletes a version whose swap was refused, unless it is current all the same: by an earlier try whose answer was lost.
    async fn discard(&self, key: String, now_ms: TimestampMs) -> Result<(), CommitError> {
        let current = self.catalog.pointer(&self.tenant).await?;
        if current.is_none_or(|current| current.key != key) {
            self.catalog.garbage.add_leftovers(&self.tenant, [key.clone()]);
            self.catalog.delete(&self.tenant, key, now_ms).await;
        }
        Ok(())
    }
}
