//! Decides from the cluster status whether nodes can stop without costing a quorum.

use pharos_cluster::controller::ControllerLimits;
use pharos_cluster::status::{ClusterStatus, NodeName, PartitionStatus};

use super::wait_state::{WaitState, count};

/// Returns whether `node` can stop now.
pub(super) fn can_stop(status: &ClusterStatus, node: &NodeName) -> WaitState {
    let partitions = status.partitions.iter().filter(|partition| partition_needs(status, partition, node)).count();
    let voters: Vec<_> = status.metadata.voters.iter().map(|voter| (voter, is_up(status, voter))).collect();
    let mut groups = Vec::new();
    groups.extend((partitions > 0).then(|| count(partitions, "partition")));
    groups.extend(group_needs(status, &voters, node).then(|| "the metadata group".to_owned()));
    if groups.is_empty() {
        return WaitState::Done(format!("node {} can stop", node.as_str()));
    }
    let left = format!("{} would have no quorum without this node", groups.join(" and "));
    WaitState::Waits { left, details: String::new() }
}

/// Returns whether the cluster can be cut to `nodes` nodes without stopping one that holds replicas.
pub(super) fn can_shrink(status: &ClusterStatus, nodes: usize) -> WaitState {
    match status.nodes.iter().filter(|node| node.replicas + node.coming > 0).count() {
        holding if holding <= nodes => WaitState::Done(format!("the replicas are on {}", count(holding, "node"))),
        holding => WaitState::Failed(format!(
            "{holding} nodes hold replicas, so stopping all but {nodes} could lose data: drain and remove the others first"
        )),
    }
}

fn partition_needs(status: &ClusterStatus, partition: &PartitionStatus, node: &NodeName) -> bool {
    let lag_max = ControllerLimits::default().lag_entries_max;
    // During an election nobody knows the lag. Only `node` gets the benefit of the doubt, so that it waits.
    let is_electing = partition.leader.is_none();
    let replicas = partition.replicas.iter().map(|replica| {
        let keeps_up = replica.lag.is_some_and(|lag| lag <= lag_max) && replica.behind.is_none();
        let has_caught_up = keeps_up || is_electing && replica.node == *node;
        (&replica.node, has_caught_up && is_up(status, &replica.node))
    });
    group_needs(status, &replicas.collect::<Vec<_>>(), node)
}

/// Returns whether a Raft group depends on `node`, given which of its voters work.
fn group_needs(status: &ClusterStatus, voters: &[(&NodeName, bool)], node: &NodeName) -> bool {
    let others = voters.iter().filter(|(voter, works)| *works && *voter != node).count();
    // A group of one or two can never spare a voter. It is enough there that the other one works.
    let needed = (voters.len() / 2 + 1).min(voters.len().saturating_sub(1));
    // A group that has already lost its quorum must not block the restart that may repair it.
    let has_quorum = voters.iter().filter(|(voter, _)| is_up(status, voter)).count() > voters.len() / 2;
    has_quorum && voters.contains(&(node, true)) && others < needed
}

fn is_up(status: &ClusterStatus, node: &NodeName) -> bool {
    status.nodes.iter().any(|member| member.id == *node && member.alive && member.health.disk_error.is_none())
}

#[cfg(test)]
mod tests {
    use super::super::wait_state::tests::status;
    use super::*;

    /// Returns which of the three nodes can stop after `change`.
    fn stoppable(change: impl Fn(&mut ClusterStatus)) -> Vec<bool> {
        let mut status = status();
        status.metadata.voters.push(status.nodes[2].id.clone());
        change(&mut status);
        status.nodes.iter().map(|node| matches!(can_stop(&status, &node.id), WaitState::Done(_))).collect()
    }

    #[test]
    fn any_node_of_a_healthy_cluster_can_stop() {
        assert_eq!(stoppable(|_| {}), [true; 3]);
    }

    #[test]
    fn only_the_broken_node_can_stop_while_one_is_broken() {
        assert_eq!(stoppable(|status| status.nodes[2].alive = false), [false, false, true]);
        assert_eq!(stoppable(|status| status.nodes[1].health.disk_error = Some("full".into())), [false, true, false]);
        assert_eq!(stoppable(|status| status.partitions[1].replicas[2].lag = Some(5000)), [false, false, true]);
        let stalled = Some(pharos_cluster::group::Backlog::Stalled);
        assert_eq!(stoppable(|status| status.partitions[1].replicas[2].behind = stalled), [false, false, true]);
        assert_eq!(stoppable(|status| status.partitions[0].replicas[1].lag = None), [false, true, false]);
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
    fn the_last_node_can_stop_when_the_quorum_is_already_lost() {
        let lose_quorum = |status: &mut ClusterStatus| {
            status.nodes[1..].iter_mut().for_each(|node| node.alive = false);
        };
        assert_eq!(stoppable(lose_quorum), [true; 3]);
    }

    #[test]
    fn a_cluster_can_shrink_only_by_nodes_without_replicas() {
        let mut status = status();
        assert!(matches!(can_shrink(&status, 3), WaitState::Done(_)));
        assert!(matches!(can_shrink(&status, 2), WaitState::Failed(_)));
        status.nodes[2].replicas = 0;
        assert!(matches!(can_shrink(&status, 2), WaitState::Done(_)));
    }
}
