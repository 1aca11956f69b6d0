//! The error type of linearizable reads.

use std::time::Duration;

use pharos_model::NodeId;
use pharos_wal::entry::GroupId;

use crate::proposer::leader_text;
use crate::quorum::NoQuorum;

/// The reason why a read cannot be served linearizably.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("this node is not the leader of {group}, {}", leader_text(*leader))]
    NotLeader { group: GroupId, leader: Option<NodeId> },
    #[error("cannot confirm the leader of {group}: {reason}")]
    LeadershipUnconfirmed { group: GroupId, reason: String },
    #[error(transparent)]
    NoQuorum(NoQuorum),
    #[error("{group} is stopped on this node")]
    Stopped { group: GroupId },
    #[error("the replica of {group} on this node has not caught up to entry {index} within {waited:?}")]
    NotCaughtUp { group: GroupId, index: u64, waited: Duration },
}
