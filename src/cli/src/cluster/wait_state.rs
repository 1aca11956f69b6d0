//! Derives the progress of a drain, removal or rebalance from the cluster status alone.

use pharos_cluster::meta::MemberState;
use pharos_cluster::status::{ClusterStatus, NodeName, PartitionState, PartitionStatus};

/// Maximum number of partitions that a progress line names.
const NAMED_MAX: usize = 4;

/// The result of one poll of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WaitState {
    Waits {
        /// The remaining work.
        left: String,
        /// Fast-changing details, shown only in a line that is rewritten in place.
        details: String,
    },
    Done(String),
    Failed(String),
}

pub(super) fn drain(status: &ClusterStatus, node: &NodeName) -> WaitState {
    let name = node.as_str();
    let Some(member) = status.nodes.iter().find(|member| member.id == *node) else {
        return WaitState::Failed(format!("node {name} was removed during the drain"));
    };
    if member.state != MemberState::Draining {
        return WaitState::Failed(format!("the drain of node {name} was reverted"));
    }

    let Some(drain) = status.drains.iter().find(|drain| drain.node == *node) else {
        return waits("the drain begins".to_owned(), String::new(), status);
    };
    if drain.done {
        return WaitState::Done(format!("nothing is left on node {name}: it can be stopped and removed"));
    }

    let vote = if drain.votes_in_metadata { ", a vote on metadata" } else { "" };
    let left = format!(
        "{} and {}{vote} left, {} moving",
        count(drain.leaders_left, "leader"),
        count(drain.replicas_left, "replica"),
        drain.moving
    );

    let own = |partition: &&PartitionStatus| {
        partition.moving.as_ref().is_some_and(|moving| moving.remove.as_ref() == Some(node))
    };
    waits(left, moves(status.partitions.iter().filter(own)), status)
}

pub(super) fn removal(status: &ClusterStatus, node: &NodeName) -> WaitState {
    let name = node.as_str();
    if status.nodes.iter().any(|member| member.id == *node) {
        return WaitState::Failed(format!("node {name} is still a member"));
    }

    let on_it: Vec<&PartitionStatus> = status.partitions.iter().filter(|partition| names(partition, node)).collect();
    let lost = on_it.iter().filter(|partition| partition.state == PartitionState::Lost).count();
    let votes = status.metadata.voters.contains(node);
    if on_it.len() == lost && !votes {
        return match lost {
            0 => WaitState::Done(format!("node {name} is gone, and what it held is on others")),
            lost => WaitState::Failed(format!(
                "node {name} is gone, and {} lost with it: they have no leader and cannot elect one. Restart them with \
                 `pharos cluster restart-partitions`",
                if lost == 1 { "1 partition is".to_owned() } else { format!("{lost} partitions are") }
            )),
        };
    }

    let vote = if votes { ", and its vote on metadata" } else { "" };
    let in_flight = on_it.iter().filter(|partition| partition.moving.is_some()).count();
    let left = format!("{}{vote} to be replaced, {in_flight} moving", count(on_it.len() - lost, "replica"));
    waits(left, moves(on_it.into_iter()), status)
}

fn names(partition: &PartitionStatus, node: &NodeName) -> bool {
    partition.replicas.iter().any(|replica| replica.node == *node)
        || partition.moving.as_ref().and_then(|moving| moving.add.as_ref()).is_some_and(|add| add.node == *node)
}

/// Returns the progress towards the target placement.
pub(super) fn rebalance(status: &ClusterStatus) -> WaitState {
    let moving = status.partitions.iter().filter(|partition| partition.moving.is_some());
    let in_flight = moving.clone().count();
    let left = status.left;
    let draining = status.drains.iter().filter(|drain| !drain.done).count();
    let leaderless = leaderless(status);
    let down = status.nodes.iter().filter(|node| !node.alive && node.replicas > 0).count();

    if in_flight + left.replicas + left.leaders + draining + leaderless + down == 0 {
        let held: Vec<usize> = status.nodes.iter().map(|node| node.replicas).collect();
        let fewest = held.iter().min().copied().unwrap_or_default();
        let most = held.iter().max().copied().unwrap_or_default();
        let each = if fewest == most { format!("{most}") } else { format!("{fewest} to {most}") };
        return WaitState::Done(format!(
            "all is where it should be: {each} replicas on each of {}",
            count(held.len(), "node")
        ));
    }

    let text =
        format!("{} and {} left, {in_flight} moving", count(left.replicas, "replica"), count(left.leaders, "leader"));
    waits(text, moves(moving), status)
}

