//! Tests of the datagram filter, and of nodes that gossip over loopback.

mod nodes;
mod sealed_datagrams;

use pharos_model::clock::SystemClock;
use pharos_rpc::identity::PeerMembership;
use pharos_watch::Latest;
use prometheus::Registry;
use tokio::sync::watch;

use super::*;

const SECRET: &str = "a secret of all nodes of this cluster";
const OTHER_SECRET: &str = "another secret, of nodes elsewhere..";

fn secrets(lines: &[&str]) -> Secrets {
    Secrets::parse(&lines.join("\n")).unwrap()
}

fn metrics() -> GossipMetrics {
    GossipMetrics::register(&Registry::new()).unwrap()
}

/// The address of each node, or `None` for a removed node.
type Addresses = BTreeMap<NodeId, Option<SocketAddr>>;

fn members(roster: watch::Receiver<Addresses>) -> Members {
    Arc::new(move |node| match roster.latest().get(&node) {
        Some(None) => PeerMembership::Removed,
        Some(Some(address)) => PeerMembership::Member { address: address.to_string() },
        None => PeerMembership::Unknown,
    })
}

fn addresses(roster: watch::Receiver<Addresses>) -> ReadAddresses {
    let called = |(node, address): (&NodeId, &Option<SocketAddr>)| Some((*node, address.as_ref()?.to_string()));
    Arc::new(move || roster.latest().iter().filter_map(called).collect())
}
