//! Checks the assumption on which work is divided: that all storage nodes have the same inputs.
//!
//! Each node describes its inputs as hashed items (`gather`), asks its live peers for the items that differ from its own
//! (`items`), and reports the differences that last (`comparison`). This needs no quorum.

mod comparison;
mod gather;
mod items;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use pharos_model::supervisor::Need;
use pharos_model::{NodeId, metrics};
use pharos_replica::peers::{client, rejected};
use pharos_replica::{off_thread, peer_request};
use prometheus::{IntCounter, IntGauge};
use serde::{Deserialize, Serialize};
use tracing::{debug, warn};

use crate::App;
pub(crate) use comparison::Differences;
use comparison::{Comparison, NodeInputs};
use items::Items;

/// The interval between comparisons, and the timeout for a peer's response.
const INTERVAL: Duration = Duration::from_secs(5);
/// Maximum size of a response, which is enough for about 500,000 targets that all differ.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const REQUESTS_AT_ONCE: usize = 8;

/// The digests of the caller's items.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum InputsRequest {
    /// One digest of all items, which usually agrees. Otherwise the response is `None`.
    Total(u64),
    Buckets(Vec<u64>),
}
peer_request!(InputsRequest: Download(Inputs) -> Option<NodeInputs>);

/// The inputs of this node, and the partitions that it led when it gathered them.
#[derive(Clone)]
struct OwnInputs {
    items: Arc<Items>,
    led: BTreeSet<u16>,
}

#[derive(Clone)]
struct Monitor {
    app: Arc<App>,
    served: Arc<Mutex<Option<OwnInputs>>>,
    differing: IntGauge,
    failures: IntCounter,
}

pub(crate) fn start(app: &Arc<App>) -> prometheus::Result<()> {
    let help = "Inputs, such as rule files and the targets of jobs, that have differed between nodes for a minute.";
    let differing = metrics::gauge(&app.registry, "pharos_inputs_differing", help)?;
    let help = "Requests for the inputs of another node that failed, timed out or had too large a response.";
    let failures = metrics::counter(&app.registry, "pharos_inputs_request_failures_total", help)?;

    if app.node.member.is_some() && !app.flags.node.is_query_node() {
        let monitor = Monitor { app: Arc::clone(app), served: Arc::default(), differing, failures };
        app.node.handlers.serve_download(&monitor.served, |served, request: InputsRequest| async move {
            let own = served.lock().clone();
            let OwnInputs { items, led } = own.ok_or_else(|| rejected("it has not gathered its inputs yet"))?;
            Ok(match request {
                InputsRequest::Total(digest) => {
                    (digest == items.total_digest()).then(|| NodeInputs { led, ..NodeInputs::default() })
                }
                InputsRequest::Buckets(digests) => {
                    Some(NodeInputs { led, buckets: off_thread(move || items.differing_from(&digests)).await })
                }
            })
        });
        app.tasks.spawn("inputs", Need::Optional, monitor, Monitor::run);
    }
    Ok(())
}

impl Monitor {
    fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut comparison = Comparison::default();
            loop {
                comparison = self.compare(comparison).await;
                pharos_tick::tick(INTERVAL).await;
            }
        })
    }

    async fn compare(&self, mut comparison: Comparison) -> Comparison {
        let node = &self.app.node;
        let app = Arc::clone(&self.app);
        let own = Arc::new(off_thread(move || gather::inputs_of(&app)).await);
        let led: BTreeSet<u16> = node.cluster.led_partitions().iter().map(|partition| partition.0).collect();
        *self.served.lock() = Some(OwnInputs { items: Arc::clone(&own), led: led.clone() });
        let mut silent = Vec::from_iter(node.local.locator.reachability().peers);
        let mut nodes = self.inputs_of_peers(&silent, &own).await;
        silent.retain(|peer| nodes.iter().all(|(id, _)| id != peer));
        nodes.push((node.id(), NodeInputs { led, ..NodeInputs::default() }));
        let now = node.clock().monotonic();
        let (found, comparison) = off_thread(move || (comparison.update(&own, &nodes, &silent, now), comparison)).await;
        if found.count() as i64 > self.differing.get() {
            warn!(problems = found.problems().join(" "), "nodes have different inputs");
        }
        self.differing.set(found.count() as i64);
        *node.input_differences.lock() = found;
        comparison
    }

    /// Leaves out the peers that do not respond.
    async fn inputs_of_peers(&self, peers: &[NodeId], own: &Items) -> Vec<(NodeId, NodeInputs)> {
        let requests: Vec<_> = peers.iter().copied().map(|peer| self.request(peer, own).boxed()).collect();
        stream::iter(requests).buffer_unordered(REQUESTS_AT_ONCE).filter_map(std::future::ready).collect().await
    }

    async fn request(&self, peer: NodeId, own: &Items) -> Option<(NodeId, NodeInputs)> {
        let peers = &**self.app.node.local.locator.peers();
        let send = |request: InputsRequest| async move {
            client::download_up_to(peers, peer, &request, RESPONSE_BYTES_MAX).await
        };
        let download = async {
            match send(InputsRequest::Total(own.total_digest())).await? {
                None => send(InputsRequest::Buckets(own.digests())).await,
                same => Ok(same),
            }
        };

        let error = match tokio::time::timeout(INTERVAL, download).await {
            Ok(Ok(inputs)) => return Some((peer, inputs?)),
            Ok(Err(error)) => error.to_string(),
            Err(timeout) => timeout.to_string(),
        };

        self.failures.inc();
        debug!(%peer, error, "cannot compare inputs with another node");
        None
    }
}
