//! Identifies the node that an incoming connection and its requests come from.

use std::sync::{Arc, OnceLock};

use http::HeaderMap;
use pharos_model::NodeId;
use tokio::sync::Notify;
use tonic::metadata::MetadataMap;

use crate::Shared;
use crate::identity::{AuthError, PeerMembership, authenticate};
use crate::peer_record::{ConnectionMeter, PeerRecord};
use crate::tls::Certificate;
use crate::wire::take_caller;

/// The peer of an incoming connection, as far as it is known.
pub(super) struct ConnectionPeer {
    pub(super) shared: Arc<Shared>,
    pub(super) certificate: Option<Certificate>,
    wire: Arc<ConnectionMeter>,
    pub(super) node: OnceLock<NodeId>,
    pub(super) authorized: Notify,
}

/// The caller's identity, attached to every authorized request.
#[derive(Clone)]
pub(super) struct AuthenticatedCaller {
    pub(super) node: NodeId,
    pub(super) record: Arc<PeerRecord>,
}

impl ConnectionPeer {
    pub(super) fn new(shared: Arc<Shared>, certificate: Option<Certificate>, wire: Arc<ConnectionMeter>) -> Self {
        Self { shared, certificate, wire, node: OnceLock::new(), authorized: Notify::new() }
    }

    pub(super) fn was_removed(&self) -> bool {
        self.node.get().is_some_and(|node| (self.shared.members)(*node) == PeerMembership::Removed)
    }

    /// Authenticates a request by its headers and returns the caller. The first authorized request binds the connection
    /// to that node.
    pub(super) fn authorize(&self, headers: &HeaderMap) -> Result<AuthenticatedCaller, AuthError> {
        let caller = take_caller(&MetadataMap::from_headers(headers.clone()));
        let node = authenticate(&self.shared.identity, caller, &self.shared.members, self.certificate.as_ref())?;
        let record = self.shared.records.get_or_new(node);
        let first = *self.node.get_or_init(|| {
            self.wire.belongs_to(Arc::clone(&record));
            self.authorized.notify_one();
            self.shared.reconnect_now(node);
            node
        });
        if first != node {
            return Err(AuthError::TwoNodes { caller: first, theirs: node });
        }
        Ok(AuthenticatedCaller { node, record })
    }
}
