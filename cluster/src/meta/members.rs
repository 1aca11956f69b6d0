//! Membership changes. Each returns the same result when it is repeated.

use pharos_model::NodeId;

use super::member::{MEMBERS_MAX, Member, MemberState, NodeSpec, TOMBSTONES_MAX};
use super::topology::{PartitionPlacement, Topology};
use crate::majority::is_majority;

/// The reason why a change is rejected, which is returned to the caller.
type RejectReason = String;

/// The protocol version from which a member may move to an address that is recorded for another one. Logs of earlier
/// versions must be applied as they were at the time.
const ADDRESS_EXCHANGE_SINCE: u32 = 9;

impl Topology {
    /// Adds the first member and places all partitions on it. Does nothing if the cluster already has members.
    pub(crate) fn bootstrap(&mut self, spec: NodeSpec, at_ms: i64) {
        let Some(cluster) = self.cluster.as_ref().filter(|_| self.members.is_empty()) else { return };
        let partitions = cluster.partitions.into();
        let revision = self.next_revision();
        let placed =
            PartitionPlacement { epoch: 1, revision, replicas: vec![spec.id], ..PartitionPlacement::default() };
        self.placement = vec![placed; partitions];
        self.members.insert(spec.id, Member { spec, state: MemberState::Active, since_ms: at_ms });
    }

    /// Adds a node, or updates its addresses and zone. A new node may use another member's address only if it `replaces`
    /// that member, which is then removed as by [`Topology::remove`].
    pub(crate) fn put_member(
        &mut self,
        spec: NodeSpec,
        replaces: Option<NodeId>,
        force: bool,
        at_ms: i64,
    ) -> Result<(), RejectReason> {
        self.put(Member { spec, state: MemberState::Active, since_ms: at_ms }, replaces, force)
    }

    /// Adds a query node. It may replace only another query node.
    pub(crate) fn put_query_node(
        &mut self,
        spec: NodeSpec,
        replaces: Option<NodeId>,
        at_ms: i64,
    ) -> Result<(), RejectReason> {
        if let Some(old) = replaces.into_iter().chain([spec.id]).find(|node| self.may_hold_replicas(*node)) {
            return Err(format!("address {} is that of node {old}, which stores data: use another address", spec.peer));
        }
        // The node that it replaces may have expired in the meantime.
        let replaces = replaces.filter(|old| self.members.contains_key(old));
        self.put(Member { spec, state: MemberState::Query, since_ms: at_ms }, replaces, false)
    }

    /// A known member keeps its state.
    fn put(&mut self, new: Member, replaces: Option<NodeId>, force: bool) -> Result<(), RejectReason> {
        let Member { spec, state: new_state, since_ms: at_ms } = new;
        let id = spec.id;
        if let Some(reason) = spec.invalid() {
            return Err(reason);
        }
        if self.members.is_empty() {
            return Err("the cluster has no first member yet".to_owned());
        }

        let known = self.members.get(&id);
        if let Some(tombstone) = known.filter(|member| member.is_removed()) {
            return Err(removed(tombstone));
        }
        if known.is_none() && self.current_members().count() >= MEMBERS_MAX {
            return Err(format!("the cluster has {MEMBERS_MAX} members, which is the limit"));
        }
        if replaces == Some(id) {
            return Err(format!("node {id} cannot replace itself"));
        }

        let others =
            || self.current_members().filter(|member| member.spec.id != id && Some(member.spec.id) != replaces);
        let taken = |address: &str, of: fn(&NodeSpec) -> &str| {
            let other = others().find(|member| !address.is_empty() && of(&member.spec) == address)?;
            Some(format!(
                "address {address} is that of node {}: remove that node first, or give this one another address",
                other.spec.id
            ))
        };
        let taken = taken(&spec.peer, |spec| &spec.peer).or_else(|| taken(&spec.http, |spec| &spec.http));
        // Members that have exchanged their addresses would each wait for the other. Requests name the node that they
        // are for, so an outdated record of an address misleads no one.
        let may_share = known.is_some() && self.protocol() >= ADDRESS_EXCHANGE_SINCE;
        if let Some(reason) = taken.filter(|_| !may_share) {
            return Err(reason);
        }

        if known.is_some_and(|member| member.spec == spec) && replaces.is_none_or(|old| self.is_tombstone(old)) {
            return Ok(());
        }

        // Insert the new member before removing the old one, so that a cluster's only node can be replaced by force.
        let (state, since_ms) = known.map_or((new_state, at_ms), |member| (member.state, member.since_ms));
        let previous = self.members.insert(id, Member { spec, state, since_ms });
        if let Some(old) = replaces
            && let Err(reason) = self.remove(old, force, at_ms)
        {
            match previous {
                Some(previous) => self.members.insert(id, previous),
                None => self.members.remove(&id),
            };
            return Err(reason);
        }

        self.next_revision();
        Ok(())
    }

