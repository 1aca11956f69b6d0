//! Decides from the status whether a node can stop without costing a quorum.

use super::{ClusterStatus, NodeName, NodeStatus, PartitionStatus, ReplicaStatus};
use crate::controller::ControllerLimits;
use crate::meta::MemberState;

/// A voter of a group.
#[derive(Clone, Copy)]
struct Voter<'a> {
    id: &'a NodeName,
    /// Missing if the node has been removed.
    node: Option<&'a NodeStatus>,
    /// Missing if the leader does not know, or if there is no leader.
    keeps_up: Option<bool>,
}

impl ClusterStatus {
    /// Returns why `node` cannot stop now, or `None` if it can. Other nodes count as down while they start, shut down
    /// or have permission to stop.
    pub fn stop_obstacle(&self, node: &NodeName) -> Option<String> {
        let own = self.nodes.iter().find(|member| member.id == *node).filter(|own| !own.health.stopping)?;
        if let Some(error) = own.health.certificate_error.as_ref().filter(|_| self.needs_stop_lease(node)) {
            return Some(format!("this node could not rejoin with its certificate files: {error}"));
        }
        let needs =
            |partition: &&PartitionStatus| self.voter_sets(partition).iter().any(|voters| group_needs(voters, node));
        let mut groups = match self.partitions.iter().filter(needs).count() {
            0 => Vec::new(),
            1 => vec!["1 partition".to_owned()],
            many => vec![format!("{many} partitions")],
        };
        let leases = self.nodes.iter().filter(|it| it.id != *node && it.stop_lease_ms.is_some() && self.may_vote(it));
        let has_too_many_leases = self.may_vote(own) && are_too_many(leases.count(), self.metadata.voters.len());
        if has_too_many_leases || group_needs(&self.meta_voters(), node) {
            groups.push("the metadata group".to_owned());
        }
        (!groups.is_empty()).then(|| format!("{} would have no quorum without this node", groups.join(" and ")))
    }

    /// Returns whether the node is or may become a voter of a group that has a quorum. Otherwise its stop concerns no
    /// other node.
    pub(crate) fn needs_stop_lease(&self, node: &NodeName) -> bool {
        let mut sets = self.partitions.iter().flat_map(|partition| self.voter_sets(partition));
        let own = self.nodes.iter().find(|member| member.id == *node).filter(|own| !own.health.stopping);
        own.is_some_and(|own| {
            self.may_vote(own) && has_quorum(&self.meta_voters())
                || sets.any(|voters| has_quorum(&voters) && voters.iter().any(|voter| voter.id == node))
        })
    }

    /// Returns whether the other nodes already count this one as down in all of its groups.
    pub(crate) fn is_out_of_service(&self, node: &NodeName) -> bool {
        let sets = self.partitions.iter().flat_map(|partition| self.voter_sets(partition)).chain([self.meta_voters()]);
        let mut own = sets.flatten().filter(|voter| voter.id == node);
        own.all(|voter| voter.is_broken() || voter.is(|node| node.health.starting))
    }

    /// Any active node may become a voter of the metadata group during its lease.
    fn may_vote(&self, node: &NodeStatus) -> bool {
        node.state == MemberState::Active || self.metadata.voters.contains(&node.id)
    }

    fn meta_voters(&self) -> Vec<Voter<'_>> {
        // The status does not say which of a node's replicas are stalled.
        let keeps_up = |id: &NodeName| !self.nodes.iter().any(|node| node.id == *id && node.replicas_stalled > 0);
        self.metadata.voters.iter().map(|id| self.voter(id, Some(keeps_up(id)))).collect()
    }

    /// Returns the voters of a partition, and those that it will have after a move in progress.
    fn voter_sets<'a>(&'a self, partition: &'a PartitionStatus) -> Vec<Vec<Voter<'a>>> {
        let lag_max = ControllerLimits::default().lag_entries_max;
        let keeps_up = |replica: &ReplicaStatus| match replica.behind {
            Some(_) => Some(false),
            None => replica.lag.map(|lag| lag <= lag_max),
        };
        let now: Vec<_> = partition.replicas.iter().map(|it| self.voter(&it.node, keeps_up(it))).collect();
        let Some(moving) = &partition.moving else { return vec![now] };
        let staying = now.iter().copied().filter(|voter| moving.remove.as_ref() != Some(voter.id));
        // A new replica votes only once it has caught up.
        let after = staying.chain(moving.add.iter().map(|add| self.voter(&add.node, Some(true)))).collect();
        vec![now, after]
    }

    fn voter<'a>(&'a self, id: &'a NodeName, keeps_up: Option<bool>) -> Voter<'a> {
        Voter { id, node: self.nodes.iter().find(|member| member.id == *id), keeps_up }
    }
}

impl Voter<'_> {
    fn is(&self, test: impl Fn(&NodeStatus) -> bool) -> bool {
        self.node.is_some_and(test)
    }

    fn is_up(&self) -> bool {
        self.is(|node| node.alive && node.health.disk_error.is_none())
    }

    fn is_broken(&self) -> bool {
        !self.is_up() || self.keeps_up == Some(false)
    }

    fn is_leaving(&self) -> bool {
        self.is(|node| node.health.stopping || node.stop_lease_ms.is_some())
    }

    fn is_reliable(&self) -> bool {
        let serves = self.is(|node| !node.unresponsive && !node.health.starting);
        self.is_up() && serves && !self.is_leaving() && self.keeps_up == Some(true)
    }
}

