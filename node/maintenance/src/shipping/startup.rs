//! Compares the shipped WAL with a starting node's replicas, so that an old disk is refused before it serves.
//!
//! No data depends on this check. A leader repeats it before it replaces a chain, so a node starts if it cannot run.

use std::time::Duration;

use futures::{StreamExt, stream};
use pharos_model::PartitionId;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::shipping::{ForeignObject, StoredChains};

use super::leadership::apply_committed;
use crate::restore_error::RestoreError;

/// Maximum time by which the check delays a start. It covers an election.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const PARTITIONS_AT_ONCE: usize = 16;

/// Fails if the store has shipped objects that the Raft log of their partition does not know.
pub async fn refuse_old_replicas(local: &LocalPartitions) -> Result<(), RestoreError> {
    let partitions: Vec<PartitionId> = local.stores.all().into_iter().map(|(partition, _)| partition).collect();
    let checks = stream::iter(partitions).map(|partition| find_foreign(local, partition));
    let mut found = checks.buffer_unordered(PARTITIONS_AT_ONCE).filter_map(std::future::ready);
    let Ok(Some(foreign)) = tokio::time::timeout(CHECK_TIMEOUT, found.next()).await else { return Ok(()) };
    Err(RestoreError::StoreIsNewer { evidence: foreign.to_string(), cluster: local.cluster.cluster().id.clone() })
}

async fn find_foreign(local: &LocalPartitions, partition: PartitionId) -> Option<ForeignObject> {
    let stored = StoredChains::read(local.catalogs.bucket(), partition).await.ok()?;
    stored.check(&local.stores.ledger(partition)).err()?;
    // The replica may merely lag.
    apply_committed(&local.cluster, partition).await.ok()?;
    // Without a ledger, the leader adopts the chain.
    let ledger = Some(local.stores.ledger(partition)).filter(|ledger| !ledger.is_empty())?;
    stored.check(&ledger).err()
}
