//! Tests of the decision to rebuild the replicas of a dead node.

use super::*;
use crate::meta::{Cells, StopLease};
use crate::placement::{Candidate, Target, target};

const MIB: u64 = 1 << 20;
const DELAY: u64 = 1800;

impl Scene {
    /// Builds a balanced cluster with eight partitions of 1 MiB per node, whose nodes have much room.
    pub(super) fn balanced(nodes: u64, zone: fn(NodeId) -> &'static str) -> Self {
        let host = |node| Candidate { node, zone: zone(node).to_owned() };
        let hosts: Vec<Candidate> = (1..=nodes).map(NodeId).map(host).collect();
        let mut scene = Self::new(&target(&hosts, 8 * nodes as u16, 3, &[]), nodes, zone);
        scene.observed.partitions.values_mut().for_each(|report| report.memory_bytes = Some(MIB));
        for report in scene.observed.nodes.values_mut() {
            report.health.repair_after_ms = Some(DELAY * 1000);
            report.health.head_room_bytes = Some(100 * MIB);
            report.health.disk_free_bytes = Some(10_000 * MIB);
        }
        scene
    }

    pub(super) fn absent(&mut self, node: u64, seconds: u64) {
        self.silent(NodeId(node), seconds);
        self.observed.absences.insert(NodeId(node), Duration::from_secs(seconds));
        for report in self.observed.partitions.values_mut().filter(|report| report.leader == NodeId(node)) {
            report.leader = *report.voters.iter().find(|voter| **voter != NodeId(node)).unwrap();
        }
    }

    /// Carries out the planned changes of the placement at once until there is none. Calls `check` after each move, and
    /// returns their number.
    pub(super) fn settle(&mut self, mut check: impl FnMut(&Topology)) -> usize {
        let mut moves = 0;
        for _ in 0..1000 {
            let before = self.topology.revision;
            for step in self.next() {
                match step {
                    Step::SetCells(cells) => self.topology.set_cells(cells).unwrap(),
                    Step::PreferLeader { partition, epoch, leader } => {
                        self.topology.set_preferred_leader(partition.0, epoch, leader).unwrap();
                    }
                    Step::BeginMove { partition, epoch, replica_move } => {
                        self.topology.begin_move(partition.0, epoch, replica_move).unwrap();
                        check(&self.topology);
                        self.topology.finish_move(partition.0, epoch, replica_move).unwrap();
                        moves += 1;
                    }
                    _ => {}
                }
            }
            if self.topology.revision == before {
                return moves;
            }
            self.follow_placement();
        }
        panic!("the placement does not settle: {:?}", self.next())
    }

    fn follow_placement(&mut self) {
        for (partition, placed) in (0..).map(PartitionId).zip(&self.topology.placement) {
            let report = self.observed.partitions.get_mut(&partition).unwrap();
            report.voters = placed.replicas.iter().copied().collect();
            let present = placed.replicas.iter().filter(|node| !self.observed.absences.contains_key(node));
            report.leader = *present.min_by_key(|node| !self.topology.is_active(**node)).unwrap();
            for (node, report) in &mut self.observed.nodes {
                report.replicas.remove(&partition);
                report.replicas.extend(placed.includes(*node).then_some(partition));
            }
        }
    }

    fn health(&mut self, node: u64) -> &mut crate::health::NodeHealth {
        &mut self.observed.nodes.get_mut(&NodeId(node)).unwrap().health
    }

    fn repair(&self, node: u64) -> Option<Repair> {
        BTreeMap::from_iter(repairs(&self.topology, &self.observed, &self.limits)).remove(&NodeId(node))
    }

    fn loads(&self) -> Vec<usize> {
        self.topology.members.keys().map(|node| self.topology.replicas_on(*node)).collect()
    }
}

/// Five nodes, of which the last has been down for long enough.
fn one_dead() -> Scene {
    let mut scene = Scene::balanced(5, no_zone);
    scene.absent(5, DELAY);
    scene
}

#[track_caller]
fn assert_blocked(scene: &Scene, obstacle: RepairObstacle) {
    assert_eq!(scene.repair(5), Some(Repair::Blocked(obstacle)));
    assert_eq!(begun(&scene.next()), []);
}

