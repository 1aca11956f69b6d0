//! Routing for distributed queries: which node reads which partitions, and the channels to those nodes.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use pharos_cluster::liveness::Liveness;
use pharos_cluster::meta::{NodeSpec, Topology};
use pharos_cluster::node::RaftNode;
use pharos_cluster::quorum::QUORUM_SILENCE_MAX;
use pharos_model::{NodeId, PartitionId, TenantId};
use pharos_query::distributed::{
    ByteStream, Channels, InProcess, LocalAndRemote, NoReplica, Placement, PlacementSnapshot, Remote, Transport,
    Worker, WorkerId, WorkerPartitions,
};
use pharos_rpc::peers::Peers;
use tokio::sync::watch;
use twox_hash::XxHash64;

use crate::node::peers::client::{ANSWER_MAX, method};
use crate::node::query_threads;

/// Returns the query worker id of a node.
pub(crate) fn worker_of(node: NodeId) -> WorkerId {
    WorkerId::new(&node.to_string()).expect("hexadecimal digits")
}

fn node_of(worker: &WorkerId) -> Option<NodeId> {
    worker.as_str().parse().ok()
}

/// Assigns partitions to nodes for reading, based on the placement that this node knows.
#[derive(Clone, Debug)]
pub(crate) struct PartitionLocator {
    pub own: NodeId,
    pub topology: watch::Receiver<Arc<Topology>>,
    /// A node that is not alive is chosen only as a last resort.
    pub liveness: Liveness,
}

impl PartitionLocator {
    /// Returns which of `partitions` to request from each node. This node is chosen first, and then the preferred
    /// leader.
    pub(crate) fn shares(
        &self,
        partitions: impl IntoIterator<Item = PartitionId>,
        lost: &[NodeId],
    ) -> Result<Vec<(NodeId, Vec<PartitionId>)>, NoReplica> {
        let topology = Arc::clone(&self.topology.borrow());
        let alive = LazyCell::new(|| self.liveness.filter_alive(topology.current_members().map(|it| it.spec.id)));
        let has_fallen_silent = |node| self.peers().since_last_message(node) > Some(QUORUM_SILENCE_MAX);
        shares(&topology, partitions, self.own, lost, |node| alive.contains(&node), has_fallen_silent)
    }

    /// Returns the replicas of a partition in the order in which to try them: this node, and then those that are alive.
    pub(crate) fn replicas_by_preference(&self, partition: PartitionId) -> Vec<NodeId> {
        let placed = self.topology.borrow().placement.get(usize::from(partition.0)).map(|it| it.replicas.clone());
        let mut replicas = placed.unwrap_or_default();
        let alive = self.liveness.filter_alive(replicas.iter().copied());
        // The leader comes last among equals, because it has the most other work.
        replicas.reverse();
        replicas.sort_by_key(|node| (*node != self.own, !alive.contains(node)));
        replicas
    }

    /// Returns the connections to the other nodes.
    pub(crate) fn peers(&self) -> &Arc<dyn Peers> {
        self.liveness.peers()
    }
}

fn shares(
    topology: &Topology,
    partitions: impl IntoIterator<Item = PartitionId>,
    own: NodeId,
    lost: &[NodeId],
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
            None => candidates().find(|node| is_alive(*node)).or_else(|| candidates().next()),
            local => local,
        };
        let node = node.ok_or(NoReplica { partition: id.0.into() })?;
        match shares.iter_mut().find(|(known, _)| *known == node) {
            Some((_, partitions)) => partitions.push(id),
            None => shares.push((node, vec![id])),
        }
    }
    Ok(shares)
}

