//! Shares the partitions among the cells, so that the fullest node of the cluster has as few replicas as possible.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::zones::Zones;
use crate::meta::Cell;
use crate::placement::{Replicas, mix};

/// Gives each partition to one cell. As far as there is room, it stays in the cell that lists it, and otherwise goes to
/// the one that has most of its replicas.
pub(super) fn share(zones: &Zones<'_>, cells: &mut [Cell], current: &[Replicas]) {
    let mut wishes = Vec::new();
    for (partition, replicas) in (0..).zip(current) {
        for (at, cell) in cells.iter().enumerate() {
            let is_listed = cell.partitions.contains(&partition);
            let held = replicas.iter().filter(|node| cell.nodes.contains(node)).count();
            if is_listed || held > 0 {
                // The hash keeps the oldest partitions, which have the rule groups, from all staying in one cell.
                wishes.push((Reverse((is_listed, held)), mix(partition.into()), partition, at));
            }
        }
    }
    wishes.sort_unstable();

    let mut quotas = Quotas::new(cells.iter().map(|cell| zones.capacity(&cell.nodes).max(1)).collect(), current.len());
    let mut homeless: BTreeSet<u16> = (0..current.len() as u16).collect();
    cells.iter_mut().for_each(|cell| cell.partitions.clear());
    for (_, _, partition, at) in wishes {
        if homeless.contains(&partition) && quotas.take(at) {
            homeless.remove(&partition);
            cells[at].partitions.insert(partition);
        }
    }

    for partition in homeless {
        let Some(at) = quotas.emptiest() else { return };
        quotas.counts[at] += 1;
        cells[at].partitions.insert(partition);
    }
}

/// The room for partitions in each cell.
struct Quotas {
    capacities: Vec<usize>,
    counts: Vec<usize>,
    /// The load of the fullest cell in the most even distribution.
    load_max: u64,
    /// The number of cells that may still reach that load. It goes to those that ask first.
    fullest_left: usize,
}

impl Quotas {
    fn new(capacities: Vec<usize>, partitions: usize) -> Self {
        let mut quotas = Self { counts: vec![0; capacities.len()], capacities, load_max: 0, fullest_left: 0 };
        for _ in 0..partitions {
            let Some(at) = quotas.emptiest() else { break };
            let load = quotas.next_load(at);
            quotas.fullest_left = if load == quotas.load_max { quotas.fullest_left + 1 } else { 1 };
            quotas.load_max = load;
            quotas.counts[at] += 1;
        }
        quotas.counts.fill(0);
        quotas
    }

    /// Returns the load of a cell with one more partition, as a fixed-point number.
    fn next_load(&self, at: usize) -> u64 {
        ((self.counts[at] as u64 + 1) << 32) / self.capacities[at] as u64
    }

    fn emptiest(&self) -> Option<usize> {
        (0..self.counts.len()).min_by_key(|at| self.next_load(*at))
    }

    /// Counts one more partition in a cell, and returns whether there was room for it.
    fn take(&mut self, at: usize) -> bool {
        let load = self.next_load(at);
        if load == self.load_max && self.fullest_left > 0 {
            self.fullest_left -= 1;
        } else if load >= self.load_max {
            return false;
        }
        self.counts[at] += 1;
        true
    }
}
