//! Publishes this node's addresses to the cluster, and refreshes the addresses of other nodes while no leader is in
//! contact.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use pharos_model::Clock;
use pharos_rpc::Network;
use pharos_watch::TakeLatest;
use tracing::{info, warn};

use super::address_book::AddressBook;
use super::peer_service::{introduction_of, known_members};
use super::start::jittered;
use crate::bootstrap::{BootstrapFlags, addresses};
use crate::lineage::supersedes;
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

/// Probes the known nodes while no metadata leader is in contact, because their addresses may have changed.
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
            let meta = self.node.meta_group();
            let led = meta.status().is_leader
                || meta.since_leader_contact().is_some_and(|silence| silence < self.silence_max);
            // A node that has moved may move back before its address is recorded.
            if self.book.prune_moves() || !led {
                self.probe_members(&mut random).await;
            }
        }
    }

    async fn probe_members(&self, random: &mut fastrand::Rng) {
        let own = &self.flags.address;
        let known = self.book.known();
        let mut queried: Vec<String> = addresses(&self.flags).into_iter().map(str::to_owned).collect();
        queried.extend(known.members.into_values());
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
        for response in responses.into_iter().flatten() {
            match response.cluster.clone() {
                Some(id) if id == cluster.id => {
                    let (node, address) = (response.node, response.address.clone());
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
