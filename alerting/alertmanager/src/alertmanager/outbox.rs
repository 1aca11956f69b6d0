//! Queues of outgoing messages, one for each peer. Messages to a peer are sent in order, and those that queue up behind
//! a request are batched.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::debug;

use super::Peers;
use crate::deliver::NodeId;
use crate::dispatch::PeerMessage;

/// Maximum number of messages queued for one peer. The oldest are dropped first, which is safe because their content is
/// either fetched with the notification log or sent again.
const WAITING_MAX: usize = 10_000;
/// Maximum number of messages in one request.
const BATCH_MAX: usize = 256;

#[derive(Clone, Debug)]
pub(super) struct Outbox {
    peers: Arc<dyn Peers>,
    queues: Arc<Mutex<BTreeMap<NodeId, VecDeque<QueuedMessage>>>>,
}

#[derive(Debug)]
struct QueuedMessage {
    message: PeerMessage,
    receipt: Option<oneshot::Sender<()>>,
}

impl Outbox {
    pub(super) fn new(peers: Arc<dyn Peers>) -> Self {
        Self { peers, queues: Arc::default() }
    }

    /// Queues a message. Returns true if the queue is new, in which case the caller must run [`Self::empty`] for it.
    pub(super) fn push(&self, to: NodeId, message: PeerMessage, receipt: Option<oneshot::Sender<()>>) -> bool {
        let mut queues = self.queues.lock();
        let is_new = !queues.contains_key(&to);
        let queue = queues.entry(to).or_default();
        if queue.len() == WAITING_MAX {
            queue.pop_front();
        }
        queue.push_back(QueuedMessage { message, receipt });
        is_new
    }

    /// Sends the messages queued for a peer until the queue is empty.
    pub(super) async fn empty(self, to: NodeId) {
        while let Some((messages, receipts)) = self.next(to) {
            match self.peers.send(to, messages.into()).await {
                Ok(()) => receipts.into_iter().for_each(|receipt| _ = receipt.send(())),
                Err(reason) => debug!(node = %format!("{to:016x}"), %reason, "failed to send messages to a peer"),
            }
        }
    }

    fn next(&self, to: NodeId) -> Option<(Vec<u8>, Vec<oneshot::Sender<()>>)> {
        let together: Vec<_> = {
            let mut queues = self.queues.lock();
            let queue = queues.get_mut(&to)?;
            let together = queue.drain(..queue.len().min(BATCH_MAX)).collect();
            if Vec::is_empty(&together) {
                queues.remove(&to);
                return None;
            }
            together
        };
        let messages: Vec<_> = together.iter().map(|waiting| &waiting.message).collect();
        let bytes = serde_json::to_vec(&messages).expect("letters are texts and numbers");
        Some((bytes, together.into_iter().filter_map(|waiting| waiting.receipt).collect()))
    }
}
