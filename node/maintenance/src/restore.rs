//! Rebuilds a new cluster from the object store of a lost one (`--object-store.restore-from`).
//!
//! It runs while a node opens, before anything serves requests or maintains files. The leader of the metadata group
//! does the work, and the other nodes wait. The claim on the store records that a restore is in progress, and every
//! step can be repeated, so after a crash whichever node leads next starts over. See `docs/adr/0023-restore.md`.

mod preconditions;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_cluster::member::Phase;
use pharos_model::PartitionId;
use pharos_model::causes::with_causes;
use pharos_replica::config::NodeConfig;
use pharos_replica::stores::SCRATCH_DIR;
use pharos_storage::backup::{AcceptedLoss, BackupError, Inventory, Knock, Takeover};
use pharos_storage::object::{Bucket, Claim};
use pharos_storage::seal::SealError;
use pharos_storage::shipping::unprotect;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::adoption::{Adopter, Occasion};
use crate::backup::Rehearsal;
use crate::liveness;
use crate::restore_error::RestoreError;
use crate::state_backup::KeyFiles;

/// The pause between attempts, and between the checks of a node that waits for another.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Fails if the flags do not fit the store that is to be restored. This is checked before the cluster is created,
/// because its partition count cannot be corrected afterwards.
pub async fn check_flags(config: &NodeConfig, bucket: &Bucket) -> Result<(), RestoreError> {
    let checked = async {
        if bucket.read_claim().await?.is_none_or(|claim| Some(&claim.cluster) == config.restore_from.as_ref()) {
            preconditions::check(config, config.partitions, bucket).await?;
        }
        Ok::<_, RestoreError>(())
    };
    // The restore repeats the check, and waits for the store if necessary.
    checked.await.or_else(|error| if error.is_temporary() { Ok(()) } else { Err(error) })
}

/// The parts of a node that a restore needs.
#[derive(Debug)]
pub struct Restore<'a> {
    pub config: &'a NodeConfig,
    /// It has the cluster, the store and the clock.
    pub adopter: &'a Adopter,
    pub phase: &'a watch::Sender<Phase>,
}