impl Placement for PartitionLocator {
    fn snapshot(&self, partitions: &[usize], lost: &[WorkerId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        let lost: Vec<NodeId> = lost.iter().filter_map(node_of).collect();
        let shares = self.shares(ids(partitions), &lost)?;
        if shares.iter().all(|(node, _)| *node == self.own) {
            return Ok(None);
        }
        Ok(Some(PlacementSnapshot::new(of_workers(shares))))
    }

    fn local_worker(&self) -> Option<WorkerId> {
        Some(worker_of(self.own))
    }

    fn has_query_nodes(&self) -> bool {
        self.topology.borrow().query_nodes().next().is_some()
    }

    fn on_query_nodes(
        &self,
        tenant: &TenantId,
        partitions: &[usize],
        lost: &[WorkerId],
    ) -> Result<Option<PlacementSnapshot>, NoReplica> {
        let topology = Arc::clone(&self.topology.borrow());
        let lost: Vec<NodeId> = lost.iter().filter_map(node_of).collect();
        let alive = self.liveness.filter_alive(topology.query_nodes().map(|member| member.spec.id));
        let usable = topology.query_nodes().map(|member| &member.spec);
        let usable: Vec<&NodeSpec> = usable.filter(|it| it.id == self.own || alive.contains(&it.id)).collect();
        // After a query node has failed, the replicas get the only retry, because other query nodes may be starting or
        // stopping too.
        if usable.is_empty() || topology.query_nodes().any(|member| lost.contains(&member.spec.id)) {
            return Ok(None);
        }
        let readers = spread_over(&usable, tenant, partitions);
        let replicas = self.shares(ids(partitions), &lost)?;
        Ok(Some(PlacementSnapshot::of_query_nodes(of_workers(readers), of_workers(replicas))))
    }
}

fn ids(partitions: &[usize]) -> impl Iterator<Item = PartitionId> {
    partitions.iter().map(|partition| PartitionId(*partition as u16))
}

fn of_workers(shares: Vec<(NodeId, Vec<PartitionId>)>) -> Vec<WorkerPartitions> {
    let share = |(node, partitions): (NodeId, Vec<PartitionId>)| {
        WorkerPartitions::new(worker_of(node), partitions.into_iter().map(|id| usize::from(id.0)).collect())
    };
    shares.into_iter().map(share).collect()
}

/// Assigns partitions to query nodes by rendezvous hashing, so that their caches stay warm when other nodes come and
/// go. The hash uses the address, because a query node gets a new id at each start.
fn spread_over(nodes: &[&NodeSpec], tenant: &TenantId, partitions: &[usize]) -> Vec<(NodeId, Vec<PartitionId>)> {
    let mut shares = BTreeMap::<NodeId, Vec<PartitionId>>::new();
    for partition in ids(partitions) {
        let seed = XxHash64::oneshot(partition.0.into(), tenant.as_str().as_bytes());
        if let Some(node) = nodes.iter().max_by_key(|node| XxHash64::oneshot(seed, node.peer.as_bytes())) {
            shares.entry(node.id).or_default().push(partition);
        }
    }
    shares.into_iter().collect()
}

/// The first protocol version in which workers can run fragments at a low priority.
const BACKGROUND_SINCE: u32 = 7;

/// The transport to the workers of other nodes.
#[derive(Debug)]
struct PeerTransport {
    peers: Arc<dyn Peers>,
    cluster: Arc<RaftNode>,
}

fn known(worker: &WorkerId) -> Result<NodeId, String> {
    node_of(worker).ok_or_else(|| format!("{worker} is not a node id"))
}

#[async_trait]
impl Transport for PeerTransport {
    async fn ask(&self, worker: &WorkerId, question: Vec<u8>) -> Result<Vec<u8>, String> {
        let answer = self.peers.call(known(worker)?, method::QUERY_QUESTION, Bytes::from(question), ANSWER_MAX).await;
        answer.map(Vec::from).map_err(|error| error.to_string())
    }

