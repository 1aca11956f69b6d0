//! Undoes a restore that took the store from a cluster which still has its disks.
//!
//! The restore records the manifests that it finds. Giving the store back puts them in place again and removes the later
//! ones, so that the store matches the metadata of the previous cluster. A manifest whose files are gone gets those that
//! replaced them, in a version that the previous cluster must adopt. Layout: `docs/format/backup.md`.

mod rollback;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{PartitionId, TenantId, TimestampMs};
use serde::{Deserialize, Serialize};

use self::rollback::{Recorded, Rollback};
use super::accepted_loss::AcceptedLoss;
use super::error::BackupError;
use super::hole::Hole;
use super::inventory::Inventory;
use super::json_object;
use super::stored_manifest::StoredManifest;
use super::survey::partitions_in;
use crate::keys::folder;
use crate::manifest::{Catalog, CommitError};
use crate::object::{Bucket, Claim};
use crate::receipt::PartitionReceipt;
use crate::restore::{StateObjects, stored_partitions};
use crate::shipping::{delete_chains, delete_records_of, give_up_chains, unprotect};
use crate::tenant_objects::{self, BEGUN, DELETED_TENANTS, FINISHED};

const KEY: &str = "state/takeover.json";

/// The store as a restore found it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Takeover {
    /// The claim of the previous cluster.
    pub previous: Claim,
    /// The ID of the cluster that restored from it.
    pub by: String,
    pub at_ms: TimestampMs,
    /// The content of the newest backup of the state.
    state: Option<String>,
    /// The keys of the markers of deleted tenants.
    deleted_tenants: BTreeSet<String>,
    /// The manifests by the directory of their tenant and partition. `None` stands for one that was unreadable.
    manifests: BTreeMap<String, Option<StoredManifest>>,
    /// The partitions whose shipped WAL had a head. `None` stands for all.
    with_heads: Option<BTreeSet<u16>>,
}

impl Takeover {
    pub async fn read(bucket: &Bucket) -> Result<Option<Self>, BackupError> {
        json_object::read(bucket, KEY).await
    }

    /// Begins the record of cluster `by`, which is about to replace the claim `previous`. It needs an [`Self::update`].
    pub fn new(previous: Claim, by: String, at_ms: TimestampMs, with_heads: BTreeSet<u16>) -> Self {
        let deleted_tenants = BTreeSet::new();
        let manifests = BTreeMap::new();
        Self { previous, by, at_ms, state: None, deleted_tenants, manifests, with_heads: Some(with_heads) }
    }

    /// Takes in what the store has now. The new cluster must not have adopted any manifest yet.
    pub async fn update(&mut self, bucket: &Bucket) -> Result<(), BackupError> {
        let read = |(tenant, partition): (TenantId, PartitionId)| async move {
            match StoredManifest::newest(bucket, &tenant, partition).await {
                Err(BackupError::Damaged { .. } | BackupError::Manifest(CommitError::Manifest { .. })) => {
                    Ok(Some((folder(&tenant, partition), None)))
                }
                newest => newest.map(|newest| newest.map(|manifest| (folder(&tenant, partition), Some(manifest)))),
            }
        };
        let stored = stream::iter(stored_partitions(bucket).await?);
        let manifests: Vec<_> = stored.map(read).buffered(Catalog::TENANTS_AT_ONCE).try_collect().await?;
        let state = StateObjects::list(bucket).await?.newest().await?;
        self.state = state.map(|state| String::from_utf8_lossy(&state).into_owned());
        self.deleted_tenants = bucket.list(DELETED_TENANTS).await?.into_iter().collect();
        self.manifests = manifests.into_iter().flatten().collect();
        Ok(())
    }

    pub async fn write(&self, bucket: &Bucket) -> Result<(), BackupError> {
        Ok(json_object::write(bucket, KEY, self).await?)
    }

    /// Returns the markers of the tenants that the later cluster has deleted.
    async fn later_markers(&self, bucket: &Bucket) -> Result<Vec<String>, BackupError> {
        let mut markers = bucket.list(DELETED_TENANTS).await?;
        markers.retain(|key| !self.deleted_tenants.contains(key));
        Ok(markers)
    }

    async fn undo_later_markers(&self, bucket: &Bucket) -> Result<(), BackupError> {
        let later = self.later_markers(bucket).await?;
        // The end of a deletion is in its first marker too, and the previous cluster has yet to do that cleanup.
        for key in &later {
            let Some(stem) = key.strip_suffix(FINISHED) else { continue };
            let first = format!("{stem}{BEGUN}");
            if self.deleted_tenants.contains(&first) {
                bucket.put(&first, Bytes::new()).await?;
            }
        }
        Ok(tenant_objects::delete(bucket, later).await?)
    }

