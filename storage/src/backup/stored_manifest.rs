//! A manifest as it is stored, which can be written to another store or put back later.

use bytes::Bytes;
use pharos_model::{PartitionId, TenantId};
use serde::{Deserialize, Serialize};

use super::error::BackupError;
use crate::keys::{copy_key, manifest_key, pointer_key};
use crate::manifest::{Adoptable, Catalog, CommitError, Manifest, ManifestPointer, NO_TERM, Origin, WriterTerm};
use crate::object::Bucket;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StoredManifest {
    pub pointer: ManifestPointer,
    /// Whether it had a copy or a pointer object.
    pub is_committed: bool,
    text: String,
}

impl StoredManifest {
    /// Encodes a manifest that no node has written.
    pub(super) fn of(tenant: &TenantId, manifest: &Manifest) -> Self {
        let (version, bytes) = (manifest.version, manifest.encode());
        let (checksum, owner) = (crc32fast::hash(&bytes), WriterTerm { node: 0, term: NO_TERM });
        let key = manifest_key(tenant, PartitionId(manifest.partition), version, checksum, owner);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        Self { pointer: ManifestPointer { version, key, checksum }, is_committed: true, text }
    }

    /// Returns the manifest that a restore would adopt, or `None` if none was ever written.
    pub(super) async fn newest(
        bucket: &Bucket,
        tenant: &TenantId,
        partition: PartitionId,
    ) -> Result<Option<Self>, BackupError> {
        let catalog = Catalog::of_store(partition, bucket);
        match catalog.find_newest(tenant).await? {
            Some(Adoptable { origin: Origin::Stored(found), .. }) => {
                let text = String::from_utf8_lossy(&catalog.read_bytes(&found.pointer).await?).into_owned();
                Ok(Some(Self { pointer: found.pointer, is_committed: found.is_committed, text }))
            }
            Some(Adoptable { origin: Origin::Lost(key), .. }) => Err(BackupError::Damaged { key }),
            _ => Ok(None),
        }
    }

    pub(super) fn decode(&self) -> Result<Manifest, CommitError> {
        let decoded = Manifest::decode(self.text.as_bytes(), self.pointer.checksum);
        decoded.map_err(|source| CommitError::Manifest { key: self.pointer.key.clone(), source })
    }

    /// Returns the manifest, its copy and its pointer object, in the order in which they must be written.
    pub(super) fn objects(&self, tenant: &TenantId, partition: PartitionId) -> [(String, Bytes); 3] {
        let (Self { pointer, .. }, text) = (self, Bytes::from(self.text.clone()));
        let encoded = serde_json::to_vec(pointer).expect("a pointer is plain data");
        [
            (pointer.key.clone(), text.clone()),
            (copy_key(&pointer.key), text),
            (pointer_key(tenant, partition, pointer.version), encoded.into()),
        ]
    }
}
