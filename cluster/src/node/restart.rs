//! Restarts lost partitions while the cluster runs.
//!
//! Any node chooses where each partition continues, and commits that to the metadata as a new generation. The chosen
//! node then sees that its replica is of an earlier generation, and restarts the group. It does so whenever that is the
//! case, so a crash in between only delays the restart. The partitions that growth adds are created in the same way.

mod plan;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use pharos_model::{NodeId, PartitionId};
use pharos_wal::entry::{LogId, group_of};
use pharos_watch::Latest;
use tracing::{info, warn};

use super::{BoxError, NodeError, RaftNode, blocking};
use crate::generation::Generation;
use crate::group::{Group, StartMode, StoppedReplica};
use crate::meta::{MetaError, PlacementChange, PlacementError, Topology};
use crate::method;
use crate::state_machine::StateMachine;
use plan::{LogEnd, LogEnds};
pub use plan::{PartitionRestart, PlanError, RestartSource};

/// Timeout of a request for the ends of a node's Raft logs.
const LOG_ENDS_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of such requests in flight.
const LOG_ENDS_REQUESTS_MAX: usize = 64;

/// The reason why partitions were not restarted.
#[derive(Debug, thiserror::Error)]
pub enum RestartError {
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error("the placement of partition {partition} changed meanwhile: check `pharos cluster status` and try again")]
    Conflict { partition: u16 },
    #[error(transparent)]
    Meta(#[from] MetaError),
}

