//! Derives from the cluster status what the removal of a node costs, and whether its replicas can be rebuilt.

use pharos_cluster::meta::{Member, NodeSpec, Topology};
use pharos_cluster::status::{ClusterStatus, NodeName, NodeStatus, PartitionState, PartitionStatus};

use super::wait_state::count;

/// Describes the removal of the node that `name` stands for.
pub(super) fn preview(status: &ClusterStatus, name: &str) -> String {
    let node = match resolve(status, name) {
        Ok(node) => node,
        Err(reason) => return format!("No current member is affected: {reason}"),
    };

    let held = || status.partitions.iter().filter(|partition| has_replica(partition, &node.id));
    let lost: Vec<_> = held().filter(|it| !has_quorum(status, it, |other| other.id != node.id)).collect();
    let mut lines = vec![format!(
        "Node {} at {} is {}, and has {}. Its id is never admitted again.",
        node.id.as_str(),
        node.http,
        if node.alive { "ALIVE" } else { "down" },
        count(held().count(), "replica")
    )];

    if lost.is_empty() {
        lines.push("No partition loses its quorum for good.".to_owned());
    } else {
        let numbers: Vec<_> = lost.iter().map(|partition| partition.partition.to_string()).collect();
        lines.push(format!("THESE PARTITIONS ARE LOST, and stop until `restart-partitions`: {}", numbers.join(" ")));
    }
    lines.join("\n")
}

/// Returns why the replicas of a removed node cannot be rebuilt until the operator deals with another node.
pub(super) fn blocked(status: &ClusterStatus, removed: &NodeName) -> Option<String> {
    let is_blocked = |partition: &&PartitionStatus| {
        let waits = partition.state == PartitionState::NoLeader && has_replica(partition, removed);
        waits && !has_quorum(status, partition, |node| node.alive)
    };
    let partitions = status.partitions.iter().filter(is_blocked).count();
    let down: Vec<_> = status.nodes.iter().filter(|node| !node.alive).map(|node| node.id.as_str()).collect();
    (partitions > 0).then(|| {
        format!(
            "node {} is removed, but {} cannot be rebuilt while these nodes are down: {}. Start them, or remove those \
             whose disks are lost too",
            removed.as_str(),
            count(partitions, "partition"),
            down.join(" ")
        )
    })
}

/// Finds a node by the rules of the server.
fn resolve<'a>(status: &'a ClusterStatus, name: &str) -> Result<&'a NodeStatus, String> {
    let member = |node: &NodeStatus| {
        let id = node.id.id()?;
        let peer = node.peer.clone();
        let http = node.http.clone();
        let zone = node.zone.clone();
        Some((id, Member { spec: NodeSpec { id, peer, http, zone }, state: node.state, since_ms: node.since_ms }))
    };
    let topology = Topology { members: status.nodes.iter().filter_map(member).collect(), ..Topology::default() };
    let id = topology.resolve_node(name).map_err(|error| error.to_string())?;
    status.nodes.iter().find(|node| node.id.id() == Some(id)).ok_or_else(|| format!("node {id} is not a member"))
}

fn has_replica(partition: &PartitionStatus, node: &NodeName) -> bool {
    partition.replicas.iter().any(|replica| replica.node == *node)
}

fn has_quorum(status: &ClusterStatus, partition: &PartitionStatus, counts: impl Fn(&NodeStatus) -> bool) -> bool {
    let voters = status.nodes.iter().filter(|node| has_replica(partition, &node.id) && counts(node));
    voters.count() > partition.replicas.len() / 2
}

#[cfg(test)]
mod tests {
    use super::super::wait_state::tests::status;
    use super::*;

    #[test]
    fn the_preview_names_the_partitions_that_would_be_lost() {
        let mut status = status();
        assert!(preview(&status, "n2:1").contains("No partition loses"));
        status.nodes.pop();
        assert!(preview(&status, "n2:1").ends_with("`restart-partitions`: 0 1"));
    }

    #[test]
    fn a_removal_is_blocked_only_while_a_node_that_its_partitions_need_is_down() {
        let mut status = status();
        let removed = status.nodes.pop().unwrap().id;
        status.partitions[0].state = PartitionState::NoLeader;
        assert_eq!(blocked(&status, &removed), None, "this is an election");
        status.nodes[1].alive = false;
        assert!(blocked(&status, &removed).unwrap().contains("1 partition cannot be rebuilt"));
    }
}
