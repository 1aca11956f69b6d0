//! Tells emergency evaluation which nodes are reachable, and carries its reports between them.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_emergency::{ClusterView, Exchange, Peers, Report};
use pharos_model::{Clock, NodeId};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peer_request;
use pharos_replica::peers::{Handlers, client};
use pharos_rules::gap::GapTracker;
use serde::{Deserialize, Serialize};

/// Maximum size of a report. It is that of a batch of messages between Alertmanagers, which has the same alerts.
const REPORT_BYTES_MAX: usize = 256 << 20;

#[derive(Serialize, Deserialize)]
struct ReportRequest {
    known_version: Option<u64>,
}
peer_request!(ReportRequest: Download(Emergency) -> Report);

#[derive(Debug)]
struct StorageNodes(Arc<LocalPartitions>);

pub(crate) fn open_exchange(
    local: Arc<LocalPartitions>,
    clock: Arc<dyn Clock>,
    gaps: Arc<Mutex<GapTracker>>,
    handlers: &Handlers,
) -> Arc<Exchange> {
    let exchange = Arc::new(Exchange::new(Box::new(StorageNodes(local)), clock, gaps));
    handlers.serve_download(&exchange, |exchange, ReportRequest { known_version }| async move {
        Ok(exchange.report(known_version))
    });
    exchange
}

impl Peers for StorageNodes {
    fn view(&self) -> ClusterView {
        let reachability = self.0.locator.reachability();
        let replicas = reachability.partitions_without_quorum().flat_map(|(_, replicas)| replicas.iter().copied());
        let missing = replicas.filter(|node| !reachability.reaches(*node)).collect();
        let affected: BTreeSet<_> = reachability.partitions_without_quorum().map(|(partition, _)| partition).collect();
        let members = reachability.topology.storage_members().count();
        // This is called twice a second, and only an outage needs it.
        let leads = !affected.is_empty() && !self.0.cluster.led_partitions().is_empty();
        ClusterView { own: reachability.own, members, reachable_peers: reachability.peers, affected, missing, leads }
    }

    fn request(&self, peer: NodeId, known_version: Option<u64>) -> BoxFuture<'_, Option<Report>> {
        Box::pin(async move {
            let request = ReportRequest { known_version };
            client::download_up_to(&**self.0.locator.peers(), peer, &request, REPORT_BYTES_MAX).await.ok()
        })
    }
}
