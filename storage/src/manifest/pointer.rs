//! The pointer to the current manifest, and the interface to the store that holds it.

use std::collections::BTreeMap;
use std::fmt;

use async_trait::async_trait;
use parking_lot::Mutex;
use pharos_model::{PartitionId, TenantId};
use serde::{Deserialize, Serialize};

use crate::keys::{WriterTerm, owner_of};

/// A reference to one version of a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManifestPointer {
    pub version: u64,
    /// Key of the manifest in the object store.
    pub key: String,
    /// CRC-32 of the manifest's bytes.
    pub checksum: u32,
}

impl ManifestPointer {
    /// Returns the leader that wrote the manifest.
    pub fn writer(&self) -> Option<WriterTerm> {
        owner_of(&self.key)
    }
}

/// The pointer store did not respond. A swap may or may not have happened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("manifest pointer: {0}")]
pub struct PointerError(pub String);

/// The result of a compare-and-swap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwapOutcome {
    Done,
    /// Another version is current; nothing was changed.
    Conflict,
}

/// How new the manifests of a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// They include every change that was acknowledged before the read.
    Current,
    /// They are the newest that this node knows of, which needs no quorum.
    LastKnown,
}

/// A linearizable store for the current pointer of each tenant and partition. The node implements it on the metadata
/// group, and [`MemoryPointers`] implements it for tests and backups.
#[async_trait]
pub trait PointerStore: fmt::Debug + Send + Sync {
    /// Atomically reads the tenant's current pointer in each of the partitions. An entry is `None` before the first
    /// change.
    async fn get(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<Option<ManifestPointer>>, PointerError>;

    /// Like [`Self::get`], but asks no other node, so the pointers may be outdated.
    async fn last_known(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<Option<ManifestPointer>>, PointerError> {
        self.get(tenant, partitions).await
    }

    /// Returns the sorted tenants that have a pointer in the partition, each with its current version.
    async fn versions(&self, partition: PartitionId) -> Result<Vec<(TenantId, u64)>, PointerError>;

    /// Makes `next` current if the current version is `expected` (0 for none).
    async fn compare_and_swap(
        &self,
        tenant: &TenantId,
        partition: PartitionId,
        expected: u64,
        next: ManifestPointer,
    ) -> Result<SwapOutcome, PointerError>;

    /// Returns the version up to which the tenant's manifests were deleted with the tenant, or `u64::MAX` during a
    /// deletion. It is at least as recent as the last read of a pointer.
    fn version_floor(&self, _tenant: &TenantId) -> u64 {
        0
    }

    /// Returns whether commits record what they remove, which releases before protocol version 10 did not.
    #[cfg(test)]
    fn records_removals(&self) -> bool;
}

/// A pointer store in the memory of one process.
#[derive(Debug, Default)]
pub struct MemoryPointers {
    pointers: Mutex<BTreeMap<(PartitionId, TenantId), ManifestPointer>>,
    #[cfg(test)]
    records_removals: Mutex<bool>,
}

#[cfg(test)]
impl MemoryPointers {
    /// Sets [`PointerStore::records_removals`], which is false by default.
    pub(crate) fn set_records_removals(&self, records: bool) {
        *self.records_removals.lock() = records;
    }
}

#[async_trait]
impl PointerStore for MemoryPointers {
    async fn get(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<Option<ManifestPointer>>, PointerError> {
        let pointers = self.pointers.lock();
        Ok(partitions.iter().map(|partition| pointers.get(&(*partition, tenant.clone())).cloned()).collect())
    }

    async fn versions(&self, partition: PartitionId) -> Result<Vec<(TenantId, u64)>, PointerError> {
        let pointers = self.pointers.lock();
        let of_partition = pointers.iter().filter(|((of, _), _)| *of == partition);
        Ok(of_partition.map(|((_, tenant), pointer)| (tenant.clone(), pointer.version)).collect())
    }

    async fn compare_and_swap(
        &self,
        tenant: &TenantId,
        partition: PartitionId,
        expected: u64,
        next: ManifestPointer,
    ) -> Result<SwapOutcome, PointerError> {
        let mut pointers = self.pointers.lock();
        let head_key = (partition, tenant.clone());
        if pointers.get(&head_key).map_or(0, |pointer| pointer.version) != expected {
            return Ok(SwapOutcome::Conflict);
        }
        pointers.insert(head_key, next);
        Ok(SwapOutcome::Done)
    }

    #[cfg(test)]
    fn records_removals(&self) -> bool {
        *self.records_removals.lock()
    }
}
