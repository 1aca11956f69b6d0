//! Decides what a node does at startup: bootstrap a cluster, join one, resume as a member, wait, or exit with an error.
//!
//! The decision is a pure function of the node's storage directory, its flags and the probe responses of the nodes on
//! its list. It is repeated with new responses until the result is no longer [`Decision::Wait`]. The rules are:
//! - A list bootstraps at most one cluster. Only the first node of the list may bootstrap, and only while *all* others
//!   report that they are fresh and have the same list. A node that does not respond may be a member of a cluster that
//!   is down.
//! - A fresh node joins as soon as one node on its list is in a cluster with the expected name. If a member has the
//!   same address, the node replaces it: that member's process cannot be running, because this one holds the address.
//! - An existing member resumes without waiting for other nodes, unless a response shows that it was removed or that
//!   its list belongs to another cluster.
//! - The members of a cluster that was replaced by a recovered one are ignored, and do not start.
//! - A configuration that cannot be intended is rejected with advice on how to fix it, because waiting would hide the
//!   problem.

pub mod merging;
#[cfg(test)]
mod tests;

use std::fmt::Write;

use pharos_model::NodeId;
use pharos_rpc::introduction::Introduction;

use crate::lineage::supersedes;

/// The node's state according to its storage directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnState {
    /// The directory is missing or empty.
    Fresh,
    /// The node is, or was, a member of a cluster.
    Member {
        node: NodeId,
        /// The cluster id, as 32 hexadecimal digits.
        cluster: String,
        /// The cluster name. Empty if the cluster was created before clusters had names.
        name: String,
    },
}

/// The startup flags that affect bootstrapping.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootstrapFlags {
    /// The name of the cluster, from `--cluster.name`.
    pub name: String,
    /// The node's advertised address.
    pub address: String,
    /// `--cluster.initial-nodes`: the nodes that bootstrap a cluster together, including this one. All of them have the
    /// same list.
    pub initial_nodes: Vec<String>,
    /// `--cluster.join`: members of an existing cluster.
    pub join: Vec<String>,
    /// Random id that the process chose at startup. The node uses it to recognize that it has probed itself.
    pub process: u64,
}

/// The response of a probed node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeResponse {
    /// The node has no storage directory yet.
    Fresh {
        process: u64,
        name: String,
        initial_nodes: Vec<String>,
    },
    InCluster(ProbedMember),
}

/// The response of a node that is in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbedMember {
    pub process: u64,
    pub node: NodeId,
    pub cluster: String,
    pub name: String,
    /// The members that the node knows, excluding removed ones.
    pub members: Vec<(NodeId, String)>,
    /// The nodes that were removed.
    pub removed: Vec<NodeId>,
}

impl From<Introduction> for ProbeResponse {
    fn from(introduction: Introduction) -> Self {
        let Introduction { process, name, node, initial_nodes, members, removed, .. } = introduction;
        match introduction.cluster {
            None => Self::Fresh { process, name, initial_nodes },
            Some(cluster) => Self::InCluster(ProbedMember { process, node, cluster, name, members, removed }),
        }
    }
}

/// The result of probing one address. `response` is `None` if no node responded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub address: String,
    pub response: Option<ProbeResponse>,
}

/// The action that a starting node takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Create a cluster with this node as its only member.
    Bootstrap,
    /// Request to join through one of these routes. There are several because a member may have stale metadata or be
    /// unable to reach the others.
    Join { routes: Vec<JoinRoute> },
    /// Continue as an existing member.
    Resume,
    /// Wait, and probe again soon. `nodes` lists the nodes that are waited for, which is reported to the operator.
    Wait { nodes: Vec<String>, reason: WaitReason },
    /// Exit with this error.
    Reject { reason: String },
}

/// One way for a node to join a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRoute {
    /// The address of the member that receives the join request.
    pub via: String,
    /// The member that the joining node replaces, according to the member at `via`.
    pub replaces: Option<NodeId>,
}

/// The reason why a starting node waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// Some nodes have not responded, and they may already be in a cluster.
    ForResponses,
    /// The first node in `--cluster.initial-nodes` has not bootstrapped the cluster yet.
    ForBootstrap,
    /// None of the nodes named in the flags has responded as a cluster member.
    ForMember,
    /// The node waits for a limited time, and then bootstraps a cluster without the others.
    ForPeers,
}

/// Returns the addresses to probe: those named in the flags, plus the node's own address to detect another process
/// there.
pub fn addresses(flags: &BootstrapFlags) -> Vec<&str> {
    let mut addresses: Vec<&str> = Vec::new();
    for address in flags.initial_nodes.iter().chain(&flags.join).chain([&flags.address]) {
        if !address.is_empty() && !addresses.contains(&address.as_str()) {
            addresses.push(address);
        }
    }
    addresses
}

