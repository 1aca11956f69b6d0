use std::time::Duration;

use super::*;
use crate::controller::NodeReport;
use crate::meta::{NodeSpec, ReplicaMove};

fn spec(id: NodeId) -> NodeSpec {
    NodeSpec { id, peer: format!("node-{}:1", id.0), http: format!("node-{}:2", id.0), zone: "z".to_owned() }
}

/// Returns a topology with two partitions on nodes 1 and 2, and node 3 as a further member.
fn topology() -> Topology {
    let cluster = Cluster { id: "1f".to_owned(), name: "one".to_owned(), partitions: 2 };
    let mut topology = Topology { cluster: Some(cluster), ..Topology::default() };
    topology.bootstrap(spec(NodeId(1)), 5);
    for id in [2, 3] {
        topology.put_member(spec(NodeId(id)), None, false, 6).unwrap();
    }
    for partition in 0..2 {
        let moving = ReplicaMove { add: Some(NodeId(2)), remove: None };
        topology.begin_move(partition, 1, moving).unwrap();
        topology.finish_move(partition, 1, moving).unwrap();
    }
    topology
}

fn report(leader: NodeId) -> GroupReport {
    GroupReport {
        leader,
        term: 3,
        config_index: 4,
        voters: BTreeSet::from([1, 2].map(NodeId)),
        learners: BTreeSet::new(),
        is_stable: true,
        last_index: 100,
        match_index: BTreeMap::from([(NodeId(1), 100), (NodeId(2), 90)]),
        behind: BTreeMap::new(),
        memory_bytes: None,
        leader_microcores: None,
    }
}

fn observed() -> Observed {
    let node = |silence| NodeReport {
        silence: Duration::from_millis(silence),
        revision: 9,
        replicas: BTreeSet::new(),
        damaged: BTreeSet::new(),
        leaving: false,
        health: Default::default(),
        protocol: Some(2),
        clock_ahead_ms: Some(7),
    };
    Observed {
        meta: Some(report(NodeId(1))),
        partitions: BTreeMap::from([(PartitionId(0), report(NodeId(1))), (PartitionId(1), report(NodeId(1)))]),
        nodes: BTreeMap::from([(NodeId(1), node(0)), (NodeId(2), node(100)), (NodeId(3), node(60_000))]),
        absences: BTreeMap::new(),
    }
}

fn status(topology: &Topology, observed: &Observed) -> ClusterStatus {
    ClusterStatus::of(topology, observed, &ControllerLimits::default())
}

/// Returns the status of a healthy cluster whose nodes, numbered from 1, are in these zones. The first nodes vote.
pub(super) fn of_placement(zones: &[&str], placement: &[[u64; 3]]) -> ClusterStatus {
    let mut topology = topology();
    let mut observed = observed();
    let led = |voters: BTreeSet<NodeId>| GroupReport {
        match_index: voters.iter().map(|node| (*node, 100)).collect(),
        leader: *voters.first().unwrap(),
        voters,
        ..report(NodeId(1))
    };
    for (id, zone) in (1..).map(NodeId).zip(zones) {
        topology.put_member(NodeSpec { zone: (*zone).to_owned(), ..spec(id) }, None, false, 6).unwrap();
        let healthy = observed.nodes[&NodeId(1)].clone();
        observed.nodes.insert(id, healthy);
    }
    let placed = |ids: &[u64; 3]| PartitionPlacement { replicas: ids.map(NodeId).to_vec(), ..Default::default() };
    topology.placement = placement.iter().map(placed).collect();
    let reports = placement.iter().map(|ids| led(BTreeSet::from(ids.map(NodeId))));
    observed.partitions = (0..).map(PartitionId).zip(reports).collect();
    observed.meta = Some(led((1..=if zones.len() < 5 { 3 } else { 5 }).map(NodeId).collect()));
    ClusterStatus { left: Imbalance::default(), ..status(&topology, &observed) }
}

#[test]
fn a_repair_is_described_with_its_time_or_its_obstacle() {
    use crate::controller::{Repair, RepairObstacle};
    let message = |repair| RepairStatus::new(NodeId(3), repair, 2).message;
    assert_eq!(
        message(Repair::Waiting(Duration::from_millis(89_500))),
        "The replicas of node 0000000000000003 will be rebuilt on other nodes unless it returns within 1m30s."
    );
    assert_eq!(
        message(Repair::Blocked(RepairObstacle::StopLease(NodeId(1)))),
        "The replicas of node 0000000000000003 are not rebuilt, because node 0000000000000001 has permission to stop."
    );
}

