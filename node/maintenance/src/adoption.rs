//! Brings the manifest pointers in the metadata up to date with the object store: all of them for a cluster that is
//! being restored, and the outdated ones for a cluster that was started from old copies of its disks.

mod sequence;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_cluster::meta::{ManifestRow, TenantDeletions};
use pharos_cluster::node::RaftNode;
use pharos_model::causes::with_causes;
use pharos_model::{Clock, PartitionId, TenantId};
use pharos_replica::deletion_markers;
use pharos_replica::host::Host;
use pharos_replica::manifest_pointers::MetaPointers;
use pharos_replica::stores::SCRATCH_DIR;
use pharos_storage::manifest::Catalog;
use pharos_storage::object::{Bucket, ObjectError};
use pharos_storage::restore::{
    Adoption, adoptable_version, is_forked, newer_version, stored_partitions, stored_tenants,
};
use pharos_storage::seal::{HeadLog, SealError};
use pharos_storage::shipping::{Replay, ReplayTarget};

pub(crate) use self::sequence::Occasion;
use crate::replay;
use crate::restore_error::RestoreError;

/// Maximum number of manifests that are listed or adopted concurrently.
const MANIFESTS_AT_ONCE: usize = 16;

/// A manifest of which the store has a newer version than the metadata.
#[derive(Clone, Debug)]
pub struct Outdated {
    pub tenant: TenantId,
    pub partition: PartitionId,
    pub stored: u64,
    pub known: u64,
}

/// Adopts manifests on behalf of the whole cluster. Any node may do so, and of two that race one succeeds.
#[derive(Clone, Debug)]
pub struct Adopter {
    pub cluster: Arc<RaftNode>,
    pub bucket: Bucket,
    pub log: Arc<dyn HeadLog>,
    pub clock: Arc<dyn Clock>,
    pub host: Arc<dyn Host>,
    pub storage_path: PathBuf,
    /// Whether the operator accepts the loss of what is missing from the store.
    pub accepts_loss: bool,
}

impl Adopter {
    /// Creates the empty groups of the partitions that restored eras have placed on this node. The task that usually does
    /// so is not running yet.
    pub(crate) async fn create_partitions(&self) -> Result<(), RestoreError> {
        for partition in self.cluster.pending_restarts() {
            let created = self.cluster.restart_replica(partition, |_, _| std::future::ready(Ok(()))).await;
            created.map_err(|error| RestoreError::Partition(with_causes(&error)))?;
        }
        Ok(())
    }

    /// Applies the deletions of tenants that the store records. This must precede adoptions and replays.
    async fn apply_deletions(&self) -> Result<(), RestoreError> {
        let stored = deletion_markers::read(&self.bucket).await?;
        for (tenant, deletion) in deletion_markers::newer(&stored, &TenantDeletions::default()) {
            Box::pin(deletion_markers::apply(&self.cluster, &tenant, deletion)).await?;
        }
        Ok(())
    }

    /// Adopts every manifest in the store that the metadata has no pointer for, and returns how many there were.
    async fn adopt_missing(&self) -> Result<usize, RestoreError> {
        let known = Versions::of(self.cluster.meta().manifests().await?);
        let mut missing = stored_partitions(&self.bucket).await?;
        // A copy of a store can have partitions that its backup of the state does not know.
        let partitions = self.cluster.partitions();
        missing.retain(|(tenant, partition)| known.get(tenant, *partition) == 0 && partition.0 < partitions);
        let count = missing.len();
        self.adopt_all(missing.into_iter().map(|(tenant, partition)| (tenant, partition, 0)).collect()).await?;
        Ok(count)
    }

