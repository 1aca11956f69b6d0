//! Decides which replica moves start. Moves lead from the current placement to the target of [`crate::placement`], most
//! urgent first and within the limits. When no replica is moving, this module updates the preferred leaders, and
//! after that it swaps replicas to balance memory.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{NodeId, PartitionId};

use super::step::Step;
use super::{ControllerLimits, View, leader_costs, swaps};
use crate::group::GroupReport;
use crate::meta::{MemberState, PartitionPlacement, ReplicaMove};
use crate::placement::{Candidate, Replicas, replication_factor, target};

/// The reason for a move, most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// A replica is damaged and has to be rebuilt.
    Damaged,
    /// A replica is permanently lost, or presumed to be.
    Lost,
    /// The partition has fewer replicas than it could have.
    Missing,
    Drained,
    Balance,
}

pub(super) fn next(view: View<'_>, at_rest: &BTreeSet<PartitionId>) -> Vec<Step> {
    let given_up = view.presumed_dead();
    let wanted = target_placement(view);

    let mut moves: Vec<(Reason, PartitionId, ReplicaMove)> = Vec::new();
    for ((partition, placed), wanted) in view.placement().zip(&wanted) {
        if at_rest.contains(&partition)
            && let Some((reason, moving)) = remove_damaged(view, partition, placed)
                .or_else(|| first_move(view, &given_up, &placed.replicas, wanted))
        {
            moves.push((reason, partition, moving));
        }
    }
    moves.sort_by_key(|(reason, partition, _)| (*reason, *partition));

    let is_at_target = moves.is_empty() && at_rest.len() == view.topology.placement.len() && view.in_flight.is_empty();
    let mut budget = MoveBudget::left(view);
    let mut steps = Vec::new();
    for (reason, partition, replica_move) in moves {
        let placed = &view.topology.placement[usize::from(partition.0)];
        let report = &view.observed.partitions[&partition];
        if may_begin(view, partition, placed, report, reason, replica_move) && budget.take(replica_move, report.leader)
        {
            steps.push(Step::BeginMove { partition, epoch: placed.epoch, replica_move });
        }
    }
    // Preferred leaders depend on the placement, so they are chosen only once it is final.
    let moves = starting_moves(view).next().is_some()
        || view.topology.placement.iter().any(|placed| placed.replica_move.is_some());
    if steps.is_empty() && !moves {
        steps = prefer(view, at_rest, &wanted);
        if steps.is_empty() && is_at_target {
            steps = begin_swap(view);
        }
    }
    steps
}

/// Begins both moves of a swap in one round, because either alone would unbalance the numbers of replicas.
fn begin_swap(view: View<'_>) -> Vec<Step> {
    let mut budget = MoveBudget::left(view);
    let swap = swaps::best(view);
    let begin = |(partition, replica_move): (PartitionId, ReplicaMove)| {
        let placed = &view.topology.placement[usize::from(partition.0)];
        let report = view.observed.partitions.get(&partition)?;
        (may_begin(view, partition, placed, report, Reason::Balance, replica_move)
            && budget.take(replica_move, report.leader))
        .then_some(Step::BeginMove { partition, epoch: placed.epoch, replica_move })
    };
    swap.into_iter().flatten().map(begin).collect::<Option<_>>().unwrap_or_default()
}

/// Returns the moves whose `BeginMove` step is in flight and not yet visible in the metadata.
fn starting_moves(view: View<'_>) -> impl Iterator<Item = (PartitionId, ReplicaMove)> {
    let in_metadata = move |partition: PartitionId| {
        let placed = view.topology.placement.get(usize::from(partition.0));
        placed.is_some_and(|placed| placed.replica_move.is_some())
    };
    view.in_flight.iter().filter_map(move |step| match step {
        Step::BeginMove { partition, replica_move, .. } if !in_metadata(*partition) => {
            Some((*partition, *replica_move))
        }
        _ => None,
    })
}

/// Returns the target replicas of each partition, indexed by partition.
pub(super) fn target_placement(view: View<'_>) -> Vec<Replicas> {
    let given_up = view.presumed_dead();
    let mut hosts = Candidate::of(view.topology.members.values());
    hosts.retain(|host| !given_up.contains(&host.node));
    let current: Vec<Replicas> = view.topology.placement.iter().map(PartitionPlacement::after_move).collect();
    let mut wanted = target(&hosts, current.len() as u16, replication_factor(hosts.len()), &current);
    for (replicas, leader) in wanted.iter_mut().zip(leader_costs::preferred_leaders(view, &current).unwrap_or_default())
    {
        replicas.sort_by_key(|node| *node != leader);
    }
    wanted
}

/// Plans a move that removes a damaged replica. The replacement is chosen after the removal, because a node must drop
/// its old replica before it receives a new one.
///
/// The exception is a node that is already a voter, left over from a move that was cancelled on the basis of a stale
/// report. It is added in the same move, because there may be too few healthy replicas without it.
fn remove_damaged(
    view: View<'_>,
    partition: PartitionId,
    placed: &PartitionPlacement,
) -> Option<(Reason, ReplicaMove)> {
    let damaged = placed.replicas.iter().copied().find(|node| view.is_damaged(*node, partition, placed))?;
    let voters = &view.observed.partitions.get(&partition)?.voters;
    let add = voters.iter().copied().find(|node| !placed.replicas.contains(node) && view.topology.is_active(*node));
    Some((Reason::Damaged, ReplicaMove { add, remove: Some(damaged) }))
}

