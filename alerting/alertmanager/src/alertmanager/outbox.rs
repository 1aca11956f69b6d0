//! Queues of outgoing messages. Those of a queue are sent in order, and those that queue up behind a request are batched.
//!
//! Each peer has a second queue for large messages, so that the alerts of one group do not hold up the leases of all others.
//! The protocol tolerates the reordering.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::spawn_blocking;
use tracing::debug;

use super::Peers;
use crate::deliver::NodeId;
use crate::dispatch::PeerMessage;

/// Maximum number of messages queued for one peer. The oldest are dropped first, which is safe because their content is
/// either fetched with the notification log or sent again.
const WAITING_MAX: usize = 10_000;
/// Maximum number of messages in one request.
const BATCH_MAX: usize = 256;
/// A request ends with the message that takes it beyond this size. A message of this size is large.
const LARGE_BYTES: usize = 2 << 20;
/// A message of this size removes those that it makes obsolete, which takes a pass over the queue.
const SUPERSEDING_BYTES: usize = 64 << 10;
/// Maximum number of large messages that are held in their encoded form, for all peers together.
const LARGE_REQUESTS_MAX: usize = 2;

#[derive(Clone, Debug)]
pub(super) struct Outbox {
    peers: Arc<dyn Peers>,
    queues: Arc<Mutex<BTreeMap<QueueId, VecDeque<QueuedMessage>>>>,
    large_requests: Arc<Semaphore>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueId {
    to: NodeId,
    is_large: bool,
}

#[derive(Debug)]
struct QueuedMessage {
    message: PeerMessage,
    bytes: usize,
    receipt: Option<oneshot::Sender<()>>,
}

impl Outbox {
    pub(super) fn new(peers: Arc<dyn Peers>) -> Self {
        Self { peers, queues: Arc::default(), large_requests: Arc::new(Semaphore::new(LARGE_REQUESTS_MAX)) }
    }

    /// Queues a message. Returns its queue if that is new, in which case the caller must run [`Self::empty`] for it.
    pub(super) fn push(
        &self,
        to: NodeId,
        message: PeerMessage,
        receipt: Option<oneshot::Sender<()>>,
    ) -> Option<QueueId> {
        let bytes = message.alert_bytes();
        let mut queues = self.queues.lock();
        let id = QueueId { to, is_large: bytes >= LARGE_BYTES };
        let is_new = !queues.contains_key(&id);
        let queue = queues.entry(id).or_default();

        if queue.len() == WAITING_MAX {
            queue.pop_front();
        }
        let mut place = queue.len();
        if bytes >= SUPERSEDING_BYTES {
            // Repeats would otherwise queue up faster than a slow peer takes them, or never reach the front.
            place = queue.iter().position(|queued| message.supersedes(&queued.message)).unwrap_or(place);
            queue.retain(|queued| !message.supersedes(&queued.message));
        }

        queue.insert(place, QueuedMessage { message, bytes, receipt });
        is_new.then_some(id)
    }

    /// Sends the messages of a queue until it is empty.
    pub(super) async fn empty(self, id: QueueId) {
        let to = id.to;
        while let Some(batch) = self.next(id) {
            let is_large = batch.iter().any(|queued| queued.bytes >= LARGE_BYTES);
            let (messages, receipts): (Vec<_>, Vec<_>) = batch.into_iter().map(|it| (it.message, it.receipt)).unzip();
            let encode = move || serde_json::to_vec(&messages).expect("messages consist of strings and numbers");

            let (_permit, encoded) = if is_large {
                let permit = self.large_requests.acquire().await.ok();
                // This fails only while the runtime shuts down.
                let Ok(encoded) = spawn_blocking(encode).await else { return };
                (permit, encoded)
            } else {
                (None, encode())
            };

            match self.peers.send(to, encoded.into()).await {
                Ok(()) => receipts.into_iter().flatten().for_each(|receipt| _ = receipt.send(())),
                Err(reason) => debug!(node = %format!("{to:016x}"), %reason, "failed to send messages to a peer"),
            }
        }
    }

