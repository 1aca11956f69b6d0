//! The errors of opening, running and removing a group.

use std::time::Duration;

use pharos_wal::LogError;
use pharos_wal::entry::GroupId;

use super::StartMode;

/// The reason why a group could not be opened or why its Raft core stopped.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    #[error("the checkpoint of {group} is damaged: its position in the log cannot be read")]
    Position { group: GroupId },
    #[error(
        "the checkpoint of {group} is missing or too old: {}, and the log starts after entry {purged}. See \
         docs/manual/troubleshooting.md#a-checkpoint-is-missing",
        applied.map_or("there is none".to_owned(), |index| format!("it ends at entry {index}"))
    )]
    CheckpointLost { group: GroupId, purged: u64, applied: Option<u64> },
    #[error("cannot read the log of {group}")]
    Replay { group: GroupId, source: LogError },
    #[error("cannot replay the log of {group}: {reason}")]
    Apply { group: GroupId, reason: String },
    #[error("Raft of {group} stopped: {reason}")]
    Core { group: GroupId, reason: String },
    #[error("{group} has no leader after {waited:?}")]
    NoLeader { group: GroupId, waited: Duration },
    #[error(
        "the replica of {group} lost log entries or votes: it stays offline until it is copied again from another node"
    )]
    DataLost { group: GroupId },
    #[error("cannot restart {group}: {reason}")]
    Restart { group: GroupId, reason: String },
    #[error("cannot remove {group} from the log")]
    Drop { group: GroupId, source: LogError },
}

impl GroupError {
    /// Returns whether the replica should be rebuilt from other nodes. A standalone node has none to rebuild from.
    pub(crate) fn is_damage(&self, start: StartMode) -> bool {
        match self {
            Self::DataLost { .. } => true,
            Self::CheckpointLost { .. } => start == StartMode::Join,
            _ => false,
        }
    }
}
