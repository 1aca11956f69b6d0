//! Chooses the nodes from which partitions are read.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_cluster::liveness::Liveness;
use pharos_cluster::member::Member;
use pharos_cluster::meta::Topology;
use pharos_cluster::node::RaftNode;
use pharos_cluster::quorum::QUORUM_SILENCE_MAX;
use pharos_model::partition::NoReplica;
use pharos_model::{NodeId, PartitionId};
use pharos_rpc::peers::Peers;
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long reads prefer other replicas to one that could not be read. A read waits for seconds if its replica lags, as
/// one that has just moved may.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

type Replica = (NodeId, PartitionId);

/// Assigns partitions to nodes for reading, based on the placement that this node knows.
#[derive(Clone, Debug)]
pub struct PartitionLocator {
    pub own: NodeId,
    pub topology: watch::Receiver<Arc<Topology>>,
    /// A node that is not alive is chosen only as a last resort.
    pub liveness: Liveness,
    /// When each avoided replica last failed.
    avoided: Arc<Mutex<BTreeMap<Replica, Instant>>>,
}

impl PartitionLocator {
    /// `member` is `None` on a standalone node.
    pub fn of(cluster: &RaftNode, member: Option<&Member>) -> Self {
        let own = cluster.node_id();
        let topology = cluster.meta().topology();
        let liveness = member.map_or_else(|| Liveness::alone(own, topology.clone()), Member::liveness);
        Self { own, topology, liveness, avoided: Arc::default() }
    }

    /// Makes reads prefer the other replicas of a partition for a while.
    pub fn avoid_replica(&self, node: NodeId, partition: PartitionId) {
        self.avoided.lock().insert((node, partition), Instant::now());
    }

    fn avoided_replicas(&self) -> Vec<Replica> {
        let mut avoided = self.avoided.lock();
        avoided.retain(|_, failed| failed.elapsed() < AVOIDED_FOR);
        avoided.keys().copied().collect()
    }

    /// Returns which of `partitions` to request from each node. This node is chosen first, then one in its zone, and
    /// then the preferred leader.
    pub fn shares(
        &self,
        partitions: impl IntoIterator<Item = PartitionId>,
        lost: &[NodeId],
    ) -> Result<Vec<(NodeId, Vec<PartitionId>)>, NoReplica> {
        let topology = self.topology.latest();
        let alive = LazyCell::new(|| self.liveness.filter_alive(topology.current_members().map(|it| it.spec.id)));
        let has_fallen_silent = |node| self.peers().since_last_message(node) > Some(QUORUM_SILENCE_MAX);
        let avoided = self.avoided_replicas();
        shares(&topology, partitions, self.own, lost, &avoided, |node| alive.contains(&node), has_fallen_silent)
    }

    /// Returns the replicas of a partition in the order in which to try them: this node, and then those that are alive,
    /// beginning with its zone.
    pub fn replicas_by_preference(&self, partition: PartitionId) -> Vec<NodeId> {
        let topology = self.topology.latest();
        let placed = topology.placement.get(usize::from(partition.0)).map(|it| it.replicas.clone());
        let mut replicas = placed.unwrap_or_default();
        let alive = self.liveness.filter_alive(replicas.iter().copied());
        // The leader comes last among equals, because it has the most other work.
        replicas.reverse();
        replicas.sort_by_key(|node| (*node != self.own, !alive.contains(node), !topology.share_zone(self.own, *node)));
        replicas
    }

    /// Returns the connections to the other nodes.
    pub fn peers(&self) -> &Arc<dyn Peers> {
        self.liveness.peers()
    }
}

fn shares(
    topology: &Topology,
    partitions: impl IntoIterator<Item = PartitionId>,
    own: NodeId,
    lost: &[NodeId],
    avoided: &[Replica],
    is_alive: impl Fn(NodeId) -> bool,
    has_fallen_silent: impl Fn(NodeId) -> bool,
) -> Result<Vec<(NodeId, Vec<PartitionId>)>, NoReplica> {
    let mut shares: Vec<(NodeId, Vec<PartitionId>)> = Vec::new();
    for id in partitions {
        let placed = topology.placement.get(usize::from(id.0)).ok_or(NoReplica { partition: id.0.into() })?;
        // A node that is leaving keeps its replica until the placement changes. A node that is receiving a replica is
        // not queried yet.
        let candidates = || placed.replicas.iter().copied().filter(|node| !lost.contains(node));
        let local = candidates().find(|node| *node == own);
        // Without a quorum, the read fails on any node. Here it fails soonest, and with an error that says why.
        let silent = || placed.replicas.iter().filter(|node| has_fallen_silent(**node)).count();
        let node = match local {
            None if silent() * 2 > placed.replicas.len() && !lost.contains(&own) => Some(own),
            None => candidates().min_by_key(|node| (!is_alive(*node), !topology.share_zone(own, *node))),
            local => local,
        };
        let mut node = node.ok_or(NoReplica { partition: id.0.into() })?;

        if avoided.contains(&(node, id)) {
            let is_fit =
                |other: &NodeId| !avoided.contains(&(*other, id)) && is_alive(*other) && !has_fallen_silent(*other);
            node = candidates().find(is_fit).unwrap_or(node);
        }

        match shares.iter_mut().find(|(known, _)| *known == node) {
            Some((_, partitions)) => partitions.push(id),
            None => shares.push((node, vec![id])),
        }
    }

    Ok(shares)
}

#[cfg(test)]
mod tests {
    use pharos_cluster::meta::{Cluster, MemberState, NodeSpec, PartitionPlacement};

    use super::*;

