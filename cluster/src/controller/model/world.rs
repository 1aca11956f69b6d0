//! The model's nodes, groups, metadata and network.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use pharos_fs::sim::Random;
use pharos_model::{NodeId, PartitionId};

use super::group::Group;
use crate::controller::goal::Goal;
use crate::controller::{
    ControllerLimits, GroupKey, Guard, Imbalance, NodeReport, Observed, Step, View, imbalance, plan_steps,
};
use crate::health::NodeHealth;
use crate::meta::{Cell, Cells, Cluster, MemberState, NodeSpec, Topology};
use crate::placement::{Candidate, Replicas, Target};

/// Maximum number of rounds by which observations and steps are delayed.
const LATE_MAX: u64 = 8;
const NODES_MAX: usize = 7;

struct Node {
    alive: bool,
    /// The node's disk is lost.
    lost: bool,
    silent_since: u64,
    topology: Arc<Topology>,
}

pub(super) struct World {
    random: Random,
    now: u64,
    zones: u64,
    limits: ControllerLimits,
    topology: Arc<Topology>,
    groups: BTreeMap<GroupKey, Group>,
    nodes: BTreeMap<NodeId, Node>,
    seen: VecDeque<Observed>,
    steps: Vec<Step>,
    /// The number of times that a replica may have been copied to a node, given the membership changes so far.
    copies_allowed: usize,
    cancelled: usize,
    /// The setting of all nodes. 0 turns repairs off.
    repair_after_ms: u64,
    /// The dead nodes and the cells for which the controller last planned.
    planned_for: (BTreeSet<NodeId>, Vec<Cell>),
}

impl World {
    pub(super) fn new(seed: u64, partitions: u16, zones: u64) -> Self {
        let limits = ControllerLimits {
            moves_max: 4,
            lag_entries_max: 10,
            alive_silence_max: Duration::from_secs(2),
            move_silence_max: Duration::from_secs(15),
            meta_voter_silence_max: Duration::from_secs(10),
            ..ControllerLimits::default()
        };

        let cluster = Cluster { id: "aa".to_owned(), name: "model".to_owned(), partitions };
        let mut topology = Topology { cluster: Some(cluster), ..Topology::default() };
        topology.bootstrap(spec(NodeId(1), 0), 0);
        let mut groups: BTreeMap<GroupKey, Group> =
            (0..partitions).map(|at| (GroupKey::Partition(PartitionId(at)), Group::new(NodeId(1)))).collect();
        groups.insert(GroupKey::Meta, Group::new(NodeId(1)));
        let topology = Arc::new(topology);
        let first = Node { alive: true, lost: false, silent_since: 0, topology: Arc::clone(&topology) };

        Self {
            random: Random(seed),
            now: 0,
            zones,
            limits,
            topology,
            groups,
            nodes: BTreeMap::from([(NodeId(1), first)]),
            seen: VecDeque::new(),
            steps: Vec::new(),
            copies_allowed: 0,
            cancelled: 0,
            repair_after_ms: 0,
            planned_for: Default::default(),
        }
    }

    pub(super) fn use_cells(&mut self) {
        Arc::make_mut(&mut self.topology).set_cells(Cells::first(Vec::new())).unwrap();
    }

    pub(super) fn repair_after(&mut self, rounds: u64) {
        self.repair_after_ms = rounds * 1000;
    }

    fn chance(&mut self, one_in: u64) -> bool {
        self.random.below(one_in) == 0
    }

    fn pick(&mut self, among: &[NodeId]) -> Option<NodeId> {
        let at = self.random.below(among.len() as u64) as usize;
        among.get(at).copied()
    }

    fn alive(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().filter(|(_, node)| node.alive).map(|(id, _)| *id).collect()
    }

    fn in_state(&self, state: MemberState) -> Vec<NodeId> {
        let members = self.topology.members.values().filter(|member| member.state == state);
        members.map(|member| member.spec.id).collect()
    }

    /// Changes the metadata, if the metadata group can commit.
    fn metadata(&mut self, change: impl FnOnce(&mut Topology) -> bool) -> bool {
        self.groups[&GroupKey::Meta].leader.is_some() && change(Arc::make_mut(&mut self.topology))
    }

