//! The addresses of the cluster's nodes, from this node's metadata and from nodes with newer metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_gossip::ReadAddresses;
use pharos_model::NodeId;
use pharos_rpc::identity::{Members, PeerMembership};
use pharos_rpc::protocol::{SupportedVersions, Versions};
use pharos_wal::entry::{GroupId, META_GROUP, partition_of};
use pharos_watch::Latest;
use tokio::sync::watch;

use crate::leader_router::Replicas;
use crate::meta::{Member, Topology, TopologyView};

/// The address book. Addresses learned from other nodes apply while they are newer than the local metadata.
#[derive(Debug, Default)]
pub(super) struct AddressBook {
    /// The addresses of the nodes that have probed this one since they were last taken.
    callers: parking_lot::Mutex<BTreeSet<String>>,
    pub(super) view: TopologyView,
    learned: watch::Sender<KnownMembers>,
    /// The members that have responded from another address than the recorded one. Recording an address needs a quorum,
    /// so nodes that have moved together must find each other before that.
    moves: parking_lot::Mutex<BTreeMap<NodeId, Move>>,
    /// The unexpected addresses with which members have probed this node. One is used once the member responds there.
    claims: parking_lot::Mutex<BTreeMap<NodeId, String>>,
}

/// A new address, which applies as long as `from` is the recorded one.
#[derive(Debug)]
struct Move {
    from: String,
    to: String,
}

/// The members and removed nodes as of one metadata revision, as reported by another node.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownMembers {
    pub(super) revision: u64,
    pub(super) members: BTreeMap<NodeId, String>,
    pub(super) removed: BTreeSet<NodeId>,
}

impl AddressBook {
    pub(super) fn add_caller(&self, address: String) {
        let mut callers = self.callers.lock();
        if callers.len() < super::survey::ADDRESSES_MAX {
            callers.insert(address);
        }
    }

