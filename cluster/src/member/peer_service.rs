//! Serves the requests of other nodes: probes and join requests from non-members, and calls from members.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use pharos_model::causes::with_causes;
use pharos_model::{Clock, NodeId};
use pharos_rpc::introduction::{Introduction, JoinHandler};
use pharos_rpc::peers::{ByteStream, CallError, Method, Service};

use super::address_book::{AddressBook, KnownMembers};
use super::clocks::Time;
use super::messages::{self, Application, JoinOutcome, JoinRequest, JoinResponse, rejected};
use super::store_proof::{Verdict, judge};
use super::{OwnConfiguration, link_monitor, report_collector, step_executor};
use crate::agreed_clock::AgreedClock;
use crate::bootstrap::BootstrapFlags;
use crate::meta::{MemberChange, NodeSpec};
use crate::method;
use crate::node::RaftNode;
use crate::service::GroupService;

/// This node's RPC service. It is created before the Raft node is open.
pub(super) struct PeerService {
    pub(super) own: NodeId,
    pub(super) flags: BootstrapFlags,
    pub(super) configuration: Option<Arc<OwnConfiguration>>,
    pub(super) book: Arc<AddressBook>,
    pub(super) groups: Arc<GroupService>,
    pub(super) application: Arc<dyn Service>,
    pub(super) clock: Arc<AgreedClock>,
    pub(super) lead_silence: Duration,
    /// The id of the cluster, once this node is in it.
    pub(super) cluster: OnceLock<String>,
    /// A weak reference to avoid a cycle: the network holds this service, and the node holds the network.
    pub(super) node: OnceLock<Weak<RaftNode>>,
}

impl PeerService {
    fn node(&self) -> Result<Arc<RaftNode>, CallError> {
        let node = self.node.get().and_then(Weak::upgrade);
        node.ok_or_else(|| rejected("this node is not open: it is starting or shutting down"))
    }
}

#[async_trait]
impl JoinHandler for PeerService {
    fn introduction(&self) -> Introduction {
        let mut introduction = introduction_of(&self.flags, self.own, self.cluster.get().cloned());
        introduction.configuration = self.configuration.as_ref().map(|configuration| configuration.digest());
        if introduction.cluster.is_some() {
            let KnownMembers { revision, members, removed } = self.book.known();
            introduction.revision = revision;
            introduction.members = members.into_iter().collect();
            introduction.removed = removed.into_iter().collect();
        }
        introduction
    }

    fn probed_by(&self, caller: Introduction) {
        // A fresh caller comes by itself. One from another cluster may be waiting for this node to move.
        if caller.name == self.flags.name && caller.cluster.is_some() && caller.cluster.as_ref() != self.cluster.get() {
            self.book.add_caller(caller.address);
        } else if caller.cluster.is_some() && caller.cluster.as_ref() == self.cluster.get() && caller.node != self.own {
            self.book.add_claim(caller.node, caller.address);
        }
    }

    /// Adds the applicant as a member. The controller then makes it a learner of the metadata group and assigns
    /// replicas to it.
    async fn handle_join(&self, applicant: Introduction, details: Bytes) -> Result<Bytes, CallError> {
        let spec = |http, zone| NodeSpec { id: applicant.node, peer: applicant.address, http, zone };
        let (change, store) = match messages::decode(&details)? {
            Application::Storage(JoinRequest { http, zone, replaces, store }) => {
                (MemberChange::Put { node: spec(http, zone), replaces, force: false }, store)
            }
            Application::Query { query: JoinRequest { http, zone, replaces, store } } => {
                (MemberChange::PutQuery { node: spec(http, zone), replaces }, store)
            }
        };

        if let MemberChange::Put { replaces: Some(old), .. } = &change
            && let Some(address) = self.book.moved_to(*old)
        {
            return Err(rejected(format!(
                "node {old} has moved from this address to {address}, which is not recorded yet"
            )));
        }

        let node = self.node()?;
        if let Some(proof) = store {
            // The local metadata may lack the mark until it is current.
            node.meta().read_topology().await.map_err(|error| rejected(with_causes(&error)))?;
            match judge(&proof, node.meta().store().as_deref(), node.health().object_store_error.is_some()) {
                Verdict::Admit => {}
                Verdict::OtherStore => return Ok(messages::encode(&JoinOutcome::OtherStore { other_store: true })),
                Verdict::Later(reason) => return Err(rejected(reason)),
            }
        }

        node.meta().change_members(change, self.clock.now_ms()).await.map_err(|error| rejected(with_causes(&error)))?;

        let topology = node.meta().read_topology().await.map_err(|error| rejected(with_causes(&error)))?;
        let cluster = topology.cluster.clone().ok_or_else(|| rejected("the cluster is not created yet"))?;
        let KnownMembers { revision, members, .. } = self.book.known();
        Ok(messages::encode(&JoinResponse { cluster, revision, members: members.into_iter().collect() }))
    }
}

#[async_trait]
impl Service for PeerService {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError> {
        match method {
            method::REPORT => Ok(messages::encode(&report_collector::report(&*self.node()?, &self.clock))),
            method::TIME => Ok(messages::encode(&Time::of(&self.clock))),
            method::PROBE_LINK => Ok(link_monitor::respond(&*self.node()?, from, &body)),
            method::LOG_ENDS => Ok(self.node()?.encode_log_ends()),
            method::STEP => {
                let done = step_executor::carry_out(&*self.node()?, messages::decode(&body)?, self.lead_silence).await;
                done.map(|()| Bytes::new()).map_err(rejected)
            }
            _ if method < Method::APPLICATION => self.groups.call(from, method, body).await,
            _ => self.application.call(from, method, body).await,
        }
    }

    async fn upload(
        &self,
        from: NodeId,
        method: Method,
        header: Bytes,
        pieces: ByteStream,
    ) -> Result<Bytes, CallError> {
        let service: &dyn Service = if method < Method::APPLICATION { &*self.groups } else { &*self.application };
        service.upload(from, method, header, pieces).await
    }

    async fn download(&self, from: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        let service: &dyn Service = if method < Method::APPLICATION { &*self.groups } else { &*self.application };
        service.download(from, method, header).await
    }
}

/// Builds the description of itself that a node returns to a probe, without the member lists and the configuration.
pub(super) fn introduction_of(flags: &BootstrapFlags, node: NodeId, cluster: Option<String>) -> Introduction {
    Introduction {
        process: flags.process,
        name: flags.name.clone(),
        node,
        address: flags.address.clone(),
        initial_nodes: flags.initial_nodes.clone(),
        cluster,
        members: Vec::new(),
        removed: Vec::new(),
        revision: 0,
        configuration: None,
    }
}

/// Extracts the member list from the probe response of a node of this cluster.
pub(super) fn known_members(introduction: Introduction) -> KnownMembers {
    let Introduction { node, address, revision, members, removed, .. } = introduction;
    let mut known_members =
        KnownMembers { revision, members: members.into_iter().collect(), removed: BTreeSet::from_iter(removed) };
    // A node that has been standalone has no recorded address yet. Any other difference is a move, which is kept apart
    // so that the list of the next node does not undo it.
    known_members.members.entry(node).or_insert(address);
    known_members
}
