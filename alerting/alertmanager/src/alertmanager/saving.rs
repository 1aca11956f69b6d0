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

use super::journal::EncodedRow;
use super::lock::visiting;
use super::{Alertmanager, Shared};
use crate::deliver::NodeId;
use crate::deliver::notification_log::LogKey;
use crate::dispatch::{PIECE_ALERTS, PeerMessage, Record};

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
        self.save_small().await?;
        let keys: Vec<_> = self.large_rows.lock().keys().cloned().collect();
        for key in &keys {
            self.save_large(key).await?;
        }
        Ok(())
    }

    /// Like [`Self::save`], without waiting for the large log entries of other keys.
    pub(super) async fn save_entry(&self, key: &LogKey) -> Result<(), String> {
        self.save_small().await?;
        let is_large = self.large_rows.lock().contains_key(key);
        if is_large { self.save_large(key).await } else { Ok(()) }
    }

    /// Like [`Self::save`], without waiting for any large log entry.
    pub(super) async fn save_small(&self) -> Result<(), String> {
        self.write(None).await
    }

    /// Encodes a large log entry while others use the journal, and then writes it.
    async fn save_large(&self, key: &LogKey) -> Result<(), String> {
        let _turn = self.large_turn.lock().await;
        let Some(row) = self.large_rows.lock().get(key).cloned() else { return Ok(()) };
        let entry = row.entry.clone();
        let encoded = visiting(entry.notified.len(), || EncodedRow::new(&Record::Entry(row)));
        self.write(Some(Arc::new(encoded))).await?;

        // The row stays until now, so that it is not lost if this task is cancelled. A newer one may have replaced it.
        let mut large_rows = self.large_rows.lock();
        if large_rows.get(key).is_some_and(|row| Arc::ptr_eq(&row.entry, &entry)) {
            large_rows.remove(key);
        }
        Ok(())
    }

    /// Moves the large log entries among `records` to `large_rows`, and returns the other records.
    fn set_large_aside(&self, records: Vec<Record>) -> Vec<Record> {
        let mut small = Vec::new();
        for record in records {
            match record {
                Record::Entry(row) if row.entry.notified.len() > PIECE_ALERTS => {
                    self.large_rows.lock().insert(row.key.clone(), row);
                }
                other => small.push(other),
            }
        }
        small
    }

    /// Writes `encoded` and the unsaved records, except for large log entries.
    async fn write(&self, encoded: Option<Arc<EncodedRow>>) -> Result<(), String> {
        let mut journal = self.journal.lock().await;
        let begun = self.clock.monotonic();
        let suspended = self.write_failure.lock().clone().filter(|failure| failure.retry_at > begun);
        if let Some(failure) = suspended.filter(|_| !self.ends.load(Ordering::Relaxed)) {
            return Err(failure.error);
        }

        loop {
            let (records, all) = self.dispatcher.work(|it| (it.unsaved(), journal.is_outgrown().then(|| it.records())));
            let records = self.set_large_aside(records);

            let Err(error) = journal.write(encoded.clone(), records, all).await else {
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
        let has_large_rows = !self.large_rows.lock().is_empty() && self.large_turn.try_lock().is_ok();
        let is_due = has_large_rows || self.dispatcher.lock().has_unsaved_entries();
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
