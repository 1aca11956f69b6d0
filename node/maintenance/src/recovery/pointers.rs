//! Brings a survivor's manifest pointers up to date with the object store, by the adoption that a restore uses.
//!
//! The survivor may have missed commits. With its own pointers, it would hide the newer data files and then delete them
//! as the leftovers of earlier leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_cluster::meta::{self, ManifestRow};
use pharos_cluster::node::Survivor;
use pharos_model::{PartitionId, TenantId, TimestampMs};
use pharos_replica::{deletion_markers, manifest_pointers};
use pharos_storage::manifest::{Catalog, CommitError, ManifestPointer, MemoryPointers, PointerError, PointerStore};
use pharos_storage::object::Bucket;
use pharos_storage::restore::{Adoption, StoredManifests, stored_partitions};
use pharos_storage::seal::SealError;

/// The grace period of catalogs that collect no garbage.
const NEVER_DELETE_MS: i64 = i64::MAX;

/// The newest pointer of each partition and tenant.
pub(super) struct NewestPointers {
    pointers: BTreeMap<(PartitionId, TenantId), ManifestPointer>,
    /// The manifests to adopt.
    outdated: Vec<(PartitionId, TenantId)>,
    newest_term: u64,
}

impl NewestPointers {
    pub(super) async fn read(survivor: &Survivor, bucket: &Bucket) -> Result<Self, CommitError> {
        let mut pointers = BTreeMap::new();
        for ManifestRow { partition, tenant, pointer } in survivor.manifests() {
            let tenant = TenantId::new(&tenant).map_err(|error| PointerError(error.to_string()))?;
            pointers
                .insert((PartitionId(partition), tenant), manifest_pointers::read(pointer.version, &pointer.object)?);
        }

        let deletions = deletion_markers::read(bucket).await?;
        let mut outdated = Vec::new();
        let mut newest_term = 0;
        for (tenant, partition) in stored_partitions(bucket).await? {
            let key = (partition, tenant.clone());
            let own = pointers.get(&key);
            let stored = StoredManifests::compare(bucket, &tenant, partition, own).await?;
            newest_term = newest_term.max(stored.newest_term);
            if stored.newer_version > Some(deletions.version_floor(tenant.as_str())) {
                outdated.push(key);
                continue;
            }

            // The pointer to a lost manifest makes the recovered cluster report the loss.
            let catalog = Catalog::new(partition, bucket.clone(), Arc::new(MemoryPointers::default()), NEVER_DELETE_MS);
            let published = catalog.recover_pointer(&tenant).await?;
            let newer = published.filter(|published| own.is_none_or(|own| own.version < published.version));
            pointers.extend(newer.map(|pointer| (key, pointer)));
        }

        pointers.retain(|(_, tenant), pointer| pointer.version > deletions.version_floor(tenant.as_str()));
        let terms = pointers.values().filter_map(ManifestPointer::writer).map(|writer| writer.term);
        Ok(Self { newest_term: terms.fold(newest_term, u64::max), pointers, outdated })
    }

    pub(super) fn newer_in_store(&self) -> usize {
        self.outdated.len()
    }

    /// Returns the highest term of a manifest. The manifest would fence a leader of a lower term.
    pub(super) fn newest_term(&self) -> u64 {
        self.newest_term
    }

    /// Adopts the manifests that are newer in the store. The heads are closed later, when their replicas are restarted.
    pub(super) async fn adopt(&mut self, bucket: &Bucket, node: u64, now_ms: TimestampMs) -> Result<(), SealError> {
        for key in std::mem::take(&mut self.outdated) {
            let (partition, tenant) = &key;
            let store = Arc::new(MemoryPointers::default());
            let own = self.pointers.get(&key);
            if let Some(own) = own {
                store.compare_and_swap(tenant, *partition, 0, own.clone()).await.map_err(CommitError::from)?;
            }
            let catalog = Catalog::new(*partition, bucket.clone(), store.clone(), NEVER_DELETE_MS);
            let adoption = Adoption { log: None, node, expected: own.map_or(0, |own| own.version), now_ms };
            catalog.begin_change(tenant).await.adopt(adoption).await?;
            let adopted = store.get(tenant, &[*partition]).await.map_err(CommitError::from)?.pop().flatten();
            self.pointers.extend(adopted.map(|pointer| (key, pointer)));
        }
        Ok(())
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
