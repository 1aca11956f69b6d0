//! Tests of single decisions. [`super::model`] tests their combined effect.

mod cells;
mod repairs;

use std::collections::BTreeMap;
use std::time::Duration;

use super::*;
use crate::meta::{Cluster, NodeSpec, ReplicaMove};
use crate::placement::Replicas;

/// The controller's view of a healthy cluster.
struct Scene {
    topology: Topology,
    observed: Observed,
    limits: ControllerLimits,
}

impl Scene {
    /// Builds a cluster of `nodes` nodes with the given placement. Each partition is led by its first replica, and
    /// `zone` assigns the zones.
    fn new(placement: &[Replicas], nodes: u64, zone: fn(NodeId) -> &'static str) -> Self {
        let partitions = placement.len() as u16;
        let cluster = Cluster { id: "1f".to_owned(), name: "one".to_owned(), partitions };
        let mut topology = Topology { cluster: Some(cluster), ..Topology::default() };
        let spec = |id: NodeId| NodeSpec {
            id,
            peer: format!("node-{}:1", id.0),
            http: String::new(),
            zone: zone(id).to_owned(),
        };
        topology.bootstrap(spec(NodeId(1)), 0);
        for id in 2..=nodes {
            topology.put_member(spec(NodeId(id)), None, false, 0).unwrap();
        }
        for (placed, replicas) in topology.placement.iter_mut().zip(placement) {
            placed.replicas.clone_from(replicas);
        }
        let members: BTreeSet<NodeId> = (1..=nodes).map(NodeId).collect();
        let mut scene = Self { topology, observed: Observed::default(), limits: ControllerLimits::default() };
        let voters: BTreeSet<NodeId> = members.iter().copied().take(if nodes < 5 { 3 } else { 5 }).collect();
        let learners = members.difference(&voters).copied().collect();
        scene.observed.meta = Some(GroupReport { learners, ..group(NodeId(1), voters) });
        for (partition, replicas) in (0..).map(PartitionId).zip(placement) {
            let report = group(replicas[0], replicas.iter().copied().collect());
            scene.observed.partitions.insert(partition, report);
        }
        for node in members {
            let held = |(at, replicas): (u16, &Replicas)| replicas.contains(&node).then_some(PartitionId(at));
            let replicas = (0..).zip(placement).filter_map(held).collect();
            let silence = Duration::ZERO;
            scene.observed.nodes.insert(
                node,
                NodeReport {
                    silence,
                    revision: u64::MAX,
                    replicas,
                    damaged: BTreeSet::new(),
                    leaving: false,
                    health: Default::default(),
                    protocol: Some(1),
                    clock_ahead_ms: None,
                },
            );
        }
        for report in scene.observed.partitions.values_mut().chain(&mut scene.observed.meta) {
            report.match_index = (1..=nodes).map(NodeId).map(|node| (node, report.last_index)).collect();
        }
        scene
    }

    fn next(&self) -> Vec<Step> {
        plan_steps(&self.topology, &self.observed, &self.limits, &[])
    }

    fn report(&mut self, partition: u16) -> &mut GroupReport {
        self.observed.partitions.get_mut(&PartitionId(partition)).unwrap()
    }

    fn silent(&mut self, node: NodeId, seconds: u64) {
        self.observed.nodes.get_mut(&node).unwrap().silence = Duration::from_secs(seconds);
    }

    fn begin(&mut self, partition: u16, add: Option<NodeId>, remove: Option<NodeId>) -> ReplicaMove {
        let moving = ReplicaMove { add, remove };
        let epoch = self.topology.placement[usize::from(partition)].epoch;
        self.topology.begin_move(partition, epoch, moving).unwrap();
        moving
    }
}

fn group(leader: NodeId, voters: BTreeSet<NodeId>) -> GroupReport {
    let learners = BTreeSet::new();
    let match_index = BTreeMap::new();
    GroupReport {
        leader,
        term: 2,
        config_index: 5,
        voters,
        learners,
        is_stable: true,
        last_index: 10_000,
        match_index,
        behind: Default::default(),
        memory_bytes: None,
        leader_microcores: None,
    }
}

fn no_zone(_: NodeId) -> &'static str {
    ""
}