    /// Takes the messages of the next request. Removes the queue if it is empty.
    fn next(&self, id: QueueId) -> Option<Vec<QueuedMessage>> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&id)?;
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_MAX
            && bytes < LARGE_BYTES
            && let Some(queued) = queue.pop_front()
        {
            bytes += queued.bytes;
            batch.push(queued);
        }
        if batch.is_empty() {
            queues.remove(&id);
            return None;
        }
        Some(batch)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;
    use serde_json::json;

    use super::*;
    use crate::alerts::Alert;
    use crate::deliver::claim::{Claim, LeaseMessage};
    use crate::deliver::notification_log::{Entry, LogKey, NotifiedAlert};

    /// Records the groups and slots of each request.
    #[derive(Debug, Default)]
    struct Recorder(Mutex<Vec<String>>);

    #[async_trait::async_trait]
    impl Peers for Recorder {
        fn alive_peers(&self) -> BTreeSet<NodeId> {
            BTreeSet::from([2])
        }

        fn members(&self) -> usize {
            2
        }

        async fn send(&self, _: NodeId, messages: Bytes) -> Result<(), String> {
            let name = |message: PeerMessage| match message {
                PeerMessage::Rules { group, as_of, .. } => format!("{group}{}", as_of.slot),
                PeerMessage::Lease { key, .. } => key.0.to_string(),
                other => panic!("{other:?}"),
            };
            let messages: Vec<PeerMessage> = serde_json::from_slice(&messages).unwrap();
            self.0.lock().push(messages.into_iter().map(name).collect::<Vec<_>>().join(" "));
            Ok(())
        }

        async fn save(&self, _: NodeId) -> Result<(), String> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_large_message_holds_up_no_small_one_and_replaces_older_evaluations() {
        let peers = Arc::new(Recorder::default());
        let outbox = Outbox::new(peers.clone());
        for (group, slot, bytes) in
            [("a", 1, LARGE_BYTES), ("b", 1, 1), ("a", 2, LARGE_BYTES), ("c", 1, 1), ("d", 1, 1)]
        {
            let alert = json!({"labels": {"a": "x".repeat(bytes)}, "starts_at": 0, "end": "open", "updated_at": 0});
            let message = json!({"rules": {"group": group, "slot": slot, "alerts": [alert]}});
            outbox.push(2, serde_json::from_value(message).unwrap(), None);
        }
        for is_large in [false, true] {
            outbox.clone().empty(QueueId { to: 2, is_large }).await;
        }
        assert_eq!(*peers.0.lock(), ["b1 c1 d1", "a2"]);
    }

    #[tokio::test]
    async fn the_repeats_of_a_large_lease_message_are_sent_once() {
        let peers = Arc::new(Recorder::default());
        let outbox = Outbox::new(peers.clone());
        let alert = json!({"labels": {"a": "x".repeat(LARGE_BYTES)}, "starts_at": 0, "end": "open", "updated_at": 0});
        let alert: Arc<Alert> = serde_json::from_value(alert).unwrap();
        let notified = [(alert.labels.clone(), NotifiedAlert { alert, renotify: false, is_unconfirmed: false })].into();
        let entry = Some(Arc::new(Entry { notified, ..Entry::default() }));
        let message = LeaseMessage::Notified(Claim { node: 1, flush: 1, attempt: 1, config_version: 1 });
        for key in ["a", "b", "b", "a"] {
            let key = LogKey(key.into());
            let lease = PeerMessage::Lease { key, message, entry: entry.clone(), schedule: None, settings: None };
            outbox.push(2, lease, None);
        }
        outbox.empty(QueueId { to: 2, is_large: true }).await;
        assert_eq!(*peers.0.lock(), ["a", "b"]);
    }
}