/// Counts the partitions that have no leader but can still elect one.
fn leaderless(status: &ClusterStatus) -> usize {
    status.partitions.iter().filter(|partition| partition.state == PartitionState::NoLeader).count()
}

/// Builds a `Waits` state and appends the problems that may block progress.
fn waits(mut left: String, details: String, status: &ClusterStatus) -> WaitState {
    let silent: Vec<&str> = status
        .nodes
        .iter()
        .filter(|node| !node.alive)
        .map(|node| node.id.short(status.nodes.iter().map(|node| &node.id)))
        .collect();
    if !silent.is_empty() {
        left.push_str(&format!("; silent: {}", silent.join(" ")));
    }
    match leaderless(status) {
        0 => {}
        some => left.push_str(&format!("; {} without a leader", count(some, "partition"))),
    }
    if status.metadata.leader.is_none() {
        left.push_str("; the metadata has no leader, nothing can start");
    }
    WaitState::Waits { left, details }
}

/// Describes the moving partitions and their lag, for example `moving 3 lacks 1200, 7`.
fn moves<'a>(moving: impl Iterator<Item = &'a PartitionStatus>) -> String {
    let all: Vec<String> =
        moving
            .filter_map(|partition| {
                let lag = partition.moving.as_ref()?.add.as_ref().and_then(|add| add.lag);
                Some(lag.map_or_else(
                    || partition.partition.to_string(),
                    |lag| format!("{} lacks {lag}", partition.partition),
                ))
            })
            .collect();
    match all.len() {
        0 => String::new(),
        some if some > NAMED_MAX => format!("moving {}, …", all[..NAMED_MAX].join(", ")),
        _ => format!("moving {}", all.join(", ")),
    }
}

/// Formats a count with its noun, for example `1 replica` or `2 replicas`.
pub(super) fn count(many: usize, what: &str) -> String {
    if many == 1 { format!("1 {what}") } else { format!("{many} {what}s") }
}

#[cfg(test)]
pub(super) mod tests {
    use pharos_cluster::controller::Imbalance;
    use pharos_cluster::status::{DrainStatus, MoveStatus, ReplicaStatus};
    use pharos_model::NodeId;
    use serde_json::json;

    use super::*;

    fn name(id: u64) -> NodeName {
        NodeName::from(NodeId(id))
    }

    /// Returns the status of a healthy cluster with three nodes and two partitions, each replicated on all nodes.
    pub(in crate::cluster) fn status() -> ClusterStatus {
        let node = |id: u64| {
            json!({
                "id": name(id), "state": "active", "since_ms": 0, "zone": "z", "peer": format!("n{id}:1"), "http": format!("n{id}:2"),
                "alive": true, "silence_ms": 0, "leaders": 1, "replicas": 2, "coming": 0,
            })
        };
        let replicas: Vec<_> = (1..=3).map(|id| json!({"node": name(id), "lag": 0})).collect();
        let partition = |at: u16| {
            json!({
                "partition": at, "state": "ok", "epoch": 1, "replicas": replicas, "leader": name(1), "term": 1, "move": null,
            })
        };
        serde_json::from_value(json!({
            "cluster": {"id": "1f", "name": "one", "partitions": 2}, "revision": 9,
            "metadata": {"leader": name(1), "voters": [name(1), name(2)]},
            "nodes": [node(1), node(2), node(3)], "nodes_removed": 0, "partitions": [partition(0), partition(1)], "drains": [],
            "left": Imbalance::default(),
        }))
        .unwrap()
    }

