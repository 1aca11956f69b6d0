//! Counts a tenant's series in the whole cluster, with one request to each node that leads some of its partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pharos_model::{NodeId, PartitionId, TenantId};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::off_thread;
use pharos_replica::peer_request;
use pharos_replica::peers::{Handlers, client};
use serde::{Deserialize, Serialize};

use super::MemoryGuard;
use crate::series_limit::{Counts, LabelValue};

/// Timeouts for finding a leader and for its response. A write must not wait long for partitions that it does not use.
const LEADER_MAX: Duration = Duration::from_millis(100);
const CALL_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
struct CountRequest {
    tenant: String,
    partitions: Vec<u16>,
    metrics: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    values: Vec<LabelValue>,
}
peer_request!(CountRequest: Call(CountSeries) -> Counts);

impl MemoryGuard {
    /// Counts the series of a tenant and of these metrics, and finds out which of the `values` it has. If a leader does
    /// not respond, this node's replicas are counted instead, and a partition without one counts as empty.
    pub(crate) async fn count_series(
        &self,
        tenant: &TenantId,
        partitions: Vec<PartitionId>,
        metrics: &[String],
        values: &[LabelValue],
    ) -> Counts {
        let mut by_node = BTreeMap::<NodeId, Vec<u16>>::new();
        for (node, partition) in join_all(partitions.into_iter().map(|partition| self.with_leader(partition))).await {
            by_node.entry(node).or_default().push(partition.0);
        }
        let count = |(node, partitions)| {
            let request = CountRequest {
                tenant: tenant.to_string(),
                partitions,
                metrics: metrics.to_vec(),
                values: values.to_vec(),
            };
            self.count_on(node, request)
        };
        let mut total = Counts::default();
        for counts in join_all(by_node.into_iter().map(count)).await {
            total.add(&counts);
        }
        total
    }

    async fn with_leader(&self, partition: PartitionId) -> (NodeId, PartitionId) {
        let cluster = &self.local.cluster;
        let most_likely = |node: NodeId| std::future::ready(Some(node));
        (cluster.call_leader(partition, LEADER_MAX, most_likely).await.unwrap_or(cluster.node_id()), partition)
    }

    async fn count_on(&self, node: NodeId, request: CountRequest) -> Counts {
        if node != self.local.cluster.node_id()
            && self.liveness.is_alive(node)
            && let Ok(counts) = client::call(&**self.liveness.peers(), node, &request, CALL_MAX).await
        {
            return counts;
        }
        respond(&self.local, request).await
    }
}

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_call(local, |local, request| async move { Ok(respond(&local, request).await) });
}

/// Counts in the local replicas.
async fn respond(local: &LocalPartitions, request: CountRequest) -> Counts {
    let CountRequest { tenant, partitions, metrics, values } = request;
    let stores: Vec<_> = partitions.into_iter().filter_map(|id| local.stores.get(PartitionId(id))).collect();
    let mut counts = Counts { metrics: metrics.into_iter().map(|name| (name, 0)).collect(), ..Counts::default() };
    let Ok(tenant) = TenantId::new(&tenant) else { return counts };
    off_thread(move || {
        for store in stores {
            counts.series += store.count_series(&tenant, counts.metrics.iter_mut());
            if !values.is_empty() {
                let found = store.has_label_values(&tenant, &values);
                counts.known_values.extend((0..values.len()).filter(|at| found[*at]));
            }
        }
        counts
    })
    .await
}