    async fn stream(&self, worker: &WorkerId, request: Vec<u8>) -> Result<ByteStream, String> {
        let is_background = query_threads::is_background() && self.cluster.protocol() >= BACKGROUND_SINCE;
        let method = if is_background { method::BACKGROUND_QUERY_PART } else { method::QUERY_PART };
        let pieces = self.peers.download(known(worker)?, method, Bytes::from(request)).await;
        Ok(pieces.map_err(|error| error.to_string())?.map_err(|error| error.to_string()).boxed())
    }
}

/// Returns the channels to all nodes, including this one.
pub(crate) fn channels(
    own: NodeId,
    worker: Worker,
    peers: Arc<dyn Peers>,
    cluster: Arc<RaftNode>,
) -> Arc<dyn Channels> {
    let near = InProcess::new([(worker_of(own), worker)]);
    Arc::new(LocalAndRemote { near, far: Arc::new(Remote(Arc::new(PeerTransport { peers, cluster }))) })
}

#[cfg(test)]
mod tests {
    use pharos_cluster::meta::{Cluster, PartitionPlacement};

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

    fn asked(replicas: &[&[NodeId]], lost: &[NodeId], dead: &[NodeId]) -> Result<Vec<(NodeId, Vec<u16>)>, usize> {
        let all = (0..replicas.len() as u16).map(PartitionId);
        let shares = shares(&topology(replicas), all, NodeId(1), lost, |node| !dead.contains(&node), |_| false);
        let plain = |shares: Vec<(NodeId, Vec<PartitionId>)>| {
            shares.into_iter().map(|(node, of)| (node, of.into_iter().map(|id| id.0).collect())).collect()
        };
        shares.map(plain).map_err(|unplaced| unplaced.partition)
    }

    #[test]
    fn this_node_reads_what_it_has_and_others_the_rest() {
        let placed: &[&[NodeId]] =
            &[&[2, 1].map(NodeId), &[2, 3].map(NodeId), &[3, 2].map(NodeId), &[3, 1].map(NodeId)];
        assert_eq!(
            asked(placed, &[], &[]),
            Ok(vec![(NodeId(1), vec![0, 3]), (NodeId(2), vec![1]), (NodeId(3), vec![2])])
        );
        assert_eq!(asked(placed, &[], &[NodeId(2)]), Ok(vec![(NodeId(1), vec![0, 3]), (NodeId(3), vec![1, 2])]));
        assert_eq!(asked(placed, &[NodeId(1)], &[]), Ok(vec![(NodeId(2), vec![0, 1]), (NodeId(3), vec![2, 3])]));
        // A silent node is not necessarily dead, so it is chosen if no other replica is left.
        assert_eq!(
            asked(placed, &[], &[2, 3].map(NodeId)),
            Ok(vec![(NodeId(1), vec![0, 3]), (NodeId(2), vec![1]), (NodeId(3), vec![2])])
        );
        assert_eq!(asked(placed, &[2, 3].map(NodeId), &[]), Err(1));
    }

    #[test]
    fn a_partition_without_a_quorum_is_not_requested_from_silent_nodes() {
        let placed = topology(&[&[2, 3, 4].map(NodeId), &[4, 5, 2].map(NodeId)]);
        let is_silent = |node: NodeId| [2, 3].contains(&node.0);
        let chosen =
            |lost: &[NodeId]| shares(&placed, ids(&[0, 1]), NodeId(1), lost, |node| !is_silent(node), is_silent);
        assert_eq!(chosen(&[]), Ok(vec![(NodeId(1), vec![PartitionId(0)]), (NodeId(4), vec![PartitionId(1)])]));
        // The remaining replica may still be in contact with the others.
        assert_eq!(chosen(&[NodeId(1)]), Ok(vec![(NodeId(4), vec![PartitionId(0), PartitionId(1)])]));
    }

    #[test]
    fn partitions_that_are_not_read_need_no_replica() {
        let placed = topology(&[&[NodeId(2)], &[NodeId(3)]]);
        let chosen = |partitions| shares(&placed, ids(partitions), NodeId(1), &[NodeId(2)], |_| true, |_| false);
        assert_eq!(chosen(&[1]), Ok(vec![(NodeId(3), vec![PartitionId(1)])]));
        assert_eq!(chosen(&[0, 1]), Err(NoReplica { partition: 0 }));
    }

    #[test]
    fn a_node_is_a_worker_by_its_id() {
        for node in [0, 7, u64::MAX].map(NodeId) {
            assert_eq!(node_of(&worker_of(node)), Some(node));
        }
    }
}