    async fn replay_partition(&self, partition: PartitionId, target: ReplayTarget) -> Result<(), RestoreError> {
        let replay = Replay {
            bucket: self.bucket.clone(),
            partition,
            files: self.host.files(),
            scratch: self.storage_path.join(SCRATCH_DIR).join(partition.0.to_string()),
            target,
            skips_damage: self.accepts_loss,
        };
        let replayed = Box::pin(replay.run(|command| replay::propose(&self.cluster, partition, command))).await?;
        replay::report(partition, replayed);
        Ok(())
    }

    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.cluster.partitions()).map(PartitionId)
    }

    /// Adopts the store's version of each of these manifests, and returns how many there were.
    async fn adopt_outdated(&self, mut outdated: Vec<Outdated>) -> Result<usize, RestoreError> {
        let count = outdated.len();
        while !outdated.is_empty() {
            let manifests = outdated.iter().map(|of| (of.tenant.clone(), of.partition, of.known)).collect();
            self.adopt_all(manifests).await?;
            outdated = self.confirm(outdated).await?;
        }
        Ok(count)
    }

    /// Adopts the manifests that another cluster has changed side by side with this one.
    async fn adopt_forked(&self) -> Result<(), RestoreError> {
        let join = |row: ManifestRow| async move {
            let partition = PartitionId(row.partition);
            if let Ok(tenant) = TenantId::new(&row.tenant)
                && is_forked(&self.bucket, &tenant, partition).await.map_err(SealError::from)?
            {
                self.adopt(tenant, partition, row.pointer.version).await?;
            }
            Ok(())
        };
        let rows = self.cluster.meta().manifests().await?;
        stream::iter(rows).map(join).buffer_unordered(MANIFESTS_AT_ONCE).try_collect().await
    }

    async fn adopt_all(&self, manifests: Vec<(TenantId, PartitionId, u64)>) -> Result<(), RestoreError> {
        let adopt = |(tenant, partition, expected)| self.adopt(tenant, partition, expected);
        stream::iter(manifests).map(adopt).buffer_unordered(MANIFESTS_AT_ONCE).try_collect().await
    }

    /// Makes the store's newest manifest current and closes the head for its blocks, if the metadata is still at
    /// version `expected` (0 for none). The new version does not fence leaders of lower terms.
    pub(crate) async fn adopt(
        &self,
        tenant: TenantId,
        partition: PartitionId,
        expected: u64,
    ) -> Result<(), RestoreError> {
        // The store may have leftovers of a deleted tenant.
        let floor = self.cluster.meta().deletions().version_floor(tenant.as_str());
        if floor > 0 && adoptable_version(&self.bucket, &tenant, partition).await.map_err(SealError::from)? <= floor {
            return Ok(());
        }
        let catalog = self.catalog(partition);
        let node = self.cluster.node_id().0;
        let now_ms = self.clock.now_ms();
        let log = self.host.closes_adopted_blocks().then_some(&*self.log);
        let adoption = Adoption { log, node, expected, now_ms };
        catalog.begin_change(&tenant).await.adopt(adoption).await?;
        Ok(())
    }

    pub(crate) fn catalog(&self, partition: PartitionId) -> Catalog {
        Catalog::new(partition, self.bucket.clone(), Arc::new(MetaPointers(self.cluster.meta().clone())), i64::MAX)
    }

    /// Compares all manifests with this node's replica of the metadata, which needs no quorum. The
    /// replica may merely lag, so the result must be [confirmed](Self::confirm).
    pub(crate) async fn find_outdated(&self) -> Result<Vec<Outdated>, ObjectError> {
        let known = Versions::of(self.cluster.meta().local_manifests());
        let partitions = self.cluster.partitions();
        let tenants = stored_tenants(&self.bucket).await?;
        let mut manifests = Vec::new();
        for tenant in tenants {
            let of = |partition| (tenant.clone(), partition, known.get(&tenant, partition));
            manifests.extend((0..partitions).map(PartitionId).map(of));
        }
        let compare = |(tenant, partition, known): (TenantId, PartitionId, u64)| async move {
            let stored = newer_version(&self.bucket, &tenant, partition, known).await?;
            Ok::<_, ObjectError>(stored.map(|stored| Outdated { tenant, partition, stored, known }))
        };
        let found: Vec<_> = stream::iter(manifests).map(compare).buffered(MANIFESTS_AT_ONCE).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns those of `suspects` that are outdated according to a linearizable read. A pointer object is written only
    /// after its commit, so metadata that lacks its version has been rolled back.
    pub async fn confirm(&self, mut suspects: Vec<Outdated>) -> Result<Vec<Outdated>, RestoreError> {
        let known = Versions::of(self.cluster.meta().manifests().await?);
        suspects.iter_mut().for_each(|of| of.known = known.get(&of.tenant, of.partition));
        let deletions = self.cluster.meta().deletions();
        suspects.retain(|of| of.known.max(deletions.version_floor(of.tenant.as_str())) < of.stored);
        Ok(suspects)
    }
}

/// The manifest versions in the metadata, by tenant and partition.
struct Versions(HashMap<String, HashMap<u16, u64>>);

impl Versions {
    fn of(rows: Vec<ManifestRow>) -> Self {
        let mut tenants = HashMap::<String, HashMap<u16, u64>>::new();
        for row in rows {
            tenants.entry(row.tenant).or_default().insert(row.partition, row.pointer.version);
        }
        Self(tenants)
    }

    fn get(&self, tenant: &TenantId, partition: PartitionId) -> u64 {
        self.0.get(tenant.as_str()).and_then(|of| of.get(&partition.0)).copied().unwrap_or_default()
    }
}