impl RaftNode {
    /// Decides on which node and from what each of these lost partitions would be restarted.
    pub async fn plan_restarts(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionRestart>, RestartError> {
        let topology = self.meta.read_topology().await?;
        let nodes: Vec<NodeId> = topology.storage_members().map(|member| member.spec.id).collect();
        let requests = nodes.into_iter().map(|node| async move { Some((node, self.request_log_ends(node).await?)) });
        let responses = stream::iter(requests).buffer_unordered(LOG_ENDS_REQUESTS_MAX);
        let ends: BTreeMap<NodeId, LogEnds> = responses.filter_map(std::future::ready).collect().await;
        Ok(plan::plan(&topology, &ends, partitions)?)
    }

    /// Commits a planned restart. Its node carries it out afterwards.
    pub async fn commit_restart(&self, restart: &PartitionRestart) -> Result<(), RestartError> {
        let PartitionRestart { partition, epoch, node, source } = *restart;
        match self.meta.change_placement(PartitionId(partition), epoch, PlacementChange::Restart(node)).await {
            Ok(_) => {
                warn!(partition, %node, ?source, "a lost partition is restarted by request");
                Ok(())
            }
            Err(PlacementError::Conflict { .. }) => Err(RestartError::Conflict { partition }),
            Err(PlacementError::Meta(error)) => Err(error.into()),
        }
    }

    /// Restarts the lost partitions of the next era. They have no samples yet, so no operator has to agree.
    pub async fn restart_unused_partitions(&self, topology: &Topology) -> Result<(), RestartError> {
        let unused = (0..).map(PartitionId).zip(&topology.placement).skip(topology.partitions_in_use().into());
        let lost: Vec<_> = unused.filter(|(_, placed)| topology.has_lost_quorum(placed)).collect();
        if lost.is_empty() {
            return Ok(());
        }
        let restarts = self.plan_restarts(&Vec::from_iter(lost.iter().map(|(partition, _)| *partition))).await?;
        // With another epoch, the partition may have been restarted and put to use since `topology` was read.
        for (restart, _) in restarts.iter().zip(lost).filter(|(restart, (_, placed))| restart.epoch == placed.epoch) {
            self.commit_restart(restart).await?;
        }
        Ok(())
    }

    async fn request_log_ends(&self, node: NodeId) -> Option<LogEnds> {
        let response = if node == self.node_id {
            self.encode_log_ends()
        } else {
            self.context.peers.call(node, method::LOG_ENDS, Bytes::new(), LOG_ENDS_TIMEOUT).await.ok()?
        };
        serde_json::from_slice(&response).ok()
    }

    /// Returns the end of the Raft log of each replica on this node, as the response to [`method::LOG_ENDS`].
    pub(crate) fn encode_log_ends(&self) -> Bytes {
        let end = |partition: PartitionId| {
            // An open replica that has received nothing is no better than none.
            let last = self.context.log.group(group_of(partition)).last();
            let last = last.or_else(|| self.context.log.damage().has(group_of(partition)).then(Default::default))?;
            Some((partition.0, LogEnd { term: last.term, leader: last.node, index: last.index }))
        };
        let ends: LogEnds = self.replicas().into_iter().filter_map(end).collect();
        Bytes::from(serde_json::to_vec(&ends).expect("numbers always have a JSON form"))
    }

    /// Returns the partitions that wait for this node to restart them, according to its local metadata.
    pub fn pending_restarts(&self) -> Vec<PartitionId> {
        let topology = self.meta.topology().latest();
        let partitions = (0..topology.placement.len() as u16).map(PartitionId);
        partitions.filter(|partition| self.pending_generation(&topology, *partition).is_some()).collect()
    }

    fn pending_generation(&self, topology: &Topology, partition: PartitionId) -> Option<Generation> {
        let placed = topology.placement.get(usize::from(partition.0))?;
        let is_sole = placed.replicas == [self.node_id] && placed.replica_move.is_none();
        let reached = self.replica(partition).map_or(Generation::FIRST, |group| group.generation());
        (is_sole && reached < placed.generation).then_some(placed.generation)
    }

    /// Restarts a partition that waits for it, from what this node has of it. `prepare` may apply commands to the state
    /// machine before the group accepts any, and also gets the last entry that the machine has applied.
    pub async fn restart_replica<F: Future<Output = Result<(), BoxError>>>(
        &self,
        partition: PartitionId,
        prepare: impl FnOnce(Arc<dyn StateMachine>, Option<LogId>) -> F,
    ) -> Result<(), NodeError> {
        let _turn = self.moving.lock().await;
        // The local metadata may be so old that the partition has since been restarted and moved to other nodes.
        let topology = self.meta.read_topology().await?;
        let Some(generation) = self.pending_generation(&topology, partition) else { return Ok(()) };
        let replica = self.stop_replica(partition).await?;
        replica.apply_whole_log().await?;
        prepare(replica.machine(), replica.applied()).await.map_err(|source| NodeError::Store { partition, source })?;
        let restored = replica.restart(self.node_id, generation).await?;

        let log = Arc::clone(&self.context.log);
        let id = group_of(partition);
        blocking(move || log.clear_damaged(id)).await?.map_err(|source| NodeError::Damage { source })?;
        self.groups.insert(Arc::new(Group::open(&self.context, id, StartMode::Join, restored).await?));
        if generation == Generation(1) && partition.0 >= self.cluster.partitions {
            info!(%partition, "partition created");
        } else {
            warn!(%partition, %generation, "lost partition restarted, it has one replica until others are added");
        }
        Ok(())
    }

    /// Closes the replica if it is open. Otherwise reads it from disk, even if it is damaged.
    async fn stop_replica(&self, partition: PartitionId) -> Result<StoppedReplica, NodeError> {
        let id = group_of(partition);
        if let Some(group) = self.groups.remove(id) {
            // Without a quorum, the queued commands would never be committed.
            group.close(Duration::ZERO).await;
            self.outvoted.lock().remove(&partition);
            return Ok(group.stopped());
        }
        let log = self.context.log.group(id);
        if log.last().is_none() && !self.context.log.damage().has(id) {
            self.remove_store(partition).await?;
        }
        let open = Arc::clone(&self.open);
        let restored = blocking(move || open(partition)).await?;
        let restored = restored.map_err(|source| NodeError::Store { partition, source })?;
        Ok(StoppedReplica::open(log, restored, self.context.metrics.clone(), Arc::clone(&self.context.clock))?)
    }
}
