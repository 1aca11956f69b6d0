//! Probes the links to other nodes, and responds to their probes. It also measures how late its own timer is. The
//! decisions are in [`crate::links`] and [`crate::cpu_delay`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use pharos_model::{Clock, NodeId};
use pharos_rpc::Network;
use pharos_rpc::peers::{CallError, Peers};
use tracing::{info, warn};

use super::messages;
use crate::cpu_delay::{self, CpuDelay};
use crate::links::{LinkReport, PROBE_INTERVAL, SAMPLE_INTERVAL};
use crate::method;
use crate::metrics::RaftMetrics;
use crate::node::RaftNode;
use crate::quorum::QUORUM_SILENCE_MAX;

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of a probe of an excluded node, and of its response. Such a node may have little other traffic, and a
/// starved link passes small probes.
const PADDED_BYTES: usize = 32 << 10;

#[derive(Clone)]
pub(super) struct LinkMonitor {
    pub(super) node: Arc<RaftNode>,
    pub(super) network: Arc<Network>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metrics: RaftMetrics,
}

impl LinkMonitor {
    pub(super) async fn run(self) {
        let links = self.node.links();
        let mut sample_ticks = pharos_tick::ticks(SAMPLE_INTERVAL);
        let mut probe_ticks = pharos_tick::ticks(PROBE_INTERVAL);
        let mut probes = FuturesUnordered::new();
        let mut delays = CpuDelay::default();

        loop {
            tokio::select! {
                biased;
                Some((node, report)) = probes.next() => links.lock().finish_probe(node, report, self.clock.monotonic()),
                due = sample_ticks.tick() => {
                    delays.record(due.elapsed());
                    self.publish_delay(delays.recurring());
                    self.sample();
                }
                _ = probe_ticks.tick() => {
                    let due = links.lock().begin_probes(self.clock.monotonic());
                    probes.extend(due.into_iter().map(|node| self.probe(node)));
                }
            }
        }
    }

    fn publish_delay(&self, delay: Duration) {
        let grace = cpu_delay::grace(delay);
        self.node.links().lock().set_grace(grace);
        self.network.set_grace(grace);
        self.metrics.cpu_delay.set(delay.as_secs_f64());
    }

    /// Judges all links, and logs those that have changed.
    fn sample(&self) {
        let mut links = self.node.links().lock();
        let before: BTreeSet<NodeId> = links.degraded().collect();
        links.sample(self.clock.monotonic(), |node| self.network.is_reachable(node, QUORUM_SILENCE_MAX));
        let after: BTreeSet<NodeId> = links.degraded().collect();
        drop(links);
        for node in after.difference(&before) {
            warn!(%node, "the link to another node is slow or lossy: check the network and the load of both nodes");
        }
        for node in before.difference(&after) {
            info!(%node, "the link to another node no longer counts as slow or lossy");
        }
        self.metrics.links_degraded.set(after.len() as i64);
    }

    async fn probe(&self, node: NodeId) -> (NodeId, Option<LinkReport>) {
        let padding = if self.node.links().lock().is_suspect(node) { PADDED_BYTES } else { 0 };
        let report = match self.network.call(node, method::PROBE_LINK, vec![b' '; padding].into(), PROBE_TIMEOUT).await
        {
            Ok(response) => Some(messages::decode(&response).unwrap_or_default()),
            // A node that is starting rejects probes, which also shows that the link works.
            Err(CallError::Rejected { .. }) => Some(LinkReport::default()),
            Err(CallError::Unreachable { .. } | CallError::NoResponse { .. }) => None,
        };
        (node, report)
    }
}

/// Responds to a probe. The response is padded with spaces to the size of the request.
pub(super) fn respond(node: &RaftNode, caller: NodeId, request: &[u8]) -> Bytes {
    let yields = node.is_yielding();
    let report = node.links().lock().report_for(caller, yields);
    let mut response = Vec::from(messages::encode(&report));
    response.resize(response.len().max(request.len().min(PADDED_BYTES)), b' ');
    response.into()
}
