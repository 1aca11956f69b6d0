//! Chooses the node on which each lost partition is restarted. This is a pure function.

use std::collections::BTreeMap;

use pharos_model::{NodeId, PartitionId};
use serde::{Deserialize, Serialize};

use crate::meta::Topology;

/// The last entry of a Raft log. The greatest is that of the most complete log, as in a Raft election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct LogEnd {
    pub term: u64,
    pub leader: NodeId,
    pub index: u64,
}

/// The replicas of one node, by partition.
pub(super) type LogEnds = BTreeMap<u16, LogEnd>;

/// The data with which a restarted partition continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartSource {
    /// The node's replica, and the object store.
    Replica,
    /// Only the object store.
    ObjectStore,
}

/// The plan for one partition. It is valid while the placement is at `epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionRestart {
    pub partition: u16,
    pub epoch: u64,
    pub node: NodeId,
    pub source: RestartSource,
}

/// The reason why a partition cannot be restarted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("there is no partition {partition}, the cluster has {partitions}")]
    NoSuchPartition { partition: PartitionId, partitions: usize },
    #[error(
        "partition {partition} is not lost. If it has no leader, start its nodes that are down, or remove those that \
         will not return with `pharos cluster remove --force`"
    )]
    NotLost { partition: PartitionId },
    #[error(
        "node {node} has a replica of partition {partition}, but does not respond: start it, or give up its samples \
         with `pharos cluster remove --force {node}`"
    )]
    SilentReplica { partition: PartitionId, node: NodeId },
    #[error("no active node responds that could take partition {partition}")]
    NoNode { partition: PartitionId },
}

/// Plans the restart of `partitions`. `ends` has an entry for each member that responded.
pub(super) fn plan(
    topology: &Topology,
    ends: &BTreeMap<NodeId, LogEnds>,
    partitions: &[PartitionId],
) -> Result<Vec<PartitionRestart>, PlanError> {
    let mut restarts: Vec<PartitionRestart> = Vec::new();
    for &partition in partitions {
        let no_such = PlanError::NoSuchPartition { partition, partitions: topology.placement.len() };
        let placed = topology.placement.get(usize::from(partition.0)).ok_or(no_such)?;
        if !topology.has_lost_quorum(placed) {
            return Err(PlanError::NotLost { partition });
        }

        let mut members = topology.current_members().map(|member| member.spec.id);
        if let Some(node) = members.find(|node| placed.includes(*node) && !ends.contains_key(node)) {
            return Err(PlanError::SilentReplica { partition, node });
        }

        // A node outside the placement counts too, because it may not have dropped its replica yet.
        let replicas = ends.iter().filter_map(|(node, ends)| Some((ends.get(&partition.0)?, *node)));
        let (node, source) = match replicas.max() {
            Some((_, node)) => (node, RestartSource::Replica),
            None => {
                let load = |node: &NodeId| ends[node].len() + restarts.iter().filter(|it| it.node == *node).count();
                let least_loaded = ends.keys().copied().filter(|node| topology.is_active(*node)).min_by_key(load);
                (least_loaded.ok_or(PlanError::NoNode { partition })?, RestartSource::ObjectStore)
            }
        };

        restarts.push(PartitionRestart { partition: partition.0, epoch: placed.epoch, node, source });
    }
    Ok(restarts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::recovery_test_topology as topology;

    /// Plans all partitions. Each response is a node with the term and index at which its log of partition 0 ends.
    fn planned(
        topology: &Topology,
        responses: &[(u64, Option<(u64, u64)>)],
    ) -> Result<Vec<(u64, RestartSource)>, PlanError> {
        let end = |(term, index)| (0, LogEnd { term, leader: NodeId(2), index });
        let ends = responses.iter().map(|(node, log)| (NodeId(*node), log.map(end).into_iter().collect())).collect();
        let partitions: Vec<_> = (0..topology.placement.len() as u16).map(PartitionId).collect();
        Ok(plan(topology, &ends, &partitions)?.iter().map(|it| (it.node.0, it.source)).collect())
    }

    #[test]
    fn the_most_complete_replica_is_chosen() {
        let lost = topology(&[&[1, 2, 3]], &[2, 3]);
        assert_eq!(planned(&lost, &[(1, Some((3, 10))), (4, Some((2, 99)))]), Ok(vec![(1, RestartSource::Replica)]));
        assert_eq!(planned(&lost, &[(1, None), (4, Some((2, 99)))]), Ok(vec![(4, RestartSource::Replica)]));
    }

    #[test]
    fn partitions_without_a_replica_are_spread_over_the_nodes_that_respond() {
        let lost = topology(&[&[2, 3], &[2, 3]], &[2, 3]);
        let expected = vec![(4, RestartSource::ObjectStore), (5, RestartSource::ObjectStore)];
        assert_eq!(planned(&lost, &[(4, None), (5, None)]), Ok(expected));
    }

    #[test]
    fn samples_on_a_node_that_is_down_are_not_given_up() {
        let partition = PartitionId(0);
        let node = NodeId(1);
        let lost = topology(&[&[1, 2, 3]], &[2, 3]);
        assert_eq!(planned(&lost, &[(4, None)]), Err(PlanError::SilentReplica { partition, node }));
        assert_eq!(planned(&topology(&[&[1, 2, 3]], &[2]), &[(1, None)]), Err(PlanError::NotLost { partition }));
    }
}
