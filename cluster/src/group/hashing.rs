//! A group's side of the [running hash](crate::log_hash).

use std::sync::Arc;

use super::Group;
use crate::log_hash::HashMark;
use crate::raft::Commands;
use crate::state_machine::{CheckpointError, Export};

impl Group {
    /// Returns the recent hashes of this replica, oldest first. There are none before the hash has started.
    pub(crate) fn hash_marks(&self) -> Vec<HashMark> {
        self.machine.hash_marks()
    }

    /// Proposes the entry at which all replicas start their hashes. Returns `false` if this is not the moment for it.
    pub(crate) async fn start_hash(&self) -> bool {
        // A leadership transfer relies on the Raft log not growing.
        let is_changing = self.changing.try_lock().is_err();
        !is_changing && self.raft.client_write_ff(Commands(Vec::new()), None).await.is_ok()
    }

    /// Returns a Raft snapshot of this replica, and the index of the last entry in it. Blocks.
    pub(crate) fn export(&self) -> Result<(Arc<dyn Export>, u64), CheckpointError> {
        let copy = self.machine.export()?;
        Ok((copy.export, copy.state.applied.map_or(0, |applied| applied.index)))
    }

    /// Applies `command` in place of the next entry of the current leader.
    #[cfg(test)]
    pub(crate) fn apply_forged(&self, command: bytes::Bytes) {
        let mut log_id = self.machine.applied().unwrap();
        log_id.index += 1;
        let payload = openraft::EntryPayload::Normal(Commands(vec![command]));
        self.machine.apply(vec![openraft::Entry { log_id, payload }]);
    }
}
