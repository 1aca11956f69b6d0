//! Authentication of peers: decides whether a caller is accepted. The functions here do no I/O; `server` calls them.

use std::sync::{Arc, OnceLock};

use pharos_model::NodeId;

use super::tls::Certificate;
use super::transport::host_of;
use super::wire::Caller;
use crate::protocol::{SupportedVersions, Versions};

/// The membership status of another node, as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerMembership {
    /// A current member, with its advertised address as `host:port`.
    Member { address: String },
    /// The node was removed from the cluster and can never rejoin under this id.
    Removed,
    /// The node is not known here. It may have joined a moment ago.
    Unknown,
}

/// A callback that looks up a node in this node's view of the cluster. It is called frequently, because membership
/// changes.
pub type Members = Arc<dyn Fn(NodeId) -> PeerMembership + Send + Sync>;

/// The identity of this node.
pub(super) struct Identity {
    pub(super) cluster: String,
    pub(super) node: NodeId,
    pub(super) address: String,
    /// Empty until the node has founded or joined a cluster.
    pub(super) cluster_id: OnceLock<String>,
    pub(super) spoken: SupportedVersions,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { cluster, node, address, cluster_id, .. } = self;
        f.debug_struct("Identity")
            .field("cluster", cluster)
            .field("node", node)
            .field("address", address)
            .field("cluster_id", cluster_id)
            .finish_non_exhaustive()
    }
}

impl Identity {
    /// Returns the `Caller` metadata for requests to `to`, or `None` while this node is not in a cluster.
    pub(super) fn caller(&self, to: NodeId) -> Option<Caller> {
        let Versions { oldest, newest } = (self.spoken)();
        Some(Caller {
            protocol_min: oldest,
            protocol_max: newest,
            cluster: self.cluster.clone(),
            cluster_id: self.cluster_id.get()?.clone(),
            node: self.node.0,
            to: to.0,
            address: self.address.clone(),
        })
    }
}

/// The reason why a request is rejected unread. The message tells the operator what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum AuthError {
    #[error("the request does not identify the sending node: this port is for nodes of a Pharos cluster only")]
    NoCaller,
    #[error("node {caller} speaks protocol versions {theirs}, node {here} speaks {ours}: upgrade the older one")]
    Protocol { caller: NodeId, theirs: Versions, here: NodeId, ours: Versions },
    #[error(
        "node {here} is in cluster `{ours}`, the caller in cluster `{theirs}`: check their cluster names, and the \
         addresses that the caller was given"
    )]
    Cluster { ours: String, theirs: String, here: NodeId },
    #[error("node {here} is in no cluster yet: try again when it has joined")]
    NotInCluster { here: NodeId },
    #[error(
        "cluster `{cluster}` has the id {ours} here and {theirs} at the caller: these are two clusters of one \
         name, and a node cannot change from one to the other with its data; start it with another, empty storage path to join"
    )]
    ClusterId { cluster: String, ours: String, theirs: String },
    #[error(
        "node {caller} was removed from the cluster: start it with another, empty storage path to join as a new node"
    )]
    Removed { caller: NodeId },
    #[error(
        "the request is for node {meant}, but this is node {here}: the address is out of date, or two nodes were \
         given the same one"
    )]
    OtherNode { meant: NodeId, here: NodeId },
    #[error(
        "a request of node {theirs} on a connection of node {caller}: each node needs its own, is there a proxy in between?"
    )]
    TwoNodes { caller: NodeId, theirs: NodeId },
    #[error(
        "the certificate of node {caller} is not for `{host}`, the host of its advertised address: add that name to \
         the certificate (subjectAltName), or advertise an address that it names"
    )]
    Certificate { caller: NodeId, host: String },
}

impl AuthError {
    /// Returns the value of the `reason` metric label.
    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::NoCaller => "no_caller",
            Self::Protocol { .. } => "protocol",
            Self::Cluster { .. } => "cluster_name",
            Self::NotInCluster { .. } => "not_in_cluster",
            Self::ClusterId { .. } => "cluster_id",
            Self::Removed { .. } => "removed",
            Self::OtherNode { .. } => "other_node",
            Self::TwoNodes { .. } => "two_nodes",
            Self::Certificate { .. } => "certificate",
        }
    }
}

/// Authenticates a caller and returns its node id. `certificate` is the caller's certificate, or `None` without TLS.
pub(super) fn authenticate(
    here: &Identity,
    caller: Option<Caller>,
    members: &Members,
    certificate: Option<&Certificate>,
) -> Result<NodeId, AuthError> {
    let caller = caller.ok_or(AuthError::NoCaller)?;
    let node = NodeId(caller.node);
    let to = NodeId(caller.to);
    let theirs = Versions { oldest: caller.protocol_min, newest: caller.protocol_max };
    let ours = (here.spoken)();
    if !ours.have_one_in_common(theirs) {
        return Err(AuthError::Protocol { caller: node, theirs, here: here.node, ours });
    }

    if caller.cluster != here.cluster {
        return Err(AuthError::Cluster { ours: here.cluster.clone(), theirs: caller.cluster, here: here.node });
    }
    let ours = here.cluster_id.get().ok_or(AuthError::NotInCluster { here: here.node })?;
    if caller.cluster_id != *ours {
        return Err(AuthError::ClusterId { cluster: caller.cluster, ours: ours.clone(), theirs: caller.cluster_id });
    }
    if to != here.node {
        return Err(AuthError::OtherNode { meant: to, here: here.node });
    }

    // A node that joined while this one was down is not known yet. It is accepted if its certificate matches the
    // address that it claims.
    let address = match members(node) {
        PeerMembership::Member { address } => address,
        PeerMembership::Removed => return Err(AuthError::Removed { caller: node }),
        PeerMembership::Unknown => caller.address,
    };
    check_certificate(certificate, node, &address)?;
    Ok(node)
}