    /// Applies a membership change and adds the replica copies that it justifies to the allowance.
    fn members(&mut self, change: impl FnOnce(&mut Topology) -> bool) -> bool {
        let changed = self.metadata(change);
        if changed {
            self.allow_copies(&self.target());
        }
        changed
    }

    fn allow_copies(&mut self, target: &[Replicas]) {
        let new = |(now, then): (&Replicas, &Replicas)| then.iter().filter(|node| !now.contains(node)).count();
        self.copies_allowed += self.current().iter().zip(target).map(new).sum::<usize>();
    }

    /// A death, a return and a change of the cells each justify copies, as a change of the members does.
    fn allow_copies_for(&mut self, observed: &Observed) {
        let goal = Goal::of(View { topology: &self.topology, observed, limits: &self.limits, in_flight: &[] });
        let planned_for = (goal.hosts.dead, goal.target.cells);
        if planned_for != self.planned_for {
            self.allow_copies(&goal.target.replicas);
            self.planned_for = planned_for;
        }
    }

    fn current(&self) -> Vec<Replicas> {
        self.topology.placement.iter().map(|placed| placed.after_move()).collect()
    }

    fn target(&self) -> Vec<Replicas> {
        Target::of(&self.topology, &Candidate::of(self.topology.members.values())).replicas
    }

    pub(super) fn join(&mut self) {
        let id = NodeId(self.nodes.len() as u64 + 1);
        let zone = if self.zones == 0 { 0 } else { 1 + self.random.below(self.zones) };
        if self.topology.current_members().count() < NODES_MAX
            && self.members(|topology| topology.put_member(spec(id, zone), None, false, 0).is_ok())
        {
            let topology = Arc::clone(&self.topology);
            self.nodes.insert(id, Node { alive: true, lost: false, silent_since: self.now, topology });
        }
    }

    /// Injects a random node fault or operator action.
    pub(super) fn change(&mut self) {
        let alive: Vec<NodeId> = self.alive().into_iter().collect();
        let dead: Vec<NodeId> =
            self.nodes.iter().filter(|(_, node)| !node.alive && !node.lost).map(|(id, _)| *id).collect();
        match self.random.below(40) {
            0 | 1 => self.kill(alive.as_slice()),
            2..=4 => drop(self.pick(&dead).map(|node| self.revive(node))),
            5 => self.join(),
            6 => {
                if let Some(node) = self.pick(&self.in_state(MemberState::Active)) {
                    self.members(|topology| topology.drain(node, 0).is_ok());
                }
            }
            7 => {
                if let Some(node) = self.pick(&self.in_state(MemberState::Draining)) {
                    self.members(|topology| topology.undrain(node, 0).is_ok());
                }
            }
            8 => self.lose(),
            9 => self.retire(),
            10 | 11 => self.damage(),
            _ => (),
        }
    }

    pub(super) fn kill(&mut self, alive: &[NodeId]) {
        if let Some(node) = self.pick(alive) {
            let now = self.now;
            let node = self.nodes.get_mut(&node).expect("it is one of them");
            (node.alive, node.silent_since) = (false, now);
        }
    }

    fn revive(&mut self, node: NodeId) {
        let node = self.nodes.get_mut(&node).expect("it is one of them");
        node.alive = !node.lost;
    }

    /// Damages one replica of a partition, and allows one more replica transfer for rebuilding it.
    fn damage(&mut self) {
        let alive = self.alive();
        let partition = PartitionId(self.random.below(self.topology.placement.len() as u64) as u16);
        let group = self.groups.get_mut(&GroupKey::Partition(partition)).expect("one for each");
        let holders: Vec<NodeId> = group.replicas.keys().copied().filter(|node| alive.contains(node)).collect();
        let Some(node) = holders.get(self.random.below(holders.len() as u64) as usize) else { return };
        if group.damage(*node, &alive, &mut self.random) {
            self.copies_allowed += 1;
            // The damage implies downtime longer than a round, so earlier observations and steps no longer apply.
            self.seen.clear();
            self.steps.retain(|step| step.group() != GroupKey::Partition(partition));
        }
    }

    /// Destroys and removes a node, provided that all of its groups have a quorum without it.
    fn lose(&mut self) {
        let alive = self.alive();
        let present: Vec<NodeId> = self.topology.current_members().map(|member| member.spec.id).collect();
        let Some(node) = self.pick(&present) else { return };
        let survives = self.groups.values().all(|group| group.survives_without(node, &alive));
        // A change that is still in flight must not depend on the node either.
        let on_its_way = self.steps.iter().any(|step| match step {
            Step::ChangeVoters { voters, .. } => voters.contains(&node),
            _ => false,
        });
        if survives && !on_its_way && self.members(|topology| topology.remove(node, false, 0).is_ok()) {
            self.burn(node);
        }
    }