impl Restore<'_> {
    /// Returns once no restore is requested or in progress, however long that takes.
    pub fn run(&self) -> BoxFuture<'_, Result<(), RestoreError>> {
        Box::pin(async move {
            let Adopter { cluster, bucket, .. } = self.adopter;
            // A cluster marks its store only after the restore, so the flag has no effect from then on.
            let is_over = || cluster.meta().store().is_some();
            if is_over() {
                return Ok(());
            }
            if self.config.restore_from.is_none() {
                let claim = bucket.read_claim().await.ok().flatten();
                if !claim.is_some_and(|claim| claim.cluster == cluster.cluster().id && !claim.restoring_from.is_empty())
                {
                    return Ok(());
                }
            }

            self.show(None);
            let mut unfinished = BTreeSet::new();
            while !is_over() {
                match self.attempt(&mut unfinished).await {
                    Ok(true) => break,
                    Ok(false) => self.show(None),
                    Err(error) if error.is_temporary() => self.show(Some(with_causes(&error))),
                    Err(error) => return Err(error),
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }

            // Another node may have ended the restore. The marker of a failed replay would then stop shipping for good.
            for partition in unfinished {
                while let Err(error) = unprotect(bucket, partition).await {
                    self.show(Some(with_causes(&error)));
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }

            self.phase.send_replace(Phase::Member);
            Ok(())
        })
    }

    /// Returns whether the restore has ended. Adds the partition to `unfinished` if its replay fails.
    async fn attempt(&self, unfinished: &mut BTreeSet<PartitionId>) -> Result<bool, RestoreError> {
        let Adopter { cluster, bucket, .. } = self.adopter;
        // An earlier attempt may have placed partitions on this node, which another leader now waits for.
        self.adopter.create_partitions().await?;
        let found = bucket.read_claim().await?;
        match wanted_claim(&cluster.cluster().id, self.config.restore_from.as_deref(), found.as_ref())? {
            None => {
                // The restored documents must be in effect on this node before its retention starts.
                cluster.meta().read_documents().await?;
                Ok(true)
            }
            Some(claim) if cluster.meta_group().status().is_leader => {
                self.restore(claim, found, unfinished).await?;
                Ok(true)
            }
            Some(_) => Ok(false),
        }
    }

    /// Runs all steps. `claim` is what the store has during the restore, and `found` is what it has now.
    async fn restore(
        &self,
        claim: Claim,
        found: Option<Claim>,
        unfinished: &mut BTreeSet<PartitionId>,
    ) -> Result<(), RestoreError> {
        let Adopter { cluster, bucket, clock, .. } = self.adopter;
        let meta = cluster.meta();
        let (state, keys) = preconditions::check(self.config, cluster.cluster().partitions, bucket).await?;

        if found.as_ref() != Some(&claim) {
            if found.is_some() && !meta.manifests().await?.is_empty() {
                // The manifests may be those of a former leader that began the restore after `found` was read.
                self.adopter.ensure_claim(found.as_ref()).await?;
                return Err(RestoreError::NotNew);
            }
            Box::pin(self.take_over(found.as_ref(), &claim)).await?;
        }

        Box::pin(self.complete_takeover_record(&claim)).await?;
        Inventory::remove(bucket).await?;
        for earlier in &claim.restoring_from {
            Knock::new(bucket, earlier).clear().await?;
        }

        state.apply(meta, &keys, clock.settled_ms()).await?;
        let occasion = Occasion::Restore { claim: &claim, unfinished };
        let manifests = Box::pin(self.adopter.take_in(state.eras_of_lost_cluster(None), occasion)).await?;
        Box::pin(self.record_accepted_loss()).await?;

        meta.read_documents().await?;
        self.replace_claim(Some(&claim), &Claim::new(&claim.cluster, &claim.mark, Vec::new())).await?;
        info!(from = claim.restoring_from.join(","), manifests, "restored the cluster from the object store");
        Ok(())
    }

    /// Replaces the claim `found`, unless its cluster is running or data is missing from the store.
    async fn take_over(&self, found: Option<&Claim>, claim: &Claim) -> Result<(), RestoreError> {
        let Adopter { bucket, clock, host, storage_path, .. } = self.adopter;
        if let Some(cluster) = self.config.restore_from.as_ref().filter(|_| !self.config.forces_restore)
            && liveness::is_running(bucket, cluster).await?
        {
            return Err(RestoreError::Running { cluster: cluster.clone() });
        }

        let scratch = storage_path.join(SCRATCH_DIR).join("rehearsal");
        let rehearsal = Rehearsal {
            bucket,
            is_deep: false,
            key_files: KeyFiles::default(),
            files: host.files(),
            scratch: &scratch,
        };
        let findings = rehearsal.run().await?.findings;
        // A former leader may have begun to change the store meanwhile.
        self.adopter.ensure_claim(found).await?;
        if !findings.holes.is_empty() && !self.config.accepts_loss {
            return Err(RestoreError::Incomplete { holes: findings.holes });
        }

        findings.holes.iter().for_each(|hole| warn!(%hole, "restoring without data that is missing from the store"));
        AcceptedLoss::add(bucket, &findings, clock.now_ms()).await?;
        findings.doubts.iter().for_each(|doubt| warn!("{doubt}"));
        findings.notes.iter().for_each(|note| info!("{note}"));

        // The record of an unfinished restore stays, so that the store can go back to the last cluster that used it.
        if let Some(previous) = found.filter(|found| found.restoring_from.is_empty()) {
            let mut takeover =
                Takeover::new(previous.clone(), claim.cluster.clone(), clock.now_ms(), findings.with_heads);
            takeover.update(bucket).await?;
            takeover.write(bucket).await?;
        }

        self.replace_claim(found, claim).await
    }

    /// Makes queries warn of the holes that the operator has accepted.
    async fn record_accepted_loss(&self) -> Result<(), RestoreError> {
        let Adopter { cluster, bucket, clock, .. } = self.adopter;
        let Some(loss) = AcceptedLoss::read(bucket).await? else { return Ok(()) };
        for partition in self.adopter.partitions() {
            let catalog = self.adopter.catalog(partition);
            loss.record(&catalog, cluster.partitions(), cluster.node_id().0, clock.now_ms())
                .await
                .map_err(SealError::from)?;
        }
        Ok(AcceptedLoss::remove(bucket).await?)
    }

    /// Adds to the record what the previous cluster committed until it lost the claim.
    async fn complete_takeover_record(&self, claim: &Claim) -> Result<(), RestoreError> {
        let Adopter { cluster, bucket, .. } = self.adopter;
        let recorded = match Takeover::read(bucket).await {
            Err(BackupError::Unreadable { .. }) => None,
            read => read?,
        };
        let Some(mut takeover) = recorded.filter(|takeover| takeover.by == claim.cluster) else { return Ok(()) };
        takeover.update(bucket).await?;
        // An earlier attempt or another leader may have adopted manifests. It completed the record before that.
        if cluster.meta().manifests().await?.is_empty() {
            takeover.write(bucket).await?;
        }
        Ok(())
    }

    /// Replaces the claim unless it has changed. The next attempt deals with a change.
    async fn replace_claim(&self, expected: Option<&Claim>, next: &Claim) -> Result<(), RestoreError> {
        self.adopter.ensure_claim(expected).await?;
        Ok(self.adopter.bucket.replace_claim(next).await?)
    }

    /// Publishes the progress at `/-/ready`, and logs it if it has changed.
    fn show(&self, reason: Option<String>) {
        let is_failing = reason.is_some();
        let phase = Phase::Restoring { reason };
        if self.phase.send_replace(phase.clone()) == phase {
            return;
        }
        if is_failing { warn!("{phase}") } else { info!("{phase}") }
    }
}