/// Returns the first move on the way from `now` to `wanted`. Permanently lost replicas are removed first.
fn first_move(
    view: View<'_>,
    given_up: &BTreeSet<NodeId>,
    now: &Replicas,
    wanted: &Replicas,
) -> Option<(Reason, ReplicaMove)> {
    // A partition that is short of replicas must not wait for a node that is down while another could have one.
    let must_wait = |node: &NodeId| now.len() < wanted.len() && !view.is_alive(*node);
    let add = wanted.iter().copied().filter(|node| !now.contains(node)).min_by_key(must_wait);
    let goes = now.iter().copied().filter(|node| !wanted.contains(node));
    let remove = goes.min_by_key(|node| removal_reason(view, given_up, *node));
    let moving = ReplicaMove { add, remove };
    (add.is_some() || remove.is_some()).then(|| (reason(view, given_up, moving), moving))
}

fn removal_reason(view: View<'_>, given_up: &BTreeSet<NodeId>, node: NodeId) -> Reason {
    match view.topology.state(node) {
        None | Some(MemberState::Removed | MemberState::Query) => Reason::Lost,
        Some(_) if given_up.contains(&node) => Reason::Lost,
        Some(MemberState::Draining) => Reason::Drained,
        Some(MemberState::Active) => Reason::Balance,
    }
}

fn reason(view: View<'_>, given_up: &BTreeSet<NodeId>, moving: ReplicaMove) -> Reason {
    moving.remove.map_or(Reason::Missing, |node| removal_reason(view, given_up, node))
}

/// Returns whether the move could complete in the current state without reducing the partition's fault tolerance.
fn may_begin(
    view: View<'_>,
    partition: PartitionId,
    placed: &PartitionPlacement,
    report: &GroupReport,
    reason: Reason,
    moving: ReplicaMove,
) -> bool {
    // The new node must have dropped any earlier replica of this partition. Only a report that is at least as recent as
    // this placement can show that.
    let is_empty = |node: NodeId| {
        let node_report = view.observed.nodes.get(&node);
        node_report.is_some_and(|node_report| {
            node_report.revision >= placed.revision && !node_report.replicas.contains(&partition)
        })
    };
    let votes = |node: NodeId| reason == Reason::Damaged && report.voters.contains(&node);
    let stays_up = |node: NodeId| view.is_alive(node) && !view.topology.stop_leases.contains_key(&node);
    let can_come = moving.add.is_none_or(|node| stays_up(node) && (is_empty(node) || votes(node)));

    let after = PartitionPlacement { replica_move: Some(moving), ..placed.clone() }.after_move();
    let sound = |nodes: &[NodeId]| nodes.iter().filter(|node| view.is_healthy(**node, partition, placed)).count();
    let voters: Vec<NodeId> = report.voters.iter().copied().collect();
    // A move purely for balance requires all current replicas to be healthy.
    let enough = match reason {
        Reason::Balance => sound(&placed.replicas) == placed.replicas.len(),
        Reason::Lost | Reason::Missing | Reason::Drained => sound(&after) > after.len() / 2,
        // The remaining voters must be able to commit the change, and to continue on their own.
        Reason::Damaged => sound(&voters) > voters.len() / 2 && sound(&after) > after.len() / 2,
    };

    // A draining node transfers its leadership first, because that does not have to wait for data.
    let leads = moving.remove == Some(report.leader) && reason == Reason::Drained;
    let handed_over = !leads || !after.iter().any(|node| super::leaders::can_lead(view, report, *node));
    can_come && enough && handed_over
}

/// The number of additional replica moves that may start within the concurrency limits.
struct MoveBudget {
    in_cluster: usize,
    per_node_max: usize,
    by_node: BTreeMap<NodeId, usize>,
}

impl MoveBudget {
    fn left(view: View<'_>) -> Self {
        let ControllerLimits { moves_max, moves_per_node_max, .. } = view.limits;
        let mut budget = Self { in_cluster: *moves_max, per_node_max: *moves_per_node_max, by_node: BTreeMap::new() };
        let moves = view.placement().filter_map(|(partition, placed)| Some((partition, placed.replica_move?)));
        for (partition, moving) in moves.chain(starting_moves(view)) {
            budget.in_cluster = budget.in_cluster.saturating_sub(1);
            let leader = view.observed.partitions.get(&partition).map(|report| report.leader);
            budget.count(moving, leader);
        }
        budget
    }

    fn take(&mut self, moving: ReplicaMove, leader: NodeId) -> bool {
        let full = |node: &NodeId| self.by_node.get(node).is_some_and(|moves| *moves >= self.per_node_max);
        if self.in_cluster == 0 || copying(moving, Some(leader)).iter().any(full) {
            return false;
        }
        self.in_cluster -= 1;
        self.count(moving, Some(leader));
        true
    }

    fn count(&mut self, moving: ReplicaMove, leader: Option<NodeId>) {
        for node in copying(moving, leader) {
            *self.by_node.entry(node).or_default() += 1;
        }
    }
}

/// Returns the sender and the receiver of a move. Empty if the move only removes a replica.
fn copying(moving: ReplicaMove, leader: Option<NodeId>) -> Vec<NodeId> {
    moving.add.map_or(Vec::new(), |add| leader.into_iter().chain([add]).collect())
}

fn prefer(view: View<'_>, at_rest: &BTreeSet<PartitionId>, wanted: &[Replicas]) -> Vec<Step> {
    let other = |((partition, placed), wanted): ((PartitionId, &PartitionPlacement), &Replicas)| {
        let leader = *wanted.first()?;
        let differs = placed.replicas.first() != Some(&leader) && placed.replicas.contains(&leader);
        let step = Step::PreferLeader { partition, epoch: placed.epoch, leader };
        (differs && at_rest.contains(&partition)).then_some(step)
    };
    view.placement().zip(wanted).filter_map(other).collect()
}