    /// Removes a drained node that has no replicas or votes left.
    fn retire(&mut self) {
        let Some(node) = self.pick(&self.in_state(MemberState::Draining)) else { return };
        let holds = self.topology.placement.iter().any(|placed| placed.includes(node))
            || self.groups.values().any(|group| group.config().all_voters().contains(&node));
        if !holds && self.members(|topology| topology.remove(node, false, 0).is_ok()) {
            self.burn(node);
        }
    }

    fn burn(&mut self, node: NodeId) {
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(&node) {
            (node.alive, node.lost, node.silent_since) = (false, true, now);
        }
        for group in self.groups.values_mut() {
            group.replicas.remove(&node);
            group.damaged.remove(&node);
        }
    }

    /// Revives all nodes whose disks are intact, so that delayed steps can be delivered.
    pub(super) fn heal(&mut self) {
        let dead: Vec<NodeId> = self.nodes.keys().copied().collect();
        dead.into_iter().for_each(|node| self.revive(node));
    }

    /// Simulates one second: groups and nodes advance, the controller plans, and some of its steps are executed.
    pub(super) fn round(&mut self, faulty: bool) {
        self.now += 1;
        let alive = self.alive();
        for group in self.groups.values_mut() {
            group.tick(&alive, &mut self.random);
        }
        self.nodes_follow(faulty);

        let observed = self.observe(faulty);
        if self.groups[&GroupKey::Meta].leader.is_some() {
            self.allow_copies_for(&observed);
            let mut steps = plan_steps(&self.topology, &observed, &self.limits, &[]);
            if faulty && self.chance(4) {
                // The controller crashes after issuing some of the steps.
                steps.truncate(self.random.below(steps.len() as u64 + 1) as usize);
            }
            self.steps.extend(steps);
        }

        let steps = std::mem::take(&mut self.steps);
        for step in steps {
            if faulty && self.chance(3) {
                match self.random.below(LATE_MAX) {
                    0 => (),
                    _ => self.steps.push(step),
                }
                continue;
            }

            self.carry_out(&step);
            if faulty && self.chance(8) {
                self.steps.push(step);
            }
        }
    }

    /// Lets nodes apply the metadata, some later than others, and open the replicas that it assigns to them.
    fn nodes_follow(&mut self, faulty: bool) {
        let known = self.groups[&GroupKey::Meta].leader.is_some();
        for (id, node) in self.nodes.iter_mut().filter(|(_, node)| node.alive) {
            node.silent_since = self.now;
            if known && (!faulty || self.random.below(3) > 0) {
                node.topology = Arc::clone(&self.topology);
            }
            for (at, placed) in node.topology.placement.iter().enumerate() {
                let group = self.groups.get_mut(&GroupKey::Partition(PartitionId(at as u16))).expect("one for each");
                if placed.includes(*id) {
                    group.replicas.entry(*id).or_insert(0);
                }
            }
            self.groups.get_mut(&GroupKey::Meta).expect("there is one").replicas.entry(*id).or_insert(0);
        }
    }