    fn drained(left: usize, done: bool) -> ClusterStatus {
        let mut status = status();
        status.nodes[2].state = MemberState::Draining;
        status.drains.push(DrainStatus {
            node: name(3),
            since_ms: 0,
            leaders_left: left,
            replicas_left: 2 * left,
            moving: 1,
            votes_in_metadata: !done,
            done,
        });
        let add = ReplicaStatus { node: name(2), lag: Some(40), behind: None };
        status.partitions[1].moving = Some(MoveStatus { add: Some(add), remove: Some(name(3)) });
        status
    }

    #[test]
    fn a_drain_is_watched_until_nothing_is_left() {
        let WaitState::Waits { left, details } = drain(&drained(1, false), &name(3)) else { panic!() };
        assert_eq!(left, "1 leader and 2 replicas, a vote on metadata left, 1 moving");
        assert_eq!(details, "moving 1 lacks 40");
        let WaitState::Done(text) = drain(&drained(0, true), &name(3)) else { panic!() };
        assert!(text.contains("0000000000000003") && text.contains("removed"), "{text}");
        assert!(matches!(drain(&status(), &name(3)), WaitState::Failed(text) if text.contains("reverted")));
        assert!(matches!(drain(&status(), &name(4)), WaitState::Failed(text) if text.contains("removed")));
    }

    #[test]
    fn the_obstacle_to_a_change_is_reported() {
        let mut status = drained(1, false);
        status.nodes[1].alive = false;
        status.partitions[0].state = PartitionState::NoLeader;
        status.metadata.leader = None;
        let WaitState::Waits { left, .. } = drain(&status, &name(3)) else { panic!() };
        assert_eq!(
            left.split_once("; ").unwrap().1,
            "silent: 0000000000000002; 1 partition without a leader; the metadata has no leader, nothing can start"
        );
    }

    #[test]
    fn a_removal_ends_when_its_replicas_are_rebuilt() {
        let mut status = status();
        assert!(matches!(removal(&status, &name(3)), WaitState::Failed(_)), "it is a member");
        status.nodes.pop();
        let WaitState::Waits { left, .. } = removal(&status, &name(3)) else { panic!() };
        assert_eq!(left, "2 replicas to be replaced, 0 moving");
        for partition in &mut status.partitions {
            partition.replicas.pop();
        }
        assert!(matches!(removal(&status, &name(3)), WaitState::Done(_)));
        status.metadata.voters.push(name(3));
        assert!(matches!(removal(&status, &name(3)), WaitState::Waits { .. }), "it still votes");
    }

    #[test]
    fn a_removal_that_lost_partitions_does_not_wait_for_them() {
        let mut status = status();
        status.nodes.pop();
        for partition in &mut status.partitions {
            partition.state = PartitionState::Lost;
        }
        assert!(
            matches!(removal(&status, &name(3)), WaitState::Failed(text) if text.contains("2 partitions are lost"))
        );
    }

    #[test]
    fn a_rebalance_ends_when_no_move_is_left() {
        assert_eq!(
            rebalance(&status()),
            WaitState::Done("all is where it should be: 2 replicas on each of 3 nodes".to_owned())
        );
        let mut unbalanced = status();
        unbalanced.left = Imbalance { replicas: 3, leaders: 1 };
        let WaitState::Waits { left, .. } = rebalance(&unbalanced) else { panic!() };
        assert_eq!(left, "3 replicas and 1 leader left, 0 moving");
        assert!(matches!(rebalance(&drained(1, false)), WaitState::Waits { .. }));
        let mut down = status();
        down.nodes[2].alive = false;
        assert!(matches!(rebalance(&down), WaitState::Waits { .. }));
        let mut silent = status();
        silent.partitions[0].state = PartitionState::NoLeader;
        assert!(matches!(rebalance(&silent), WaitState::Waits { .. }));
    }
}