/// Returns whether a group depends on `node`.
fn group_needs(voters: &[Voter<'_>], node: &NodeName) -> bool {
    let Some(own) = voters.iter().find(|voter| voter.id == node) else { return false };
    let others = || voters.iter().filter(|voter| voter.id != node);
    if are_too_many(others().filter(|voter| voter.is(|it| it.stop_lease_ms.is_some())).count(), voters.len()) {
        return true;
    }
    // A group of one or two can never spare a voter. It is enough there that the other one works.
    let needed = (voters.len() / 2 + 1).min(voters.len() - 1);
    // Neither a lost quorum nor a broken replica may block the restart that repairs it.
    let is_excused = own.is_broken() && !others().any(Voter::is_leaving);
    has_quorum(voters) && !is_excused && others().filter(|voter| voter.is_reliable()).count() < needed
}

/// Returns whether one more lease besides `leases` could cost a group of `voters` its quorum.
fn are_too_many(leases: usize, voters: usize) -> bool {
    leases > 0 && 2 * (leases + 1) >= voters
}

fn has_quorum(voters: &[Voter<'_>]) -> bool {
    2 * voters.iter().filter(|voter| voter.is_up()).count() > voters.len()
}

#[cfg(test)]
mod tests {
    use super::super::tests::of_placement;
    use super::*;
    use crate::group::Backlog;
    use crate::status::MoveStatus;

    fn stoppable_in(status: &ClusterStatus) -> Vec<bool> {
        status.nodes.iter().map(|node| status.stop_obstacle(&node.id).is_none()).collect()
    }

    /// Returns which of three nodes can stop after `change`.
    fn stoppable(change: impl Fn(&mut ClusterStatus)) -> Vec<bool> {
        let mut status = of_placement(&[""; 3], &[[1, 2, 3]; 2]);
        change(&mut status);
        stoppable_in(&status)
    }

    #[test]
    fn only_the_missing_node_can_stop_while_one_is_missing() {
        assert_eq!(stoppable(|_| {}), [true; 3]);
        let faults: [fn(&mut ClusterStatus); 9] = [
            |status| status.nodes[2].alive = false,
            |status| status.nodes[2].unresponsive = true,
            |status| status.nodes[2].health.disk_error = Some("full".into()),
            |status| status.nodes[2].health.starting = true,
            |status| status.nodes[2].health.stopping = true,
            |status| status.nodes[2].stop_lease_ms = Some(1),
            |status| status.partitions[1].replicas[2].lag = Some(5000),
            |status| status.partitions[1].replicas[2].lag = None,
            |status| status.partitions[1].replicas[2].behind = Some(Backlog::Stalled),
        ];
        for (at, fault) in faults.into_iter().enumerate() {
            assert_eq!(stoppable(fault), [false, false, true], "fault {at}");
        }
    }

    #[test]
    fn nodes_wait_for_an_election() {
        let elect = |status: &mut ClusterStatus| {
            status.partitions[0].leader = None;
            status.partitions[0].replicas.iter_mut().for_each(|replica| replica.lag = None);
        };
        assert_eq!(stoppable(elect), [false; 3]);
    }

    #[test]
    fn broken_replicas_can_be_restarted_but_not_together() {
        let mut status = of_placement(&[""; 3], &[[1, 2, 3]]);
        status.partitions[0].replicas[1..].iter_mut().for_each(|replica| replica.behind = Some(Backlog::Stalled));
        assert_eq!(stoppable_in(&status), [false, true, true]);
        status.nodes[1].health.stopping = true;
        assert_eq!(stoppable_in(&status), [false, true, false]);
    }

    #[test]
    fn the_last_node_can_stop_without_a_lease_once_that_of_another_has_expired() {
        let mut status = of_placement(&[""; 3], &[[1, 2, 3]]);
        let own = status.nodes[0].id.clone();
        assert!(status.needs_stop_lease(&own));
        status.nodes[1..].iter_mut().for_each(|node| node.alive = false);
        assert_eq!((stoppable_in(&status), status.needs_stop_lease(&own)), (vec![true; 3], false));
        status.nodes[1].stop_lease_ms = Some(1);
        assert!(status.stop_obstacle(&own).is_some(), "this node may only be cut off");
    }

    #[test]
    fn leases_are_limited_by_partitions_by_moves_and_by_the_metadata_group() {
        let mut status = of_placement(&[""; 9], &[[1, 2, 3], [4, 5, 6], [7, 8, 9]]);
        status.nodes[0].stop_lease_ms = Some(1);
        let add = ReplicaStatus { node: status.nodes[0].id.clone(), lag: None, behind: None };
        status.partitions[1].moving = Some(MoveStatus { add: Some(add), remove: Some(status.nodes[5].id.clone()) });
        assert_eq!(stoppable_in(&status), [true, false, false, false, false, true, true, true, true]);
        status.nodes[8].stop_lease_ms = Some(1);
        assert_eq!(stoppable_in(&status), [true, false, false, false, false, false, false, false, true]);
    }

    #[test]
    fn a_drained_node_waits_for_nobody_and_needs_no_lease() {
        let mut status = of_placement(&[""; 4], &[[1, 2, 3]]);
        status.nodes[0].stop_lease_ms = Some(1);
        status.nodes[3].state = MemberState::Draining;
        assert_eq!(stoppable_in(&status), [true, false, false, true]);
        assert!(!status.needs_stop_lease(&status.nodes[3].id));
    }
}