/// Three nodes, each the leader of one partition.
fn three() -> Scene {
    Scene::new(
        &[
            vec![NodeId(1), NodeId(2), NodeId(3)],
            vec![NodeId(2), NodeId(3), NodeId(1)],
            vec![NodeId(3), NodeId(1), NodeId(2)],
        ],
        3,
        no_zone,
    )
}

/// The three nodes of `three`, plus a fourth node without replicas.
fn four() -> Scene {
    Scene::new(
        &[
            vec![NodeId(1), NodeId(2), NodeId(3)],
            vec![NodeId(2), NodeId(3), NodeId(1)],
            vec![NodeId(3), NodeId(1), NodeId(2)],
        ],
        4,
        no_zone,
    )
}

fn begun(steps: &[Step]) -> Vec<(u16, ReplicaMove)> {
    let begin = |step: &Step| match step {
        Step::BeginMove { partition, replica_move, .. } => Some((partition.0, *replica_move)),
        _ => None,
    };
    steps.iter().filter_map(begin).collect()
}

fn transfers(steps: &[Step]) -> Vec<(NodeId, NodeId)> {
    let transfer = |step: &Step| match step {
        Step::TransferLeader { guard, to } => Some((guard.leader, *to)),
        _ => None,
    };
    steps.iter().filter_map(transfer).collect()
}

#[test]
fn nothing_happens_where_all_is_well_or_nothing_is_known() {
    assert_eq!(three().next(), []);
    let mut scene = four();
    scene.observed = Observed::default();
    assert_eq!(scene.next(), []);
    assert_eq!(plan_steps(&Topology::default(), &scene.observed, &scene.limits, &[]), []);
}

#[test]
fn a_node_that_comes_gets_its_share_two_at_a_time() {
    let scene = four();
    let moves = begun(&scene.next());
    assert_eq!(moves.len(), 2, "of 9 replicas");
    assert!(moves.iter().all(|(_, moving)| moving.add == Some(NodeId(4)) && moving.remove.is_some()));
}

#[test]
fn limits_hold_for_the_cluster_and_for_each_node() {
    let replicas: Vec<Replicas> =
        (0..24).map(|at| [at, at + 1, at + 2].map(|at| NodeId(1 + at % 3)).to_vec()).collect();
    let mut scene = Scene::new(&replicas, 6, no_zone);
    let moves = begun(&scene.next());
    assert!(moves.len() <= 6, "three leaders send two each: {moves:?}");
    for node in 4..=6 {
        assert!(moves.iter().filter(|(_, moving)| moving.add == Some(NodeId(node))).count() <= 2);
    }
    scene.limits.moves_max = 3;
    assert_eq!(begun(&scene.next()).len(), 3);
    for (partition, moving) in moves.into_iter().take(3) {
        scene.begin(partition, moving.add, moving.remove);
    }
    assert_eq!(begun(&scene.next()), [], "three are under way");
}

#[test]
fn a_move_goes_step_by_step() {
    let mut scene = four();
    scene.limits.moves_max = 1;
    let moving = scene.begin(0, Some(NodeId(4)), Some(NodeId(3)));
    let step = |scene: &Scene| scene.next().into_iter().next();
    assert!(matches!(step(&scene), Some(Step::AddLearner { node: NodeId(4), .. })));

    scene.report(0).learners.insert(NodeId(4));
    scene.report(0).match_index.insert(NodeId(4), 0);
    assert_eq!(step(&scene), None, "it waits until the node has caught up");
    scene.report(0).match_index.insert(NodeId(4), 9_500);
    let voters = BTreeSet::from([1, 2, 4].map(NodeId));
    assert!(matches!(step(&scene), Some(Step::ChangeVoters { voters: to, .. }) if to == voters));

    scene.report(0).learners.clear();
    scene.report(0).voters.insert(NodeId(4));
    scene.report(0).is_stable = false;
    assert!(matches!(step(&scene), Some(Step::ChangeVoters { .. })), "one that was left half-way goes on");
    scene.report(0).voters = voters;
    assert!(matches!(step(&scene), Some(Step::ChangeVoters { .. })));
    scene.report(0).is_stable = true;
    assert_eq!(step(&scene), Some(Step::FinishMove { partition: PartitionId(0), epoch: 1, replica_move: moving }));

    scene.topology.finish_move(0, 1, moving).unwrap();
    let drop = Step::DropReplica { partition: PartitionId(0), node: NodeId(3), epoch: 2, config: 5 };
    assert_eq!(step(&scene), Some(drop));
    scene.observed.nodes.get_mut(&NodeId(3)).unwrap().revision = 0;
    assert_ne!(
        step(&scene),
        Some(Step::DropReplica { partition: PartitionId(0), node: NodeId(3), epoch: 2, config: 5 })
    );
}