#[test]
fn one_death_after_another_is_repaired_and_a_node_that_returns_gets_its_share() {
    let mut scene = Scene::balanced(5, no_zone);
    scene.absent(5, DELAY - 10);
    assert_eq!((scene.repair(5), begun(&scene.next())), (Some(Repair::Waiting(Duration::from_secs(10))), vec![]));
    assert_eq!(meta_voters(&scene), None);

    scene.absent(5, DELAY);
    assert_eq!(scene.repair(5), Some(Repair::Rebuilding));
    assert_eq!(meta_voters(&scene), Some([1, 2, 3].map(NodeId).into()));
    assert_eq!((scene.settle(|_| ()), scene.repair(5)), (24, Some(Repair::Done)));

    scene.absent(4, DELAY);
    scene.settle(|_| ());
    assert_eq!(scene.loads(), [40, 40, 40, 0, 0]);
    scene.absent(3, DELAY);
    assert_eq!(scene.repair(3), Some(Repair::Blocked(RepairObstacle::TooFewNodes)));

    scene.observed.absences.clear();
    (3..=5).for_each(|node| scene.silent(NodeId(node), 0));
    scene.settle(|_| ());
    assert_eq!(scene.loads(), [24; 5]);
}

#[test]
fn the_most_cautious_setting_applies() {
    let mut scene = one_dead();
    scene.health(3).repair_after_ms = Some((DELAY + 60) * 1000);
    assert_eq!((scene.repair(5), begun(&scene.next())), (Some(Repair::Waiting(Duration::from_secs(60))), vec![]));
    scene.health(3).repair_after_ms = Some(0);
    assert_blocked(&scene, RepairObstacle::TurnedOff(NodeId(3)));
    scene.health(3).repair_after_ms = None;
    assert_blocked(&scene, RepairObstacle::Unreported(NodeId(3)));
}

#[test]
fn nothing_moves_if_a_survivor_would_be_full() {
    let mut scene = one_dead();
    scene.health(2).head_room_bytes = Some(6 * MIB);
    assert_eq!(scene.repair(5), Some(Repair::Rebuilding));
    scene.health(2).head_room_bytes = Some(6 * MIB - 1);
    assert_blocked(&scene, RepairObstacle::NoMemory(NodeId(2)));

    for free in [None, Some(50 * MIB)] {
        let mut scene = one_dead();
        scene.health(2).disk_free_bytes = free;
        assert_blocked(&scene, RepairObstacle::NoDiskSpace(NodeId(2)));
    }
}

#[test]
fn nothing_moves_during_a_stop_lease_or_an_outage() {
    let mut scene = one_dead();
    scene.topology.stop_leases.insert(NodeId(1), StopLease { revision: 1, process: 1, duration_ms: 1000 });
    assert_blocked(&scene, RepairObstacle::StopLease(NodeId(1)));
    assert_eq!(meta_voters(&scene), None);

    let mut scene = one_dead();
    scene.absent(4, 10);
    assert_blocked(&scene, RepairObstacle::ManyMissing(2));

    let mut scene = Scene::balanced(10, no_zone);
    [4, 5].into_iter().for_each(|node| scene.absent(node, DELAY));
    assert_eq!(scene.repair(5), Some(Repair::Rebuilding), "two of ten are no outage");
}

#[test]
fn a_blocked_repair_does_not_hold_up_a_drain_or_the_removal_of_the_dead_node() {
    let mut scene = one_dead();
    scene.health(2).head_room_bytes = Some(0);
    scene.topology.drain(NodeId(4), 0).unwrap();
    scene.settle(|_| ());
    assert_eq!(scene.loads()[3..], [0, 24]);
    scene.topology.remove(NodeId(5), false, 0).unwrap();
    scene.settle(|_| ());
    assert_eq!(scene.loads(), [40, 40, 40, 0, 0]);
}

#[test]
fn the_last_node_of_a_third_zone_is_not_replaced() {
    let zone = |node: NodeId| ["a", "a", "b", "b", "c"][node.0 as usize - 1];
    let mut scene = Scene::balanced(5, zone);
    scene.absent(5, DELAY);
    assert_blocked(&scene, RepairObstacle::TooFewZones);

    let mut scene = Scene::balanced(5, zone);
    scene.absent(1, DELAY);
    scene.settle(|_| ());
    assert_eq!(scene.loads(), [0, 40, 20, 20, 40]);
}

#[test]
fn a_repair_that_has_begun_outlasts_the_restart_of_all_nodes() {
    let mut scene = Scene::balanced(6, no_zone);
    scene.topology.set_cells(Cells::first(Vec::new())).unwrap();
    scene.settle(|_| ());
    scene.absent(5, DELAY);
    let recorded =
        scene.next().into_iter().find_map(|step| if let Step::SetCells(it) = step { Some(it) } else { None });
    scene.topology.set_cells(recorded.unwrap()).unwrap();

    scene.absent(5, 5);
    assert_eq!(scene.repair(5), Some(Repair::Rebuilding));
    scene.settle(|_| ());
    let survivors: Vec<Candidate> = Candidate::of(scene.topology.active().filter(|it| it.spec.id != NodeId(5)));
    assert_eq!(scene.loads()[4], 0);
    assert_eq!(scene.topology.cells.as_ref().unwrap().list, Target::of(&scene.topology, &survivors).cells);
}
