//! Attributes the bytes that this node sends to the zones of their receivers, which only the metadata knows.

use std::sync::Arc;
use std::time::Duration;

use pharos_rpc::Network;
use pharos_watch::Latest;

use crate::node::RaftNode;

pub(super) async fn count(node: Arc<RaftNode>, network: Arc<Network>, interval: Duration) {
    loop {
        pharos_tick::tick(interval).await;
        let topology = node.meta().topology().latest();
        for peer in topology.current_members().map(|member| &member.spec) {
            network.count_zone_bytes(peer.id, &peer.zone, !topology.share_zone(node.node_id(), peer.id));
        }
    }
}
