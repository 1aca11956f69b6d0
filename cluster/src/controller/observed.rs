//! What groups and nodes report. Any of it may be old.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::{NodeId, PartitionId};

use super::limits::ControllerLimits;
use crate::group::GroupReport;

/// Everything known beside the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// The metadata group's own.
    pub meta: Option<GroupReport>,
    /// Of each group the report of the highest term; none while it has no leader that was heard of.
    pub partitions: BTreeMap<PartitionId, GroupReport>,
    pub nodes: BTreeMap<NodeId, NodeReport>,
}

/// What is known of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    /// Since something came from it; since the observer began, when nothing ever did.
    pub silence: Duration,
    /// Revision of the topology that it had applied when it said the rest.
    pub revision: u64,
    /// Partitions of which it has a replica on disk.
    pub replicas: BTreeSet<PartitionId>,
    /// Those among them that lost something others count on. They take no part.
    pub damaged: BTreeSet<PartitionId>,
    /// It is about to stop, and hands its leads over.
    pub leaving: bool,
    /// The newest version of the protocol that it speaks; unknown of one that does not report.
    pub protocol: Option<u32>,
    /// How far its own clock is ahead of the time that most agree on; unknown while they do not, or if it does not report.
    pub clock_ahead_ms: Option<i64>,
}

impl Observed {
    /// Without what damaged replicas had: it was acknowledged once, and is gone.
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

    /// Whether something came from the node lately.
    pub fn is_alive(&self, node: NodeId, limits: &ControllerLimits) -> bool {
        self.nodes.get(&node).is_some_and(|report| report.silence <= limits.alive_silence_max)
    }
}
