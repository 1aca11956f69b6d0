//! Decides which replica moves start. Moves lead from the current placement to the target of [`crate::placement`], most
//! urgent first and within the limits. When no replica is moving, this module updates the preferred leaders, and
//! after that it swaps replicas to balance memory.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{NodeId, PartitionId};

use super::goal::Goal;
use super::step::Step;
use super::{ControllerLimits, View, cell_swaps, swaps};
use crate::group::GroupReport;
use crate::meta::{MemberState, PartitionPlacement, ReplicaMove};
use crate::placement::Replicas;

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

pub(super) fn next(view: View<'_>, goal: &Goal, at_rest: &BTreeSet<PartitionId>) -> Vec<Step> {
    let wanted = &goal.target.replicas;

    let mut moves: Vec<(Reason, PartitionId, ReplicaMove)> = Vec::new();
    for ((partition, placed), wanted) in view.placement().zip(wanted) {
        if at_rest.contains(&partition)
            && let Some((reason, moving)) =
                remove_damaged(view, partition, placed).or_else(|| first_move(view, goal, &placed.replicas, wanted))
        {
            moves.push((reason, partition, moving));
        }
    }
    // Moves from full nodes to empty ones go first, so that no node holds much more on the way than at the end.
    let load = |node: Option<NodeId>| node.map_or(0, |node| view.topology.replicas_on(node) as isize);
    moves.sort_by_cached_key(|(reason, partition, it)| (*reason, load(it.add) - load(it.remove), *partition));

    let is_quiet = at_rest.len() == view.topology.placement.len() && view.in_flight.is_empty();
    let is_at_target = moves.is_empty() && is_quiet && !goal.is_paused && goal.record_cells(view).is_none();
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
        steps = prefer(view, at_rest, wanted);
        if steps.is_empty() && is_at_target {
            steps = cell_swaps::best(view, &goal.hosts.remaining).map_or_else(|| begin_swap(view), |swap| vec![swap]);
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

/// Returns the first move on the way from `now` to `wanted`. Permanently lost replicas are removed first, and the
/// preferred leader last.
fn first_move(view: View<'_>, goal: &Goal, now: &Replicas, wanted: &Replicas) -> Option<(Reason, ReplicaMove)> {
    let is_short = now.len() < wanted.len();
    let waits = |node: NodeId| match removal_reason(view, goal, node) {
        Reason::Balance => goal.is_paused || is_short,
        _ => goal.is_paused && goal.hosts.dead.contains(&node),
    };
    let goes = now.iter().copied().filter(|node| !wanted.contains(node) && !waits(*node));
    let remove = goes.min_by_key(|node| (removal_reason(view, goal, *node), now.first() == Some(node)));
    if remove.is_none() && !is_short {
        return None;
    }

    // A partition that is short of replicas must not wait for a node that is down while another could have one.
    // Otherwise the zones come first, so that they stay spread between the moves of a partition.
    let order = |node: &NodeId| {
        let is_down = !view.is_alive(*node);
        let staying = now.iter().filter(|other| Some(**other) != remove);
        (is_short && is_down, staying.filter(|other| view.topology.share_zone(*node, **other)).count(), is_down)
    };
    let add = wanted.iter().copied().filter(|node| !now.contains(node)).min_by_key(order);
    Some((remove.map_or(Reason::Missing, |node| removal_reason(view, goal, node)), ReplicaMove { add, remove }))
}

fn removal_reason(view: View<'_>, goal: &Goal, node: NodeId) -> Reason {
    match view.topology.state(node) {
        None | Some(MemberState::Removed | MemberState::Query) => Reason::Lost,
        Some(_) if goal.hosts.dead.contains(&node) => Reason::Lost,
        Some(MemberState::Draining) => Reason::Drained,
        Some(MemberState::Active) => Reason::Balance,
    }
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
