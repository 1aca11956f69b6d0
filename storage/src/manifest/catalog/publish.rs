//! Writes a redundant copy of the current manifest and a pointer object after each change.
//!
//! The copy lets a manifest survive the loss of its object. The pointer object lets a bucket survive the loss of the
//! metadata group. Ingestion waits for neither: a failed write is retried the next time the manifest is checked.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::{PartitionId, TenantId, TimestampMs};
use tracing::{error, warn};

use super::{Catalog, CommitError};
use crate::keys::{copy_key, folder, pointer_key, version_of};
use crate::manifest::{Manifest, ManifestError, ManifestPointer};
use crate::object::{Bucket, ObjectError, PutOutcome};
use crate::retries::Retries;

/// The version of each manifest whose pointer object and copy are known to exist.
#[derive(Debug)]
pub(super) struct Published {
    versions: Mutex<HashMap<TenantId, u64>>,
    /// The number of changes of `versions`.
    changes: AtomicU64,
    failing: Retries<TenantId>,
}

impl Published {
    pub(super) fn new(failing: Retries<TenantId>) -> Self {
        Self { versions: Mutex::default(), changes: AtomicU64::new(0), failing }
    }

    pub(super) fn resign(&self) {
        self.failing.clear();
    }
}

impl Catalog {
    /// Writes the pointer object and the copy of the current manifest, unless they exist. A leader calls this before
    /// anything else, because its predecessor may have crashed between the swap and this step.
    pub async fn publish(&self, tenant: &TenantId, now_ms: TimestampMs) {
        if !self.published.failing.is_due(tenant, now_ms) {
            return;
        }
        match self.try_publish(tenant).await {
            Ok(()) => _ = self.published.failing.record_success(tenant),
            Err(error) => {
                if self.published.failing.record_failure(tenant.clone(), now_ms) {
                    let error = &error as &dyn std::error::Error;
                    let partition = self.partition;
                    warn!(error, %tenant, %partition, "cannot write the manifest pointer to the object store, retrying. It is only needed to rebuild a cluster from its object store");
                }
            }
        }
    }

    pub(crate) fn is_published(&self, tenant: &TenantId, version: u64) -> bool {
        self.published.versions.lock().get(tenant) == Some(&version)
    }

    /// Returns a number that changes whenever [`Self::published_versions`] does.
    pub(crate) fn publications(&self) -> u64 {
        self.published.changes.load(Ordering::Acquire)
    }

    /// Returns the last version that this process has published for each tenant.
    pub(crate) fn published_versions(&self) -> HashMap<TenantId, u64> {
        self.published.versions.lock().clone()
    }

