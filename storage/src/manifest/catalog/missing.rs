//! Deals with a manifest that the metadata has committed and that the store lacks.
//!
//! Nodes cache manifests on their disks, so it is usually known exactly which data files are missing too. Any node may
//! make these changes, and of two that race one succeeds.
//!
//! Invariant: such a manifest is replaced only by one that records what is or may be lost.

use std::collections::HashSet;

use bytes::Bytes;
use pharos_model::{PartitionId, TenantId, TimeRange, TimestampMs};

use super::adopt::keep_deletions;
use super::{Catalog, Change, CommitError, NO_TERM, Origin};
use crate::keys::{copy_key, folder, pointer_key, version_of};
use crate::manifest::{FileEntry, LostSamples, Manifest, ManifestPointer, Retired, WriterTerm};
use crate::object::{Bucket, ObjectError};

/// A committed manifest of which the store has no intact object.
#[derive(Debug)]
pub struct MissingManifest {
    pub tenant: TenantId,
    pub partition: PartitionId,
    pub pointer: ManifestPointer,
    /// The manifest and its stored form, if a node still has them.
    cached: Option<(Manifest, Bytes)>,
    /// The files of the cached manifest that the store lacks.
    files: Vec<FileEntry>,
}

impl MissingManifest {
    pub fn is_cached(&self) -> bool {
        self.cached.is_some()
    }

    /// Returns whether the store is known to have all of its data files.
    pub fn has_all_files(&self) -> bool {
        self.is_cached() && self.files.is_empty()
    }

    /// Returns the time range of the data files that are known to be missing.
    pub fn missing_range(&self) -> Option<TimeRange> {
        let start_ms = self.files.iter().map(|file| file.min_ts).min()?;
        let end_ms = self.files.iter().map(|file| file.max_ts).max()?;
        Some(TimeRange::new(start_ms, end_ms))
    }
}

impl ManifestPointer {
    /// Returns whether the store has the manifest or its copy intact.
    pub async fn is_stored(&self, bucket: &Bucket) -> Result<bool, ObjectError> {
        let mut outcome = Ok(false);
        for key in [self.key.clone(), copy_key(&self.key)] {
            match bucket.get_optional(&key).await {
                Ok(Some(bytes)) if crc32fast::hash(&bytes) == self.checksum => return Ok(true),
                Ok(_) => {}
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }
}

impl Catalog {
    /// Finds out what is missing together with a manifest that is not [stored](ManifestPointer::is_stored). Only reads.
    pub async fn examine_missing(
        &self,
        tenant: TenantId,
        pointer: ManifestPointer,
    ) -> Result<MissingManifest, ObjectError> {
        let decode = |bytes: Bytes| Some((Manifest::decode(&bytes, pointer.checksum).ok()?, bytes));
        let mut cached = self.known(&tenant).and_then(|known| decode(known.encode().into()));
        if cached.is_none() {
            cached = self.cached_on_disk(&tenant, &pointer).await.and_then(decode);
        }
        if cached.is_none()
            && let Some(peers) = &self.peers
        {
            cached = peers.fetch(&tenant, self.partition, &pointer).await.and_then(decode);
        }

        let sizes = self.bucket.sizes(&format!("{}/data", folder(&tenant, self.partition))).await?;
        let listed = cached.iter().flat_map(|(manifest, _)| manifest.all_files());
        let files = listed.filter(|file| sizes.get(&file.key) != Some(&file.bytes)).cloned().collect();
        Ok(MissingManifest { tenant, partition: self.partition, pointer, cached, files })
    }
}

impl Change<'_> {
    /// Gives the store a current manifest again. Unless it [has all files](MissingManifest::has_all_files), this gives
    /// samples up for good, which an operator must have accepted. `node` is the ID of this node.
    pub async fn replace_missing(
        &self,
        missing: MissingManifest,
        node: u64,
        now_ms: TimestampMs,
    ) -> Result<(), CommitError> {
        let Self { catalog, tenant, .. } = self;
        let MissingManifest { pointer, cached, files, .. } = missing;
        let mut next = match cached {
            Some((_, bytes)) if files.is_empty() => {
                catalog.bucket.put(&pointer.key, bytes).await?;
                return catalog.try_publish(tenant).await;
            }
            Some((mut manifest, _)) => {
                manifest.give_up(&files, &self.manifest_of_store().await?);
                manifest
            }
            None => {
                let mut manifest = self.manifest_of_store().await?;
                manifest.leader = Some(WriterTerm { node, term: NO_TERM });
                // Late samples and imports can have added files of any time.
                manifest.lost.push(LostSamples::uncounted(None, now_ms));
                manifest
            }
        };

        let mut obsolete = Vec::new();
        for part in ["manifests", "copies", "pointers"] {
            obsolete.extend(catalog.bucket.list(&format!("{}/{part}", folder(tenant, catalog.partition))).await?);
        }
        let retired: HashSet<String> = next.retired.iter().map(|retired| retired.key.clone()).collect();
        obsolete
            .retain(|key| !retired.contains(key) && version_of(key).is_some_and(|version| version <= pointer.version));
        next.retired.extend(obsolete.into_iter().map(|key| Retired { key, since_ms: now_ms }));

        self.commit_without_leading(pointer.version, next, node, now_ms).await
    }

    /// Records a loss, unless the manifest has it already. `node` is the ID of this node.
    pub(crate) async fn record_loss(
        &self,
        lost: LostSamples,
        node: u64,
        now_ms: TimestampMs,
    ) -> Result<(), CommitError> {
        let Self { catalog, tenant, .. } = self;
        let (current, pointer) = catalog.current_with_pointer(tenant).await?;
        if current.lost.contains(&lost) {
            return catalog.try_publish(tenant).await;
        }
        let mut next = Manifest::clone(&current);
        next.lost.push(lost);
        if let Some(ManifestPointer { version, key, .. }) = pointer {
            let obsolete = [copy_key(&key), key, pointer_key(tenant, catalog.partition, version)];
            next.retired.extend(obsolete.map(|key| Retired { key, since_ms: now_ms }));
        }
        self.commit_without_leading(current.version, next, node, now_ms).await
    }

    async fn commit_without_leading(
        &self,
        expected: u64,
        mut next: Manifest,
        node: u64,
        now_ms: TimestampMs,
    ) -> Result<(), CommitError> {
        let Self { catalog, tenant, .. } = self;
        next.version = expected + 1;
        if self.make_current(expected, next, WriterTerm { node, term: NO_TERM }, now_ms).await?.is_none() {
            return Err(CommitError::Contended { tenant: tenant.clone(), partition: catalog.partition });
        }
        catalog.try_publish(tenant).await
    }

    /// Returns a manifest of all data files in the store, with the deletions of the newest manifest there.
    async fn manifest_of_store(&self) -> Result<Manifest, CommitError> {
        let Self { catalog, tenant, version_floor, .. } = self;
        let newest = catalog.find_newest(tenant).await?;
        // The store may be from before the deletion of an earlier tenant of this name.
        let Some(newest) = newest.filter(|found| *version_floor == 0 || found.manifest.version > *version_floor) else {
            return Ok(Manifest::empty(tenant, catalog.partition));
        };
        if !matches!(newest.origin, Origin::Stored(_)) {
            return Ok(newest.manifest);
        }
        let mut rebuilt = catalog.manifest_of_files(tenant, newest.manifest.version).await?;
        keep_deletions(&mut rebuilt, newest.manifest);
        Ok(rebuilt)
    }
}
