//! Publishes this node's addresses to the cluster, and refreshes the addresses of other nodes while they may have
//! changed.

use std::sync::Arc;
use std::time::Duration;

use pharos_model::Clock;
use pharos_rpc::peers::Peers;
use pharos_watch::{Latest, TakeLatest};
use tracing::{info, warn};

use super::member_prober::MemberProber;
use super::start::jittered;
use crate::majority::has_quorum;
use crate::meta::{MemberChange, MemberState};
use crate::node::{NodeAddresses, RaftNode};

/// Writes this node's addresses and zone to the metadata whenever they differ from what is recorded there.
pub(super) async fn announce(node: Arc<RaftNode>, addresses: NodeAddresses, clock: Arc<dyn Clock>, retry: Duration) {
    let spec = addresses.spec(node.node_id());
    let mut topology = node.meta().topology();
    loop {
        let differs = topology
            .take_latest()
            .members
            .get(&spec.id)
            .is_some_and(|known| known.state != MemberState::Query && !known.is_removed() && known.spec != spec);
        if differs {
            let change = MemberChange::Put { node: spec.clone(), replaces: None, force: false };
            match node.meta().change_members(change, clock.now_ms()).await {
                Ok(()) => {
                    info!(
                        peer = spec.peer,
                        http = spec.http,
                        zone = spec.zone,
                        "published this node's new addresses to the cluster"
                    )
                }
                Err(error) => {
                    warn!(
                        error = &error as &dyn std::error::Error,
                        "cannot publish this node's new addresses to the cluster, retrying"
                    );
                    tokio::time::sleep(retry).await;
                    continue;
                }
            }
        }

        if topology.changed().await.is_err() {
            return;
        }
    }
}

/// Probes the known nodes while no metadata leader is in contact, or while the move of any node is not recorded.
pub(super) struct AddressRefresher {
    pub(super) node: Arc<RaftNode>,
    pub(super) prober: MemberProber,
    pub(super) silence_max: Duration,
}

impl AddressRefresher {
    pub(super) async fn run(self: Arc<Self>, pause: Duration, mut random: fastrand::Rng) {
        loop {
            tokio::time::sleep(jittered(pause, &mut random)).await;
            // A node that has moved may move back before its address is recorded.
            let unrecorded = self.prober.book.take_unrecorded();
            if !unrecorded.is_empty() || self.has_moved() || !self.is_led() {
                self.prober.probe(unrecorded, &mut random).await;
            }
        }
    }

    /// Returns whether another address is recorded for this node. Its probes then tell the others where it is.
    fn has_moved(&self) -> bool {
        let topology = self.node.meta().topology().latest();
        topology.members.get(&self.node.node_id()).is_some_and(|own| own.spec.peer != self.prober.flags.address)
    }

    /// A leader that has restarted keeps its role until it hears from the others, so the role alone proves nothing.
    fn is_led(&self) -> bool {
        let meta = self.node.meta_group();
        let status = meta.status();
        let is_reachable =
            |node| node == self.node.node_id() || self.prober.network.is_reachable(node, self.silence_max);
        status.is_leader && has_quorum(&status.voters, is_reachable)
            || meta.since_leader_contact().is_some_and(|silence| silence < self.silence_max)
    }
}
