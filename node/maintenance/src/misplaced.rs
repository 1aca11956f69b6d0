//! The last step of a catch-up: moves the samples that old disks have accepted into the partitions of the restored layouts.

use std::time::Duration;

use pharos_cluster::member::Phase;
use pharos_model::PartitionId;
use pharos_model::causes::with_causes;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::shipping::{Misplaced, ReplayError};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::replay::propose;
use crate::restore_error::RestoreError;
use crate::shipping::apply_committed;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Searches all replicas of this node. It must end before the node seals anything, so it waits for their quorums.
pub async fn move_misplaced_samples(local: &LocalPartitions, phase: &watch::Sender<Phase>) -> Result<(), RestoreError> {
    let phase_before = phase.send_replace(Phase::CatchingUp { reason: None });
    for partition in local.partitions() {
        // The replica may be moved to another node meanwhile.
        while local.cluster.replica(partition).is_some() {
            match Box::pin(move_from(local, partition)).await {
                Ok(()) => break,
                Err(error) if !error.is_temporary() => return Err(error.into()),
                Err(error) => {
                    let error = with_causes(&error);
                    warn!(error, %partition, "cannot search for misplaced samples, retrying");
                    phase.send_replace(Phase::CatchingUp { reason: Some(error) });
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    phase.send_replace(phase_before);
    Ok(())
}

async fn move_from(local: &LocalPartitions, partition: PartitionId) -> Result<(), ReplayError> {
    let cluster = &local.cluster;
    apply_committed(cluster, partition).await.map_err(ReplayError::Propose)?;
    cluster.meta().refresh_layouts().await.map_err(|error| ReplayError::Propose(with_causes(&error)))?;
    let Some(heads) = local.stores.get(partition) else { return Ok(()) };
    for tenant in heads.tenants() {
        // The census gives a tenant without a layout the partitions that have its samples.
        let Some(layouts) = cluster.meta().layouts_of(&tenant) else { continue };
        let misplaced = Misplaced { heads: heads.clone(), partition, tenant, layouts };
        let samples = misplaced.move_all(|to, command| propose(cluster, to, command)).await?;
        if samples > 0 {
            info!(%partition, tenant = %misplaced.tenant, samples, "moved samples that were routed by an outdated layout");
        }
    }
    Ok(())
}
