//! Writes the state to the journal, and handles a disk that is full or failing.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::select_ok;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::{Alertmanager, Shared};
use crate::deliver::NodeId;
use crate::dispatch::PeerMessage;

/// How long writes to the journal are suspended after a failure. The next write then rewrites the whole file.
const BACKOFF: Duration = Duration::from_secs(5);
/// How long a failed write is retried, unless the disk is full. Callers wait meanwhile: a node that has lost its disk
/// may be about to exit, and there would be no record of what it has sent or received.
const RETRY_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest time between two writes for the log entries of peers.
pub(super) const PEER_ENTRIES_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time that a request waits for a peer to save its alerts. Prometheus gives up after 10 s.
const PEER_SAVE_MAX: Duration = Duration::from_secs(4);

#[derive(Clone, Debug)]
pub(super) struct WriteFailure {
    error: String,
    /// The time on the monotonic clock until which writes are suspended.
    retry_at: Duration,
    /// Whether the main loop has started the retry.
    is_retrying: bool,
}

impl Alertmanager {
    /// Writes everything that this node has received to its disk.
    pub async fn save(&self) -> Result<(), String> {
        self.0.save().await
    }
}

impl Shared {
    /// Writes all unsaved records to disk. Records that could not be written are part of the next rewrite.
    pub(super) async fn save(&self) -> Result<(), String> {
        let mut journal = self.journal.lock().await;
        let begun = self.clock.monotonic();
        let suspended = self.write_failure.lock().clone().filter(|failure| failure.retry_at > begun);
        if let Some(failure) = suspended.filter(|_| !self.ends.load(Ordering::Relaxed)) {
            return Err(failure.error);
        }

        loop {
            let (records, all) = self.dispatcher.work(|it| (it.unsaved(), journal.is_outgrown().then(|| it.records())));

            let Err(error) = journal.write(records, all).await else {
                if self.write_failure.lock().take().is_some() {
                    info!("the notification log can be written again");
                }
                return Ok(());
            };

            let now = self.clock.monotonic();
            let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
            if is_full || now >= begun + RETRY_MAX {
                let failure = WriteFailure { error: error.to_string(), retry_at: now + BACKOFF, is_retrying: false };
                if self.write_failure.lock().replace(failure).is_none() {
                    warn!(%error, "the notification log cannot be written, retrying: notifications continue");
                }
                return Err(error.to_string());
            }

            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Starts a write once the backoff after a failure is over, so that the disk catches up without further requests.
    pub(super) fn retry_failed_write(self: &Arc<Self>) {
        let mut failure = self.write_failure.lock();
        if let Some(failure) = failure.as_mut().filter(|it| !it.is_retrying && it.retry_at <= self.clock.monotonic()) {
            failure.is_retrying = true;
            let shared = self.clone();
            self.tasks.spawn(async move { shared.save().await });
        }
    }

    /// Starts writing the log entries that peers have sent, unless a write is in progress. A node that restarts while its
    /// peers are down would otherwise repeat all of their notifications. Returns whether it has started a write.
    pub(super) fn save_entries_of_peers(self: &Arc<Self>) -> bool {
        let is_due = self.dispatcher.lock().has_unsaved_entries();
        is_due && self.start_save_unless_busy()
    }

    /// Returns whether it has started a write. A disk that hangs therefore holds up only one task.
    pub(super) fn start_save_unless_busy(self: &Arc<Self>) -> bool {
        let is_idle = self.journal.try_lock().is_ok();
        if is_idle {
            let shared = self.clone();
            self.tasks.spawn(async move { shared.save().await });
        }
        is_idle
    }

    /// Sends `message` to the peers, and returns whether one of them has written it to its disk.
    pub(super) async fn save_on_a_peer(&self, message: &PeerMessage, peers: &BTreeSet<NodeId>) -> bool {
        let save = |peer: &NodeId| {
            let (peer, received) = (*peer, self.enqueue(*peer, message.clone(), true));
            let saved = async move {
                received.await.map_err(|error| error.to_string())?;
                self.peers.save(peer).await
            };
            saved.boxed()
        };
        let saves: Vec<_> = peers.iter().map(save).collect();
        !saves.is_empty() && matches!(timeout(PEER_SAVE_MAX, select_ok(saves)).await, Ok(Ok(_)))
    }
}