#[test]
fn a_move_is_given_up_when_the_node_that_comes_is_gone_before_it_votes() {
    let mut scene = four();
    scene.limits.moves_max = 1;
    let replica_move = scene.begin(0, Some(NodeId(4)), Some(NodeId(3)));
    scene.report(0).learners.insert(NodeId(4));
    scene.silent(NodeId(4), 60);
    assert_eq!(scene.next(), [], "it may be back soon");
    scene.silent(NodeId(4), 121);
    assert!(matches!(scene.next().as_slice(), [Step::RemoveLearner { node: NodeId(4), .. }]));
    scene.report(0).learners.clear();
    let cancel = Step::CancelMove { partition: PartitionId(0), epoch: 1, replica_move };
    assert_eq!(scene.next(), [cancel]);
    scene.report(0).voters = BTreeSet::from([1, 2, 4].map(NodeId));
    assert_eq!(
        scene.next(),
        [Step::FinishMove { partition: PartitionId(0), epoch: 1, replica_move }],
        "it votes: forward"
    );
}

#[test]
fn no_change_is_begun_that_could_not_be_committed() {
    let mut scene = three();
    scene.topology.drain(NodeId(3), 0).unwrap();
    scene.report(2).leader = NodeId(1);
    scene.silent(NodeId(2), 10);
    scene.begin(0, None, Some(NodeId(3)));
    assert_eq!(scene.next(), [], "of two voters both have to be there");
    scene.silent(NodeId(2), 0);
    assert!(
        matches!(&scene.next()[0], Step::ChangeVoters { voters, .. } if *voters == BTreeSet::from([1, 2].map(NodeId)))
    );
}

#[test]
fn a_leader_that_goes_hands_over_before() {
    let mut scene = four();
    scene.begin(0, Some(NodeId(4)), Some(NodeId(1)));
    scene.report(0).learners.insert(NodeId(4));
    assert_eq!(transfers(&scene.next()), [(NodeId(1), NodeId(2))]);
    // A draining leader that is the only voter cannot transfer its leadership first.
    let mut alone = Scene::new(&[vec![NodeId(1)]], 2, no_zone);
    alone.topology.drain(NodeId(1), 0).unwrap();
    alone.begin(0, Some(NodeId(2)), Some(NodeId(1)));
    alone.report(0).learners.insert(NodeId(2));
    let both = BTreeSet::from([1, 2].map(NodeId));
    let change = |scene: &Scene| match scene.next().into_iter().find(|step| step.group() != GroupKey::Meta) {
        Some(Step::ChangeVoters { voters, .. }) => voters,
        other => panic!("expected a change of voters, not {other:?}"),
    };
    assert_eq!(change(&alone), both);
    alone.report(0).learners.clear();
    alone.report(0).voters = both;
    assert!(transfers(&alone.next()).contains(&(NodeId(1), NodeId(2))));
    alone.report(0).leader = NodeId(2);
    assert_eq!(change(&alone), BTreeSet::from([2].map(NodeId)));
}

#[test]
fn a_node_that_only_the_controller_cannot_reach_keeps_its_replicas() {
    let mut scene = four();
    assert_ne!(begun(&scene.next()), []);
    scene.silent(NodeId(3), 1_000_000);
    assert_eq!(begun(&scene.next()), [], "nor does anything else move where it is waited for");
}

