//! Merges a survivor's manifest pointers with those in the object store.
//!
//! The survivor may have missed commits. With its own pointers, it would hide the newer data files and then delete them
//! as the leftovers of earlier leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_cluster::meta::{self, ManifestRow};
use pharos_cluster::node::Survivor;
use pharos_model::{PartitionId, TenantId};
use pharos_replica::{deletion_markers, manifest_pointers};
use pharos_storage::manifest::{Catalog, CommitError, ManifestPointer, MemoryPointers, PointerError, PointerStore};
use pharos_storage::object::Bucket;
use pharos_storage::restore::stored_partitions;

/// The grace period of catalogs that only read.
const NEVER_DELETE_MS: i64 = i64::MAX;

/// The newest pointer of each partition and tenant.
pub(super) struct NewestPointers {
    pointers: BTreeMap<(PartitionId, TenantId), ManifestPointer>,
    newer_in_store: usize,
}

impl NewestPointers {
    pub(super) async fn read(survivor: &Survivor, bucket: &Bucket) -> Result<Self, CommitError> {
        let mut pointers = BTreeMap::new();
        for ManifestRow { partition, tenant, pointer } in survivor.manifests() {
            let tenant = TenantId::new(&tenant).map_err(|error| PointerError(error.to_string()))?;
            pointers
                .insert((PartitionId(partition), tenant), manifest_pointers::read(pointer.version, &pointer.object)?);
        }
        let mut newer_in_store = 0;
        for (tenant, partition) in stored_partitions(bucket).await? {
            let catalog = Catalog::new(partition, bucket.clone(), Arc::new(MemoryPointers::default()), NEVER_DELETE_MS);
            let Some(stored) = catalog.recover_pointer(&tenant).await? else { continue };
            let key = (partition, tenant);
            // The store wins a tie, because it has only pointers that were committed.
            if pointers.get(&key).is_none_or(|own| own.version <= stored.version && *own != stored) {
                pointers.insert(key, stored);
                newer_in_store += 1;
            }
        }
        let deletions = deletion_markers::read(bucket).await?;
        pointers.retain(|(_, tenant), pointer| pointer.version > deletions.version_floor(tenant.as_str()));
        Ok(Self { pointers, newer_in_store })
    }

    pub(super) fn newer_in_store(&self) -> usize {
        self.newer_in_store
    }

    /// Returns the highest term of a manifest. The manifest would fence a leader of a lower term.
    pub(super) fn newest_term(&self) -> u64 {
        self.pointers.values().filter_map(ManifestPointer::writer).map(|writer| writer.term).max().unwrap_or(0)
    }

    /// Returns a catalog that reads the manifests of a partition.
    pub(super) async fn catalog(&self, partition: PartitionId, bucket: &Bucket) -> Result<Catalog, CommitError> {
        let store = Arc::new(MemoryPointers::default());
        for ((_, tenant), pointer) in self.pointers.iter().filter(|((of, _), _)| *of == partition) {
            store.compare_and_swap(tenant, partition, 0, pointer.clone()).await?;
        }
        Ok(Catalog::new(partition, bucket.clone(), store, NEVER_DELETE_MS))
    }

    /// Returns the pointers as the metadata stores them.
    pub(super) fn rows(&self) -> Vec<ManifestRow> {
        let row = |((partition, tenant), pointer): (&(PartitionId, TenantId), &ManifestPointer)| ManifestRow {
            partition: partition.0,
            tenant: tenant.as_str().to_owned(),
            pointer: meta::ManifestPointer { version: pointer.version, object: manifest_pointers::write(pointer) },
        };
        self.pointers.iter().map(row).collect()
    }
}
