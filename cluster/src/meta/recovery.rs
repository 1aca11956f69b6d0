//! Topology changes after a quorum is lost for good: restarting one partition, and continuing with one node.

use std::collections::btree_map::Entry;

use pharos_model::{NodeId, PartitionId};
use pharos_rpc::protocol::PROTOCOL;

use super::member::{Member, MemberState, NodeSpec};
use super::moves::PlacementRejection;
use super::topology::{PartitionPlacement, Topology};
use crate::generation::Generation;

/// The changes that turn one node's metadata into that of a new cluster.
#[derive(Clone, Debug)]
pub(crate) struct Takeover {
    pub survivor: NodeId,
    pub cluster_id: String,
    pub generation: Generation,
    pub at_ms: i64,
}

impl Topology {
    /// Returns the generation in which a partition's group runs, or is about to be restarted.
    pub fn generation(&self, partition: PartitionId) -> Generation {
        self.placement.get(usize::from(partition.0)).map_or(Generation::FIRST, |placed| placed.generation)
    }

    /// Makes `node` the only replica of a partition that has lost its quorum, in a new generation. That node then
    /// restarts the group.
    pub(crate) fn restart_partition(
        &mut self,
        partition: u16,
        epoch: u64,
        node: NodeId,
    ) -> Result<(), PlacementRejection> {
        let refused = |reason: String| Err(PlacementRejection::Refused(reason));
        let placed = self.placed(partition)?;
        if epoch.checked_add(1) == Some(placed.epoch) && placed.replicas == [node] && !placed.generation.is_first() {
            return Ok(());
        }
        if placed.epoch != epoch {
            return Err(PlacementRejection::Conflict);
        }

        if !self.has_lost_quorum(placed) {
            return refused(format!("partition {partition} has not lost its quorum"));
        }
        if !self.may_hold_replicas(node) {
            return refused(format!("node {node} is not a member of the cluster"));
        }
        let Some(generation) = placed.generation.next() else {
            return refused(format!("partition {partition} was restarted {} times, which is the limit", u16::MAX));
        };

        self.change_placement(partition, |placed| restart(placed, node, generation));
        self.void_fences();
        Ok(())
    }

    /// A restarted partition may have lost its fence, so the next era has to set the fences again.
    fn void_fences(&mut self) {
        if let Some(next) = &mut self.next_era {
            next.is_fenced = false;
        }
    }

    /// Removes all members except the survivor, and places every partition on it.
    pub(super) fn take_over(&mut self, takeover: &Takeover) {
        let Takeover { survivor, generation, at_ms, .. } = *takeover;
        if let Some(cluster) = &mut self.cluster {
            cluster.id.clone_from(&takeover.cluster_id);
        }

        // The survivor may not have applied its own admission. It announces its addresses when it starts.
        if let Entry::Vacant(entry) = self.members.entry(survivor) {
            let spec = NodeSpec { id: survivor, peer: String::new(), http: String::new(), zone: String::new() };
            entry.insert(Member { spec, state: MemberState::Active, since_ms: at_ms });
        }
        self.members.retain(|id, member| *id == survivor || member.state != MemberState::Query);
        for (id, member) in &mut self.members {
            let state = if *id == survivor { MemberState::Active } else { MemberState::Removed };
            if member.state != state {
                (member.state, member.since_ms) = (state, at_ms);
            }
        }

        let revision = self.next_revision();
        let partitions = self.placement.len().max(self.partitions_in_use().into());
        self.placement.resize_with(partitions, PartitionPlacement::default);
        for placed in &mut self.placement {
            restart(placed, survivor, generation);
            placed.revision = revision;
        }

        self.void_fences();
        // Older releases do not know generations.
        self.raised_to = Some(PROTOCOL);
    }
}

