//! Opens and drops replicas while the node runs. Both operations are safe to repeat after any failure.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::PartitionId;
use tracing::info;

use super::diverged::Outvoted;
use super::open::open_partition;
use super::{NodeError, RaftNode, blocking};
use crate::group::{Group, StartMode, drop_log};
use pharos_wal::entry::{group_of, partition_of};

impl RaftNode {
    /// Opens a replica of a partition: the existing one, or an empty one that waits for the group's leader to add it.
    pub async fn open_replica(&self, partition: PartitionId) -> Result<Arc<Group>, NodeError> {
        let _turn = self.moving.lock().await;
        if let Some(open) = self.replica(partition) {
            return Ok(open);
        }
        if !self.context.log.groups().contains(&group_of(partition)) {
            // Remove any store left behind by a drop that was interrupted by a power loss.
            self.remove_store(partition).await?;
        }
        let group = Arc::new(open_partition(&self.context, partition, StartMode::Join, &self.open).await?);
        self.groups.insert(Arc::clone(&group));
        info!(%partition, "replica opened");
        Ok(group)
    }

    /// Closes the replica of a partition and removes its Raft log and its store. This is safe only if the group's
    /// configuration no longer includes this node, or its members will never hear from it. `config` is the log index of
    /// that configuration. If the replica is recreated, it neither votes nor campaigns until it has a newer one.
    pub async fn drop_replica(&self, partition: PartitionId, config: u64) -> Result<(), NodeError> {
        let _turn = self.moving.lock().await;
        let id = group_of(partition);
        if let Some(group) = self.groups.remove(id) {
            group.close(self.drain_max).await;
        }

        // Drop the Raft log first, because a log without its store could not be reopened.
        let damaged = self.context.log.damage().has(id);
        // Write the drop record even if nothing is left of a damaged log, because it stores the configuration at which
        // the replica was dropped.
        if damaged || self.context.log.groups().contains(&id) {
            drop_log(&self.context.log.group(id), config).await?;
        }

        self.remove_store(partition).await?;
        if damaged {
            let log = Arc::clone(&self.context.log);
            let forgotten = blocking(move || log.clear_damaged(id)).await?;
            forgotten.map_err(|source| NodeError::Damage { source })?;
        }

        let unreadable = self.unreadable.lock().remove(&partition);
        let outvoted = self.outvoted.lock().remove(&partition).is_some();
        if damaged || unreadable || outvoted {
            self.context.metrics.damaged_dropped.inc();
            info!(%partition, config, "damaged replica removed, it can be copied again from another node");
        } else {
            info!(%partition, "replica removed");
        }
        Ok(())
    }

    /// Returns the partitions whose local replicas have lost data that other members rely on. They are closed, cannot
    /// read all their data, or differ from the others. Each must be removed from its group and dropped here before it can
    /// be recreated empty.
    pub fn damaged_replicas(&self) -> BTreeSet<PartitionId> {
        let unreadable = self.unreadable.lock().clone();
        let outvoted = self.outvoted_replicas(Outvoted::Saved);
        self.context.log.damage().groups().filter_map(partition_of).chain(unreadable).chain(outvoted).collect()
    }

    /// Sets the partitions whose local stores cannot read some of their data. These replicas keep participating,
    /// because their Raft logs and votes are intact. They are rebuilt from the other replicas while a quorum is
    /// healthy.
    pub fn set_unreadable(&self, partitions: BTreeSet<PartitionId>) {
        *self.unreadable.lock() = partitions;
    }

    pub(super) async fn remove_store(&self, partition: PartitionId) -> Result<(), NodeError> {
        let remove = Arc::clone(&self.remove);
        let removed = blocking(move || remove(partition)).await?;
        removed.map_err(|source| NodeError::RemoveStore { partition, source })
    }
}