#[test]
fn removed_nodes_are_replaced_before_anything_else() {
    let mut scene = Scene::new(
        &[
            vec![NodeId(1), NodeId(2), NodeId(3)],
            vec![NodeId(1), NodeId(2), NodeId(3)],
            vec![NodeId(1), NodeId(2), NodeId(4)],
        ],
        5,
        no_zone,
    );
    scene.limits.moves_max = 1;
    scene.topology.drain(NodeId(1), 0).unwrap();
    scene.topology.remove(NodeId(4), false, 0).unwrap();
    scene.report(2).leader = NodeId(2);
    let moves = begun(&scene.next());
    assert!(matches!(moves.as_slice(), [(2, ReplicaMove { add: Some(_), remove: Some(NodeId(4)) })]), "{moves:?}");
}

#[test]
fn leaders_leave_a_drained_node_first_one_at_a_time() {
    let mut scene =
        Scene::new(&[vec![NodeId(1), NodeId(2), NodeId(3)], vec![NodeId(1), NodeId(3), NodeId(2)]], 4, no_zone);
    scene.topology.drain(NodeId(1), 0).unwrap();
    let steps = scene.next();
    assert_eq!(
        transfers(&steps).iter().filter(|(from, _)| *from == NodeId(1)).count(),
        1 + usize::from(meta_transfer(&steps))
    );
    assert_eq!(begun(&steps), []);
    scene.report(0).leader = NodeId(2);
    scene.report(1).leader = NodeId(3);
    assert_eq!(begun(&scene.next()).len(), 2);
}

fn meta_transfer(steps: &[Step]) -> bool {
    steps.iter().any(|step| matches!(step, Step::TransferLeader { guard, .. } if guard.group == GroupKey::Meta))
}

#[test]
fn the_preferred_leader_leads_when_it_is_alive_and_has_caught_up() {
    let mut scene = three();
    scene.report(0).leader = NodeId(3);
    assert_eq!(transfers(&scene.next()), [(NodeId(3), NodeId(1))]);
    scene.report(0).match_index.insert(NodeId(1), 8_000);
    assert_eq!(scene.next(), [], "it lags");
    scene.report(0).match_index.insert(NodeId(1), 10_000);
    scene.silent(NodeId(1), 10);
    assert_eq!(scene.next(), [], "it is dead, and who leads is as good as the other");
}

#[test]
fn a_replica_of_before_is_dropped_before_the_node_gets_the_partition_again() {
    let mut scene = four();
    for partition in 0..3 {
        scene.observed.nodes.get_mut(&NodeId(4)).unwrap().replicas.insert(PartitionId(partition));
    }
    let steps = scene.next();
    assert_eq!(begun(&steps), []);
    assert_eq!(steps.iter().filter(|step| matches!(step, Step::DropReplica { node: NodeId(4), .. })).count(), 3);
}

#[test]
fn leaders_are_spread_once_nothing_moves() {
    let scene = Scene::new(
        &[
            vec![NodeId(1), NodeId(2), NodeId(3)],
            vec![NodeId(1), NodeId(2), NodeId(3)],
            vec![NodeId(1), NodeId(2), NodeId(3)],
        ],
        3,
        no_zone,
    );
    let steps = scene.next();
    let preferred: BTreeSet<NodeId> = steps
        .iter()
        .filter_map(|step| match step {
            Step::PreferLeader { leader, .. } => Some(*leader),
            _ => None,
        })
        .collect();
    assert_eq!(preferred, BTreeSet::from([2, 3].map(NodeId)), "{steps:?}");
}

fn meta_voters(scene: &Scene) -> Option<BTreeSet<NodeId>> {
    scene.next().into_iter().find_map(|step| match step {
        Step::ChangeVoters { guard, voters } if guard.group == GroupKey::Meta => Some(voters),
        _ => None,
    })
}

