//! Reports certificate files with which this node could not rejoin its cluster, and those that are overdue for renewal.
//!
//! A node that is locked out already, for example because its certificate has expired, loads any valid files, and its open
//! connections hide whether they help. After each reload, the node therefore opens a new connection to each member that it
//! is in contact with, until at least half of them succeed.
//! The fault of a single peer thus does not keep the healthy nodes from stopping.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use pharos_rpc::Network;
use pharos_rpc::peers::Peers;

use super::address_book::AddressBook;
use super::peer_service::introduction_of;
use crate::bootstrap::BootstrapFlags;
use crate::health::ProblemSource;
use crate::node::RaftNode;
use crate::quorum::QUORUM_SILENCE_MAX;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const PROBES_AT_ONCE: usize = 8;

pub(super) struct CertificateCheck {
    pub(super) node: Arc<RaftNode>,
    pub(super) network: Arc<Network>,
    pub(super) book: Arc<AddressBook>,
    pub(super) flags: BootstrapFlags,
    /// The number of the last reload whose certificates the other members have accepted.
    pub(super) accepted: AtomicU64,
}

impl CertificateCheck {
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            self.check().await;
            pharos_tick::tick(CHECK_INTERVAL).await;
        }
    }

    /// Updates the health that this node reports.
    pub(super) async fn check(&self) {
        let Some(state) = self.network.certificate_state() else { return };
        self.node.set_problems(ProblemSource::ClusterCertificates, state.expiring);

        let mut error = state.error;
        if error.is_none() && self.accepted.load(Ordering::Relaxed) < state.reloads {
            error = self.failed_connection().await;
            if error.is_none() {
                self.accepted.fetch_max(state.reloads, Ordering::Relaxed);
            }
        }
        self.node.set_certificate_error(error);
    }

    async fn failed_connection(&self) -> Option<String> {
        let own = self.node.node_id();
        let me = &introduction_of(&self.flags, own, Some(self.node.cluster().id.clone()));
        let mut members = self.book.known().members;
        members.retain(|node, _| *node != own && self.network.is_reachable(*node, QUORUM_SILENCE_MAX));
        let probes = members.into_iter().map(|(node, recorded)| async move {
            self.network.probe(&self.book.moved_to(node).unwrap_or(recorded), me).await.err()
        });
        let errors: Vec<_> = stream::iter(probes).buffered(PROBES_AT_ONCE).collect().await;
        if 2 * errors.iter().flatten().count() <= errors.len() {
            return None;
        }
        errors
            .into_iter()
            .flatten()
            .next()
            .map(|error| format!("new connections fail since they were reloaded: {error}"))
    }
}