#[test]
fn nodes_are_listed_with_their_liveness_leaders_and_replicas() {
    let status = status(&topology(), &observed());
    let nodes: Vec<_> =
        status.nodes.iter().map(|node| (node.id.as_str(), node.alive, node.leaders, node.replicas)).collect();
    let expected =
        [("0000000000000001", true, 2, 2), ("0000000000000002", true, 0, 2), ("0000000000000003", false, 0, 0)];
    assert_eq!(nodes, expected);
    assert_eq!(status.nodes[2].silence_ms, Some(60_000));
    assert_eq!(status.metadata.leader, Some(NodeId(1).into()));
    assert_eq!(status.nodes[0].id.id(), Some(NodeId(1)));
}

#[test]
fn a_partition_is_as_good_as_its_replicas() {
    let mut topology = topology();
    let mut observed = observed();
    let states = |topology: &Topology, observed: &Observed| {
        status(topology, observed).partitions.iter().map(|partition| partition.state).collect::<Vec<_>>()
    };
    assert_eq!(states(&topology, &observed), [PartitionState::Degraded; 2], "there could be three replicas");
    topology.drain(NodeId(3), 7).unwrap();
    assert_eq!(states(&topology, &observed), [PartitionState::Ok, PartitionState::Ok]);
    for report in observed.partitions.values_mut() {
        report.voters.insert(NodeId(3));
    }
    observed.nodes.get_mut(&NodeId(2)).unwrap().silence = Duration::from_secs(30);
    observed.nodes.get_mut(&NodeId(3)).unwrap().silence = Duration::ZERO;
    observed.partitions.remove(&PartitionId(1));
    assert_eq!(states(&topology, &observed), [PartitionState::Degraded, PartitionState::NoLeader]);
    topology.remove(NodeId(2), true, 7).unwrap();
    assert_eq!(states(&topology, &observed), [PartitionState::Degraded, PartitionState::Lost]);
    observed.nodes.get_mut(&NodeId(3)).unwrap().silence = Duration::from_secs(30);
    assert_ne!(states(&topology, &observed)[0], PartitionState::Degraded, "who leads is cut off from the others");
}

#[test]
fn a_move_and_its_lag_are_reported() {
    let mut topology = topology();
    let mut observed = observed();
    topology.begin_move(0, 2, ReplicaMove { add: Some(NodeId(3)), remove: Some(NodeId(2)) }).unwrap();
    let with_learner = observed.partitions.get_mut(&PartitionId(0)).unwrap();
    with_learner.match_index.insert(NodeId(3), 40);
    let partition = status(&topology, &observed).partitions.remove(0);
    let add = ReplicaStatus { node: NodeId(3).into(), lag: Some(60), behind: None };
    assert_eq!(partition.moving, Some(MoveStatus { add: Some(add), remove: Some(NodeId(2).into()) }));
    assert_eq!(partition.replicas[1], ReplicaStatus { node: NodeId(2).into(), lag: Some(10), behind: None });
    assert_eq!(status(&topology, &observed).nodes[2].coming, 1);
}

#[test]
fn a_drain_reports_its_remaining_work_until_it_is_done() {
    let mut topology = topology();
    let mut observed = observed();
    topology.drain(NodeId(2), 8).unwrap();
    topology.begin_move(0, 2, ReplicaMove { add: Some(NodeId(3)), remove: Some(NodeId(2)) }).unwrap();
    let drain = status(&topology, &observed).drains.remove(0);
    assert_eq!((drain.leaders_left, drain.replicas_left, drain.moving, drain.done), (0, 2, 1, false));
    assert!(drain.votes_in_metadata);

    topology.finish_move(0, 2, ReplicaMove { add: Some(NodeId(3)), remove: Some(NodeId(2)) }).unwrap();
    topology.begin_move(1, 2, ReplicaMove { add: Some(NodeId(3)), remove: Some(NodeId(2)) }).unwrap();
    topology.finish_move(1, 2, ReplicaMove { add: Some(NodeId(3)), remove: Some(NodeId(2)) }).unwrap();
    let mut with_voters = |leader, voters: [NodeId; 2]| {
        let meta = observed.meta.as_mut().unwrap();
        (meta.leader, meta.voters) = (leader, BTreeSet::from(voters));
        status(&topology, &observed).drains[0].done
    };
    assert!(!with_voters(NodeId(1), [1, 2].map(NodeId)), "another node is to have its vote in the metadata group");
    assert!(with_voters(NodeId(1), [1, 3].map(NodeId)));
    observed.meta.as_mut().unwrap().voters = BTreeSet::from([1, 2, 3].map(NodeId));
    assert!(status(&topology, &observed).drains[0].done, "all others vote already");
    observed.meta.as_mut().unwrap().leader = NodeId(2);
    assert!(!status(&topology, &observed).drains[0].done, "it hands the lead over");
    observed.meta = None;
    assert!(!status(&topology, &observed).drains[0].done, "nobody knows whether it votes");
}

