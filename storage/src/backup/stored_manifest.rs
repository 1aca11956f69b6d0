//! A manifest as it is stored, which can be written to another store or put back later.

use bytes::Bytes;
use pharos_model::{PartitionId, TenantId};
use serde::{Deserialize, Serialize};

use super::error::BackupError;
use crate::keys::{copy_key, folder, manifest_key, pointer_key, version_of};
use crate::manifest::{Catalog, CommitError, FileEntry, Manifest, ManifestPointer, NO_TERM, Origin, WriterTerm};
use crate::object::Bucket;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StoredManifest {
    pub pointer: ManifestPointer,
    /// Whether it had a copy or a pointer object.
    pub is_committed: bool,
    text: String,
    /// The last manifest of each other history, which a cluster with the same ID has committed. A restore joins them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    forks: Vec<Fork>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Fork {
    key: String,
    text: String,
    /// The files that only this fork has.
    files: Vec<FileEntry>,
}

impl StoredManifest {
    /// Encodes a manifest that no node has written.
    pub(super) fn of(tenant: &TenantId, manifest: &Manifest) -> Self {
        let version = manifest.version;
        let bytes = manifest.encode();
        let checksum = crc32fast::hash(&bytes);
        let owner = WriterTerm { node: 0, term: NO_TERM };
        let key = manifest_key(tenant, PartitionId(manifest.partition), version, checksum, owner);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        Self { pointer: ManifestPointer { version, key, checksum }, is_committed: true, text, forks: Vec::new() }
    }

    /// Returns the manifest that a restore would adopt, or `None` if none was ever written.
    pub(super) async fn newest(
        bucket: &Bucket,
        tenant: &TenantId,
        partition: PartitionId,
    ) -> Result<Option<Self>, BackupError> {
        let catalog = Catalog::of_store(partition, bucket);
        let Some(mut found) = catalog.find_newest(tenant).await? else { return Ok(None) };

        let mut forks = Vec::new();
        let pointers = found.forks(None);
        for (pointer, files) in Box::pin(catalog.join_forks(&mut found.manifest, pointers)).await? {
            let bytes = catalog.read_bytes(&pointer).await?;
            forks.push(Fork { key: pointer.key, text: String::from_utf8_lossy(&bytes).into_owned(), files });
        }

        match found.origin {
            Origin::Stored(newest) => {
                let text = String::from_utf8_lossy(&catalog.read_bytes(&newest.pointer).await?).into_owned();
                Ok(Some(Self { pointer: newest.pointer, is_committed: newest.is_committed, text, forks }))
            }
            Origin::Lost(key) => Err(BackupError::Damaged { key }),
            Origin::Files => Ok(None),
        }
    }

    /// Returns the other manifests that the metadata may point to, if this one is the newest. There are some only while
    /// the store does not show whether it was committed.
    pub(super) async fn alternatives(
        &self,
        bucket: &Bucket,
        tenant: &TenantId,
        partition: PartitionId,
    ) -> Result<Vec<Self>, BackupError> {
        let mut found = Vec::new();
        if self.is_committed {
            return Ok(found);
        }

        let published = Catalog::of_store(partition, bucket).recover_pointer(tenant).await?;
        let published_version = published.as_ref().map_or(0, |pointer| pointer.version);
        for key in bucket.list(&format!("{}/manifests", folder(tenant, partition))).await? {
            let version = version_of(&key).unwrap_or_default();
            let is_committed = published.as_ref().is_some_and(|pointer| pointer.key == key);
            let may_be_current = is_committed || version > published_version;
            if !may_be_current || version > self.pointer.version || key == self.pointer.key {
                continue;
            }

            let bytes = bucket.get(&key).await?;
            let checksum = crc32fast::hash(&bytes);
            // The name has the checksum, unless a power loss has torn the object.
            if key.contains(&format!("-{checksum:08x}-")) {
                let text = String::from_utf8_lossy(&bytes).into_owned();
                found.push(Self {
                    pointer: ManifestPointer { version, key, checksum },
                    is_committed,
                    text,
                    forks: Vec::new(),
                });
            }
        }

        Ok(found)
    }

    pub(super) fn decode(&self) -> Result<Manifest, CommitError> {
        decode(self.text.as_bytes(), &self.pointer)
    }

    /// Returns the manifest with the files and the deletions of its forks, as a restore would adopt it.
    pub(super) fn joined(&self) -> Result<Manifest, CommitError> {
        let mut manifest = self.decode()?;
        for Fork { key, text, files } in &self.forks {
            let fork = Manifest::decode(text.as_bytes(), crc32fast::hash(text.as_bytes()));
            let fork = fork.map_err(|source| CommitError::Manifest { key: key.clone(), source })?;
            // Release 0.3.0 has recorded each version of a fork, and they list the same files.
            let mut unknown = manifest.unknown_files(&fork);
            unknown.retain(|file| files.contains(file));
            manifest.join_fork(&fork, &unknown);
        }
        Ok(manifest)
    }

    /// Returns the files that a restore from this manifest needs.
    pub(super) fn files(&self) -> Result<Vec<FileEntry>, CommitError> {
        Ok(self.decode()?.all_files().chain(self.forks.iter().flat_map(|fork| &fork.files)).cloned().collect())
    }

    /// Returns the keys that its forks need. Nothing else in a store shows that one of them is missing.
    pub(super) fn fork_keys(&self) -> impl Iterator<Item = String> {
        self.forks.iter().flat_map(|fork| fork.files.iter().map(|file| file.key.clone()).chain([copy_key(&fork.key)]))
    }

    /// Returns the objects of the manifest and of its forks, in the order in which they must be written. Its copy and its
    /// pointer object are left out unless it is known to be committed, because they would make the store seem newer than
    /// the disks.
    pub(super) fn objects(&self, tenant: &TenantId, partition: PartitionId) -> Vec<(String, Bytes)> {
        let pointer = &self.pointer;
        let text = Bytes::from(self.text.clone());
        let mut objects = vec![(pointer.key.clone(), text.clone())];
        if self.is_committed {
            let encoded = serde_json::to_vec(pointer).expect("a pointer is plain data");
            objects.push((copy_key(&pointer.key), text));
            objects.push((pointer_key(tenant, partition, pointer.version), encoded.into()));
        }
        // A fork must never be the newest manifest, because some of its files may be gone.
        for fork in &self.forks {
            objects.extend([fork.key.clone(), copy_key(&fork.key)].map(|key| (key, fork.text.clone().into())));
        }
        objects
    }
}

fn decode(bytes: &[u8], pointer: &ManifestPointer) -> Result<Manifest, CommitError> {
    Manifest::decode(bytes, pointer.checksum)
        .map_err(|source| CommitError::Manifest { key: pointer.key.clone(), source })
}