/// Decides what to do, given the responses from the [`addresses`]. The order of the probes does not matter.
pub fn decide(own: &OwnState, flags: &BootstrapFlags, probes: &[Probe]) -> Decision {
    let all = Probes { flags, probes };
    let round = Probes { flags, probes: &without_superseded(own, probes) };
    let reason = invalid_flags(own, flags).or_else(|| all.address_taken()).or_else(|| match own {
        OwnState::Fresh => round.other_clusters(None),
        OwnState::Member { node, cluster, name } => wrong_name(name, flags)
            .or_else(|| round.removed(*node, cluster))
            .or_else(|| round.superseded(cluster))
            .or_else(|| round.other_clusters(Some(cluster))),
    });
    match (reason, own) {
        (Some(reason), _) => Decision::Reject { reason },
        (None, OwnState::Member { .. }) => Decision::Resume,
        (None, OwnState::Fresh) => round.join_or_found(),
    }
}

/// Drops the responses of nodes whose cluster was replaced, so that they cannot keep the new one from starting.
fn without_superseded(own: &OwnState, probes: &[Probe]) -> Vec<Probe> {
    fn cluster_of(probe: &Probe) -> Option<&str> {
        match &probe.response {
            Some(ProbeResponse::InCluster(member)) => Some(member.cluster.as_str()),
            _ => None,
        }
    }
    let mut clusters: Vec<&str> = probes.iter().filter_map(cluster_of).collect();
    if let OwnState::Member { cluster, .. } = own {
        clusters.push(cluster);
    }
    let is_superseded = |older: &str| clusters.iter().any(|newer| supersedes(newer, older));
    probes.iter().filter(|probe| !cluster_of(probe).is_some_and(is_superseded)).cloned().collect()
}

/// The flags together with the probe results.
struct Probes<'a> {
    flags: &'a BootstrapFlags,
    probes: &'a [Probe],
}

impl<'a> Probes<'a> {
    /// Returns the responses of the other nodes in the order in which the flags name them. Responses of any other nodes
    /// are ignored.
    fn others(&self) -> impl Iterator<Item = (&'a str, Option<&'a ProbeResponse>)> {
        let Self { flags, probes } = *self;
        let others = addresses(flags).into_iter().filter(|address| *address != flags.address);
        others.map(|address| {
            let probe = probes.iter().find(|probe| probe.address == address);
            (address, probe.and_then(|probe| probe.response.as_ref()))
        })
    }

    fn members(&self) -> impl Iterator<Item = (&'a str, &'a ProbedMember)> {
        self.others().filter_map(|(address, response)| match response {
            Some(ProbeResponse::InCluster(member)) => Some((address, member)),
            _ => None,
        })
    }

    /// Returns an error message if another process responds at this node's address.
    fn address_taken(&self) -> Option<String> {
        let address = &self.flags.address;
        let own = self.probes.iter().find(|probe| probe.address == *address && !address.is_empty())?;
        let (process, responder) = match own.response.as_ref()? {
            ProbeResponse::Fresh { process, .. } => (*process, "another node".to_owned()),
            ProbeResponse::InCluster(member) => {
                (member.process, format!("node {} of cluster `{}`", member.node, member.name))
            }
        };
        (process != self.flags.process).then(|| {
            format!(
                "{responder} answers at {address}, which is this node's own address: give each node its own --cluster.advertise-address, and stop the other process if it is an old instance of this node"
            )
        })
    }

    /// Returns an error message if a member reports that this node was removed.
    fn removed(&self, node: NodeId, cluster: &str) -> Option<String> {
        let (address, _) =
            self.members().find(|(_, member)| member.cluster == cluster && member.removed.contains(&node))?;
        Some(format!(
            "node {node} was removed from the cluster, according to {address}: other nodes have its data, and its id is never admitted again. To \
             join as a new node, start it with another, empty --storage.path"
        ))
    }

    /// Returns an error message if a member reports that this node's cluster was replaced.
    fn superseded(&self, cluster: &str) -> Option<String> {
        let (address, member) = self.members().find(|(_, member)| supersedes(&member.cluster, cluster))?;
        Some(format!(
            "cluster {cluster} was recovered without this node and continues as cluster {}, according to {address}. To \
             join as a new node, start this one with another, empty --storage.path",
            member.cluster
        ))
    }

    /// Returns an error message if the nodes named in the flags are in the wrong cluster, or in several clusters.
    fn other_clusters(&self, own: Option<&str>) -> Option<String> {
        let name = &self.flags.name;
        if let Some((address, member)) =
            self.members().find(|(_, member)| member.name != *name && !member.name.is_empty())
        {
            return Some(format!(
                "the node at {address} is in cluster `{}`, this one is configured for `{name}`: correct --cluster.name, or the list of \
                 nodes",
                member.name
            ));
        }

        let mut clusters = self.members();
        let first = own.map(|own| ("this node's storage path", own));
        let first = first.or_else(|| clusters.next().map(|(address, member)| (address, member.cluster.as_str())))?;
        let (address, member) = clusters.find(|(_, member)| member.cluster != first.1)?;
        Some(format!(
            "there are two clusters named `{name}`: {} is of cluster {}, and {address} of {}. Take the nodes of one of them off the \
             list; to move nodes from one to the other, remove them there and start them with another, empty --storage.path",
            first.0, first.1, member.cluster
        ))
    }