    pub(crate) async fn try_publish(&self, tenant: &TenantId) -> Result<(), CommitError> {
        let (manifest, Some(pointer)) = self.current_with_pointer(tenant).await? else { return Ok(()) };
        if self.is_published(tenant, pointer.version) {
            return Ok(());
        }
        if let Some(copy) = self.stored_bytes(&manifest, &pointer).await? {
            self.write_once(&copy_key(&pointer.key), copy).await?;
        }
        let text = Bytes::from(serde_json::to_vec(&pointer).expect("a pointer is plain data"));
        self.write_once(&pointer_key(tenant, self.partition, pointer.version), text).await?;
        self.published.versions.lock().insert(tenant.clone(), pointer.version);
        self.published.changes.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Returns the bytes that `pointer` refers to. They are read from the store if an earlier release encoded the
    /// manifest differently, and the result is `None` if that object is lost.
    async fn stored_bytes(&self, manifest: &Manifest, pointer: &ManifestPointer) -> Result<Option<Bytes>, CommitError> {
        let encoded = Bytes::from(manifest.encode());
        if crc32fast::hash(&encoded) == pointer.checksum {
            return Ok(Some(encoded));
        }
        match self.read_object(&pointer.key, pointer.checksum).await {
            Ok((_, bytes)) => Ok(Some(bytes)),
            Err(error) if is_loss(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes an object whose key determines its content. An existing object with different content was torn by a power
    /// loss or is corrupt, so it is overwritten.
    async fn write_once(&self, key: &str, bytes: Bytes) -> Result<(), ObjectError> {
        if self.bucket.create(key, bytes.clone()).await? == PutOutcome::Existed
            && !self.bucket.get(key).await.is_ok_and(|found| found == bytes)
        {
            self.bucket.put(key, bytes).await?;
        }
        Ok(())
    }

    /// Reads a manifest. If its object is lost or corrupt, reads the copy and restores the object from it.
    pub(super) async fn read(&self, pointer: &ManifestPointer) -> Result<Manifest, CommitError> {
        let reason = match self.read_object(&pointer.key, pointer.checksum).await {
            Ok((manifest, bytes)) => {
                self.cache_on_disk(&manifest, super::Slot::Current, bytes).await;
                return Ok(manifest);
            }
            // The store is unreachable or the manifest is from a later release, so reading the copy would not help.
            Err(error) if !self.bucket.is_local() && !is_loss(&error) => return Err(error),
            Err(error) => error,
        };

        let (manifest, bytes) = match self.read_object(&copy_key(&pointer.key), pointer.checksum).await {
            Ok(copy) => copy,
            Err(error) if !is_loss(&reason) || !is_loss(&error) => return Err(reason),
            Err(_) => return Err(CommitError::Lost { key: pointer.key.clone(), source: Box::new(reason) }),
        };

        error!(
            error = &reason as &dyn std::error::Error,
            key = pointer.key,
            "manifest missing or damaged, restored from its copy. Nothing is lost. Check the disk of the object store"
        );
        if let Err(error) = self.bucket.put(&pointer.key, bytes).await {
            warn!(
                error = &error as &dyn std::error::Error,
                "cannot write the restored manifest, its copy stays in use"
            );
        }

        Ok(manifest)
    }

    async fn read_object(&self, key: &str, checksum: u32) -> Result<(Manifest, Bytes), CommitError> {
        let bytes = self.bucket.get(key).await?;
        let manifest = Manifest::decode(&bytes, checksum);
        let manifest = manifest.map_err(|source| CommitError::Manifest { key: key.to_owned(), source })?;
        Ok((manifest, bytes))
    }

    /// Returns the bytes of a manifest, from its object or from its copy.
    pub(crate) async fn read_bytes(&self, pointer: &ManifestPointer) -> Result<Bytes, CommitError> {
        let (_, bytes) = match self.read_object(&pointer.key, pointer.checksum).await {
            Err(error) if is_loss(&error) => self.read_object(&copy_key(&pointer.key), pointer.checksum).await?,
            read => read?,
        };
        Ok(bytes)
    }

    /// Lists the pointer objects and returns the newest. Used to rebuild a cluster from its bucket alone.
    pub async fn recover_pointer(&self, tenant: &TenantId) -> Result<Option<ManifestPointer>, CommitError> {
        let folder = format!("{}/pointers", folder(tenant, self.partition));
        for key in self.bucket.list(&folder).await?.into_iter().rev() {
            let bytes = self.bucket.get(&key).await?;
            if let Ok(pointer) = serde_json::from_slice::<ManifestPointer>(&bytes) {
                return Ok(Some(pointer));
            }
        }
        Ok(None)
    }
}

/// Returns the newest version above `known` that the store proves to have been committed, if any.
pub async fn newer_version(
    bucket: &Bucket,
    tenant: &TenantId,
    partition: PartitionId,
    known: u64,
) -> Result<Option<u64>, ObjectError> {
    let folder = folder(tenant, partition);
    let newer = |keys: Vec<String>| -> Vec<u64> {
        keys.iter().filter_map(|key| version_of(key)).filter(|version| *version > known).collect()
    };
    let published = newer(bucket.list(&format!("{folder}/pointers")).await?);
    if published.is_empty() {
        return Ok(None);
    }
    // A pointer whose manifest has been collected as an orphan hides nothing.
    let mut present = newer(bucket.list(&format!("{folder}/manifests")).await?);
    present.extend(newer(bucket.list(&format!("{folder}/copies")).await?));
    Ok(published.into_iter().filter(|version| present.contains(version)).max())
}

/// Returns whether an error means that an object is missing or corrupt. An unreachable store has lost nothing, and an
/// intact manifest that does not parse may be from a later release.
fn is_loss(error: &CommitError) -> bool {
    matches!(
        error,
        CommitError::Object(ObjectError::NotFound { .. })
            | CommitError::Manifest { source: ManifestError::Checksum { .. }, .. }
    )
}
