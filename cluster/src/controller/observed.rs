//! The reports of groups and nodes. Any of them may be stale.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::{NodeId, PartitionId};

use super::limits::ControllerLimits;
use crate::group::GroupReport;
use crate::health::NodeHealth;

/// The controller's inputs other than the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// The report of the metadata group.
    pub meta: Option<GroupReport>,
    /// For each partition, the report with the highest term. Missing while no leader has reported.
    pub partitions: BTreeMap<PartitionId, GroupReport>,
    pub nodes: BTreeMap<NodeId, NodeReport>,
    /// The storage members that no member hears from, and for how long that has been so.
    pub absences: BTreeMap<NodeId, Duration>,
}

/// The last known state of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    /// Time since the last message from the node, or since the observer started if there has been none.
    pub silence: Duration,
    /// The topology revision that the node had applied when it sent this report.
    pub revision: u64,
    /// The partitions of which the node has a replica on disk.
    pub replicas: BTreeSet<PartitionId>,
    /// The replicas that have lost data that other nodes rely on. They do not participate in their groups.
    pub damaged: BTreeSet<PartitionId>,
    /// The node is transferring its leaderships and accepts none, because it is shutting down, its disk is full or
    /// slow, or its network is slow.
    pub leaving: bool,
    /// The newest protocol version that the node supports. `None` if it has not reported.
    pub protocol: Option<u32>,
    /// How far the node's clock is ahead of the agreed time. `None` if there is no agreement or the node has not
    /// reported.
    pub clock_ahead_ms: Option<i64>,
    pub health: NodeHealth,
}

impl Observed {
    /// Returns the observations without the match indexes of damaged replicas, which have lost entries that they once
    /// acknowledged.
    #[must_use]
    pub(super) fn without_damaged(&self) -> Self {
        let mut observed = self.clone();
        for (node, report) in &self.nodes {
            for partition in &report.damaged {
                if let Some(group) = observed.partitions.get_mut(partition) {
                    group.match_index.remove(node);
                }
            }
        }
        observed
    }

    /// Returns whether the node was heard from recently.
    pub fn is_alive(&self, node: NodeId, limits: &ControllerLimits) -> bool {
        self.nodes.get(&node).is_some_and(|report| report.silence <= limits.alive_silence_max)
    }
}
