//! Takes over what is newer in the object store than on a node's disk, if the operator asks for it.
//!
//! It ends before the node serves, however long the store is down. Until then the node may lack eras and deletions,
//! so the samples that it acknowledged could be misplaced, or deleted afterwards.

use pharos_cluster::lineage::supersedes;
use pharos_cluster::member::Phase;
use pharos_model::causes::with_causes;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

use super::{CHECK_INTERVAL_WHILE_FAILING, CHECK_TIMEOUT, StoreMonitor};
use crate::adoption::Occasion;
use crate::disk_counter::DiskAge;
use crate::open_error::OpenError;
use crate::restore_error::RestoreError;
use crate::state_backup::{SavedState, StateKeys};

impl StoreMonitor {
    pub(super) async fn catch_up(&self, keys: &StateKeys, phase: &watch::Sender<Phase>) -> Result<(), OpenError> {
        phase.send_replace(Phase::CatchingUp { reason: None });
        loop {
            let attempt = async {
                self.verify_claim(CHECK_TIMEOUT).await?;
                Ok(self.take_over_newer_data(keys).await?)
            };
            let reason = match attempt.await {
                Ok(()) => break,
                Err(OpenError::Claim(error)) if error.is_outage() => with_causes(&error),
                Err(OpenError::Restore(error)) if error.is_temporary() => with_causes(&error),
                Err(error) => return Err(error),
            };

            let waiting = Phase::CatchingUp { reason: Some(reason) };
            if phase.send_replace(waiting.clone()) != waiting {
                warn!("{waiting}");
            }
            sleep(CHECK_INTERVAL_WHILE_FAILING).await;
        }

        phase.send_replace(Phase::Member);
        Ok(())
    }

    /// Every step can be repeated, and other nodes may run them at the same time.
    async fn take_over_newer_data(&self, keys: &StateKeys) -> Result<(), RestoreError> {
        let Self { adopter, cluster, counter, .. } = self;
        cluster.meta().refresh_layouts().await?;
        let age = self.disk_age().await?;
        let old_disk = counter.as_ref().filter(|_| matches!(age, DiskAge::Old { .. }));

        let saved = SavedState::read(&adopter.bucket).await?;
        let topology = cluster.meta().read_topology().await?;
        // A fenced era may have become active after the backup, unless this disk is current and still prepares it.
        let is_preparing = topology.next_era.is_some() && topology.eras.len() == saved.eras.len() && old_disk.is_none();
        let eras =
            if is_preparing { saved.eras.clone() } else { saved.eras_of_lost_cluster(topology.next_era.as_ref()) };

        Box::pin(adopter.take_in(eras, Occasion::CatchUp)).await?;

        // An old disk must not serve with revoked credentials, or notify silenced alerts. This follows the deletions,
        // which would drop the configuration of a tenant that has since been created again.
        let own = &cluster.cluster().id;
        if saved.cluster == *own || supersedes(own, &saved.cluster) {
            Box::pin(saved.apply(cluster.meta(), keys, adopter.clock.settled_ms())).await?;
        }

        if let Some(counter) = old_disk {
            counter.advance().await?;
        }
        Ok(())
    }
}
