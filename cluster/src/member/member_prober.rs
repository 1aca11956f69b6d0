//! Probes the known members, to learn where they are now and whether the cluster has gone on without this node.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream;
use pharos_model::NodeId;
use pharos_rpc::{Network, ProbeError};
use tracing::warn;

use super::address_book::AddressBook;
use super::peer_service::{introduction_of, known_members};
use crate::bootstrap::{BootstrapFlags, addresses};
use crate::lineage::supersedes;

/// Maximum number of nodes that are probed for their addresses in one round.
const PROBED_NODES_MAX: usize = 64;
const CONCURRENT_REQUESTS_MAX: usize = 8;

pub(super) struct MemberProber {
    pub(super) own: NodeId,
    /// The ID of this node's cluster.
    pub(super) cluster: String,
    pub(super) network: Arc<Network>,
    pub(super) book: Arc<AddressBook>,
    pub(super) flags: BootstrapFlags,
}

impl MemberProber {
    /// Probes `queried`, the addresses in the flags, and the recorded ones. Returns the failures.
    pub(super) async fn probe(&self, mut queried: Vec<String>, random: &mut fastrand::Rng) -> Vec<ProbeError> {
        let known = self.book.known();
        queried.extend(addresses(&self.flags).into_iter().map(str::to_owned));
        queried.extend(known.members.values().cloned());
        queried.sort_unstable();
        queried.dedup();
        queried.retain(|address| *address != self.flags.address);
        random.shuffle(&mut queried);
        queried.truncate(PROBED_NODES_MAX);

        let me = &introduction_of(&self.flags, self.own, Some(self.cluster.clone()));
        let probes = queried.into_iter().map(|address| async move { self.network.probe(&address, me).await });
        let results: Vec<_> = stream::iter(probes).buffer_unordered(CONCURRENT_REQUESTS_MAX).collect().await;
        let errors = results.iter().filter_map(|result| result.as_ref().err()).cloned().collect();
        let mut responses: Vec<_> = results.into_iter().flatten().collect();

        // The last response of a node counts. One that is still at its recorded address wins over a copy of its disk.
        responses.sort_by_key(|response| known.members.get(&response.node) == Some(&response.address));
        for response in responses {
            match response.cluster.clone() {
                Some(id) if id == self.cluster => {
                    let node = response.node;
                    let address = response.address.clone();
                    self.book.update(known_members(response));
                    self.book.set_reported_address(node, address);
                }
                Some(id) if supersedes(&id, &self.cluster) => {
                    warn!(cluster = id, "the cluster was recovered without this node and continues under a new id");
                    self.book.set_removed(self.own);
                }
                _ => {}
            }
        }
        errors
    }
}
