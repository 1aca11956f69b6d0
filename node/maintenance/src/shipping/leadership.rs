//! The shippers' view of the Raft groups.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use pharos_cluster::node::RaftNode;
use pharos_model::PartitionId;
use pharos_replica::stores::Stores;
use pharos_storage::manifest::WriterTerm;
use pharos_storage::object::Bucket;
use pharos_storage::shipping::{KnownChains, Leadership, Replay, ReplayError, ReplayTarget};
use pharos_watch::Latest;
use tracing::info;

use crate::replay::propose;

/// Timeout for confirming the leadership, and for applying the entries that were committed until then.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct RaftLeadership {
    pub cluster: Arc<RaftNode>,
    pub stores: Arc<Stores>,
    pub bucket: Bucket,
}

impl RaftLeadership {
    /// Fails unless the last entry that the replica has applied is one of `owner`.
    fn check_last_entry(&self, partition: PartitionId, owner: WriterTerm) -> Result<(), String> {
        let applied = self.cluster.replica(partition).and_then(|group| group.applied().latest());
        let is_own = applied.is_some_and(|entry| (entry.term, entry.node.0) == (owner.term, owner.node));
        if is_own { Ok(()) } else { Err("another leader has been elected".to_owned()) }
    }
}

/// Waits until this node's replica has applied everything that is committed.
pub(crate) async fn apply_committed(cluster: &RaftNode, partition: PartitionId) -> Result<(), String> {
    let group = cluster.replica(partition).ok_or("it has no replica here")?;
    let index = cluster.read_indexes([partition], CONFIRM_TIMEOUT).await.remove(&partition);
    let index = index.ok_or("no leader responded")?.map_err(|error| error.to_string())?;
    group.wait_applied(index, CONFIRM_TIMEOUT).await.map_err(|error| error.to_string())?;
    Ok(())
}

#[async_trait]
impl Leadership for RaftLeadership {
    async fn confirm(&self, partition: PartitionId, owner: WriterTerm) -> Result<(), String> {
        apply_committed(&self.cluster, partition).await?;
        // A read index covers an entry of the leader that gave it out, and that may have been another node.
        self.check_last_entry(partition, owner)
    }

    async fn propose(&self, partition: PartitionId, command: Bytes) -> Result<Bytes, String> {
        propose(&self.cluster, partition, command).await
    }

    fn ledger(&self, partition: PartitionId) -> KnownChains {
        self.stores.ledger(partition)
    }

    async fn adopt_chain(&self, partition: PartitionId, owner: WriterTerm) -> Result<(), ReplayError> {
        let heads =
            self.stores.get(partition).ok_or_else(|| ReplayError::Propose("it has no replica here".to_owned()))?;
        let replay = Replay {
            bucket: self.bucket.clone(),
            partition,
            files: Arc::clone(self.stores.files()),
            scratch: self.stores.scratch_dir(partition),
            target: ReplayTarget::Leader(heads),
            // Nothing can read what follows the damage, and a new chain repairs the backup.
            skips_damage: true,
        };

        let while_leading = |command| async move {
            // Under a later leader, the heads may lack samples because it has deleted them.
            self.check_last_entry(partition, owner)?;
            self.propose(partition, command).await
        };
        let replayed = Box::pin(replay.run(while_leading)).await?;
        info!(%partition, replayed_samples = replayed.samples, "adopted the shipped WAL of an earlier leader");
        Ok(())
    }
}