#[test]
fn the_metadata_has_three_voters_then_five_spread_over_zones() {
    let zone = |node: NodeId| ["a", "b", "c"][(node.0 % 3) as usize];
    let mut scene = Scene::new(&[vec![NodeId(1), NodeId(2), NodeId(3)]], 7, zone);
    let meta = scene.observed.meta.as_mut().unwrap();
    meta.voters = BTreeSet::from([1, 4, 7].map(NodeId));
    meta.learners = BTreeSet::from([2, 3, 5, 6].map(NodeId));
    let voters = meta_voters(&scene).unwrap();
    assert_eq!(voters.len(), 5);
    let zones: Vec<&str> = voters.iter().map(|node| zone(*node)).collect();
    for name in ["a", "b", "c"] {
        assert!((1..=2).contains(&zones.iter().filter(|zone| **zone == name).count()), "{voters:?}");
    }
    let meta = scene.observed.meta.as_mut().unwrap();
    meta.learners = (1..=7).map(NodeId).filter(|node| !voters.contains(node)).collect();
    meta.voters = voters;
    assert_eq!(meta_voters(&scene), None, "and stays like that");
}

#[test]
fn a_silent_voter_of_the_metadata_is_replaced_when_somebody_can() {
    let mut scene = four();
    scene.silent(NodeId(2), 30);
    assert_eq!(meta_voters(&scene), None);
    scene.silent(NodeId(2), 60);
    assert_eq!(meta_voters(&scene), Some(BTreeSet::from([1, 3, 4].map(NodeId))));
    scene.silent(NodeId(4), 10);
    assert_eq!(meta_voters(&scene), None, "nobody else is there");
}

#[test]
fn a_drained_node_votes_on_the_metadata_until_an_active_one_can() {
    let mut scene = four();
    scene.topology.drain(NodeId(3), 0).unwrap();
    assert_eq!(meta_voters(&scene), Some(BTreeSet::from([1, 2, 4].map(NodeId))));
    let mut scene = three();
    scene.topology.drain(NodeId(3), 0).unwrap();
    assert_eq!(meta_voters(&scene), None, "of two voters none can be lost");
    scene.observed.meta.as_mut().unwrap().leader = NodeId(3);
    let hands_over =
        |step: &Step| matches!(step, Step::TransferLeader { guard, to: NodeId(1) } if guard.group == GroupKey::Meta);
    assert!(scene.next().iter().any(hands_over), "{:?}", scene.next());
    scene.observed.meta.as_mut().unwrap().leader = NodeId(1);
    scene.topology.remove(NodeId(3), true, 0).unwrap();
    assert_eq!(meta_voters(&scene), Some(BTreeSet::from([1, 2].map(NodeId))));
}

#[test]
fn new_members_become_learners_of_the_metadata_and_removed_ones_leave() {
    let mut scene = four();
    scene.observed.meta.as_mut().unwrap().learners.clear();
    assert!(
        scene
            .next()
            .iter()
            .any(|step| matches!(step, Step::AddLearner { guard, node: NodeId(4) } if guard.group == GroupKey::Meta))
    );
    let mut scene = four();
    scene.topology.remove(NodeId(4), false, 0).unwrap();
    let removes =
        |step: &Step| matches!(step, Step::RemoveLearner { guard, node: NodeId(4) } if guard.group == GroupKey::Meta);
    assert!(scene.next().iter().any(removes));
}

#[test]
fn the_imbalance_counts_unfinished_moves() {
    let left = |scene: &Scene| imbalance(&scene.topology, &scene.observed, &scene.limits);
    assert_eq!(left(&three()), Imbalance::default());
    let mut scene = four();
    let before = left(&scene);
    assert!(before.replicas > 0, "the fourth node gets its share");
    let (partition, moving) = begun(&scene.next())[0];
    let epoch = scene.topology.placement[usize::from(partition)].epoch;
    scene.topology.begin_move(partition, epoch, moving).unwrap();
    assert_eq!(left(&scene).replicas, before.replicas, "what is on its way is not there yet");
    scene.topology.finish_move(partition, epoch, moving).unwrap();
    assert_eq!(left(&scene).replicas, before.replicas - 1);
    let mut scene = three();
    scene.report(0).leader = NodeId(2);
    assert_eq!(left(&scene), Imbalance { replicas: 0, leaders: 1 });
    scene.silent(NodeId(1), 30);
    assert_eq!(left(&scene), Imbalance::default(), "who is silent is not waited for");
}