    /// Returns whether this takeover led to the claim `current`.
    pub fn led_to(&self, current: &Claim) -> bool {
        current.cluster == self.by || current.restoring_from.contains(&self.previous.cluster)
    }
}

/// The changes that give a store back. They can be repeated until they have all been made.
#[derive(Debug)]
pub struct GiveBack {
    pub takeover: Takeover,
    rollbacks: Vec<Rollback>,
}

impl GiveBack {
    /// Only reads. The cluster that has the store must be stopped.
    pub async fn plan(bucket: &Bucket, takeover: Takeover) -> Result<Self, BackupError> {
        let mut folders = BTreeSet::from_iter(stored_partitions(bucket).await?);
        // The deletion of a tenant leaves nothing of its directories.
        folders.extend(takeover.manifests.keys().filter_map(|folder| {
            let mut parts = folder.split('/').skip(1);
            Some((TenantId::new(parts.next()?).ok()?, PartitionId(parts.next()?.parse().ok()?)))
        }));
        let markers = takeover.later_markers(bucket).await?;
        let mut rollbacks = Vec::new();
        for (tenant, partition) in folders {
            let recorded = match takeover.manifests.get(&folder(&tenant, partition)) {
                None => Recorded::Nothing,
                Some(None) => Recorded::Unreadable,
                Some(Some(recorded)) => Recorded::Manifest(recorded),
            };
            let is_deleted = markers.iter().any(|key| key.split('/').nth(1) == Some(tenant.as_str()));
            rollbacks.push(Box::pin(Rollback::plan(bucket, tenant, partition, recorded, is_deleted)).await?);
        }
        Ok(Self { takeover, rollbacks })
    }

    /// Returns the time ranges of the previous cluster's data files that are gone. If there are any, that cluster must
    /// catch up with the store.
    pub fn holes(&self) -> Vec<Hole> {
        self.rollbacks.iter().filter_map(|rollback| Some(rollback.repaired.as_ref()?.1.clone())).collect()
    }

    /// Returns the number of manifests whose later versions are discarded.
    pub fn rolled_back(&self) -> usize {
        self.rollbacks.iter().filter(|rollback| !rollback.later.is_empty()).count()
    }

    pub async fn run(self, bucket: &Bucket) -> Result<(), BackupError> {
        let Self { takeover, rollbacks } = self;
        // The shipped WAL does not fit a repaired manifest, so the store has a hole until the next version of that.
        let mut receipts = BTreeMap::<PartitionId, PartitionReceipt>::new();
        for Rollback { tenant, partition, repaired, .. } in &rollbacks {
            if let Some((repaired, _)) = repaired {
                receipts
                    .entry(*partition)
                    .or_default()
                    .manifests
                    .insert(tenant.to_string(), repaired.pointer.version + 1);
            }
        }

        let manifests = &takeover.manifests;
        let roll_back = |rollback: Rollback| async move {
            let recorded = manifests.get(&folder(&rollback.tenant, rollback.partition)).and_then(Option::as_ref);
            rollback.run(bucket, recorded).await
        };
        stream::iter(rollbacks).map(roll_back).buffer_unordered(Catalog::TENANTS_AT_ONCE).try_collect::<()>().await?;
        takeover.undo_later_markers(bucket).await?;

        for partition in partitions_in(bucket, &Inventory::default()).await?.into_keys() {
            // The previous cluster replaces the chains only where it has heads. There they are the backup until then.
            if takeover.with_heads.as_ref().is_some_and(|with_heads| !with_heads.contains(&partition.0)) {
                delete_chains(bucket, partition).await?;
            }
            give_up_chains(bucket, partition).await?;
            // A catch-up would repeat them on the heads of the previous cluster.
            delete_records_of(bucket, partition, &takeover.by).await?;
            unprotect(bucket, partition).await?;
        }

        if let Some(state) = &takeover.state {
            StateObjects::list(bucket).await?.add(state.as_bytes()).await?;
        }
        AcceptedLoss::remove(bucket).await?;

        let mut claim = takeover.previous;
        claim.given_back += 1;
        for (partition, receipt) in receipts {
            receipt.prepare(bucket, partition, &claim.mark).await?;
        }
        bucket.replace_claim(&claim).await?;
        Ok(bucket.delete(KEY).await?)
    }
}
