//! Returns the manifests of one tenant in one partition to the previous cluster.

use pharos_model::{PartitionId, TenantId};

use crate::backup::error::BackupError;
use crate::backup::hole::{Hole, HoleKind};
use crate::backup::stored_manifest::StoredManifest;
use crate::keys::{folder, is_manifest_key, owner_of, version_of};
use crate::manifest::{CommitError, FileEntry, Manifest, NO_TERM, Retired, VERSION_GAP};
use crate::object::Bucket;
use crate::tenant_objects;

#[derive(Debug)]
pub(super) struct Rollback {
    pub tenant: TenantId,
    pub partition: PartitionId,
    /// The keys of the later cluster's manifests, copies and pointers.
    pub later: Vec<String>,
    /// If recorded data files are gone, the manifest that the previous cluster must adopt, and the range of those files.
    pub repaired: Option<(StoredManifest, Hole)>,
}

/// What the record of the takeover has for the manifest.
#[derive(Clone, Copy, Debug)]
pub(super) enum Recorded<'a> {
    Nothing,
    Unreadable,
    Manifest(&'a StoredManifest),
}

impl Rollback {
    /// Only reads. `is_deleted` says whether the later cluster has deleted the tenant.
    pub(super) async fn plan(
        bucket: &Bucket,
        tenant: TenantId,
        partition: PartitionId,
        recorded: Recorded<'_>,
        is_deleted: bool,
    ) -> Result<Self, BackupError> {
        let keys = bucket.list(&folder(&tenant, partition)).await?;
        let later_from = match recorded {
            // A first commit that was in flight during the takeover is not recorded, but it has been adopted.
            Recorded::Nothing => first_adoption(&keys).unwrap_or_default(),
            Recorded::Unreadable => 0,
            Recorded::Manifest(recorded) => recorded.pointer.version + VERSION_GAP,
        };

        let is_later = |key: &&String| {
            matches!(key.rsplit('/').nth(1), Some("manifests" | "copies" | "pointers"))
                && version_of(key).is_some_and(|version| version >= later_from)
        };
        let later = keys.iter().filter(is_later).cloned().collect();
        let mut rollback = Self { tenant, partition, later, repaired: None };

        let (mut manifest, missing) = match recorded {
            Recorded::Nothing => return Ok(rollback),
            Recorded::Unreadable => {
                let mut manifest = match rollback.newest(bucket).await {
                    // The other cluster has not adopted it, and so has not changed its files either.
                    Err(BackupError::Damaged { .. } | BackupError::Manifest(CommitError::Manifest { .. })) => {
                        return Ok(Self { later: Vec::new(), ..rollback });
                    }
                    newest => newest?,
                };
                // Without a leader, none of its blocks counts as complete.
                manifest.leader = None;
                let all: Vec<FileEntry> = manifest.all_files().cloned().collect();
                (manifest, all)
            }
            Recorded::Manifest(recorded) => {
                // A repaired manifest succeeds the recorded one and its forks, which the store keeps until it is adopted.
                let mut manifest = recorded.joined()?;
                let predecessors = recorded.objects(&rollback.tenant, partition).into_iter();
                manifest.retired.extend(predecessors.map(|(key, _)| Retired { key, since_ms: 0 }));
                let gone =
                    manifest.all_files().filter(|file| keys.binary_search(&file.key).is_err()).cloned().collect();
                (manifest, gone)
            }
        };

        if !missing.is_empty() {
            let later =
                if is_deleted { Manifest::empty(&rollback.tenant, partition) } else { rollback.newest(bucket).await? };
            let reason = if manifest.substitute(&missing, &later) {
                "the restored cluster has replaced these data files: any series that it deleted or let expire are lost"
            } else {
                "the restored cluster has deleted samples of this time"
            };

            let hole = Hole {
                tenant: Some(rollback.tenant.to_string()),
                partition: Some(partition.0),
                min_time_ms: missing.iter().map(|file| file.min_ts).min(),
                max_time_ms: missing.iter().map(|file| file.max_ts).max(),
                ..Hole::new(HoleKind::DataFile, reason.to_owned())
            };

            manifest.version = rollback.later.iter().filter_map(|key| version_of(key)).fold(later_from, u64::max) + 1;
            rollback.repaired = Some((StoredManifest::of(&rollback.tenant, &manifest), hole));
        }

        Ok(rollback)
    }

    /// Returns the newest manifest of the later cluster, or an empty one.
    async fn newest(&self, bucket: &Bucket) -> Result<Manifest, BackupError> {
        if !self.later.is_empty()
            && let Some(newest) = StoredManifest::newest(bucket, &self.tenant, self.partition).await?
        {
            return Ok(newest.decode()?);
        }
        Ok(Manifest::empty(&self.tenant, self.partition))
    }

    pub(super) async fn run(self, bucket: &Bucket, recorded: Option<&StoredManifest>) -> Result<(), BackupError> {
        let mut objects = Vec::new();
        for manifest in recorded.into_iter().chain(self.repaired.as_ref().map(|(repaired, _)| repaired)) {
            objects.extend(manifest.objects(&self.tenant, self.partition));
        }
        for (key, bytes) in objects {
            bucket.put(&key, bytes).await?;
        }
        Ok(tenant_objects::delete(bucket, self.later).await?)
    }
}

/// Returns the lowest version among `keys` that an adoption wrote.
fn first_adoption(keys: &[String]) -> Option<u64> {
    let is_adopted = |key: &&String| is_manifest_key(key) && owner_of(key).is_some_and(|owner| owner.term == NO_TERM);
    keys.iter().filter(is_adopted).filter_map(|key| version_of(key)).min()
}