#[test]
fn a_group_with_a_step_under_way_has_no_other_and_its_nodes_no_transfer() {
    let mut scene = four();
    let moves = scene.next();
    let in_flight: Vec<Step> = moves.iter().take(1).cloned().collect();
    let others = plan_steps(&scene.topology, &scene.observed, &scene.limits, &in_flight);
    assert_eq!(begun(&others).len(), 1, "the node that comes takes two at a time: {others:?}");
    assert!(others.iter().all(|step| step.group() != in_flight[0].group()));

    scene = three();
    (scene.report(0).leader, scene.report(1).leader) = (NodeId(3), NodeId(1));
    let guard = Guard { group: GroupKey::Partition(PartitionId(0)), leader: NodeId(3), term: 2, config: 5, epoch: 1 };
    let transfer = Step::TransferLeader { guard, to: NodeId(1) };
    assert_eq!(transfers(&scene.next()).len(), 1);
    assert_eq!(plan_steps(&scene.topology, &scene.observed, &scene.limits, &[transfer]), []);
}

/// Makes a node report its replica as damaged.
fn damaged(scene: &mut Scene, node: NodeId, partition: u16) {
    scene.observed.nodes.get_mut(&node).unwrap().damaged.insert(PartitionId(partition));
}

#[test]
fn a_damaged_replica_is_taken_out_dropped_and_brought_back() {
    let mut scene = three();
    damaged(&mut scene, NodeId(2), 0);
    let moving = ReplicaMove { add: None, remove: Some(NodeId(2)) };
    assert_eq!(begun(&scene.next()), [(0, moving)]);
    scene.begin(0, None, Some(NodeId(2)));
    let [Step::ChangeVoters { voters, .. }] = &scene.next()[..] else { panic!("{:?}", scene.next()) };
    assert_eq!(*voters, BTreeSet::from([1, 3].map(NodeId)));
    scene.report(0).voters = BTreeSet::from([1, 3].map(NodeId));
    scene.report(0).config_index = 6;
    let epoch = scene.topology.placement[0].epoch;
    assert_eq!(scene.next(), [Step::FinishMove { partition: PartitionId(0), epoch, replica_move: moving }]);
    scene.topology.finish_move(0, epoch, moving).unwrap();
    let drop = Step::DropReplica { partition: PartitionId(0), node: NodeId(2), epoch: epoch + 1, config: 6 };
    assert_eq!(scene.next(), [drop]);
    let node = scene.observed.nodes.get_mut(&NodeId(2)).unwrap();
    node.damaged.clear();
    node.replicas.remove(&PartitionId(0));
    assert_eq!(begun(&scene.next()), [(0, ReplicaMove { add: Some(NodeId(2)), remove: None })]);
}

#[test]
fn a_voter_that_is_not_placed_takes_the_place_of_a_damaged_one() {
    let mut scene = Scene::new(&[vec![NodeId(1), NodeId(2)]], 3, no_zone);
    scene.topology.drain(NodeId(2), 0).unwrap();
    scene.report(0).voters = BTreeSet::from([1, 2, 3].map(NodeId));
    scene.observed.nodes.get_mut(&NodeId(3)).unwrap().replicas.insert(PartitionId(0));
    damaged(&mut scene, NodeId(2), 0);
    assert_eq!(begun(&scene.next()), [(0, ReplicaMove { add: Some(NodeId(3)), remove: Some(NodeId(2)) })]);
    scene.begin(0, Some(NodeId(3)), Some(NodeId(2)));
    let [Step::ChangeVoters { voters, .. }] = &scene.next()[..] else { panic!("{:?}", scene.next()) };
    assert_eq!(*voters, BTreeSet::from([1, 3].map(NodeId)));
}

#[test]
fn a_damaged_replica_stays_where_no_majority_is_sound_without_it() {
    let mut scene = three();
    damaged(&mut scene, NodeId(2), 0);
    scene.silent(NodeId(3), 60);
    assert_eq!(begun(&scene.next()), []);
    scene.silent(NodeId(3), 0);
    damaged(&mut scene, NodeId(3), 0);
    assert_eq!(begun(&scene.next()), []);
    // A group with only two replicas has no quorum without the damaged one.
    let mut scene = Scene::new(&[vec![NodeId(1), NodeId(2)]], 2, no_zone);
    damaged(&mut scene, NodeId(2), 0);
    assert_eq!(scene.next(), []);
}

