//! Rehearses a restore without writing to the store, and gives a store back. A real restore starts with the same
//! rehearsal, and stops if it finds a hole.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_fs::FileSystem;
use pharos_model::{PartitionId, TenantId, TimestampMs};
use pharos_replica::deletion_markers;
use pharos_storage::backup::{
    BackupError, Findings, GiveBack, Hole, HoleKind, Inventory, Survey, Takeover, check_receipts, partitions_in,
};
use pharos_storage::object::Bucket;
use pharos_storage::restore::StateObjects;

use crate::liveness;
use crate::restore_error::RestoreError;
use crate::state_backup::{KeyFiles, SavedState, StateKeys};

/// Maximum number of times that a part of the store is read. A running cluster may replace objects in the meantime, which
/// looks like a hole.
const ATTEMPTS_MAX: usize = 3;

/// The rehearsal of a restore.
#[derive(Debug)]
pub struct Rehearsal<'a> {
    pub bucket: &'a Bucket,
    /// Whether all data files are read.
    pub is_deep: bool,
    /// The files with the keys to try on the encrypted documents.
    pub key_files: KeyFiles<'a>,
    pub files: Arc<dyn FileSystem>,
    /// A directory that only this rehearsal uses. It needs space for one partition's heads, and is removed afterwards.
    pub scratch: &'a Path,
}

/// What a restore would bring back.
#[derive(Debug, Default)]
pub struct Report {
    /// The value for `--object-store.restore-from`.
    pub cluster: Option<String>,
    /// The value for `--cluster.partitions`.
    pub partitions: Option<u16>,
    /// The time at which the last complete copy began, if the store is a copy.
    pub copied_at_ms: Option<TimestampMs>,
    pub findings: Findings,
}

impl Rehearsal<'_> {
    pub fn run(&self) -> BoxFuture<'_, Result<Report, RestoreError>> {
        Box::pin(async move {
            let inventory = Inventory::read(self.bucket).await?;
            let mut report =
                Report { copied_at_ms: inventory.as_ref().and_then(|it| it.began_ms), ..Report::default() };
            match &inventory {
                Some(inventory) => report.findings.holes = inventory.holes(self.bucket).await?,
                None => report.findings = Box::pin(check_receipts(self.bucket)).await?,
            }

            let inventory = inventory.unwrap_or_default();
            let mut with_samples = Vec::new();
            let mut unshipped = Vec::new();
            for (partition, tenants) in partitions_in(self.bucket, &inventory).await? {
                let found = self.of_partition(&inventory, partition, &tenants).await?;
                with_samples.extend(found.tenants.iter().map(|(tenant, range)| (partition, tenant.clone(), *range)));
                if found.shipped_until_ms.is_none() && !found.tenants.is_empty() {
                    unshipped.push(partition.0.to_string());
                }
                report.findings.merge(found);
            }

            // The state is read last, because a running cluster backs up a partition before it uses it.
            let claim = self.bucket.read_claim().await?;
            let state = self.read_state().await?;
            report.cluster = claim.map(|claim| claim.cluster).or(state.as_ref().map(|state| state.cluster.clone()));

            let Findings { holes, doubts, notes, shipped_until_ms, .. } = &mut report.findings;
            if shipped_until_ms.is_none() {
                doubts
                    .push("the store has no shipped WAL, so it has only the samples that are in data files".to_owned());
            } else if !unshipped.is_empty() {
                // This is no proof of a hole, because shipping may be off, or the store may be of an earlier release.
                notes.push(format!(
                    "there is no shipped WAL of partition {}, so only samples in data files would be restored there, \
                     which is harmless for a partition that had received nothing by the time of the last shipping",
                    unshipped.join(", partition ")
                ));
            }

            let Some(state) = state else {
                notes.push("the store has no backup of documents and silences".to_owned());
                return Ok(report);
            };

            report.partitions = Some(state.partitions);
            let count = state.partitions_of_all_eras();
            for (partition, tenant, range) in with_samples.into_iter().filter(|(partition, ..)| partition.0 >= count) {
                holes.push(Hole {
                    tenant: Some(tenant),
                    partition: Some(partition.0),
                    min_time_ms: Some(range.min_time_ms),
                    max_time_ms: Some(range.max_time_ms),
                    ..Hole::new(HoleKind::State, "the backup of the state is older than the partition".to_owned())
                });
            }

            notes.extend(
                state.left_out().iter().map(|name| format!("{name} is not backed up, because the nodes have no key")),
            );
            match state.undecryptable(&StateKeys::read(self.key_files)?) {
                Some(name) if self.key_files.is_given() => {
                    holes.push(Hole::new(HoleKind::State, format!("none of the keys decrypts the backup of {name}")));
                }
                Some(name) => notes.push(format!(
                    "a restore needs the key file or the gossip secret that encrypts the backup of {name}"
                )),
                None => {}
            }
            Ok(report)
        })
    }

    async fn of_partition(
        &self,
        inventory: &Inventory,
        partition: PartitionId,
        tenants: &BTreeSet<TenantId>,
    ) -> Result<Findings, BackupError> {
        let Self { bucket, is_deep, scratch, .. } = *self;
        let mut attempts = 0;
        let mut holes_before = Vec::new();

        loop {
            attempts += 1;
            let deletions = deletion_markers::read(bucket).await?;
            let floors: BTreeMap<_, _> =
                deletions.iter().map(|(tenant, deletion)| (tenant.to_owned(), deletion.version_floor())).collect();

            let survey =
                Survey { bucket, inventory, version_floors: &floors, is_deep, files: Arc::clone(&self.files), scratch };
            match Box::pin(survey.run(partition, tenants)).await {
                Ok(found) if attempts < ATTEMPTS_MAX && !found.holes.is_empty() && found.holes != holes_before => {
                    holes_before = found.holes;
                }
                Err(error) if attempts < ATTEMPTS_MAX && error.may_be_race() => {}
                surveyed => return surveyed,
            }
        }
    }

    async fn read_state(&self) -> Result<Option<SavedState>, RestoreError> {
        SavedState::newest(&StateObjects::list(self.bucket).await?).await
    }
}