/// Returns the problems of a cluster of two nodes that is healthy and at rest until `change`.
fn problems(change: impl FnOnce(&mut Observed)) -> Vec<String> {
    let mut topology = topology();
    let mut observed = observed();
    topology.remove(NodeId(3), false, 7).unwrap();
    change(&mut observed);
    let problems = ClusterStatus { left: Imbalance::default(), ..status(&topology, &observed) }.problems();
    problems.iter().map(|problem| problem.replace("000000000000000", "")).collect()
}

#[test]
fn each_fault_of_a_node_is_a_problem() {
    let of_node = |change: fn(&mut NodeReport)| problems(|all| change(all.nodes.get_mut(&NodeId(2)).unwrap()));
    assert_eq!(of_node(|_| {}), [""; 0]);
    assert_eq!(of_node(|node| node.protocol = None), ["Node 2 does not report its status."]);
    assert_eq!(
        of_node(|node| node.health.disk_error = Some("no space".into())),
        ["Node 2 reports that its disk is full or failing: no space."]
    );
    assert_eq!(of_node(|node| node.health.network_slow = true), ["Node 2 has a slow or lossy network."]);
    assert_eq!(
        of_node(|node| (node.health.disk_slow, node.health.disk_latency_ms) = (true, 900)),
        ["Node 2 has a slow disk: recent writes took up to 900 ms."]
    );
    assert_eq!(
        of_node(|node| node.health.object_store_error = Some("timeout".into())),
        ["Node 2 cannot use the object store: timeout."]
    );
    assert_eq!(
        of_node(|node| node.health.refuses_new_series = true),
        ["Node 2 refuses new series, because the heads are short of memory."]
    );
    assert_eq!(of_node(|node| node.damaged = [PartitionId(1)].into()), ["Node 2 has 1 replica with damaged data."]);
    assert_eq!(
        of_node(|node| node.silence = Duration::from_secs(4)),
        [
            "2 partitions have no quorum (unreachable: 2).",
            "The metadata group has no quorum (unreachable: 2).",
            "Node 2 is down or unreachable."
        ]
    );
}

#[test]
fn each_fault_of_a_group_is_a_problem() {
    let stall = |report: &mut GroupReport| report.behind = [(NodeId(2), Backlog::Stalled)].into();
    assert_eq!(
        problems(|all| all.partitions.values_mut().for_each(stall)),
        ["Node 2 has 2 replicas making no progress.", "2 partitions are degraded."]
    );
    assert_eq!(problems(|all| all.meta.iter_mut().for_each(stall)), ["Node 2 has 1 replica making no progress."]);
    assert_eq!(problems(|all| all.meta = None), ["The metadata group has no leader."]);
}

#[test]
fn it_is_json_that_reads_back() {
    let mut topology = topology();
    topology.drain(NodeId(2), 8).unwrap();
    let status = status(&topology, &observed());
    let json = serde_json::to_value(&status).unwrap();
    assert_eq!(json["partitions"][0]["replicas"][0]["node"], "0000000000000001");
    assert_eq!(json["nodes"][1]["state"], "draining");
    assert_eq!(serde_json::from_value::<ClusterStatus>(json).unwrap(), status);
    let nobody = ClusterStatus::of(&Topology::default(), &Observed::default(), &ControllerLimits::default());
    assert_eq!(serde_json::to_value(&nobody).unwrap()["cluster"], serde_json::Value::Null);
}

#[test]
fn short_names_are_unique() {
    let names = [0x1234_5678_0000_0001, 0x1234_5678_0a00_0002, 3].map(|id| NodeName::from(NodeId(id)));
    let short: Vec<&str> = names.iter().map(|name| name.short(names.iter())).collect();
    assert_eq!(short, ["1234567800", "123456780a", "00000000"]);
}