    /// Marks a node as draining, so that its replicas are moved to other nodes.
    pub(crate) fn drain(&mut self, id: NodeId, at_ms: i64) -> Result<(), RejectReason> {
        let state = self.present_state(id)?;
        if state == MemberState::Active && self.active().count() == 1 {
            return Err(format!("node {id} is the last active one: no other could take its replicas"));
        }
        self.change_state(id, MemberState::Draining, at_ms);
        Ok(())
    }

    /// Allows a draining node to hold replicas again.
    pub(crate) fn undrain(&mut self, id: NodeId, at_ms: i64) -> Result<(), RejectReason> {
        self.present_state(id)?;
        self.change_state(id, MemberState::Active, at_ms);
        Ok(())
    }

    /// Removes a node permanently. This is rejected if a partition would be left without a quorum of its current
    /// replicas, which its group needs to replace the node.
    ///
    /// `force` skips that check, for a node whose disk is lost. Partitions without a quorum then have no leader. They
    /// serve neither writes nor reads until they are restarted ([`Topology::restart_partition`]). The last active member cannot be removed, even by force.
    pub(crate) fn remove(&mut self, id: NodeId, force: bool, at_ms: i64) -> Result<(), RejectReason> {
        let Some(member) = self.members.get(&id) else { return Err(unknown(id)) };
        if member.is_removed() {
            return Ok(());
        }
        if member.state == MemberState::Query {
            self.members.remove(&id);
            self.next_revision();
            return Ok(());
        }

        if !self.active().any(|other| other.spec.id != id) {
            return Err(format!("node {id} is the last active one: the cluster would end"));
        }
        let removed = self.members.len() - self.current_members().count();
        if removed >= TOMBSTONES_MAX {
            return Err(format!("{removed} nodes were removed from this cluster, which is the limit"));
        }

        let lost = self.would_lose_quorum(id);
        if !force && let Some(first) = lost.first() {
            return Err(format!(
                "{} partitions, {first} the first, would be left without a majority: drain node {id} and wait until \
                 nothing is left on it. If its disk is lost, run `pharos cluster remove --force {id}` and then \
                 `pharos cluster restart-partitions`",
                lost.len()
            ));
        }

        self.change_state(id, MemberState::Removed, at_ms);
        Ok(())
    }

    /// Returns the partitions that would have no quorum without `gone`. Both the current replicas and those after a
    /// move in progress are checked, because the group may already use the new voters.
    fn would_lose_quorum(&self, gone: NodeId) -> Vec<usize> {
        let lost = |placed: &PartitionPlacement| {
            let sets = [&placed.replicas, &placed.after_move()];
            sets.into_iter().any(|set| set.contains(&gone) && !self.has_majority(set, Some(gone)))
        };
        // The partitions of the next era have no samples yet, and are restarted if they are lost.
        let in_use = self.placement.iter().take(self.partitions_in_use().into());
        in_use.enumerate().filter(|(_, placed)| lost(placed)).map(|(at, _)| at).collect()
    }

    /// Returns the partitions that have lost their quorum because too many replicas were removed. Only a forced removal
    /// can cause this.
    pub fn partitions_without_quorum(&self) -> Vec<usize> {
        let lost = |(_, placed): &(usize, &PartitionPlacement)| self.has_lost_quorum(placed);
        self.placement.iter().enumerate().filter(lost).map(|(at, _)| at).collect()
    }

    /// Returns whether too many replicas were removed, of those before or those after a move in progress. The group may
    /// use either set of voters, so a group that has a leader is not lost whatever this returns.
    pub fn has_lost_quorum(&self, placed: &PartitionPlacement) -> bool {
        !self.has_majority(&placed.replicas, None) || !self.has_majority(&placed.after_move(), None)
    }

    /// Returns whether more than half of `nodes` are still members without `gone`.
    fn has_majority(&self, nodes: &[NodeId], gone: Option<NodeId>) -> bool {
        is_majority(nodes, |node| Some(node) != gone && !self.is_tombstone(node))
    }

    fn is_tombstone(&self, id: NodeId) -> bool {
        self.state(id) == Some(MemberState::Removed)
    }

    fn present_state(&self, id: NodeId) -> Result<MemberState, RejectReason> {
        match self.members.get(&id) {
            None => Err(unknown(id)),
            Some(member) if member.is_removed() => Err(removed(member)),
            Some(member) if member.state == MemberState::Query => {
                Err(format!("node {id} is a query node and holds no replicas: it can be stopped at any time"))
            }
            Some(member) => Ok(member.state),
        }
    }

    fn change_state(&mut self, id: NodeId, state: MemberState, at_ms: i64) {
        if let Some(member) = self.members.get_mut(&id).filter(|member| member.state != state) {
            (member.state, member.since_ms) = (state, at_ms);
            self.next_revision();
        }
    }
}

fn unknown(id: NodeId) -> RejectReason {
    format!("node {id} is not a member of the cluster")
}

fn removed(member: &Member) -> RejectReason {
    let id = member.spec.id;
    let since_ms = member.since_ms;
    format!(
        "node {id} was removed from the cluster at {since_ms} and is never admitted again: start it with another, empty storage path to join \
         as a new node"
    )
}
