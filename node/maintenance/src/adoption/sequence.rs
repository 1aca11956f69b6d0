//! The sequence by which a running cluster takes in what the store has, for a restore and for a catch-up.
//!
//! Every step only adds, except for the deletions that users have asked for. Each can be repeated after a crash, and
//! several nodes may run the sequence at the same time. [`crate::restart`] applies the steps of one partition to a
//! replica that is not running.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::{Era, PartitionId};
use pharos_storage::object::Claim;
use pharos_storage::shipping::ReplayTarget;
use tracing::info;

use super::Adopter;
use crate::restore_error::RestoreError;
use crate::state_backup::{SavedState, restore_eras};

/// Why a cluster takes in the store.
#[derive(Debug)]
pub(crate) enum Occasion<'a> {
    /// The cluster is new, and goes on only while the store has this claim. A partition whose replay fails is added to
    /// `unfinished`.
    Restore { claim: &'a Claim, unfinished: &'a mut BTreeSet<PartitionId> },
    /// The disks may be older than the store.
    CatchUp,
}

impl Adopter {
    /// Takes in the eras, the layouts, the deletions, the shipped WAL and the manifests. Returns the number of adopted
    /// manifests.
    pub(crate) async fn take_in(&self, eras: Arc<[Era]>, mut occasion: Occasion<'_>) -> Result<usize, RestoreError> {
        restore_eras(&self.cluster, eras).await?;
        self.create_partitions().await?;

        let mut outdated = Vec::new();
        if matches!(occasion, Occasion::CatchUp) {
            outdated = self.confirm(self.find_outdated().await?).await?;
            info!(manifests = outdated.len(), "taking over data that is newer in the object store than on disk");
        }

        SavedState::restore_layouts(&self.bucket, self.cluster.meta()).await?;
        self.apply_deletions().await?;

        let target = match occasion {
            Occasion::Restore { .. } => ReplayTarget::NewGroup,
            Occasion::CatchUp => ReplayTarget::Group,
        };
        // One at a time, so that only one partition is in memory twice.
        for partition in self.partitions() {
            self.check_occasion(&occasion).await?;
            let replayed = self.replay_partition(partition, target.clone()).await;
            if let (Err(_), Occasion::Restore { unfinished, .. }) = (&replayed, &mut occasion) {
                unfinished.insert(partition);
            }
            replayed?;
        }

        // The manifests come last, so that a cluster which crashes before it has all deletions is still seen as outdated.
        self.check_occasion(&occasion).await?;
        match occasion {
            Occasion::Restore { .. } => self.adopt_missing().await,
            Occasion::CatchUp => {
                let adopted = self.adopt_outdated(outdated).await?;
                self.adopt_forked().await?;
                Ok(adopted)
            }
        }
    }

    /// After a change of leader, two nodes restore side by side. The slower one stops when the other has ended.
    async fn check_occasion(&self, occasion: &Occasion<'_>) -> Result<(), RestoreError> {
        let Occasion::Restore { claim, .. } = occasion else { return Ok(()) };
        self.ensure_claim(Some(claim)).await
    }

    pub(crate) async fn ensure_claim(&self, expected: Option<&Claim>) -> Result<(), RestoreError> {
        let found = self.bucket.read_claim().await?;
        if found.as_ref() == expected { Ok(()) } else { Err(RestoreError::ClaimChanged) }
    }
}