    /// Returns the controller's observations. With faults, each report comes from a random recent round.
    fn observe(&mut self, faulty: bool) -> Observed {
        let report = |group: &GroupKey| self.groups[group].report();
        let partitions = (0..self.topology.placement.len() as u16).map(PartitionId);
        let health = NodeHealth { repair_after_ms: Some(self.repair_after_ms), ..Default::default() };
        let absence = |(id, node): (&NodeId, &Node)| (*id, Duration::from_secs(self.now - node.silent_since));
        let node = |(id, node): (&NodeId, &Node)| {
            let held = |(group, state): (&GroupKey, &Group)| match group {
                GroupKey::Partition(partition) if state.replicas.contains_key(id) => Some(*partition),
                _ => None,
            };
            let silence = Duration::from_secs(self.now - node.silent_since);
            let replicas: BTreeSet<PartitionId> = self.groups.iter().filter_map(held).collect();
            let is_damaged = |at: &PartitionId| self.groups[&GroupKey::Partition(*at)].damaged.contains(id);
            let damaged = replicas.iter().copied().filter(is_damaged).collect();
            (
                *id,
                NodeReport {
                    silence,
                    revision: node.topology.revision,
                    replicas,
                    damaged,
                    leaving: false,
                    health: health.clone(),
                    protocol: Some(1),
                    clock_ahead_ms: None,
                },
            )
        };

        let fresh = Observed {
            meta: report(&GroupKey::Meta),
            partitions: partitions.filter_map(|at| Some((at, report(&GroupKey::Partition(at))?))).collect(),
            nodes: self.nodes.iter().map(node).collect(),
            absences: self.nodes.iter().map(absence).filter(|(_, it)| *it > self.limits.alive_silence_max).collect(),
        };
        self.seen.push_front(fresh.clone());
        self.seen.truncate(LATE_MAX as usize);

        if !faulty {
            return fresh;
        }

        let mut mixed = fresh;
        let ages = self.seen.len() as u64;
        let seen = &self.seen;
        let random = &mut self.random;
        let mut old = || &seen[(random.below(ages) * random.below(2)) as usize];
        mixed.meta.clone_from(&old().meta);
        for (partition, report) in &mut mixed.partitions {
            if let Some(older) = old().partitions.get(partition) {
                report.clone_from(older);
            }
        }
        for (node, report) in &mut mixed.nodes {
            if let Some(older) = old().nodes.get(node) {
                report.clone_from(older);
            }
        }
        mixed
    }

    /// Executes a step, following the requirements on the executor in the controller's module documentation.
    fn carry_out(&mut self, step: &Step) {
        let alive = self.alive();
        match *step {
            Step::BeginMove { partition, epoch, replica_move } => {
                self.metadata(|topology| topology.begin_move(partition.0, epoch, replica_move).is_ok());
            }
            Step::FinishMove { partition, epoch, replica_move } => {
                self.metadata(|topology| topology.finish_move(partition.0, epoch, replica_move).is_ok());
            }
            Step::CancelMove { partition, epoch, replica_move } => {
                if self.metadata(|topology| topology.cancel_move(partition.0, epoch, replica_move).is_ok()) {
                    self.cancelled += 1;
                }
            }
            Step::PreferLeader { partition, epoch, leader } => {
                self.metadata(|topology| topology.set_preferred_leader(partition.0, epoch, leader).is_ok());
            }
            Step::SetCells(ref cells) => {
                self.metadata(|topology| topology.set_cells(cells.clone()).is_ok());
            }
            Step::RemoveQueryNode { node } => {
                self.metadata(|topology| topology.remove(node, false, 0).is_ok());
            }
            Step::RaiseProtocol { to, ref speakers } => {
                self.metadata(|topology| topology.raise_protocol(to, speakers).is_ok());
            }
            Step::AddLearner { guard, node } => self.group(&guard, |group| group.add_learner(node)),
            Step::RemoveLearner { guard, node } => self.group(&guard, |group| group.remove_learner(node)),
            Step::ChangeVoters { guard, ref voters } => self.group(&guard, |group| group.change_voters(voters)),
            Step::TransferLeader { guard, to } => self.group(&guard, |group| group.transfer(to, &alive)),
            Step::DropReplica { partition, node, epoch, config } => self.drop_replica(partition, node, epoch, config),
        }
    }

    fn group(&mut self, guard: &Guard, change: impl FnOnce(&mut Group)) {
        let Some(leader) = self.nodes.get(&guard.leader).filter(|node| node.alive) else { return };
        let epoch = match guard.group {
            GroupKey::Meta => 0,
            GroupKey::Partition(partition) => leader.topology.placement[usize::from(partition.0)].epoch,
        };
        let group = self.groups.get_mut(&guard.group).expect("every group there is");
        if group.allows(guard) && epoch == guard.epoch {
            change(group);
        }
    }