    fn topology(replicas: &[&[NodeId]]) -> Topology {
        let placed = |replicas: &&[NodeId]| PartitionPlacement {
            epoch: 1,
            revision: 1,
            replicas: replicas.to_vec(),
            ..PartitionPlacement::default()
        };
        let cluster = Cluster { id: String::new(), name: String::new(), partitions: replicas.len() as u16 };
        Topology { cluster: Some(cluster), placement: replicas.iter().map(placed).collect(), ..Topology::default() }
    }

    fn ids(partitions: &[u16]) -> Vec<PartitionId> {
        partitions.iter().copied().map(PartitionId).collect()
    }

    fn assigned(replicas: &[&[NodeId]], lost: &[NodeId], dead: &[NodeId]) -> Result<Vec<(NodeId, Vec<u16>)>, usize> {
        let all = (0..replicas.len() as u16).map(PartitionId);
        let shares = shares(&topology(replicas), all, NodeId(1), lost, &[], |node| !dead.contains(&node), |_| false);
        let plain = |shares: Vec<(NodeId, Vec<PartitionId>)>| {
            shares.into_iter().map(|(node, of)| (node, of.into_iter().map(|id| id.0).collect())).collect()
        };
        shares.map(plain).map_err(|unplaced| unplaced.partition)
    }

    #[test]
    fn local_partitions_are_read_locally_and_the_rest_on_peers() {
        let placed: &[&[NodeId]] =
            &[&[2, 1].map(NodeId), &[2, 3].map(NodeId), &[3, 2].map(NodeId), &[3, 1].map(NodeId)];
        assert_eq!(
            assigned(placed, &[], &[]),
            Ok(vec![(NodeId(1), vec![0, 3]), (NodeId(2), vec![1]), (NodeId(3), vec![2])])
        );
        assert_eq!(assigned(placed, &[], &[NodeId(2)]), Ok(vec![(NodeId(1), vec![0, 3]), (NodeId(3), vec![1, 2])]));
        assert_eq!(assigned(placed, &[NodeId(1)], &[]), Ok(vec![(NodeId(2), vec![0, 1]), (NodeId(3), vec![2, 3])]));
        // A silent node is not necessarily dead, so it is chosen if no other replica is left.
        assert_eq!(
            assigned(placed, &[], &[2, 3].map(NodeId)),
            Ok(vec![(NodeId(1), vec![0, 3]), (NodeId(2), vec![1]), (NodeId(3), vec![2])])
        );
        assert_eq!(assigned(placed, &[2, 3].map(NodeId), &[]), Err(1));
    }

    #[test]
    fn a_partition_without_a_quorum_is_not_requested_from_silent_nodes() {
        let placed = topology(&[&[2, 3, 4].map(NodeId), &[4, 5, 2].map(NodeId)]);
        let is_silent = |node: NodeId| [2, 3].contains(&node.0);
        let chosen =
            |lost: &[NodeId]| shares(&placed, ids(&[0, 1]), NodeId(1), lost, &[], |node| !is_silent(node), is_silent);
        assert_eq!(chosen(&[]), Ok(vec![(NodeId(1), vec![PartitionId(0)]), (NodeId(4), vec![PartitionId(1)])]));
        // The remaining replica may still be in contact with the others.
        assert_eq!(chosen(&[NodeId(1)]), Ok(vec![(NodeId(4), vec![PartitionId(0), PartitionId(1)])]));
    }

    #[test]
    fn a_live_replica_in_the_same_zone_is_preferred_to_the_leader() {
        let mut placed = topology(&[&[2, 3, 4].map(NodeId)]);
        for (id, zone) in (1..).map(NodeId).zip(["a", "b", "c", "a"]) {
            let spec = NodeSpec { id, peer: String::new(), http: String::new(), zone: zone.to_owned() };
            placed.members.insert(id, pharos_cluster::meta::Member { spec, state: MemberState::Active, since_ms: 0 });
        }
        let chosen = |lost: &[NodeId], dead: u64| {
            shares(&placed, ids(&[0]), NodeId(1), lost, &[], |node| node.0 != dead, |_| false).unwrap()[0].0
        };
        assert_eq!([chosen(&[], 0), chosen(&[], 4), chosen(&[NodeId(4)], 0)], [4, 2, 2].map(NodeId));
    }

    #[test]
    fn only_the_lagging_replica_is_avoided_and_only_for_a_live_one() {
        let placed = topology(&[&[2, 1, 3].map(NodeId), &[2, 1, 3].map(NodeId)]);
        let chosen = |lagging: &[u64], dead: u64| {
            let avoided = Vec::from_iter(lagging.iter().map(|node| (NodeId(*node), PartitionId(1))));
            shares(&placed, ids(&[0, 1]), NodeId(1), &[], &avoided, |node| node.0 != dead, |_| false).unwrap()
        };
        assert_eq!(chosen(&[1], 0), [(NodeId(1), ids(&[0])), (NodeId(2), ids(&[1]))]);
        assert_eq!(chosen(&[1, 2], 0), [(NodeId(1), ids(&[0])), (NodeId(3), ids(&[1]))]);
        assert_eq!(chosen(&[1, 2], 3), [(NodeId(1), ids(&[0, 1]))]);
    }

    #[test]
    fn partitions_that_are_not_read_need_no_replica() {
        let placed = topology(&[&[NodeId(2)], &[NodeId(3)]]);
        let chosen = |partitions| shares(&placed, ids(partitions), NodeId(1), &[NodeId(2)], &[], |_| true, |_| false);
        assert_eq!(chosen(&[1]), Ok(vec![(NodeId(3), vec![PartitionId(1)])]));
        assert_eq!(chosen(&[0, 1]), Err(NoReplica { partition: 0 }));
    }
}
