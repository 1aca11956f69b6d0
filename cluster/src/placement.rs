//! Replica placement: rendezvous hashing with bounded load, spread over zones.
//!
//! The target placement is a pure function of the candidate nodes and the current placement. It has these guarantees,
//! which `placement/tests.rs` checks:
//! - **Replicas** of a partition are on different nodes and in as many zones as possible. No zone has more of them than
//!   the most even spread requires. Zones take priority over balance.
//! - **Balance**: no chain of moves can make the loads of two nodes more equal. Without zones, or with zones of equal
//!   size, every node has the mean number of replicas, rounded down or up. A node that is alone in its zone holds what
//!   the zone requires.
//! - **Leaders**: each node is the preferred leader of the mean number of partitions, rounded down or up, as far as its
//!   replicas allow.
//! - **Stability**: nothing moves while nothing changes. A node that joins N others receives at most 1.2 / (N + 1) of
//!   all replicas, unless zones require more. In addition, at most one in [`JOIN_EXTRA_SHARE`] replicas moves to
//!   satisfy the zones. When a node leaves, its replicas move, along with at most one in [`LEAVE_EXTRA_SHARE`] of the
//!   others.
//!
//! In a cluster with cells, [`Target`] first divides the nodes and the partitions among the cells, and the guarantees then
//! hold within each. [`crate::controller`] moves the cluster towards the target one step at a time.

mod assignment;
mod augmenting_path;
mod cells;
#[cfg(test)]
mod tests;

use crate::meta::{Member, MemberState, Topology};
use assignment::Assignment;
use pharos_model::NodeId;

pub(crate) use cells::fullest_shares;
pub use cells::{CellPreview, Target};

/// The number of replicas per partition, if there are enough nodes.
pub const REPLICATION_FACTOR_MAX: usize = 3;
/// When a node joins, at most one in this many replicas moves between the other nodes. Such moves happen only with
/// zones.
pub const JOIN_EXTRA_SHARE: usize = 30;
/// When a node leaves, at most one in this many replicas on other nodes moves. The rest of its zone takes the replicas
/// that must stay in the zone, and gives others away.
pub const LEAVE_EXTRA_SHARE: usize = 12;

/// The nodes of one partition, the preferred leader first.
pub type Replicas = Vec<NodeId>;

/// A node that may hold replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub node: NodeId,
    /// The node's zone. Nodes in one zone are expected to fail together. All nodes without a zone share the unnamed
    /// zone.
    pub zone: String,
}

impl Candidate {
    /// Returns the members that may hold replicas, which are those that are neither draining nor removed.
    pub fn of<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<Self> {
        let active = members.into_iter().filter(|member| member.state == MemberState::Active);
        active.map(|member| Self { node: member.spec.id, zone: member.spec.zone.clone() }).collect()
    }
}

/// Returns the number of replicas per partition for a cluster of `hosts` nodes.
pub fn replication_factor(hosts: usize) -> usize {
    hosts.min(REPLICATION_FACTOR_MAX)
}

/// Returns whether the partitions of the next era have their full replica sets, so that their first samples are as safe
/// as any others.
pub fn are_new_partitions_replicated(topology: &Topology) -> bool {
    let wanted = replication_factor(topology.active().count());
    let mut added = topology.placement.iter().skip(topology.partitions_in_use().into());
    added.all(|placed| placed.replicas.len() >= wanted && !topology.has_lost_quorum(placed))
}

/// Computes the target replicas of each partition. `current` is indexed by partition, and is empty for a partition that
/// is not placed yet. Nodes that are not in `hosts` lose their replicas. The order of `hosts` does not matter; if it is
/// empty, nothing is placed.
pub fn target(hosts: &[Candidate], partitions: u16, replication_factor: usize, current: &[Replicas]) -> Vec<Replicas> {
    let mut board = Assignment::new(hosts, partitions, replication_factor, current);
    board.keep_current();
    board.add_missing();
    board.balance_replicas();
    board.balance_leaders()
}

/// Returns the rendezvous hash, which ranks the nodes for a partition. It distributes unplaced replicas identically on
/// every node. Changing it would not move placed replicas, because those are kept.
fn rendezvous_hash(node: NodeId, partition: usize) -> u64 {
    mix(mix(node.0) ^ (partition as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// The finalizer of splitmix64. Each input bit flips about half of the output bits.
fn mix(x: u64) -> u64 {
    let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}