    pub(super) fn take_callers(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.callers.lock())
    }

    /// Stores the member list of another node of this cluster, unless a newer one is already known.
    pub(super) fn update(&self, learned: KnownMembers) {
        self.learned.send_if_modified(|newest| {
            let is_newer = learned.revision >= newest.revision;
            if is_newer {
                *newest = learned;
            }
            is_newer
        });
    }

    /// Records that a node was removed, although the metadata of its cluster will never say so.
    pub(super) fn set_removed(&self, node: NodeId) {
        self.learned.send_modify(|learned| {
            *learned = KnownMembers { revision: u64::MAX, removed: BTreeSet::from([node]), ..learned.clone() };
        });
    }

    /// Returns the newest member list that this node knows.
    pub(super) fn known(&self) -> KnownMembers {
        let learned = self.learned.latest();
        match self.view.get() {
            Some(topology) if topology.revision >= learned.revision => of(&topology),
            _ => learned,
        }
    }

    /// Stores the address that a member reports for itself.
    pub(super) fn set_reported_address(&self, node: NodeId, to: String) {
        match self.recorded_status(node) {
            PeerMembership::Member { address: from } if from != to => self.moves.lock().insert(node, Move { from, to }),
            _ => self.moves.lock().remove(&node),
        };
    }

    /// Notes the address with which a member has introduced itself, unless it is the one in use.
    pub(super) fn add_claim(&self, node: NodeId, claimed: String) {
        if matches!(self.status(node), PeerMembership::Member { address } if address != claimed) {
            self.claims.lock().insert(node, claimed);
        }
    }

    /// Returns the new address of a member whose move is not recorded yet.
    pub(super) fn moved_to(&self, node: NodeId) -> Option<String> {
        self.moves.lock().get(&node).map(|moved| moved.to.clone())
    }

    /// Forgets the claims and the moves that have been recorded. Returns the addresses of the claims and the other moves.
    pub(super) fn take_unrecorded(&self) -> Vec<String> {
        let claims = std::mem::take(&mut *self.claims.lock());
        let mut moves = self.moves.lock();
        moves.retain(|node, moved| {
            self.recorded_status(*node) == PeerMembership::Member { address: moved.from.clone() }
        });
        moves.values().map(|moved| moved.to.clone()).chain(claims.into_values()).collect()
    }

    fn status(&self, node: NodeId) -> PeerMembership {
        let recorded = self.recorded_status(node);
        match (&recorded, self.moves.lock().get(&node)) {
            (PeerMembership::Member { address }, Some(moved)) if *address == moved.from => {
                PeerMembership::Member { address: moved.to.clone() }
            }
            _ => recorded,
        }
    }

    fn recorded_status(&self, node: NodeId) -> PeerMembership {
        let own = self.view.get();
        let (by_learned, learned_revision) = self.learned.peek(|learned| (learned.status(node), learned.revision));
        let by_own = own.as_ref().map_or(PeerMembership::Unknown, |topology| in_topology(topology, node));
        // Removal is permanent, so a tombstone in either source counts.
        if by_own == PeerMembership::Removed || by_learned == PeerMembership::Removed {
            return PeerMembership::Removed;
        }
        // A query node leaves no tombstone, so an older list would keep it a member for ever.
        if own.as_ref().is_some_and(|it| it.revision > learned_revision && !it.members.contains_key(&node)) {
            return PeerMembership::Unknown;
        }
        let own_is_newer = own.is_some_and(|topology| topology.revision >= learned_revision);
        let (first, second) = if own_is_newer { (by_own, by_learned) } else { (by_learned, by_own) };
        if first == PeerMembership::Unknown { second } else { first }
    }

    /// Waits until another node reports that `node` was removed. A node that was down at the time may never see the
    /// removal in its own metadata.
    pub(super) async fn removed(&self, node: NodeId) {
        let mut learned = self.learned.subscribe();
        // This cannot fail, because the address book owns the sender.
        drop(learned.wait_for(|learned| learned.removed.contains(&node)).await);
    }

    /// Waits until another node no longer lists `node`, which is how a query node is removed. The list that the node got
    /// when it joined must have been stored.
    pub(super) async fn forgotten(&self, node: NodeId) {
        drop(self.learned.subscribe().wait_for(|learned| !learned.members.contains_key(&node)).await);
    }

    pub(super) fn members(self: &Arc<Self>) -> Members {
        let book = Arc::clone(self);
        Arc::new(move |node| book.status(node))
    }

    /// Returns a callback for the protocol versions that this node accepts, excluding those older than the version in
    /// effect. With an outdated directory, it accepts only this release until its cluster is upgraded.
    pub(super) fn spoken(&self, versions: Versions, is_outdated: bool) -> SupportedVersions {
        let view = self.view.clone();
        let at_first = if is_outdated { versions.newest } else { versions.oldest };
        Arc::new(move || {
            let in_effect = view.get().map(|topology| topology.protocol());
            versions.since(in_effect.filter(|protocol| *protocol >= versions.oldest).unwrap_or(at_first))
        })
    }

    /// Returns a callback that lists the nodes to try when looking for a group's leader.
    pub(super) fn replicas(self: &Arc<Self>) -> Replicas {
        let book = Arc::clone(self);
        Arc::new(move |group| book.replicas_of(group))
    }

    fn replicas_of(&self, group: GroupId) -> Vec<NodeId> {
        if group == META_GROUP {
            return self.known().members.into_keys().collect();
        }
        let Some((topology, partition)) = self.view.get().zip(partition_of(group)) else { return Vec::new() };
        let placed = topology.placement.get(usize::from(partition.0));
        let coming = placed.and_then(|placed| placed.replica_move).and_then(|moving| moving.add);
        placed.into_iter().flat_map(|placed| placed.replicas.iter().copied()).chain(coming).collect()
    }
}

/// Returns a callback for the addresses of the current members, according to the metadata.
pub(super) fn addresses(topology: watch::Receiver<Arc<Topology>>) -> ReadAddresses {
    let address = |member: &Member| (member.spec.id, member.spec.peer.clone());
    Arc::new(move || topology.latest().current_members().map(address).collect())
}

impl KnownMembers {
    fn status(&self, node: NodeId) -> PeerMembership {
        match self.members.get(&node) {
            _ if self.removed.contains(&node) => PeerMembership::Removed,
            Some(address) => PeerMembership::Member { address: address.clone() },
            None => PeerMembership::Unknown,
        }
    }
}

fn of(topology: &Topology) -> KnownMembers {
    let present = topology.current_members().filter(|member| !member.spec.peer.is_empty());
    KnownMembers {
        revision: topology.revision,
        members: present.map(|member| (member.spec.id, member.spec.peer.clone())).collect(),
        removed: topology.members.values().filter(|member| member.is_removed()).map(|member| member.spec.id).collect(),
    }
}

fn in_topology(topology: &Topology, node: NodeId) -> PeerMembership {
    match topology.members.get(&node) {
        Some(member) if member.is_removed() => PeerMembership::Removed,
        Some(member) if !member.spec.peer.is_empty() => PeerMembership::Member { address: member.spec.peer.clone() },
        _ => PeerMembership::Unknown,
    }
}
