//! Cells: small sets of nodes that share their partitions only with each other, so that few pairs of nodes hold a quorum
//! of any partition. See `docs/adr/0072-cells.md`.
//!
//! Invariants: each candidate and each partition is in exactly one cell, and each cell can spread its replicas over as
//! many zones as the whole cluster could. Cells that have just been arranged stay as they are, wherever the replicas are.

mod forming;
mod preview;
mod sharing;
#[cfg(test)]
mod tests;
mod zones;

pub use preview::CellPreview;

use super::{Candidate, Replicas, replication_factor, target};
use crate::meta::{Cell, PartitionPlacement, Topology};
use zones::Zones;

/// Where the replicas of a cluster belong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Empty if the cluster has no cells.
    pub cells: Vec<Cell>,
    /// The nodes of each partition, indexed by partition.
    pub replicas: Vec<Replicas>,
}

impl Target {
    /// Places the replicas on `hosts`, in cells if the cluster uses them. Moves in progress count as complete.
    pub fn of(topology: &Topology, hosts: &[Candidate]) -> Self {
        let current: Vec<Replicas> = topology.placement.iter().map(PartitionPlacement::after_move).collect();
        match &topology.cells {
            Some(cells) => Self::in_cells(hosts, &cells.list, &current),
            None => {
                let replicas = target(hosts, current.len() as u16, replication_factor(hosts.len()), &current);
                Self { cells: Vec::new(), replicas }
            }
        }
    }

    fn in_cells(hosts: &[Candidate], previous: &[Cell], current: &[Replicas]) -> Self {
        let zones = Zones::new(hosts);
        let mut cells = forming::form(&zones, previous, current);
        sharing::share(&zones, &mut cells, current);

        let mut replicas = vec![Replicas::new(); current.len()];
        for cell in &cells {
            let own_hosts = Vec::from_iter(hosts.iter().filter(|host| cell.nodes.contains(&host.node)).cloned());
            let partitions = || cell.partitions.iter().map(|partition| usize::from(*partition));
            let before = Vec::from_iter(partitions().map(|partition| current[partition].clone()));
            let after = target(&own_hosts, before.len() as u16, replication_factor(hosts.len()), &before);
            for (partition, nodes) in partitions().zip(after) {
                replicas[partition] = nodes;
            }
        }
        Self { cells, replicas }
    }
}

/// Returns the part of a cell's partitions that its fullest node holds, for each of `cells`.
pub(crate) fn fullest_shares(hosts: &[Candidate], cells: &[Cell]) -> Vec<f64> {
    let zones = Zones::new(hosts);
    cells.iter().map(|cell| zones::THREE_NODES as f64 / zones.capacity(&cell.nodes).max(1) as f64).collect()
}