/// Returns the claim under which cluster `own` has to restore, or `None` if it has nothing to restore. `from` is the
/// value of the flag, and `found` is the claim in the store.
fn wanted_claim(own: &str, from: Option<&str>, found: Option<&Claim>) -> Result<Option<Claim>, RestoreError> {
    // The cluster id serves as the mark, so that all nodes that may lead during the restore write the same claim.
    let succeeding = |earlier: &[String], from: &str| Claim::new(own, own, [earlier, &[from.to_owned()]].concat());
    match (found, from) {
        (Some(found), _) if found.cluster == own => Ok((!found.restoring_from.is_empty()).then(|| found.clone())),
        (_, None) => Ok(None),
        (None, Some(from)) => Ok(Some(succeeding(&[], from))),
        (Some(found), Some(from)) if found.cluster == from => Ok(Some(succeeding(&found.restoring_from, from))),
        (Some(found), Some(from)) => {
            Err(RestoreError::OtherCluster { wanted: from.to_owned(), found: found.cluster.clone() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(cluster: &str, restoring_from: &[&str]) -> Claim {
        Claim::new(cluster, cluster, restoring_from.iter().map(|id| (*id).to_owned()).collect())
    }

    #[test]
    fn only_the_named_cluster_is_taken_over_and_an_unfinished_restore_needs_no_flag() {
        for (from, found, expected) in [
            (Some("old"), Some(claim("old", &[])), Some(claim("new", &["old"]))),
            (Some("old"), None, Some(claim("new", &["old"]))),
            (Some("old"), Some(claim("old", &["older"])), Some(claim("new", &["older", "old"]))),
            (None, Some(claim("new", &["old"])), Some(claim("new", &["old"]))),
            (Some("old"), Some(claim("new", &[])), None),
            (None, Some(claim("old", &[])), None),
        ] {
            assert_eq!(wanted_claim("new", from, found.as_ref()).unwrap(), expected, "{from:?} {found:?}");
        }
        // A node that has lost its disk must not use a leftover flag to take the store from the restored cluster.
        for found in [claim("restored", &[]), claim("restored", &["old"])] {
            assert!(matches!(wanted_claim("new", Some("old"), Some(&found)), Err(RestoreError::OtherCluster { .. })));
        }
    }
}
