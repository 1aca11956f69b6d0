//! Checks whether a cluster has converged: all members agree on the membership, the placement is at its target, and all
//! replicas have the same entries and apply them.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::{NodeId, PartitionId};
use pharos_watch::Latest;

use super::host::SimHost;
use crate::group::{Group, GroupStatus};
use crate::member::Member;
use crate::meta::Topology;
use crate::placement::{Candidate, Target};
use pharos_wal::entry::group_of;

/// Returns the reason why the cluster has not converged, or `None` if it has. `hosts` are the hosts that should be in
/// the cluster.
pub(super) fn convergence_blocker(hosts: &[SimHost]) -> Option<String> {
    let members: Option<Vec<Arc<Member>>> = hosts.iter().map(SimHost::member).collect();
    let Some(members) = members else { return Some("not all members are open".to_owned()) };
    let topologies: Vec<Arc<Topology>> =
        members.iter().map(|member| member.node().meta().topology().latest()).collect();
    let topology = &topologies[0];
    if topologies.iter().any(|other| other != topology) {
        return Some("members know different topologies".to_owned());
    }
    let ids: BTreeSet<NodeId> = members.iter().map(|member| member.node().node_id()).collect();
    let present: BTreeSet<NodeId> = topology.current_members().map(|member| member.spec.id).collect();
    if ids != present {
        return Some(format!("members are {present:?} by the metadata, but {ids:?} are there"));
    }
    metadata(&members, topology).or_else(|| placement(topology)).or_else(|| partitions(&members, topology))
}

fn metadata(members: &[Arc<Member>], topology: &Topology) -> Option<String> {
    let groups: Vec<Arc<Group>> = members.iter().map(|member| member.node().meta_group()).collect();
    let leader = match sole_leader(&groups) {
        Ok(leader) => leader,
        Err(reason) => return Some(format!("metadata: {reason}")),
    };
    let active: BTreeSet<NodeId> = topology.active().map(|member| member.spec.id).collect();
    let present: BTreeSet<NodeId> = topology.current_members().map(|member| member.spec.id).collect();
    let voters = leader.all_voters();
    let known: BTreeSet<NodeId> = voters.union(&leader.learners).copied().collect();
    let candidates = active.union(&voters).count();
    let wanted = if candidates >= 5 { 5 } else { candidates.min(3) };
    // Draining nodes keep their vote if there are too few active nodes.
    let fit = voters.is_subset(&active) || active.is_subset(&voters);
    let settled = leader.voters.len() == 1 && fit && voters.len() == wanted && known == present;
    (!settled).then(|| format!("metadata: {leader:?} of {active:?} active, {present:?} present"))
}

/// Checks that the current placement equals the target.
fn placement(topology: &Topology) -> Option<String> {
    let hosts = Candidate::of(topology.members.values());
    let current: Vec<Vec<NodeId>> = topology.placement.iter().map(|placed| placed.replicas.clone()).collect();
    let wanted = Target::of(topology, &hosts).replicas;
    let moving = topology.placement.iter().any(|placed| placed.replica_move.is_some());
    let sets = |all: &[Vec<NodeId>]| {
        all.iter().map(|nodes| nodes.iter().copied().collect::<BTreeSet<_>>()).collect::<Vec<_>>()
    };
    (moving || sets(&wanted) != sets(&current))
        .then(|| format!("placement {current:?}, moving {moving}, wanted {wanted:?}"))
}

fn partitions(members: &[Arc<Member>], topology: &Topology) -> Option<String> {
    for (at, placed) in (0..).zip(&topology.placement) {
        let partition = PartitionId(at);
        let placed: BTreeSet<NodeId> = placed.replicas.iter().copied().collect();
        let holders = members.iter().filter(|member| member.node().replicas().contains(&partition));
        let holders: BTreeSet<NodeId> = holders.map(|member| member.node().node_id()).collect();
        if holders != placed {
            return Some(format!("partition {at} is placed on {placed:?}, but {holders:?} have something of it"));
        }
        let groups: Vec<Arc<Group>> = members.iter().filter_map(|member| member.node().replica(partition)).collect();
        if groups.len() != placed.len() {
            return Some(format!("partition {at}: {} replicas are open", groups.len()));
        }
        let leader = match sole_leader(&groups) {
            Ok(leader) => leader,
            Err(reason) => return Some(format!("group {}: {reason}", group_of(partition))),
        };
        if leader.voters.len() != 1 || leader.all_voters() != placed || !leader.learners.is_empty() {
            return Some(format!("partition {at} is placed on {placed:?}, its group is {leader:?}"));
        }
    }
    None
}

/// Returns a check of whether every replica has applied the entries that it has now. Under a steady load there is no
/// moment at which all have applied everything, because a follower learns of a commit with the next entry.
pub(super) fn all_apply(hosts: &[SimHost]) -> impl Fn() -> bool + use<> {
    let groups = hosts.iter().filter_map(SimHost::member).flat_map(|member| member.node().groups());
    let ends: Vec<_> = groups.map(|group| (group.applied(), group.last().map(|id| id.index))).collect();
    move || ends.iter().all(|(applied, end)| applied.latest().map(|id| id.index) >= *end)
}

/// Returns the status of the single leader of these replicas, provided that all have the same entries and one has
/// applied them.
fn sole_leader(groups: &[Arc<Group>]) -> Result<GroupStatus, String> {
    let leaders: Vec<GroupStatus> =
        groups.iter().map(|group| group.status()).filter(|status| status.is_leader).collect();
    let [leader] = &leaders[..] else { return Err(format!("{} leaders", leaders.len())) };
    let applied: Vec<Option<u64>> = groups.iter().map(|group| group.applied().latest().map(|id| id.index)).collect();
    let ends: Vec<Option<u64>> = groups.iter().map(|group| group.last().map(|id| id.index)).collect();
    if ends.iter().any(|end| Some(end) != applied.iter().max()) {
        return Err(format!("replicas have applied {applied:?} of {ends:?}"));
    }
    if groups.len() > 1 && groups.iter().any(|group| group.hash_marks().is_empty()) {
        return Err("a replica has no hash".to_owned());
    }
    Ok(leader.clone())
}
