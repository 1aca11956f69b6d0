//! Publishes this node's addresses to the cluster, and refreshes the addresses of other nodes while they may have
//! changed.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use pharos_model::Clock;
use pharos_rpc::Network;
use pharos_rpc::peers::Peers;
use pharos_watch::{Latest, TakeLatest};
use tracing::{info, warn};

use super::address_book::AddressBook;
use super::peer_service::{introduction_of, known_members};
use super::start::jittered;
use crate::bootstrap::{BootstrapFlags, addresses};
use crate::lineage::supersedes;
use crate::majority::has_quorum;
use crate::meta::{MemberChange, MemberState};
use crate::node::{NodeAddresses, RaftNode};

/// Maximum number of nodes that are probed for their addresses in one round.
const PROBED_NODES_MAX: usize = 64;
const CONCURRENT_REQUESTS_MAX: usize = 8;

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
    pub(super) network: Arc<Network>,
    pub(super) book: Arc<AddressBook>,
    pub(super) flags: BootstrapFlags,
    pub(super) silence_max: Duration,
}

impl AddressRefresher {
    pub(super) async fn run(self: Arc<Self>, pause: Duration, mut random: fastrand::Rng) {
        loop {
            tokio::time::sleep(jittered(pause, &mut random)).await;
            // A node that has moved may move back before its address is recorded.
            let unrecorded = self.book.take_unrecorded();
            if !unrecorded.is_empty() || self.has_moved() || !self.is_led() {
                self.probe_members(unrecorded, &mut random).await;
            }
        }
    }

    /// Returns whether another address is recorded for this node. Its probes then tell the others where it is.
    fn has_moved(&self) -> bool {
        let topology = self.node.meta().topology().latest();
        topology.members.get(&self.node.node_id()).is_some_and(|own| own.spec.peer != self.flags.address)
    }

    /// A leader that has restarted keeps its role until it hears from the others, so the role alone proves nothing.
    fn is_led(&self) -> bool {
        let meta = self.node.meta_group();
        let status = meta.status();
        let is_reachable = |node| node == self.node.node_id() || self.network.is_reachable(node, self.silence_max);
        status.is_leader && has_quorum(&status.voters, is_reachable)
            || meta.since_leader_contact().is_some_and(|silence| silence < self.silence_max)
    }

    /// Probes `queried`, the addresses in the flags, and the recorded ones.
    async fn probe_members(&self, mut queried: Vec<String>, random: &mut fastrand::Rng) {
        let own = &self.flags.address;
        let known = self.book.known();
        queried.extend(addresses(&self.flags).into_iter().map(str::to_owned));
        queried.extend(known.members.values().cloned());
        queried.sort_unstable();
        queried.dedup();
        queried.retain(|address| address != own);
        random.shuffle(&mut queried);

        let cluster = self.node.cluster();
        let me = introduction_of(&self.flags, self.node.node_id(), Some(cluster.id.clone()));
        let me = &me;
        queried.truncate(PROBED_NODES_MAX);
        let responses = queried.into_iter().map(|address| async move { self.network.probe(&address, me).await });
        let responses: Vec<_> = stream::iter(responses).buffer_unordered(CONCURRENT_REQUESTS_MAX).collect().await;
        let mut responses: Vec<_> = responses.into_iter().flatten().collect();

        // The last response of a node counts. One that is still at its recorded address wins over a copy of its disk.
        responses.sort_by_key(|response| known.members.get(&response.node) == Some(&response.address));
        for response in responses {
            match response.cluster.clone() {
                Some(id) if id == cluster.id => {
                    let node = response.node;
                    let address = response.address.clone();
                    self.book.update(known_members(response));
                    self.book.set_reported_address(node, address);
                }
                Some(id) if supersedes(&id, &cluster.id) => {
                    warn!(cluster = id, "the cluster was recovered without this node and continues under a new id");
                    self.book.set_removed(self.node.node_id());
                }
                _ => {}
            }
        }
    }
}
