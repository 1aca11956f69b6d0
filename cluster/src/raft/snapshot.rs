//! The snapshot type that openraft passes around.

use std::fmt;
use std::sync::Arc;

use super::arrival::IncomingSnapshot;
use super::state_machine::{SnapshotCopy, StateMachineDriver};
use crate::state_machine::CheckpointError;

/// A lazily created snapshot of a state machine. Openraft asks for the current snapshot often, but needs its bytes only
/// when a peer has fallen behind. The exported data may therefore be newer than the snapshot's metadata, so it carries
/// its own position and is sent under that.
pub(crate) struct SnapshotData(Source);

enum Source {
    Live(Arc<StateMachineDriver>),
    Received(IncomingSnapshot),
}

impl SnapshotData {
    pub(super) fn live(machine: Arc<StateMachineDriver>) -> Self {
        Self(Source::Live(machine))
    }

    pub(super) fn received(arrival: IncomingSnapshot) -> Self {
        Self(Source::Received(arrival))
    }

    /// Exports the snapshot for another node. No entries are applied while the state is captured.
    pub(super) fn into_snapshot(self) -> Result<SnapshotCopy, CheckpointError> {
        match self.0 {
            Source::Live(machine) => machine.export(),
            Source::Received(_) => {
                Err(CheckpointError::Damaged { reason: "a received Raft snapshot cannot be forwarded".to_owned() })
            }
        }
    }

    /// Returns the import that will replace the content of `machine`.
    pub(super) fn into_arrival(self, machine: &StateMachineDriver) -> Result<IncomingSnapshot, CheckpointError> {
        let other = match self.0 {
            Source::Received(arrival) => return Ok(arrival),
            Source::Live(other) => other,
        };
        let SnapshotCopy { state, export } = other.export()?;
        let mut arrival = machine.begin_snapshot_import(state)?;
        for number in 0.. {
            let Some(piece) = export.piece(number)? else { break };
            arrival.work(|import| import.write(&piece))?;
        }
        arrival.work(|import| import.finish())?;
        Ok(arrival)
    }
}

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.0 {
            Source::Live(_) => "SnapshotData::Live",
            Source::Received(_) => "SnapshotData::Received",
        })
    }
}
