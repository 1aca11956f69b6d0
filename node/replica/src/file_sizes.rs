//! Collects the sizes of all data files for the retention size. The totals of a partition come from one of its
//! replicas, so that a node need not hold the manifests of the whole cluster.

use std::time::Duration;

use futures::{StreamExt, stream};
use pharos_cluster::liveness::Liveness;
use pharos_model::PartitionId;
use pharos_rpc::peers::CallError;
use pharos_storage::manifest::PointerError;
use pharos_storage::retention::FileSizes;
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tracing::debug;

use crate::local_partitions::LocalPartitions;
use crate::peer_request;
use crate::peers::{client, rejected};

/// Timeout for a replica's totals. This node then reads the manifests itself.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const PARTITIONS_AT_ONCE: usize = 8;

/// A request for the totals of a partition.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FileSizesRequest(u16);
peer_request!(FileSizesRequest: Call(FileSizes) -> FileSizes);

/// Returns the current totals of all partitions. Without `peers`, this node reads all manifests.
pub async fn collect(local: &LocalPartitions, peers: Option<&Liveness>) -> Result<FileSizes, PointerError> {
    let partitions: Vec<PartitionId> = local.partitions().collect();
    let parts = stream::iter(partitions).map(|partition| of_partition(local, peers, partition));
    let mut parts = parts.buffer_unordered(PARTITIONS_AT_ONCE);
    let mut all = FileSizes::default();
    while let Some(part) = parts.next().await {
        all.merge(part?);
    }
    Ok(all)
}

async fn of_partition(
    local: &LocalPartitions,
    peers: Option<&Liveness>,
    partition: PartitionId,
) -> Result<FileSizes, PointerError> {
    if let Some(peers) = peers
        && local.stores.get(partition).is_none()
        && let Some(sizes) = request_from_replica(local, peers, partition).await
    {
        return Ok(sizes);
    }
    FileSizes::of_partition(local.catalogs.get(partition)).await
}

async fn request_from_replica(local: &LocalPartitions, peers: &Liveness, partition: PartitionId) -> Option<FileSizes> {
    let topology = local.cluster.meta().topology().latest();
    let mut nodes = peers.filter_alive(topology.placement.get(usize::from(partition.0))?.replicas.iter().copied());
    nodes.remove(&local.cluster.node_id());
    // Different partitions choose different replicas, so that no node answers for all of them.
    let node = *nodes.iter().nth(usize::from(partition.0).checked_rem(nodes.len())?)?;
    let sizes = client::call(&**peers.peers(), node, &FileSizesRequest(partition.0), REPORT_TIMEOUT).await;
    sizes.inspect_err(|error| debug!(%error, %node, %partition, "no file sizes from a replica")).ok()
}

/// Responds to another node's request for the totals of a partition.
pub(crate) async fn respond(
    local: &LocalPartitions,
    FileSizesRequest(partition): FileSizesRequest,
) -> Result<FileSizes, CallError> {
    let catalog = (partition < local.cluster.partitions()).then(|| local.catalogs.get(PartitionId(partition)));
    let catalog = catalog.ok_or_else(|| rejected(format!("partition {partition} does not exist")))?;
    FileSizes::of_partition(catalog).await.map_err(|error| rejected(error.to_string()))
}
