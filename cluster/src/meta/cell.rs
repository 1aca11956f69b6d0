//! The record of a cluster's cells. [`crate::placement`] decides them.

use std::collections::BTreeSet;

use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

/// A few nodes, and the partitions whose replicas belong on them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cell {
    pub nodes: BTreeSet<NodeId>,
    pub partitions: BTreeSet<u16>,
}

/// The cells that the controller has last decided on. They may lag behind the members and the partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cells {
    /// Starts at 1, and is incremented by each change.
    pub version: u64,
    pub list: Vec<Cell>,
}

impl Cells {
    /// Returns the record with which a cluster starts to use cells.
    pub fn first(list: Vec<Cell>) -> Self {
        Self { version: 1, list }
    }

    /// Returns the record that follows this one.
    #[must_use]
    pub fn next(&self, list: Vec<Cell>) -> Self {
        Self { version: self.version.saturating_add(1), list }
    }

    pub fn cell_of(&self, node: NodeId) -> Option<&Cell> {
        self.list.iter().find(|cell| cell.nodes.contains(&node))
    }
}
