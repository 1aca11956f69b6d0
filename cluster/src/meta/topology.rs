//! The cluster topology: the members, and the placement of each partition.
//!
//! Every command maintains these invariants, and they are checked when the state is read:
//! - There is one placement per partition, and none before the cluster has a member.
//! - A partition's replicas are distinct members, and there is at least one. A move adds a member that is not a
//!   replica, removes one that is, or does both.
//! - An epoch is never reused. Every change to a partition's placement increments it, except for the start of a move.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use pharos_model::{Era, NodeId};
use pharos_rpc::protocol::{PROTOCOL, PROTOCOL_FIRST};
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::cell::Cells;
use super::member::{Member, MemberState};
use crate::generation::Generation;

/// An upper bound for counters of changes, which no real history approaches.
pub(super) const CHANGES_MAX: u64 = 1 << 62;

/// The identity of a cluster. A cluster created before clusters had names can be given one, and a cluster that is
/// recovered from one node gets a new id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// 32 hexadecimal digits, chosen at random when the cluster was first started.
    pub id: String,
    /// The name that the operator gave the cluster. Empty if it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The number of partitions that the cluster was created with. Stored data depends on it. See
    /// [`Topology::partitions_in_use`] for the current number.
    pub partitions: u16,
}

/// The nodes that hold one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionPlacement {
    /// The version of this placement, incremented by each change except for the start of a move.
    pub epoch: u64,
    /// The topology revision of the last change, including the start of a move.
    pub revision: u64,
    /// The voters of the group when no move is in progress, preferred leader first.
    pub replicas: Vec<NodeId>,
    #[serde(rename = "move", default, skip_serializing_if = "Option::is_none")]
    pub replica_move: Option<ReplicaMove>,
    /// The number of times that the group was restarted after it had lost its quorum.
    #[serde(default, skip_serializing_if = "Generation::is_first")]
    pub generation: Generation,
}

/// A move in progress, which adds a replica, removes one, or does both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaMove {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub add: Option<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remove: Option<NodeId>,
}

impl fmt::Display for ReplicaMove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.add, self.remove) {
            (Some(add), Some(remove)) => write!(f, "move the replica of node {remove} to node {add}"),
            (Some(add), None) => write!(f, "add a replica at node {add}"),
            (None, Some(remove)) => write!(f, "remove the replica of node {remove}"),
            (None, None) => f.write_str("move nothing"),
        }
    }
}

/// An era that has been requested, and that routes no samples yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextEra {
    pub era: Era,
    /// Whether the operator chose the start. Such a start is tried even if it is near or past.
    pub is_exact: bool,
    /// Whether all partitions refuse the samples from the start on that the current layouts would route to them.
    pub is_fenced: bool,
}

/// A node's permission to stop. It holds no time of day, because the clocks of nodes may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopLease {
    /// The revision that the grant creates. It identifies the lease.
    pub revision: u64,
    /// The random id of the process that asked for the lease.
    pub process: u64,
    pub duration_ms: u64,
}

/// The members and placement as of one point in the metadata group's Raft log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub cluster: Option<Cluster>,
    /// Incremented by each change of members, placement, cells or stop leases.
    pub revision: u64,
    /// All past and present members, including tombstones.
    pub members: BTreeMap<NodeId, Member>,
    /// The placements, indexed by partition.
    pub placement: Vec<PartitionPlacement>,
    /// The protocol version in effect, if it was ever raised; see [`Topology::protocol`].
    pub raised_to: Option<u32>,
    /// The eras after the first.
    pub eras: Arc<[Era]>,
    pub next_era: Option<NextEra>,
    pub stop_leases: BTreeMap<NodeId, StopLease>,
    /// `None` in a cluster that scatters its replicas over all nodes.
    pub cells: Option<Cells>,
}

/// A handle to a node's local topology, available as soon as that has been read from disk. This is before the node is
/// open, because opening may require the addresses of other nodes. Clones share the same view.
#[derive(Clone, Debug, Default)]
pub struct TopologyView(Arc<OnceLock<watch::Receiver<Arc<Topology>>>>);

impl TopologyView {
    /// Connects the view to a node's topology.
    ///
    /// # Panics
    /// If the view is already connected.
    pub(crate) fn set(&self, topology: watch::Receiver<Arc<Topology>>) {
        assert!(self.0.set(topology).is_ok(), "a view is of one node");
    }

    /// Returns the topology, or `None` before the node has read it.
    pub fn get(&self) -> Option<Arc<Topology>> {
        self.0.get().map(Latest::latest)
    }
}

impl PartitionPlacement {
    /// Returns the replicas after the current move completes. The new node takes the position of the removed one.
    pub fn after_move(&self) -> Vec<NodeId> {
        let Some(ReplicaMove { add, remove }) = self.replica_move else { return self.replicas.clone() };
        let mut replicas = self.replicas.clone();
        match (add, remove.and_then(|node| replicas.iter().position(|held| *held == node))) {
            (Some(add), Some(at)) => replicas[at] = add,
            (Some(add), None) => replicas.push(add),
            (None, Some(at)) => drop(replicas.remove(at)),
            (None, None) => (),
        }
        replicas
    }

    /// Returns whether the node has a replica or is receiving one.
    pub fn includes(&self, node: NodeId) -> bool {
        self.replicas.contains(&node) || self.replica_move.is_some_and(|moving| moving.add == Some(node))
    }
}

