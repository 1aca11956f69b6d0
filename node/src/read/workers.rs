//! Connects the query engine to the cluster: the workers that read each partition, and the channels to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use pharos_cluster::meta::{NodeSpec, Topology};
use pharos_model::partition::NoReplica;
use pharos_model::{NodeId, PartitionId, TenantId};
use pharos_query::Priority;
use pharos_query::QueryError;
use pharos_query::distributed::{
    ByteStream, Channels, InProcess, LocalAndRemote, Placement, PlacementSnapshot, Remote, Transport, Worker, WorkerId,
    WorkerPartitions,
};
use pharos_replica::peers::Raw;
use pharos_replica::peers::client::{self, RESPONSE_TIMEOUT};
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::{peer_request, raw_message};
use pharos_rpc::peers::Peers;
use pharos_watch::Latest;
use twox_hash::XxHash64;

/// Returns the query worker id of a node.
pub(crate) fn worker_of(node: NodeId) -> WorkerId {
    WorkerId::new(&node.to_string()).expect("hexadecimal digits")
}

/// Adds the address of a worker that has failed to its error, because people do not know nodes by their ids.
pub(super) fn with_address(mut error: QueryError, topology: &Topology) -> QueryError {
    if let QueryError::Worker { worker, reason } | QueryError::UnreadableReplica { worker, reason, .. } = &mut error
        && let Some(member) = node_of(worker).and_then(|node| topology.members.get(&node))
        && !reason.contains(&member.spec.peer)
    {
        *reason = format!("at {}: {reason}", member.spec.peer);
    }
    error
}

pub(super) fn node_of(worker: &WorkerId) -> Option<NodeId> {
    worker.as_str().parse().ok()
}

/// Tells the query engine which workers read which partitions.
#[derive(Debug)]
pub(crate) struct WorkerPlacement(pub PartitionLocator);

impl Placement for WorkerPlacement {
    fn snapshot(&self, partitions: &[PartitionId], lost: &[WorkerId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        let lost: Vec<NodeId> = lost.iter().filter_map(node_of).collect();
        let shares = self.0.shares(partitions.iter().copied(), &lost)?;
        if shares.iter().all(|(node, _)| *node == self.0.own) {
            return Ok(None);
        }
        Ok(Some(PlacementSnapshot::new(of_workers(shares))))
    }

    fn local_worker(&self) -> Option<WorkerId> {
        Some(worker_of(self.0.own))
    }

    fn avoid_replica(&self, worker: &WorkerId, partition: PartitionId) {
        if let Some(node) = node_of(worker) {
            self.0.avoid_replica(node, partition);
        }
    }

    fn has_query_nodes(&self) -> bool {
        self.0.topology.latest().query_nodes().next().is_some()
    }

    fn on_query_nodes(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
        lost: &[WorkerId],
    ) -> Result<Option<PlacementSnapshot>, NoReplica> {
        let topology = self.0.topology.latest();
        let lost: Vec<NodeId> = lost.iter().filter_map(node_of).collect();
        let alive = self.0.liveness.filter_alive(topology.query_nodes().map(|member| member.spec.id));
        let usable = topology.query_nodes().map(|member| &member.spec);
        let usable: Vec<&NodeSpec> = usable.filter(|it| it.id == self.0.own || alive.contains(&it.id)).collect();

        // After a query node has failed, the replicas get the retries, because other query nodes may be starting or
        // stopping too.
        if usable.is_empty() || topology.query_nodes().any(|member| lost.contains(&member.spec.id)) {
            return Ok(None);
        }

        let readers = spread_over(&usable, tenant, partitions);
        let replicas = self.0.shares(partitions.iter().copied(), &lost)?;
        Ok(Some(PlacementSnapshot::of_query_nodes(of_workers(readers), of_workers(replicas))))
    }
}

fn of_workers(shares: Vec<(NodeId, Vec<PartitionId>)>) -> Vec<WorkerPartitions> {
    shares.into_iter().map(|(node, partitions)| WorkerPartitions::new(worker_of(node), partitions)).collect()
}

/// Assigns partitions to query nodes by rendezvous hashing, so that their caches stay warm when other nodes come and
/// go. The hash uses the address, because a query node gets a new id at each start.
fn spread_over(nodes: &[&NodeSpec], tenant: &TenantId, partitions: &[PartitionId]) -> Vec<(NodeId, Vec<PartitionId>)> {
    let mut shares = BTreeMap::<NodeId, Vec<PartitionId>>::new();
    for &partition in partitions {
        let seed = XxHash64::oneshot(partition.0.into(), tenant.as_str().as_bytes());
        if let Some(node) = nodes.iter().max_by_key(|node| XxHash64::oneshot(seed, node.peer.as_bytes())) {
            shares.entry(node.id).or_default().push(partition);
        }
    }
    shares.into_iter().collect()
}

/// A request to the query worker that has a small response. The query engine encodes both.
pub(super) struct WorkerRequest(pub Bytes);
raw_message!(WorkerRequest);
peer_request!(WorkerRequest: Call(Worker) -> Raw);

/// A request to run a query fragment.
pub(super) struct FragmentRequest(pub Bytes);
raw_message!(FragmentRequest);
peer_request!(FragmentRequest: Download(Fragment) -> Raw);

/// A request to run a query fragment on the threads for rules.
pub(super) struct RuleFragmentRequest(pub Bytes);
raw_message!(RuleFragmentRequest);
peer_request!(RuleFragmentRequest: Download(RuleFragment) -> Raw);

/// A request to run a query fragment at a low priority.
pub(super) struct BackgroundFragmentRequest(pub Bytes);
raw_message!(BackgroundFragmentRequest);
peer_request!(BackgroundFragmentRequest: Download(BackgroundFragment) -> Raw);

/// The transport to the workers of other nodes.
#[derive(Debug)]
struct PeerTransport {
    peers: Arc<dyn Peers>,
}

fn known(worker: &WorkerId) -> Result<NodeId, String> {
    node_of(worker).ok_or_else(|| format!("{worker} is not a node id"))
}

#[async_trait]
impl Transport for PeerTransport {
    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        let response =
            client::call(&*self.peers, known(worker)?, &WorkerRequest(request.into()), RESPONSE_TIMEOUT).await;
        response.map(|Raw(bytes)| Vec::from(bytes)).map_err(|error| error.to_string())
    }

    async fn stream(&self, worker: &WorkerId, priority: Priority, request: Vec<u8>) -> Result<ByteStream, String> {
        let node = known(worker)?;
        let pieces = match priority {
            Priority::Rule => client::open_download(&*self.peers, node, &RuleFragmentRequest(request.into())).await,
            Priority::Background => {
                client::open_download(&*self.peers, node, &BackgroundFragmentRequest(request.into())).await
            }
            Priority::Request => client::open_download(&*self.peers, node, &FragmentRequest(request.into())).await,
        };
        Ok(pieces.map_err(|error| error.to_string())?.map_err(|error| error.to_string()).boxed())
    }
}

/// Returns the channels to all nodes, including this one.
pub(crate) fn channels(own: NodeId, worker: Worker, peers: Arc<dyn Peers>) -> Arc<dyn Channels> {
    let near = InProcess::new([(worker_of(own), worker)]);
    Arc::new(LocalAndRemote { near, far: Arc::new(Remote(Arc::new(PeerTransport { peers }))) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_a_worker_by_its_id() {
        for node in [0, 7, u64::MAX].map(NodeId) {
            assert_eq!(node_of(&worker_of(node)), Some(node));
        }
    }
}
