//! What it costs and gains to move a cluster into cells.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Target;
use crate::meta::{Cell, Topology};
use crate::placement::{Candidate, Replicas};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CellPreview {
    pub nodes: usize,
    pub cells: usize,
    pub replicas: usize,
    pub replicas_to_move: usize,
    pub node_pairs: usize,
    /// The number of pairs of nodes whose loss costs some partition its quorum.
    pub fatal_pairs_before: usize,
    pub fatal_pairs_after: usize,
}

impl CellPreview {
    /// Returns the preview, and the cells that it describes.
    pub fn of(topology: &Topology) -> (Self, Vec<Cell>) {
        let hosts = Candidate::of(topology.members.values());
        let before: Vec<Replicas> = topology.placement.iter().map(|placed| placed.replicas.clone()).collect();
        let previous = topology.cells.as_ref().map_or(&[][..], |cells| &cells.list[..]);
        let target = Target::in_cells(&hosts, previous, &before);
        (Self::between(&hosts, &before, &target), target.cells)
    }

    pub(super) fn between(hosts: &[Candidate], before: &[Replicas], after: &Target) -> Self {
        let new = |(before, after): (&Replicas, &Replicas)| after.iter().filter(|node| !before.contains(node)).count();
        Self {
            nodes: hosts.len(),
            cells: after.cells.len(),
            replicas: after.replicas.iter().map(Vec::len).sum(),
            replicas_to_move: before.iter().zip(&after.replicas).map(new).sum(),
            node_pairs: hosts.len() * hosts.len().saturating_sub(1) / 2,
            fatal_pairs_before: fatal_pairs(hosts, before),
            fatal_pairs_after: fatal_pairs(hosts, &after.replicas),
        }
    }
}

fn fatal_pairs(hosts: &[Candidate], placement: &[Replicas]) -> usize {
    let nodes: BTreeSet<_> = hosts.iter().map(|host| host.node).collect();
    let mut pairs = BTreeSet::new();
    for replicas in placement {
        let holders = || replicas.iter().filter(|node| nodes.contains(node));
        for one in holders() {
            pairs.extend(holders().filter(|other| one < *other).map(|other| (*one, *other)));
        }
    }
    pairs.len()
}