    fn drop_replica(&mut self, partition: PartitionId, node: NodeId, epoch: u64, config: u64) {
        let Some(state) = self.nodes.get(&node).filter(|state| state.alive) else { return };
        let placed = &state.topology.placement[usize::from(partition.0)];
        let group = self.groups.get_mut(&GroupKey::Partition(partition)).expect("one for each");
        if placed.epoch != epoch || placed.includes(node) {
            return;
        }
        if group.drop_replica(node, config) {
            let now = &self.topology.placement[usize::from(partition.0)];
            assert!(!now.replicas.contains(&node), "node {node} dropped partition {partition}, which it holds");
            // The node may have become a learner that has received nothing yet. The group does not rely on such a
            // learner.
            let voters = group.config().all_voters();
            assert!(!voters.contains(&node), "node {node} dropped partition {partition}, where it has a vote");
        }
    }

    pub(super) fn check(&self) {
        self.groups.values().for_each(Group::check);
    }

    /// Returns whether the cluster has reached the controller's target.
    pub(super) fn is_settled(&self) -> bool {
        let target = self.target();
        let placed = self.topology.placement.iter().zip(&target).enumerate().all(|(at, (placed, wanted))| {
            let group = &self.groups[&GroupKey::Partition(PartitionId(at as u16))];
            let replicas: BTreeSet<NodeId> = placed.replicas.iter().copied().collect();
            let holders: BTreeSet<NodeId> = group.replicas.keys().copied().collect();
            placed.replica_move.is_none()
                && placed.replicas == *wanted
                && group.config().voters == replicas
                && group.config().old.is_none()
                && group.config().learners.is_empty()
                && holders == replicas
                && group.leader == wanted.first().copied()
        });
        placed && self.meta_is_settled()
    }

    /// Returns whether every group has a leader and at least three voters, which are all alive.
    pub(super) fn is_whole(&self) -> bool {
        let alive = self.alive();
        let is_whole = |group: &Group| {
            let config = group.config();
            group.leader.is_some()
                && config.old.is_none()
                && config.voters.len() >= 3
                && config.voters.is_subset(&alive)
        };
        self.groups.values().all(is_whole)
    }

    /// Returns the imbalance that the controller reports.
    pub(super) fn left(&mut self) -> Imbalance {
        let observed = self.observe(false);
        imbalance(&self.topology, &observed, &self.limits)
    }

    fn meta_is_settled(&self) -> bool {
        let config = self.groups[&GroupKey::Meta].config();
        let members: BTreeSet<NodeId> = self.topology.current_members().map(|member| member.spec.id).collect();
        let active: BTreeSet<NodeId> = self.in_state(MemberState::Active).into_iter().collect();
        let candidates = active.union(&config.voters).count();
        let voters = if candidates >= 5 { 5 } else { candidates.min(3) };
        let active_first = config.voters.is_subset(&active) || active.is_subset(&config.voters);
        let all: BTreeSet<NodeId> = config.voters.union(&config.learners).copied().collect();
        config.old.is_none() && config.voters.len() == voters && active_first && all == members
    }

    /// Asserts that no more replicas were copied than membership changes and cancelled moves require, plus a small
    /// margin: a plan that changes halfway is rarely optimal.
    pub(super) fn check_copies(&self) {
        let partitions = self.groups.iter().filter(|(group, _)| **group != GroupKey::Meta);
        let copies: usize = partitions.map(|(_, group)| group.copies).sum();
        let requested = self.copies_allowed + self.cancelled;
        let allowed = requested + 1 + requested / 10;
        assert!(copies <= allowed, "{copies} copies, allowed are {allowed} with {} given up", self.cancelled);
    }

    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for member in self.topology.members.values() {
            let alive = self.nodes[&member.spec.id].alive;
            let _ =
                writeln!(text, "node {} {:?} zone {} alive {alive}", member.spec.id, member.state, member.spec.zone);
        }
        for ((at, placed), wanted) in self.topology.placement.iter().enumerate().zip(self.target()) {
            let group = &self.groups[&GroupKey::Partition(PartitionId(at as u16))];
            let _ = writeln!(text, "{at} {placed:?} wanted {wanted:?}\n   {}", group.describe());
        }
        let _ = writeln!(text, "meta {}", self.groups[&GroupKey::Meta].describe());
        let observed = self.seen.front().cloned().unwrap_or_default();
        let _ = writeln!(text, "next {:?}", plan_steps(&self.topology, &observed, &self.limits, &[]));
        text
    }
}

fn spec(id: NodeId, zone: u64) -> NodeSpec {
    let zone = if zone == 0 { String::new() } else { format!("zone-{zone}") };
    NodeSpec { id, peer: format!("node-{}:9095", id.0), http: String::new(), zone }
}