fn restart(placed: &mut PartitionPlacement, node: NodeId, generation: Generation) {
    placed.epoch += 1;
    (placed.replicas, placed.replica_move, placed.generation) = (vec![node], None, generation);
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::meta::{Cluster, ReplicaMove};

    /// Returns a topology with the members 1 to 5, of which `removed` are removed.
    pub(crate) fn topology(replicas: &[&[u64]], removed: &[u64]) -> Topology {
        let member = |id: u64| {
            let spec = NodeSpec { id: NodeId(id), peer: format!("n{id}:1"), http: String::new(), zone: String::new() };
            let state = if removed.contains(&id) { MemberState::Removed } else { MemberState::Active };
            (NodeId(id), Member { spec, state, since_ms: 0 })
        };
        let placed = |replicas: &&[u64]| PartitionPlacement {
            epoch: 4,
            replicas: replicas.iter().copied().map(NodeId).collect(),
            ..PartitionPlacement::default()
        };
        Topology {
            cluster: Some(Cluster { id: "aa".to_owned(), name: String::new(), partitions: replicas.len() as u16 }),
            members: (1..=5).map(member).collect(),
            placement: replicas.iter().map(placed).collect(),
            ..Topology::default()
        }
    }

    #[test]
    fn only_a_lost_partition_is_restarted_and_only_once() {
        let mut topology = topology(&[&[1, 2, 3], &[1, 2, 4]], &[2, 3]);
        assert!(matches!(topology.restart_partition(1, 4, NodeId(1)), Err(PlacementRejection::Refused(_))));
        assert!(matches!(topology.restart_partition(0, 4, NodeId(2)), Err(PlacementRejection::Refused(_))));
        assert_eq!(topology.restart_partition(0, 3, NodeId(1)), Err(PlacementRejection::Conflict));
        for _ in 0..2 {
            assert_eq!(topology.restart_partition(0, 4, NodeId(1)), Ok(()));
            assert_eq!(topology.generation(PartitionId(0)), Generation(1));
        }
        assert_eq!(topology.restart_partition(0, 4, NodeId(5)), Err(PlacementRejection::Conflict));
        assert_eq!((topology.partitions_without_quorum(), topology.check()), (vec![], None));
    }

    #[test]
    fn the_generation_is_stored_only_after_a_restart() {
        let first = r#"{"epoch":4,"revision":1,"replicas":[1]}"#;
        let restarted = r#"{"epoch":4,"revision":1,"replicas":[1],"generation":2}"#;
        for (json, generation) in [(first, Generation::FIRST), (restarted, Generation(2))] {
            let placed: PartitionPlacement = serde_json::from_str(json).unwrap();
            assert_eq!((placed.generation, serde_json::to_string(&placed).unwrap()), (generation, json.to_owned()));
        }
    }

    #[test]
    fn a_partition_keeps_its_generation_when_it_moves() {
        let mut topology = topology(&[&[1, 2, 3]], &[2, 3]);
        topology.restart_partition(0, 4, NodeId(1)).unwrap();
        let moving = ReplicaMove { add: Some(NodeId(4)), remove: None };
        topology.begin_move(0, 5, moving).unwrap();
        topology.finish_move(0, 5, moving).unwrap();
        assert_eq!(topology.generation(PartitionId(0)), Generation(1));
    }

    #[test]
    fn a_partition_is_lost_if_the_voters_after_its_move_are() {
        let mut topology = topology(&[&[1, 2, 3]], &[2, 4]);
        topology.placement[0].replica_move = Some(ReplicaMove { add: Some(NodeId(4)), remove: Some(NodeId(3)) });
        assert_eq!(topology.restart_partition(0, 4, NodeId(1)), Ok(()));
        assert_eq!(topology.placement[0].replica_move, None);
    }

    #[test]
    fn the_survivor_becomes_the_only_member_whatever_it_was() {
        // Node 2 is removed, node 5 has no replica, and node 9 has not applied its own admission.
        for survivor in [1, 2, 5, 9].map(NodeId) {
            let mut topology = topology(&[&[1, 2, 3], &[1, 3, 4]], &[2]);
            let takeover = Takeover { survivor, cluster_id: "bb".to_owned(), generation: Generation(3), at_ms: 7 };
            topology.take_over(&takeover);
            assert_eq!(topology.check(), None);
            assert_eq!(topology.active().map(|member| member.spec.id).collect::<Vec<_>>(), [survivor]);
            assert_eq!(topology.current_members().count(), 1);
            assert!(topology.placement.iter().all(|it| it.replicas == [survivor] && it.generation == Generation(3)));
        }
    }
}
