//! Stores manifest pointers in the metadata group.

use async_trait::async_trait;
use pharos_cluster::meta::{self, MetaClient, SwapError};
use pharos_model::{PartitionId, TenantId};
use pharos_storage::manifest::{ManifestPointer, PointerError, PointerStore, SwapOutcome};

/// A pointer store on the metadata group. Each pointer is a version and a string with the checksum and the key.
#[derive(Debug)]
pub struct MetaPointers(pub MetaClient);

#[async_trait]
impl PointerStore for MetaPointers {
    async fn get(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<Option<ManifestPointer>>, PointerError> {
        read_all(self.0.manifests_of(tenant, partitions).await.map_err(pointer_error)?)
    }

    async fn last_known(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<Option<ManifestPointer>>, PointerError> {
        read_all(self.0.local_manifests_of(tenant, partitions))
    }

    async fn versions(&self, partition: PartitionId) -> Result<Vec<(TenantId, u64)>, PointerError> {
        let rows = self.0.manifest_versions(partition).await.map_err(pointer_error)?;
        rows.into_iter()
            .map(|(tenant, version)| Ok((TenantId::new(&tenant).map_err(pointer_error)?, version)))
            .collect()
    }

    async fn compare_and_swap(
        &self,
        tenant: &TenantId,
        partition: PartitionId,
        expected: u64,
        next: ManifestPointer,
    ) -> Result<SwapOutcome, PointerError> {
        let version = next.version;
        let object = write(&next);
        let swapped = if version == expected.saturating_add(1) {
            self.0.swap_manifest(partition, tenant, expected, object).await
        } else {
            self.0.adopt_manifest(partition, tenant, expected, meta::ManifestPointer { version, object }).await
        };
        match swapped {
            Ok(_) => Ok(SwapOutcome::Done),
            Err(SwapError::Conflict { .. }) => Ok(SwapOutcome::Conflict),
            Err(SwapError::Meta(error)) => Err(pointer_error(error)),
        }
    }

    fn version_floor(&self, tenant: &TenantId) -> u64 {
        self.0.deletions().version_floor(tenant.as_str())
    }
}

fn read_all(stored: Vec<Option<meta::ManifestPointer>>) -> Result<Vec<Option<ManifestPointer>>, PointerError> {
    stored.into_iter().map(|stored| stored.map(|stored| read(stored.version, &stored.object)).transpose()).collect()
}

fn pointer_error(error: impl std::error::Error + 'static) -> PointerError {
    PointerError(pharos_model::causes::with_causes(&error))
}

/// Encodes a pointer as `CHECKSUM KEY`, with the checksum in hexadecimal.
pub fn write(pointer: &ManifestPointer) -> String {
    format!("{:08x} {}", pointer.checksum, pointer.key)
}

pub fn read(version: u64, text: &str) -> Result<ManifestPointer, PointerError> {
    text.split_once(' ')
        .and_then(|(checksum, key)| {
            let checksum = u32::from_str_radix(checksum, 16).ok()?;
            Some(ManifestPointer { version, key: key.to_owned(), checksum })
        })
        .ok_or_else(|| PointerError(format!("`{text}` is not a checksum followed by a key")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pointers_survive_their_text() {
        let pointer = ManifestPointer { version: 7, key: "a/b c/manifest-7".into(), checksum: 0x00ab_cdef };
        assert_eq!(read(7, &write(&pointer)), Ok(pointer));
        assert!(read(1, "nonsense").is_err());
    }
}
