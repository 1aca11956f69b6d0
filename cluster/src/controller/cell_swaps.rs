//! Balances the measured memory of cells, as [`super::swaps`] does for the nodes within one. A full cell exchanges a
//! large partition for a small one of an emptier cell, and ordinary moves then carry all of their replicas over.
//!
//! Each exchange lowers the load of the fuller of its two cells, so they end while the sizes stay the same.

use super::View;
use super::step::Step;
use super::swaps::{FULLEST_NODES, GAIN_PARTS};
use crate::meta::Cell;
use crate::placement::{Candidate, fullest_shares};

/// A cell, measured by its fullest node.
struct Load<'a> {
    at: usize,
    cell: &'a Cell,
    /// The part of the cell's partitions that this node holds.
    share: f64,
    bytes: f64,
}

/// Returns the most useful exchange. The recorded cells must be those of `hosts`. There is none unless every partition has
/// reported its memory.
pub(super) fn best(view: View<'_>, hosts: &[Candidate]) -> Option<Step> {
    let cells = view.topology.cells.as_ref().filter(|cells| cells.list.len() > 1)?;
    let size = |(partition, _)| Some(view.observed.partitions.get(&partition)?.memory_bytes? as f64);
    let sizes: Vec<f64> = view.placement().map(size).collect::<Option<_>>()?;

    let mut loads = Vec::new();
    for (at, (cell, share)) in cells.list.iter().zip(fullest_shares(hosts, &cells.list)).enumerate() {
        let bytes: f64 = cell.partitions.iter().map(|partition| sizes[usize::from(*partition)]).sum();
        loads.push(Load { at, cell, share, bytes: bytes * share });
    }
    let mean = loads.iter().map(|load| load.bytes).sum::<f64>() / loads.len() as f64;
    let gap_max = view.limits.memory_gap_max(mean as u64) as f64;
    loads.retain(|load| load.cell.nodes.iter().all(|node| view.accepts_work(*node)));
    loads.sort_by(|one, other| other.bytes.total_cmp(&one.bytes));

    for full in loads.iter().take(FULLEST_NODES) {
        for empty in loads.iter().rev().take_while(|empty| empty.bytes + gap_max < full.bytes) {
            let Some((large, small)) = between(full, empty, &sizes, gap_max / GAIN_PARTS as f64) else { continue };
            let mut list = cells.list.clone();
            for (at, given, taken) in [(full.at, large, small), (empty.at, small, large)] {
                list[at].partitions.remove(&given);
                list[at].partitions.insert(taken);
            }
            return Some(Step::SetCells(cells.next(list)));
        }
    }
    None
}

/// Returns the partitions of `full` and `empty` whose exchange leaves the fuller of the two with the least.
fn between(full: &Load<'_>, empty: &Load<'_>, sizes: &[f64], gain_min: f64) -> Option<(u16, u16)> {
    let mut best = None;
    let mut bytes_max = full.bytes - gain_min;
    for large in &full.cell.partitions {
        for small in &empty.cell.partitions {
            let moved = sizes[usize::from(*large)] - sizes[usize::from(*small)];
            let bytes = (full.bytes - moved * full.share).max(empty.bytes + moved * empty.share);
            if bytes < bytes_max {
                best = Some((*large, *small));
                bytes_max = bytes;
            }
        }
    }
    best
}