/// Checks that the certificate, if there is one, is valid for the host of `address`.
pub(super) fn check_certificate(
    certificate: Option<&Certificate>,
    caller: NodeId,
    address: &str,
) -> Result<(), AuthError> {
    let host = host_of(address);
    match certificate {
        Some(certificate) if !certificate.names(host) => Err(AuthError::Certificate { caller, host: host.to_owned() }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::PROTOCOL;

    fn here() -> Identity {
        let cluster_id = OnceLock::new();
        cluster_id.set("77".to_owned()).expect("empty");
        Identity {
            cluster: "main".to_owned(),
            node: NodeId(1),
            address: "one:9097".to_owned(),
            cluster_id,
            spoken: Arc::new(Versions::default),
        }
    }

    fn caller() -> Caller {
        let there = here();
        Identity { node: NodeId(2), address: "two:9097".to_owned(), ..there }.caller(NodeId(1)).expect("in a cluster")
    }

    fn rejected(caller: Option<Caller>) -> &'static str {
        let members: Members = Arc::new(|node| match node {
            NodeId(2) => PeerMembership::Member { address: "two:9097".to_owned() },
            NodeId(3) => PeerMembership::Removed,
            _ => PeerMembership::Unknown,
        });
        authenticate(&here(), caller, &members, None).expect_err("refused").label()
    }

    #[test]
    fn a_member_and_one_that_is_not_known_yet_are_let_in() {
        let members: Members = Arc::new(|_| PeerMembership::Unknown);
        assert_eq!(authenticate(&here(), Some(caller()), &members, None), Ok(NodeId(2)));
        let members: Members = Arc::new(|_| PeerMembership::Member { address: "two:9097".to_owned() });
        assert_eq!(authenticate(&here(), Some(caller()), &members, None), Ok(NodeId(2)));
    }

    #[test]
    fn each_invalid_caller_is_rejected_with_its_own_reason() {
        assert_eq!(rejected(None), "no_caller");
        assert_eq!(rejected(Some(Caller { cluster: "other".to_owned(), ..caller() })), "cluster_name");
        assert_eq!(rejected(Some(Caller { cluster_id: "78".to_owned(), ..caller() })), "cluster_id");
        assert_eq!(rejected(Some(Caller { to: 9, ..caller() })), "other_node");
        assert_eq!(rejected(Some(Caller { node: 3, ..caller() })), "removed");
        let newer = Caller { protocol_min: PROTOCOL + 1, protocol_max: PROTOCOL + 2, ..caller() };
        assert_eq!(rejected(Some(newer)), "protocol");
        assert_eq!(rejected(Some(Caller { protocol_min: 0, protocol_max: 0, ..caller() })), "protocol");
    }

    #[test]
    fn a_newer_node_that_still_speaks_our_version_is_let_in() {
        let members: Members = Arc::new(|_| PeerMembership::Unknown);
        let newer = Caller { protocol_max: PROTOCOL + 3, ..caller() };
        assert_eq!(authenticate(&here(), Some(newer), &members, None), Ok(NodeId(2)));
    }

    #[test]
    fn a_caller_without_the_active_protocol_is_rejected_with_upgrade_advice() {
        let members: Members = Arc::new(|_| PeerMembership::Unknown);
        let raised = Identity { spoken: Arc::new(|| Versions::default().since(PROTOCOL)), ..here() };
        let old = Caller { protocol_min: 1, protocol_max: PROTOCOL - 1, ..caller() };
        assert_eq!(authenticate(&here(), Some(old.clone()), &members, None), Ok(NodeId(2)), "while it is not in force");
        let rejected = authenticate(&raised, Some(old), &members, None).expect_err("refused").to_string();
        assert!(rejected.contains("versions 1 to ") && rejected.contains("upgrade the older one"), "{rejected}");
        assert_eq!(
            raised.caller(NodeId(2)).map(|caller| caller.protocol_min),
            Some(PROTOCOL),
            "so that old nodes refuse it too"
        );
    }

    #[test]
    fn nobody_is_served_before_this_node_is_in_a_cluster() {
        let members: Members = Arc::new(|_| PeerMembership::Unknown);
        let outside = Identity { cluster_id: OnceLock::new(), ..here() };
        assert_eq!(outside.caller(NodeId(2)), None);
        assert_eq!(
            authenticate(&outside, Some(caller()), &members, None),
            Err(AuthError::NotInCluster { here: NodeId(1) })
        );
    }
}