    fn join_or_found(&self) -> Decision {
        let at_own = |(_, address): &&(NodeId, String)| *address == self.flags.address && !address.is_empty();
        let routes = self.members().map(|(address, member)| JoinRoute {
            via: address.to_owned(),
            replaces: member.members.iter().find(at_own).map(|(node, _)| *node),
        });
        let routes: Vec<JoinRoute> = routes.collect();
        if !routes.is_empty() {
            return Decision::Join { routes };
        }

        if !self.flags.join.is_empty() {
            let nodes = self.others().map(|(address, _)| address.to_owned()).collect();
            return Decision::Wait { nodes, reason: WaitReason::ForMember };
        }

        if let Some(reason) = self.conflicting_peers() {
            return Decision::Reject { reason };
        }
        let silent: Vec<String> =
            self.others().filter(|(_, response)| response.is_none()).map(|(address, _)| address.to_owned()).collect();
        if !silent.is_empty() {
            return Decision::Wait { nodes: silent, reason: WaitReason::ForResponses };
        }

        match self.flags.initial_nodes.first() {
            Some(first) if *first != self.flags.address => {
                Decision::Wait { nodes: vec![first.clone()], reason: WaitReason::ForBootstrap }
            }
            // This node is the first of the initial nodes, or is standalone.
            _ => Decision::Bootstrap,
        }
    }

    /// Returns an error message if an initial node that is not in a cluster yet has a different cluster name or a
    /// different list of initial nodes.
    fn conflicting_peers(&self) -> Option<String> {
        let BootstrapFlags { name, initial_nodes, .. } = self.flags;
        self.others().find_map(|(address, response)| match response {
            Some(ProbeResponse::Fresh { name: other, .. }) if other != name => Some(format!(
                "the node at {address} is configured for cluster `{other}`, this one for `{name}`: give all nodes of \
                 --cluster.initial-nodes the same --cluster.name"
            )),
            Some(ProbeResponse::Fresh { initial_nodes: other, .. }) if other != initial_nodes => Some(format!(
                "the node at {address} was started with --cluster.initial-nodes={}, this one with {}: give all of them the same list, \
                 in the same order; start nodes that are added later with --cluster.join",
                list(other),
                list(initial_nodes)
            )),
            _ => None,
        })
    }
}

fn invalid_flags(own: &OwnState, flags: &BootstrapFlags) -> Option<String> {
    let BootstrapFlags { name, address, initial_nodes, join, .. } = flags;
    if *own == OwnState::Fresh && !initial_nodes.is_empty() && !join.is_empty() {
        return Some(
            "--cluster.initial-nodes and --cluster.join were both given: the first is for nodes that bootstrap a cluster together, the second for a node that joins an existing cluster"
                .to_owned(),
        );
    }
    if name.is_empty() && !(initial_nodes.is_empty() && join.is_empty()) {
        return Some("the cluster has no name: give all its nodes the same --cluster.name".to_owned());
    }

    let twice = initial_nodes.iter().enumerate().find(|(at, node)| initial_nodes[..*at].contains(node));
    if let Some((_, twice)) = twice {
        return Some(format!("{twice} is twice in --cluster.initial-nodes={}", list(initial_nodes)));
    }
    let listed = initial_nodes.is_empty() || initial_nodes.contains(address);
    if *own == OwnState::Fresh && !listed {
        return Some(format!(
            "this node's address {address} is not in --cluster.initial-nodes={}: correct --cluster.advertise-address or the list; start nodes that are added later with --cluster.join",
            list(initial_nodes)
        ));
    }

    let only_itself = !join.is_empty() && join.iter().all(|node| node == address);
    if *own == OwnState::Fresh && only_itself {
        return Some(format!("--cluster.join={} names only this node itself", list(join)));
    }
    None
}

/// Returns an error message if the flag contradicts the stored cluster name. An unnamed cluster adopts the name from
/// the flag.
fn wrong_name(name: &str, flags: &BootstrapFlags) -> Option<String> {
    (!name.is_empty() && !flags.name.is_empty() && name != flags.name).then(|| {
        format!(
            "this node's storage path belongs to cluster `{name}`, it was started with --cluster.name={}: correct the name, or start it \
             with another, empty --storage.path",
            flags.name
        )
    })
}

fn list(nodes: &[String]) -> String {
    let mut text = nodes.join(",");
    if nodes.is_empty() {
        let _ = write!(text, "(none)");
    }
    text
}
