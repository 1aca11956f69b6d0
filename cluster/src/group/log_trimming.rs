//! Checkpoints a group's state machine and purges the Raft log that the checkpoints cover. [`crate::checkpoint`] decides
//! when.

use std::sync::Arc;
use std::time::Duration;

use pharos_model::NodeId;
use tracing::info;

use super::{Group, RaftLogId};
use crate::raft::{Checkpoints, Peek, durable, to_log_id};
use crate::state_machine::CheckpointError;

/// Timeout for openraft to report a checkpoint or a purge, which takes one iteration of its main loop.
const CORE_ROUND_MAX: Duration = Duration::from_secs(10);

/// Raft log entries are not retained for a snapshot receiver that has been silent for this long.
const SNAPSHOT_RECEIVER_SILENCE_MAX: Duration = Duration::from_secs(60);

impl Group {
    /// Returns the bytes of Raft log that no checkpoint covers.
    pub fn log_bytes(&self) -> u64 {
        self.log.live_bytes()
    }

    pub(crate) fn checkpoint_bytes(&self) -> u64 {
        self.machine.state_machine().checkpoint_bytes()
    }

    /// Returns whether a checkpoint would shorten the Raft log, even if the state is unchanged.
    pub(crate) fn has_log_to_cover(&self) -> bool {
        let Checkpoints { older, newest } = self.machine.checkpoints();
        self.log_bytes() > 0 || older != newest
    }

    /// Returns the index of the newest purged entry.
    pub fn log_begins_after(&self) -> Option<u64> {
        self.log.gone().map(|gone| gone.index)
    }

    /// Returns the oldest WAL segment that the group needs.
    pub fn oldest_segment(&self) -> Option<u64> {
        self.log.oldest_segment()
    }

    /// Makes everything that has been applied durable in the state machine. The Raft log before the previous checkpoint
    /// may then be purged (see `trim_log`). If the new checkpoint turns out to be corrupt, the previous one and the
    /// Raft log still have everything.
    pub async fn checkpoint(&self) -> Result<(), CheckpointError> {
        let Checkpoints { older, newest } = self.machine.checkpoints();
        // Unchanged state is saved again if the Raft log is retained only for an older checkpoint. If the process
        // exited between saving a checkpoint and recording it in the WAL, nothing is saved and only the record is
        // written.
        let is_covered = self.log_bytes() == 0;
        let saves = self.machine.applied() != newest || (is_covered && older != newest);
        let upto = if saves { self.save_checkpoint().await? } else { newest };
        // The checkpoint is saved at this point, so a failure to trim loses no data and only leaves more Raft log than
        // is needed.
        if let Some(upto) = upto
            && let Err(reason) = self.cover_log(upto).await
        {
            info!(group = %self.id, %reason, "cannot trim the Raft log after a checkpoint, retrying at the next one");
        }
        Ok(())
    }

    async fn save_checkpoint(&self) -> Result<Option<RaftLogId>, CheckpointError> {
        let machine = Arc::clone(&self.machine);
        let done = pharos_blocking::spawn(move || machine.checkpoint()).await;
        done.map_err(|panicked| CheckpointError::Store(panicked.into()))?
    }

    /// Informs openraft of a checkpoint, then records in the WAL which entries it covers.
    async fn cover_log(&self, upto: RaftLogId) -> Result<(), String> {
        let known = self.raft.metrics().peek(|metrics| metrics.snapshot);
        if known < Some(upto) {
            self.raft.trigger().snapshot().await.map_err(|fatal| fatal.to_string())?;
            let wait = self.raft.wait(Some(CORE_ROUND_MAX));
            let known = wait.metrics(|metrics| metrics.snapshot >= Some(upto), "checkpoint known").await;
            known.map_err(|error| error.to_string())?;
        }
        durable(|done| self.log.cover(to_log_id(&upto), done)).await.map_err(|error| error.to_string())
    }

    /// Purges the Raft log before the older of the two checkpoints, except for entries that other members may need.
    /// Entries in segments from `window` on are retained for members that were down. Entries after snapshots in flight
    /// are retained too, unless the disk is low on space (`is_short`).
    pub(crate) async fn trim_log(&self, window: u64, is_short: bool) {
        let Some(older) = self.machine.checkpoints().older else { return };
        let mut upto = older.index;
        if !self.status().is_alone(self.node_id) {
            let Some(before) = self.log.last_before(window) else { return };
            upto = upto.min(before.index);
            if !is_short {
                upto = self.copies.spare(upto, |member| self.reached(member));
            }
        }

        // Openraft purges only what a checkpoint that it knows of covers.
        let Some(known) = self.raft.metrics().peek(|metrics| metrics.snapshot) else { return };
        upto = upto.min(known.index);
        if self.log.gone().is_some_and(|gone| gone.index >= upto) {
            return;
        }

        match self.raft.trigger().purge_log(upto).await {
            Ok(()) => self.purging.send_modify(|purging| *purging = Some(upto).max(*purging)),
            Err(error) => {
                info!(group = %self.id, %error, "cannot trim the Raft log after a checkpoint, retrying at the next one");
            }
        }
    }

    /// Returns the match index of a snapshot receiver, or `None` if it is unreachable or this node is no longer the
    /// leader.
    fn reached(&self, member: NodeId) -> Option<u64> {
        let waits = self.status().is_leader && self.peers.is_reachable(member, SNAPSHOT_RECEIVER_SILENCE_MAX);
        waits.then(|| self.matched(member).map_or(0, |matched| matched.index))
    }

    /// Returns whether Raft log entries are being retained for snapshot receivers.
    pub(crate) fn has_snapshot_receivers(&self) -> bool {
        !self.copies.is_empty()
    }
}
