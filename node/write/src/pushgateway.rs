//! Stores the metrics that batch jobs push. They are in the Raft log of a single partition, so that all groups are
//! validated together and survive as long as a quorum of its replicas does.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::proposer::ProposeError;
use pharos_model::{NodeId, PartitionId};
use pharos_pushgateway::{Command, GROUPS_BYTES_MAX, Groups, PushResult};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peers::{Handlers, Raw, client, rejected};
use pharos_replica::stores::Stores;
use pharos_replica::{empty_message, peer_request};
use pharos_rpc::peers::CallError;
use pharos_storage::select::Readers;
use pharos_watch::Latest;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, Registry};

/// The partition that holds pushed metrics. Every cluster has partition 0.
const PARTITION: PartitionId = PartitionId(0);
/// Maximum time to wait for a record to be acknowledged. An election takes 1 to 3 s.
const WRITE_MAX: Duration = Duration::from_secs(10);

/// The reason why a request has no result.
#[derive(Debug, thiserror::Error)]
pub enum PushError {
    #[error("the metrics were not stored: {0}")]
    Propose(#[from] ProposeError),
    #[error("cannot decode the result of the push")]
    InvalidResponse,
    #[error("no reachable node has the pushed metrics: {0}")]
    Unreadable(String),
}

/// A request for the encoded groups of a replica.
struct PushedRequest;
empty_message!(PushedRequest);
peer_request!(PushedRequest: Download(PushedMetrics) -> Raw);

/// The pushed metrics of the cluster, as one node reaches them.
#[derive(Debug)]
pub struct Pushgateway {
    pub local: Arc<LocalPartitions>,
}

impl Pushgateway {
    /// Commits a command. When this returns, the command is on disk on a quorum of replicas and is visible through
    /// every node.
    pub async fn push(&self, command: &Command) -> Result<PushResult, PushError> {
        // A retry is safe, because pushing the same metrics again changes only the push time.
        let sending = SendOptions { linger: Duration::ZERO, timeout: WRITE_MAX, repeat: OnUnknownOutcome::Retry };
        let response = self.local.cluster.propose(PARTITION, Bytes::from(command.encode()), sending).await?;
        PushResult::decode(&response).ok_or(PushError::InvalidResponse)
    }

    /// Returns everything that was pushed before this call, from a local or a remote replica.
    pub async fn pushed(&self) -> Result<Arc<Groups>, PushError> {
        let mut problem = match current(&self.local).await {
            Ok(groups) => return Ok(groups),
            Err(problem) => problem,
        };
        let topology = self.local.locator.topology.latest();
        let placed = topology.placement.first().map(|placed| placed.replicas.clone()).unwrap_or_default();
        for node in placed.into_iter().filter(|node| *node != self.local.cluster.node_id()) {
            match self.pushed_at(node).await {
                Ok(groups) => return Ok(Arc::new(groups)),
                Err(error) => problem = error.to_string(),
            }
        }
        Err(PushError::Unreadable(problem))
    }

    async fn pushed_at(&self, node: NodeId) -> Result<Groups, CallError> {
        // Allow extra space for group labels and length prefixes.
        let Raw(bytes) =
            client::download_up_to(&**self.local.locator.peers(), node, &PushedRequest, 2 * GROUPS_BYTES_MAX).await?;
        Groups::decode(&bytes).map_err(|error| rejected(error.to_string()))
    }
}

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_download(local, |local, PushedRequest| async move {
        Ok(Raw(current(&local).await.map_err(rejected)?.encode().into()))
    });
}

/// Returns the pushed metrics of the local replica, once it has applied everything that was acknowledged.
async fn current(local: &LocalPartitions) -> Result<Arc<Groups>, String> {
    local.readers(&[PARTITION]).await.map_err(|error| error.to_string())?;
    local.stores.pushed(PARTITION).ok_or_else(|| "it has no replica here".to_owned())
}

/// A collector that reports the amount of pushed data in the local replica at collection time.
struct PushedMetrics {
    stores: Arc<Stores>,
    groups: IntGauge,
    bytes: IntGauge,
    bytes_max: IntGauge,
}

pub fn register_metrics(registry: &Registry, stores: &Arc<Stores>) -> Result<(), prometheus::Error> {
    let metrics = PushedMetrics {
        stores: Arc::clone(stores),
        groups: IntGauge::new(
            "pharos_pushgateway_groups",
            "Groups of pushed metrics, on a node that has a replica of them.",
        )?,
        bytes: IntGauge::new(
            "pharos_pushgateway_bytes",
            "Size of all pushed metrics, on a node that has a replica of them.",
        )?,
        bytes_max: IntGauge::new("pharos_pushgateway_limit_bytes", "Limit of pharos_pushgateway_bytes.")?,
    };
    metrics.bytes_max.set(GROUPS_BYTES_MAX as i64);
    registry.register(Box::new(metrics))
}

impl Collector for PushedMetrics {
    fn desc(&self) -> Vec<&Desc> {
        [&self.groups, &self.bytes, &self.bytes_max].into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let (groups, bytes) = self.stores.pushed(PARTITION).map(|pushed| pushed.size()).unwrap_or_default();
        self.groups.set(groups as i64);
        self.bytes.set(bytes as i64);
        [&self.groups, &self.bytes, &self.bytes_max].into_iter().flat_map(Collector::collect).collect()
    }
}
