//! Where nodes are: by this node's metadata, and by what others said who know it better.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_gossip::ReadAddresses;
use pharos_model::NodeId;
use pharos_rpc::identity::{Members, PeerMembership};
use pharos_rpc::protocol::{SupportedVersions, Versions};
use pharos_wal::entry::{GroupId, META_GROUP, partition_of};
use tokio::sync::watch;

use crate::leader_router::Replicas;
use crate::meta::{Member, Topology, TopologyView};

/// The address book. What was heard counts as long as it is newer than the own metadata, and for nodes that this does not know.
#[derive(Debug, Default)]
pub(super) struct AddressBook {
    pub(super) view: TopologyView,
    learned: watch::Sender<KnownMembers>,
}

/// Members and removed nodes as somebody else told them.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownMembers {
    pub(super) revision: u64,
    pub(super) members: BTreeMap<NodeId, String>,
    pub(super) removed: BTreeSet<NodeId>,
}

impl AddressBook {
    /// Takes note of what a node of this cluster says.
    pub(super) fn update(&self, learned: KnownMembers) {
        self.learned.send_if_modified(|newest| {
            let is_newer = learned.revision >= newest.revision;
            if is_newer {
                *newest = learned;
            }
            is_newer
        });
    }

    /// What this node knows best.
    pub(super) fn known(&self) -> KnownMembers {
        let learned = self.learned.borrow().clone();
        match self.view.get() {
            Some(topology) if topology.revision >= learned.revision => of(&topology),
            _ => learned,
        }
    }

    fn status(&self, node: NodeId) -> PeerMembership {
        let own = self.view.get();
        let learned = self.learned.borrow();
        let by_own = own.as_ref().map_or(PeerMembership::Unknown, |topology| in_topology(topology, node));
        let by_learned = learned.status(node);
        // A tombstone is for ever, whoever has it.
        if by_own == PeerMembership::Removed || by_learned == PeerMembership::Removed {
            return PeerMembership::Removed;
        }
        let own_is_newer = own.is_some_and(|topology| topology.revision >= learned.revision);
        let (first, second) = if own_is_newer { (by_own, by_learned) } else { (by_learned, by_own) };
        if first == PeerMembership::Unknown { second } else { first }
    }

    /// Returns when somebody has told that the node was removed: one that was not there then may never have it in its own metadata.
    pub(super) async fn removed(&self, node: NodeId) {
        let mut learned = self.learned.subscribe();
        // The book has the sender.
        drop(learned.wait_for(|learned| learned.removed.contains(&node)).await);
    }

    pub(super) fn members(self: &Arc<Self>) -> Members {
        let book = Arc::clone(self);
        Arc::new(move |node| book.status(node))
    }

    /// What this node speaks, without versions that the cluster has left behind.
    pub(super) fn spoken(&self, versions: Versions) -> SupportedVersions {
        let view = self.view.clone();
        Arc::new(move || view.get().map_or(versions, |topology| versions.since(topology.protocol())))
    }

    /// Whom to ask for the leader of a group.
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

/// Members that are not removed, as the metadata has them.
pub(super) fn addresses(topology: watch::Receiver<Arc<Topology>>) -> ReadAddresses {
    let address = |member: &Member| (member.spec.id, member.spec.peer.clone());
    Arc::new(move || topology.borrow().current_members().map(address).collect())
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
