//! Decides which nodes form a cell. A cell has three nodes, plus any that are left over. It lasts for as long as it can
//! hold a partition, and gives up the nodes that it can spare as soon as those can be part of a new cell.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::NodeId;

use super::zones::Zones;
use crate::meta::Cell;
use crate::placement::{REPLICATION_FACTOR_MAX, Replicas};

/// Maximum number of nodes from which the search for a new cell starts. It bounds the time in a large cluster.
const STARTS_MAX: usize = 32;

type Nodes = BTreeSet<NodeId>;

/// Returns the cells of all candidates. Those that continue one of `previous` still list its partitions.
pub(super) fn form(zones: &Zones<'_>, previous: &[Cell], current: &[Replicas]) -> Vec<Cell> {
    let mut unseen = zones.nodes();
    let mut cells = Vec::new();
    // What is left of a cell stays together, so that its replicas can stay too.
    let mut left_over: Vec<Nodes> = Vec::new();
    for cell in previous {
        let nodes: Nodes = cell.nodes.iter().copied().filter(|node| unseen.remove(node)).collect();
        if zones.is_complete(&nodes) {
            cells.push(Cell { nodes, partitions: cell.partitions.clone() });
        } else {
            left_over.push(nodes);
        }
    }
    left_over.extend(unseen.into_iter().map(|node| Nodes::from([node])));

    let mut forming = Forming { zones, ties: Ties::new(&zones.nodes(), current), cells, left_over };
    forming.add_cells();
    forming.attach_left_over();
    // A cell that has taken a node in may now spare one of another zone.
    forming.add_cells();
    forming.cells
}

struct Forming<'a> {
    zones: &'a Zones<'a>,
    ties: Ties,
    cells: Vec<Cell>,
    left_over: Vec<Nodes>,
}

impl Forming<'_> {
    fn add_cells(&mut self) {
        while let Some(nodes) = self.best_new_cell() {
            for others in self.cells.iter_mut().map(|cell| &mut cell.nodes).chain(&mut self.left_over) {
                others.retain(|node| !nodes.contains(node));
            }
            self.cells.push(Cell { nodes, partitions: BTreeSet::new() });
        }
    }

    /// Returns the three available nodes that share the fewest partitions with other nodes.
    fn best_new_cell(&self) -> Option<Nodes> {
        let larger = self.cells.iter().map(|cell| &cell.nodes).filter(|nodes| nodes.len() > REPLICATION_FACTOR_MAX);
        let available: Vec<NodeId> = self.left_over.iter().chain(larger).flatten().copied().collect();
        let starts = available.iter().filter(|node| self.can_leave(**node, &Nodes::new())).take(STARTS_MAX);
        let found = starts.filter_map(|start| self.complete(*start, &available));
        found.min_by_key(|nodes| self.ties.to_others(nodes))
    }

    fn complete(&self, start: NodeId, available: &[NodeId]) -> Option<Nodes> {
        let mut nodes = Nodes::from([start]);
        while nodes.len() < REPLICATION_FACTOR_MAX {
            let fitting = available.iter().copied().filter(|node| self.zones.may_add(*node, &nodes));
            let mut fitting: Vec<NodeId> = fitting.collect();
            fitting.sort_by_cached_key(|node| self.ties.total(*node) - 2 * self.ties.between(*node, &nodes));
            let next = fitting.into_iter().find(|node| self.can_leave(*node, &nodes))?;
            nodes.insert(next);
        }
        Some(nodes)
    }

    /// Returns whether the node's cell, if it has one, stays complete without it and without `leaving`.
    fn can_leave(&self, node: NodeId, leaving: &Nodes) -> bool {
        self.cells.iter().find(|cell| cell.nodes.contains(&node)).is_none_or(|cell| {
            let staying: Nodes = cell.nodes.difference(leaving).copied().filter(|other| *other != node).collect();
            self.zones.is_complete(&staying)
        })
    }

    /// Adds the remaining nodes to the cells that have the fewest in their zones.
    fn attach_left_over(&mut self) {
        let zones = self.zones;
        for nodes in std::mem::take(&mut self.left_over).into_iter().filter(|nodes| !nodes.is_empty()) {
            let crowding = |cell: &Cell| nodes.iter().map(|node| zones.count_beside(*node, &cell.nodes)).sum::<usize>();
            match self.cells.iter_mut().min_by_key(|cell| (crowding(cell), cell.nodes.len())) {
                Some(cell) => cell.nodes.extend(nodes),
                // The cluster has fewer than three nodes.
                None => self.cells.push(Cell { nodes, partitions: BTreeSet::new() }),
            }
        }
    }
}

/// The number of partitions that each node shares with each other node.
struct Ties(BTreeMap<NodeId, BTreeMap<NodeId, i64>>);

impl Ties {
    fn new(nodes: &Nodes, current: &[Replicas]) -> Self {
        let mut shared: BTreeMap<NodeId, BTreeMap<NodeId, i64>> = nodes.iter().map(|it| (*it, [].into())).collect();
        for replicas in current {
            let holders = || replicas.iter().filter(|node| nodes.contains(node));
            for node in holders() {
                for other in holders().filter(|other| *other != node) {
                    *shared.entry(*node).or_default().entry(*other).or_default() += 1;
                }
            }
        }
        Self(shared)
    }

    fn total(&self, node: NodeId) -> i64 {
        self.0[&node].values().sum()
    }

    fn between(&self, node: NodeId, others: &Nodes) -> i64 {
        others.iter().filter_map(|other| self.0[&node].get(other)).sum()
    }

    fn to_others(&self, nodes: &Nodes) -> i64 {
        nodes.iter().map(|node| self.total(*node) - self.between(*node, nodes)).sum()
    }
}
