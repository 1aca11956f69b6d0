//! The steps that the controller issues, each for one group or node.

use std::collections::BTreeSet;
use std::fmt;

use pharos_model::{NodeId, PartitionId};

use crate::group::GroupReport;
use crate::meta::{Cells, PartitionPlacement, ReplicaMove};

/// A Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum GroupKey {
    Meta,
    Partition(PartitionId),
}

impl fmt::Display for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Meta => f.write_str("the metadata"),
            Self::Partition(partition) => write!(f, "partition {partition}"),
        }
    }
}

/// The leader, term, configuration and placement epoch for which a change to a group was planned. The change is
/// rejected if any of them differs. See [`crate::controller`] for where they are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard {
    pub group: GroupKey,
    /// The leader that executes the step.
    pub leader: NodeId,
    pub term: u64,
    /// Raft log index of the group's configuration.
    pub config: u64,
    /// Epoch of the partition's placement. Zero for the metadata group, which has no placement.
    pub epoch: u64,
}

impl Guard {
    pub(super) fn of_partition(partition: PartitionId, placed: &PartitionPlacement, report: &GroupReport) -> Self {
        Self {
            group: GroupKey::Partition(partition),
            leader: report.leader,
            term: report.term,
            config: report.config_index,
            epoch: placed.epoch,
        }
    }
}

/// One action of the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    BeginMove {
        partition: PartitionId,
        epoch: u64,
        replica_move: ReplicaMove,
    },
    FinishMove {
        partition: PartitionId,
        epoch: u64,
        replica_move: ReplicaMove,
    },
    CancelMove {
        partition: PartitionId,
        epoch: u64,
        replica_move: ReplicaMove,
    },
    /// Makes `leader` the preferred leader by putting it first in the placement.
    PreferLeader {
        partition: PartitionId,
        epoch: u64,
        leader: NodeId,
    },
    /// Records the next version of the cells.
    SetCells(Cells),
    /// Starts replicating the Raft log to a node without a vote.
    AddLearner {
        guard: Guard,
        node: NodeId,
    },
    RemoveLearner {
        guard: Guard,
        node: NodeId,
    },
    /// Sets the voters. Current voters that are not in the set leave the group.
    ChangeVoters {
        guard: Guard,
        voters: BTreeSet<NodeId>,
    },
    /// Transfers leadership to `to`. The transfer is abandoned if that node does not become the leader soon.
    TransferLeader {
        guard: Guard,
        to: NodeId,
    },
    /// Puts a protocol version into effect that all members support.
    RaiseProtocol {
        to: u32,
        speakers: BTreeSet<NodeId>,
    },
    /// Removes a query node that has fallen silent.
    RemoveQueryNode {
        node: NodeId,
    },
    /// Deletes the replica of a node that is in neither the placement of `epoch` nor the configuration at the index
    /// `config`.
    DropReplica {
        partition: PartitionId,
        node: NodeId,
        epoch: u64,
        config: u64,
    },
}

impl Step {
    /// Returns the metric label for this kind of step.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::BeginMove { .. } => "begin_move",
            Self::FinishMove { .. } => "finish_move",
            Self::CancelMove { .. } => "cancel_move",
            Self::PreferLeader { .. } => "prefer_leader",
            Self::SetCells(_) => "set_cells",
            Self::AddLearner { .. } => "add_learner",
            Self::RemoveLearner { .. } => "remove_learner",
            Self::ChangeVoters { .. } => "change_voters",
            Self::TransferLeader { .. } => "transfer_leader",
            Self::RaiseProtocol { .. } => "raise_protocol",
            Self::RemoveQueryNode { .. } => "remove_query_node",
            Self::DropReplica { .. } => "drop_replica",
        }
    }

    /// Describes the step for operators.
    fn action(&self) -> String {
        let all = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|node| node.to_string()).collect::<Vec<_>>().join(", ");
        match self {
            Self::BeginMove { replica_move, .. } => format!("begin: {replica_move}"),
            Self::FinishMove { replica_move, .. } => format!("finish: {replica_move}"),
            Self::CancelMove { replica_move, .. } => format!("cancel: {replica_move}"),
            Self::PreferLeader { leader, .. } => format!("prefer node {leader} as leader"),
            Self::SetCells(cells) => format!("record version {} of the cells", cells.version),
            Self::AddLearner { node, .. } => format!("add node {node} as learner"),
            Self::RemoveLearner { node, .. } => format!("remove learner node {node}"),
            Self::ChangeVoters { voters, .. } => format!("make these nodes the voters: {}", all(voters)),
            Self::TransferLeader { to, .. } => format!("transfer leadership to node {to}"),
            Self::RaiseProtocol { to, .. } => format!("raise the protocol to version {to}"),
            Self::RemoveQueryNode { node } => format!("remove query node {node}, which is silent"),
            Self::DropReplica { node, .. } => format!("remove the old replica of node {node}"),
        }
    }

    /// Returns the group that the step applies to.
    pub fn group(&self) -> GroupKey {
        match self {
            Self::BeginMove { partition, .. }
            | Self::FinishMove { partition, .. }
            | Self::CancelMove { partition, .. }
            | Self::PreferLeader { partition, .. }
            | Self::DropReplica { partition, .. } => GroupKey::Partition(*partition),
            Self::AddLearner { guard, .. }
            | Self::RemoveLearner { guard, .. }
            | Self::ChangeVoters { guard, .. }
            | Self::TransferLeader { guard, .. } => guard.group,
            Self::SetCells(_) | Self::RaiseProtocol { .. } | Self::RemoveQueryNode { .. } => GroupKey::Meta,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.group(), self.action())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_displays_its_action_and_its_nodes() {
        let partition = PartitionId(3);
        let replica_move = ReplicaMove { add: Some(NodeId(0xab)), remove: Some(NodeId(1)) };
        let begin = Step::BeginMove { partition, epoch: 1, replica_move };
        assert_eq!(
            begin.to_string(),
            "partition 3: begin: move the replica of node 0000000000000001 to node 00000000000000ab"
        );
        let guard = Guard { group: GroupKey::Meta, leader: NodeId(1), term: 1, config: 1, epoch: 0 };
        let voters = BTreeSet::from([1, 2].map(NodeId));
        let change = Step::ChangeVoters { guard, voters };
        assert_eq!(change.to_string(), "the metadata: make these nodes the voters: 0000000000000001, 0000000000000002");
    }
}