#[test]
fn a_damaged_leader_hands_over_to_whoever_has_everything() {
    let mut scene = three();
    damaged(&mut scene, NodeId(1), 0);
    damaged(&mut scene, NodeId(2), 0);
    assert_eq!(transfers(&scene.next()), [(NodeId(1), NodeId(3))]);
    scene.report(0).leader = NodeId(3);
    assert_eq!(scene.next(), [], "though the first should rather lead");
}

#[test]
fn a_report_from_before_the_placement_takes_nothing_out() {
    let mut scene = three();
    damaged(&mut scene, NodeId(2), 0);
    scene.observed.nodes.get_mut(&NodeId(2)).unwrap().revision = 0;
    assert_eq!(begun(&scene.next()), []);
}

#[test]
fn a_move_ends_where_who_comes_or_who_stays_is_damaged() {
    let mut scene = four();
    let replica_move = scene.begin(0, Some(NodeId(4)), Some(NodeId(3)));
    scene.observed.nodes.get_mut(&NodeId(4)).unwrap().replicas.insert(PartitionId(0));
    let epoch = scene.topology.placement[0].epoch;
    let cancel = Step::CancelMove { partition: PartitionId(0), epoch, replica_move };
    for node in [4, 2] {
        let mut scene = Scene { topology: scene.topology.clone(), observed: scene.observed.clone(), ..four() };
        damaged(&mut scene, NodeId(node), 0);
        assert!(scene.next().contains(&cancel), "{node}: {:?}", scene.next());
    }
    damaged(&mut scene, NodeId(3), 0);
    assert!(!scene.next().contains(&cancel), "who goes may be damaged");
}

#[test]
fn a_move_that_too_few_could_agree_to_is_given_up_while_its_group_is_as_before() {
    let mut scene = three();
    scene.topology.drain(NodeId(3), 0).unwrap();
    let replica_move = scene.begin(0, None, Some(NodeId(3)));
    let epoch = scene.topology.placement[0].epoch;
    let cancel = Step::CancelMove { partition: PartitionId(0), epoch, replica_move };
    scene.silent(NodeId(2), 60);
    assert!(!scene.next().contains(&cancel), "it may only start again");
    scene.silent(NodeId(2), 120);
    assert!(scene.next().contains(&cancel), "{:?}", scene.next());
    scene.report(0).voters = BTreeSet::from([1, 2].map(NodeId));
    assert!(!scene.next().contains(&cancel), "the group has gone on");
}

#[test]
fn the_protocol_rises_once_every_member_speaks_a_newer_one() {
    let mut scene = three();
    let speak = |scene: &mut Scene, node, protocol| scene.observed.nodes.get_mut(&node).unwrap().protocol = protocol;
    for node in [1, 2] {
        speak(&mut scene, NodeId(node), Some(2));
    }
    assert_eq!(scene.next(), [], "the third speaks the first only");
    speak(&mut scene, NodeId(3), None);
    assert_eq!(scene.next(), [], "nobody knows what the third will speak when it is back");
    speak(&mut scene, NodeId(3), Some(3));
    let speakers = BTreeSet::from([1, 2, 3].map(NodeId));
    assert_eq!(scene.next(), [Step::RaiseProtocol { to: 2, speakers: speakers.clone() }]);
    scene.topology.raise_protocol(2, &speakers).unwrap();
    assert_eq!(scene.next(), []);
}

#[test]
fn leaderships_follow_their_cost_and_return_when_it_is_gone() {
    let hosts = [1, 2, 3].map(|node| crate::placement::Candidate { node: NodeId(node), zone: String::new() });
    let mut placement = crate::placement::target(&hosts, 9, 3, &[]);
    let busiest = placement[0][0];
    for (first_cost, leaderships) in [(Some(20_000), 1), (Some(20_000), 1), (None, 1), (Some(1_000), 3)] {
        let mut scene = Scene::new(&placement, 3, |_| "");
        (0..9).for_each(|at| scene.report(at).leader_microcores = if at == 0 { first_cost } else { Some(1_000) });
        for step in scene.next() {
            let Step::PreferLeader { partition, leader, .. } = step else { panic!("{step}") };
            placement[usize::from(partition.0)].sort_by_key(|node| *node != leader);
        }
        assert_eq!(placement.iter().filter(|replicas| replicas[0] == busiest).count(), leaderships, "{first_cost:?}");
    }
}