/// The reason why a store cannot be given back.
#[derive(Debug, thiserror::Error)]
pub enum GiveBackError {
    #[error(transparent)]
    Store(#[from] BackupError),
    #[error("the store has no record of a restore that took it over, so there is nothing to undo")]
    NoTakeover,
    #[error("cluster {cluster}, which took the store over, is still running: stop its nodes first")]
    Running { cluster: String },
}

/// Plans to return the store to the cluster that the last restore took it from. Fails if the owner is running.
pub async fn plan_give_back(bucket: &Bucket) -> Result<GiveBack, GiveBackError> {
    let (owner, takeover) = last_takeover(bucket).await?;
    if liveness::is_running(bucket, &owner).await.map_err(BackupError::from)? {
        return Err(GiveBackError::Running { cluster: owner });
    }
    Ok(GiveBack::plan(bucket, takeover).await?)
}

/// Like [`plan_give_back`], but leaves out the check for a running owner, which writes to the store. The plan is only
/// to be shown.
pub async fn preview_give_back(bucket: &Bucket) -> Result<GiveBack, GiveBackError> {
    let (_, takeover) = last_takeover(bucket).await?;
    Ok(GiveBack::plan(bucket, takeover).await?)
}

/// Returns the ID of the store's owner, and the record of the restore that gave it the store.
async fn last_takeover(bucket: &Bucket) -> Result<(String, Takeover), GiveBackError> {
    let claim = bucket.read_claim().await.map_err(BackupError::from)?;
    let takeover = Takeover::read(bucket).await?;
    let found = claim.zip(takeover).filter(|(claim, takeover)| takeover.led_to(claim));
    found.map(|(claim, takeover)| (claim.cluster, takeover)).ok_or(GiveBackError::NoTakeover)
}
