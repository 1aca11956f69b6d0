//! Stops one group or all groups of a node, and deletes the Raft log of a group that has stopped.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pharos_wal::{GroupLog, Log};
use tracing::{error, info, warn};

use super::{Group, GroupError};
use crate::raft::{Peek, Raft, durable};

impl Group {
    /// Waits until the Raft core has stopped, because of a failure or a shutdown, and returns the reason.
    pub async fn ended(&self) -> String {
        // The status channel closes when the core stops. Openraft's metrics channel would show that too, but it would
        // wake the waiter ten times per entry.
        let mut statuses = self.watch_status();
        while statuses.next().await {}
        let metrics = self.raft.metrics();
        let reason = metrics.peek(|metrics| metrics.running_state.as_ref().err().map(ToString::to_string));
        reason.unwrap_or_else(|| "the core is gone".to_owned())
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.raft.metrics().peek(|metrics| metrics.running_state.is_err())
    }

    /// Stops accepting commands and waits for the queued ones to finish.
    async fn finish_proposals(&self) {
        self.proposer.close();
        let worker = self.worker.lock().take();
        if let Some(worker) = worker {
            // The result is ignored, because the proposer's task catches and reports its own panics.
            drop(worker.await);
        }
    }

    /// Finishes the queued commands. Returns whether that completed within `most`.
    async fn finish_proposals_within(&self, most: Duration) -> bool {
        tokio::time::timeout(most, self.finish_proposals()).await.is_ok()
    }

    /// Finishes pending proposals, stops the Raft core and waits for writes to the state machine to end. The WAL stays
    /// open for the other groups.
    pub(crate) async fn close(&self, drain_max: Duration) {
        if !self.finish_proposals_within(drain_max).await {
            info!(group = %self.id, waited = ?drain_max, "replica closed before all writes to it were confirmed: senders retry them");
        }
        stop_core(&self.raft).await;
        let machine = Arc::clone(&self.machine);
        if pharos_blocking::spawn(move || machine.close()).await.is_err() {
            error!(group = %self.id, "closing the data of a replica panicked");
        }
        self.metrics.groups.dec();
    }
}

/// Deletes the Raft log of a closed group. Only the vote and `config`, the configuration index at the drop, are
/// retained.
pub(crate) async fn drop_log(log: &GroupLog, config: u64) -> Result<(), GroupError> {
    let dropped = durable(|done| log.drop_group(config, done)).await;
    dropped.map_err(|source| GroupError::Drop { group: log.id(), source })
}

/// Stops the groups and their shared WAL: rejects new commands, finishes the queued ones, closes the WAL and stops the
/// Raft cores.
pub(crate) async fn stop(groups: &[Arc<Group>], log: &Arc<Log>, drain_max: Duration) {
    let drained = groups.iter().map(async |group| (group.id, group.finish_proposals_within(drain_max).await));
    let unconfirmed: Vec<String> =
        join_all(drained).await.into_iter().filter(|(_, drained)| !drained).map(|(id, _)| id.to_string()).collect();
    if !unconfirmed.is_empty() {
        let groups = unconfirmed.join(", ");
        match log.space().check() {
            Err(reason) => {
                error!(groups, %reason, "stopping with writes that are not stored because the WAL cannot be written: senders retry them")
            }
            Ok(()) => warn!(
                groups,
                waited = ?drain_max,
                "stopping with writes that no quorum confirmed in time: senders retry them, which is safe"
            ),
        }
    }

    stop_log(log).await;
    join_all(groups.iter().map(|group| stop_core(&group.raft))).await;
}

pub(super) async fn stop_log(log: &Arc<Log>) {
    let log = Arc::clone(log);
    if pharos_blocking::spawn(move || log.stop()).await.is_err() {
        error!("closing the write-ahead log panicked");
    }
}

pub(super) async fn stop_core(raft: &Raft) {
    if let Err(error) = raft.try_shutdown().await {
        error!(%error, "Raft of a replica did not stop cleanly");
    }
}