#[test]
fn an_election_does_not_hold_up_the_balancing_of_other_leaderships() {
    let hosts = [1, 2, 3].map(|node| crate::placement::Candidate { node: NodeId(node), zone: String::new() });
    let mut scene = Scene::new(&crate::placement::target(&hosts, 9, 3, &[]), 3, |_| "");
    let mut costs = KnownCosts::default();
    (0..9).for_each(|at| scene.report(at).leader_microcores = Some(1_000));
    costs.complete(&mut scene.observed);

    scene.report(0).leader_microcores = Some(20_000);
    scene.report(1).leader_microcores = None;
    assert_eq!(scene.next(), [], "a new controller has to wait");
    costs.complete(&mut scene.observed);
    assert!(matches!(scene.next()[..], [Step::PreferLeader { .. }, Step::PreferLeader { .. }]));
}

/// Places 48 partitions on six nodes and makes every swap that the controller plans. Returns the memory of each node in
/// MiB, and the number of swaps.
fn after_swaps(zone: fn(NodeId) -> &'static str, mib: impl Fn(&Replicas) -> Option<u64>) -> (Vec<u64>, usize) {
    use crate::placement::{Candidate, target};
    let hosts: Vec<_> = (1..=6).map(NodeId).map(|node| Candidate { node, zone: zone(node).to_owned() }).collect();
    let mut placement = target(&hosts, 48, 3, &[]);
    let sizes: Vec<Option<u64>> = placement.iter().map(mib).collect();
    for swaps in 0..100 {
        let mut scene = Scene::new(&placement, 6, zone);
        (0..).zip(&sizes).for_each(|(at, size)| scene.report(at).memory_bytes = size.map(|mib| mib << 20));
        let steps = scene.next();
        if steps.is_empty() {
            let of = |host: &Candidate| {
                placement
                    .iter()
                    .zip(&sizes)
                    .filter(|(nodes, _)| nodes.contains(&host.node))
                    .filter_map(|it| *it.1)
                    .sum()
            };
            return (hosts.iter().map(of).collect(), swaps);
        }
        assert_eq!(steps.len(), 2, "{steps:?}");
        for step in steps {
            let Step::BeginMove { partition, replica_move: ReplicaMove { add, remove }, .. } = step else {
                panic!("{step}")
            };
            *placement[usize::from(partition.0)].iter_mut().find(|node| Some(**node) == remove).unwrap() = add.unwrap();
        }
        let sets = |all: &[Replicas]| all.iter().map(|nodes| BTreeSet::from_iter(nodes.clone())).collect::<Vec<_>>();
        let wanted = target(&hosts, 48, 3, &placement);
        assert_eq!(sets(&wanted), sets(&placement), "the swap is not undone");
        placement = wanted;
    }
    panic!("the swaps do not end")
}

#[test]
fn nodes_swap_replicas_until_their_memory_is_nearly_equal() {
    let on_first =
        |large: u64, small: u64| move |nodes: &Replicas| Some(if nodes.contains(&NodeId(1)) { large } else { small });
    let three_zones: fn(NodeId) -> &'static str = |node| ["a", "b", "c"][node.0 as usize % 3];
    for zone in [no_zone, three_zones] {
        let (memory, swaps) = after_swaps(zone, on_first(300, 100));
        let mean = memory.iter().sum::<u64>() / 6;
        assert!(swaps > 0 && memory.iter().all(|mib| mib.abs_diff(mean) <= mean * 15 / 100), "{memory:?}");
    }
    assert_eq!(after_swaps(no_zone, on_first(110, 100)).1, 0, "a small gap is tolerated");
    assert_eq!(after_swaps(no_zone, on_first(1, 0)).1, 0, "small heads are not worth moving");
    let with_older_leader = |nodes: &Replicas| on_first(300, 100)(nodes).filter(|_| nodes[0] != NodeId(2));
    assert_eq!(after_swaps(no_zone, with_older_leader).1, 0, "a missing size is not taken for zero");
}
