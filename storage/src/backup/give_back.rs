//! Undoes a restore that took the store from a cluster which still has its disks.
//!
//! The restore records the manifests that it finds. Giving the store back puts them in place again and removes the later
//! ones, so that the store matches the metadata of the previous cluster. Layout: `docs/format/backup.md`.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{PartitionId, TenantId, TimestampMs};
use serde::{Deserialize, Serialize};

use super::error::BackupError;
use super::inventory::Inventory;
use super::json_object;
use super::stored_manifest::StoredManifest;
use super::survey::partitions_in;
use crate::keys::{folder, is_manifest_key, owner_of, version_of};
use crate::manifest::{Catalog, CommitError, NO_TERM, VERSION_GAP};
use crate::object::{Bucket, Claim};
use crate::restore::{StateObjects, stored_partitions};
use crate::shipping::{delete_chains, unprotect};
use crate::tenant_objects::{self, DELETED_TENANTS};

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
        let (deleted_tenants, manifests) = (BTreeSet::new(), BTreeMap::new());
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
    /// The directories whose recorded manifest lists files that have since been compacted or have expired. They keep
    /// their newer manifest, which the previous cluster must adopt.
    pub kept: Vec<String>,
}

/// The changes to the manifests of one tenant in one partition.
#[derive(Debug)]
struct Rollback {
    tenant: TenantId,
    partition: PartitionId,
    /// The keys of the later cluster's manifests, copies and pointers.
    later: Vec<String>,
}

impl GiveBack {
    /// Only reads. The cluster that has the store must be stopped.
    pub async fn plan(bucket: &Bucket, takeover: Takeover) -> Result<Self, BackupError> {
        let mut plan = Self { takeover, rollbacks: Vec::new(), kept: Vec::new() };
        for (tenant, partition) in stored_partitions(bucket).await? {
            let folder = folder(&tenant, partition);
            let keys = bucket.list(&folder).await?;
            let (later_from, has_all_files) = match plan.takeover.manifests.get(&folder) {
                // A first commit that was in flight during the takeover is not recorded, but it has been adopted.
                None => (first_adoption(&keys).unwrap_or_default(), true),
                Some(None) => (0, false),
                Some(Some(recorded)) => {
                    let has_all = recorded.decode()?.all_files().all(|file| keys.binary_search(&file.key).is_ok());
                    (recorded.pointer.version + VERSION_GAP, has_all)
                }
            };
            let is_later = |key: &String| {
                matches!(key.rsplit('/').nth(1), Some("manifests" | "copies" | "pointers"))
                    && version_of(key).is_some_and(|version| version >= later_from)
            };
            let later: Vec<_> = keys.into_iter().filter(is_later).collect();
            if has_all_files || later.is_empty() {
                plan.rollbacks.push(Rollback { tenant, partition, later });
            } else {
                plan.kept.push(folder);
            }
        }
        Ok(plan)
    }

    /// Returns the number of manifests whose later versions are discarded.
    pub fn rolled_back(&self) -> usize {
        self.rollbacks.iter().filter(|rollback| !rollback.later.is_empty()).count()
    }

    pub async fn run(self, bucket: &Bucket) -> Result<(), BackupError> {
        let Self { takeover, rollbacks, .. } = self;
        let manifests = &takeover.manifests;
        let roll_back = |Rollback { tenant, partition, later }| async move {
            if let Some(Some(recorded)) = manifests.get(&folder(&tenant, partition)) {
                // A pointer object for a manifest that was never committed would make the store seem newer.
                let count = if recorded.is_committed { 3 } else { 1 };
                for (key, bytes) in recorded.objects(&tenant, partition).into_iter().take(count) {
                    bucket.put(&key, bytes).await?;
                }
            }
            tenant_objects::delete(bucket, later).await
        };
        stream::iter(rollbacks).map(roll_back).buffer_unordered(Catalog::TENANTS_AT_ONCE).try_collect::<()>().await?;
        let mut markers = bucket.list(DELETED_TENANTS).await?;
        markers.retain(|key| !takeover.deleted_tenants.contains(key));
        tenant_objects::delete(bucket, markers).await?;
        for partition in partitions_in(bucket, &Inventory::default()).await?.into_keys() {
            // The previous cluster replaces the chains only where it has heads. There they are the backup until then.
            if takeover.with_heads.as_ref().is_some_and(|with_heads| !with_heads.contains(&partition.0)) {
                delete_chains(bucket, partition).await?;
            }
            unprotect(bucket, partition).await?;
        }
        if let Some(state) = &takeover.state {
            StateObjects::list(bucket).await?.add(state.as_bytes()).await?;
        }
        bucket.replace_claim(&takeover.previous).await?;
        Ok(bucket.delete(KEY).await?)
    }
}

/// Returns the lowest version among `keys` that an adoption wrote.
fn first_adoption(keys: &[String]) -> Option<u64> {
    let is_adopted = |key: &&String| is_manifest_key(key) && owner_of(key).is_some_and(|owner| owner.term == NO_TERM);
    keys.iter().filter(is_adopted).filter_map(|key| version_of(key)).min()
}