impl Topology {
    /// Returns the members that have not been removed.
    pub fn current_members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| !member.is_removed())
    }

    /// Returns the current members other than query nodes. They hold the data and send the notifications.
    pub fn storage_members(&self) -> impl Iterator<Item = &Member> {
        self.current_members().filter(|member| member.state != MemberState::Query)
    }

    pub fn query_nodes(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.state == MemberState::Query)
    }

    /// Returns whether the node is active or draining.
    pub(super) fn may_hold_replicas(&self, node: NodeId) -> bool {
        matches!(self.state(node), Some(MemberState::Active | MemberState::Draining))
    }

    /// Returns the members that may receive replicas.
    pub fn active(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.state == MemberState::Active)
    }

    /// Returns the protocol version in effect, which every member supports. It never decreases.
    pub fn protocol(&self) -> u32 {
        self.raised_to.unwrap_or(PROTOCOL_FIRST)
    }

    /// Raises the protocol version in effect to `to`. `speakers` are the nodes that support it. Rejected if any member
    /// is not among them, because a node may have joined after the reports were collected.
    pub(crate) fn raise_protocol(&mut self, to: u32, speakers: &BTreeSet<NodeId>) -> Result<(), String> {
        if let Some(other) = self.current_members().find(|member| !speakers.contains(&member.spec.id)) {
            return Err(format!("node {} has not reported whether it supports protocol version {to}", other.spec.id));
        }
        if to > self.protocol() {
            self.raised_to = Some(to);
        }
        Ok(())
    }

    pub fn state(&self, node: NodeId) -> Option<MemberState> {
        self.members.get(&node).map(|member| member.state)
    }

    /// Returns the id of a node for a message, followed by its address if it has one.
    pub fn describe(&self, node: NodeId) -> String {
        match self.members.get(&node).filter(|member| !member.spec.peer.is_empty()) {
            Some(member) => format!("{node} ({})", member.spec.peer),
            None => node.to_string(),
        }
    }

    /// Returns whether two members are in the same zone. Nodes without a zone are all in one.
    pub fn share_zone(&self, one: NodeId, other: NodeId) -> bool {
        let zone = |node| self.members.get(&node).map(|member| &member.spec.zone);
        zone(one) == zone(other)
    }

    pub fn is_active(&self, node: NodeId) -> bool {
        self.state(node) == Some(MemberState::Active)
    }

    /// Counts the replicas that a node has or is receiving.
    pub fn replicas_on(&self, node: NodeId) -> usize {
        self.placement.iter().filter(|placed| placed.includes(node)).count()
    }

    /// Increments the revision and returns it.
    pub(super) fn next_revision(&mut self) -> u64 {
        self.revision += 1;
        self.revision
    }

    /// Validates a topology that was read from a checkpoint. Returns the reason if no sequence of commands could have
    /// produced it.
    pub(super) fn check(&self) -> Option<String> {
        if self.revision > CHANGES_MAX {
            return Some(format!("revision {} is out of range", self.revision));
        }
        if self.protocol() > PROTOCOL {
            return Some(format!(
                "the cluster has protocol version {}, this release knows those up to {PROTOCOL}: start the newer release again",
                self.protocol()
            ));
        }

        let partitions = self.cluster.as_ref().map_or(0, |cluster| usize::from(cluster.partitions));
        let expected = if self.members.is_empty() { 0 } else { partitions };
        if self.eras.is_empty() && self.next_era.is_none() && self.placement.len() != expected {
            return Some(format!("{} placements of {expected} partitions", self.placement.len()));
        }
        if let Err(reason) = self.check_eras() {
            return Some(reason);
        }

        let wrong = |(at, placed): (usize, &PartitionPlacement)| {
            let reason = self.invalid_placement(placed)?;
            Some(format!("placement of partition {at}: {reason}"))
        };
        self.placement.iter().enumerate().find_map(wrong)
    }

    fn invalid_placement(&self, placed: &PartitionPlacement) -> Option<&'static str> {
        let different: BTreeSet<&NodeId> = placed.replicas.iter().collect();
        if placed.epoch > CHANGES_MAX || placed.revision > self.revision {
            return Some("the epoch or revision is out of range");
        }
        let moving = placed.replica_move.unwrap_or(ReplicaMove { add: None, remove: None });
        let named = placed.replicas.iter().chain(&moving.add);
        if placed.replicas.is_empty() || different.len() < placed.replicas.len() {
            return Some("no replicas, or a node twice");
        }
        if named.into_iter().any(|node| !self.members.contains_key(node)) {
            return Some("a node that never was a member");
        }
        let moves = moving.add.is_some() || moving.remove.is_some();
        if placed.replica_move.is_some() && !(moves && self.move_fits(placed, moving)) {
            return Some("a move that does not fit");
        }
        None
    }

    /// Returns whether the added node is not a replica yet, the removed node is one, and at least one replica remains.
    pub(super) fn move_fits(&self, placed: &PartitionPlacement, moving: ReplicaMove) -> bool {
        let comes = moving.add.is_none_or(|node| !placed.replicas.contains(&node));
        let goes = moving.remove.is_none_or(|node| placed.replicas.contains(&node));
        let stays = moving.add.is_some() || moving.remove.is_none() || placed.replicas.len() > 1;
        comes && goes && stays
    }
}
