//! The queue of calls to one node: unsent calls in order, and sent calls that await a response. Does no I/O and reads
//! no clock.
//!
//! Invariant: a call is in `pending` until it completes, is cancelled or fails. It is in `waiting` only while it is
//! also in `pending`.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use pharos_model::NodeId;
use tokio::sync::oneshot;

use crate::metrics::PeerMetrics;
use crate::peers::{CallError, Method};
use crate::wire::{Frame, Kind};

/// The result of a call.
pub(super) type CallResult = Result<Bytes, CallError>;

#[derive(Debug)]
pub(super) struct CallQueue {
    node: NodeId,
    calls_max: usize,
    bytes_max: usize,
    next_id: u64,
    /// Unsent calls, in ascending order of id.
    waiting: VecDeque<QueuedCall>,
    waiting_bytes: usize,
    cancels: VecDeque<u64>,
    ping: bool,
    /// An ordered map, so that iteration is deterministic in simulations.
    pending: BTreeMap<u64, Pending>,
    metrics: PeerMetrics,
}

#[derive(Debug)]
struct QueuedCall {
    id: u64,
    method: Method,
    body: Bytes,
}

#[derive(Debug)]
struct Pending {
    response_sender: oneshot::Sender<CallResult>,
    sent: bool,
}

/// The error returned when the queue for a node is full.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many calls to it at once: {calls} calls in flight, {bytes} bytes waiting to be sent")]
pub(super) struct QueueFull {
    calls: usize,
    bytes: usize,
}

impl CallQueue {
    pub(super) fn new(node: NodeId, calls_max: usize, bytes_max: usize, metrics: PeerMetrics) -> Self {
        Self {
            node,
            calls_max,
            bytes_max,
            next_id: 1,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            cancels: VecDeque::new(),
            ping: false,
            pending: BTreeMap::new(),
            metrics,
        }
    }

    /// Queues a call.
    pub(super) fn push(
        &mut self,
        method: Method,
        body: Bytes,
    ) -> Result<(u64, oneshot::Receiver<CallResult>), QueueFull> {
        if self.pending.len() >= self.calls_max || self.waiting_bytes + body.len() > self.bytes_max {
            return Err(QueueFull { calls: self.pending.len(), bytes: self.waiting_bytes });
        }
        let id = self.next_id;
        self.next_id += 1;
        let (response_sender, receiver) = oneshot::channel();
        self.waiting_bytes += body.len();
        self.metrics.queue_calls.inc();
        self.metrics.queue_bytes.add(body.len() as i64);
        self.metrics.pending_calls.inc();
        self.waiting.push_back(QueuedCall { id, method, body });
        self.pending.insert(id, Pending { response_sender, sent: false });
        Ok((id, receiver))
    }

    /// Schedules a ping for the next packet.
    pub(super) fn ping(&mut self) {
        self.ping = true;
    }

    /// Returns the next frame to send. A call counts as sent from this point on.
    pub(super) fn next_frame(&mut self) -> Option<Frame> {
        if std::mem::take(&mut self.ping) {
            return Some(Frame::new(Kind::Ping, 0, Bytes::new()));
        }
        if let Some(id) = self.cancels.pop_front() {
            return Some(Frame::new(Kind::Cancel, id, Bytes::new()));
        }
        let QueuedCall { id, method, body } = self.waiting.pop_front()?;
        self.left_queue(body.len());
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.sent = true;
        }
        Some(Frame { method: method.0.into(), ..Frame::new(Kind::Call, id, body) })
    }

    /// Delivers a response to its caller, if one is still waiting. Responses to calls that have not been sent yet are
    /// ignored.
    pub(super) fn complete(&mut self, id: u64, response: CallResult) {
        if self.pending.get(&id).is_some_and(|pending| pending.sent)
            && let Some(pending) = self.pending.remove(&id)
        {
            self.metrics.pending_calls.dec();
            // The caller may have just been cancelled.
            let _ = pending.response_sender.send(response);
        }
    }

    /// Cancels a call. Returns whether it had been sent, in which case a cancel frame is queued for the peer. Returns
    /// `None` if the call has already completed.
    pub(super) fn cancel(&mut self, id: u64) -> Option<bool> {
        let pending = self.pending.remove(&id)?;
        self.metrics.pending_calls.dec();
        if pending.sent {
            self.cancels.push_back(id);
        } else if let Ok(at) = self.waiting.binary_search_by_key(&id, |waiting| waiting.id) {
            let bytes = self.waiting.remove(at).map_or(0, |waiting| waiting.body.len());
            self.left_queue(bytes);
        }
        Some(pending.sent)
    }

    /// Fails all calls because there is no connection. Sent calls fail with an unknown outcome; unsent calls fail as
    /// certainly not received.
    pub(super) fn fail_all(&mut self, reason: &str) {
        for waiting in std::mem::take(&mut self.waiting) {
            self.left_queue(waiting.body.len());
        }
        self.cancels.clear();
        self.ping = false;
        for (_, pending) in std::mem::take(&mut self.pending) {
            self.metrics.pending_calls.dec();
            let node = self.node;
            let reason = reason.to_owned();
            let error = if pending.sent {
                CallError::NoResponse { node, reason }
            } else {
                CallError::Unreachable { node, reason }
            };
            let _ = pending.response_sender.send(Err(error));
        }
    }

    fn left_queue(&mut self, bytes: usize) {
        self.waiting_bytes -= bytes;
        self.metrics.queue_calls.dec();
        self.metrics.queue_bytes.sub(bytes as i64);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::metrics::RpcMetrics;

    fn calls(calls_max: usize, bytes_max: usize) -> CallQueue {
        let metrics = RpcMetrics::register(&prometheus::Registry::new()).expect("an empty registry");
        CallQueue::new(NodeId(7), calls_max, bytes_max, metrics.peer(NodeId(7)))
    }

    fn push(calls: &mut CallQueue, body: &'static [u8]) -> (u64, oneshot::Receiver<CallResult>) {
        calls.push(Method(1), Bytes::from_static(body)).expect("room")
    }

    #[test]
    fn calls_leave_in_the_order_they_came() {
        let mut calls = calls(10, 100);
        let ids: Vec<u64> = [&b"a"[..], b"b", b"c"].into_iter().map(|body| push(&mut calls, body).0).collect();
        let sent: Vec<u64> = std::iter::from_fn(|| calls.next_frame()).map(|frame| frame.id).collect();
        assert_eq!(sent, ids);
    }

    #[test]
    fn full_by_number_and_by_bytes() {
        let mut calls = calls(2, 4);
        let (first, _) = push(&mut calls, b"123");
        assert_eq!(
            calls.push(Method(1), Bytes::from_static(b"45")).expect_err("bytes"),
            QueueFull { calls: 1, bytes: 3 }
        );
        calls.next_frame();
        push(&mut calls, b"45");
        assert_eq!(calls.push(Method(1), Bytes::new()).expect_err("number"), QueueFull { calls: 2, bytes: 2 });
        calls.complete(first, Ok(Bytes::new()));
        push(&mut calls, b"6");
    }

    #[test]
    fn a_call_given_up_before_it_was_sent_is_never_sent() {
        let mut calls = calls(10, 100);
        let (first, _) = push(&mut calls, b"1");
        let (second, _) = push(&mut calls, b"2");
        assert_eq!(calls.cancel(first), Some(false));
        assert_eq!(calls.next_frame().map(|frame| frame.id), Some(second));
        assert_eq!(calls.next_frame(), None);
    }

    #[test]
    fn a_call_given_up_after_it_was_sent_is_cancelled_ahead_of_others() {
        let mut calls = calls(10, 100);
        let (first, _) = push(&mut calls, b"1");
        calls.next_frame();
        let (second, _) = push(&mut calls, b"2");
        assert_eq!(calls.cancel(first), Some(true));
        let frames: Vec<(Kind, u64)> =
            std::iter::from_fn(|| calls.next_frame()).map(|frame| (frame.kind(), frame.id)).collect();
        assert_eq!(frames, [(Kind::Cancel, first), (Kind::Call, second)]);
    }

    #[test]
    fn when_the_connection_breaks_only_sent_calls_have_an_unknown_outcome() {
        let mut calls = calls(10, 100);
        let (_, mut sent) = push(&mut calls, b"1");
        calls.next_frame();
        let (_, mut unsent) = push(&mut calls, b"2");
        calls.fail_all("cut");
        let reason = "cut".to_owned();
        assert_eq!(sent.try_recv(), Ok(Err(CallError::NoResponse { node: NodeId(7), reason: reason.clone() })));
        assert_eq!(unsent.try_recv(), Ok(Err(CallError::Unreachable { node: NodeId(7), reason })));
        assert_eq!(calls.next_frame(), None);
    }

    proptest! {
        /// After any sequence of operations, the counters match the queue's contents and stay within the limits.
        #[test]
        fn counts_stay_true(steps in proptest::collection::vec((0u8..5, 0usize..40), 0..200)) {
            let mut calls = calls(8, 64);
            let mut receivers = Vec::new();
            for (step, size) in steps {
                let some_id = calls.next_id.saturating_sub(1 + size as u64 % 9);
                match step {
                    0 | 1 => receivers.extend(calls.push(Method(1), Bytes::from(vec![0; size])).ok()),
                    2 => drop(calls.next_frame()),
                    3 => calls.complete(some_id, Ok(Bytes::new())),
                    _ => _ = calls.cancel(some_id),
                }
                let bytes: usize = calls.waiting.iter().map(|waiting| waiting.body.len()).sum();
                prop_assert_eq!(bytes, calls.waiting_bytes);
                prop_assert!(bytes <= 64 && calls.pending.len() <= 8);
                prop_assert!(calls.waiting.iter().all(|waiting| !calls.pending[&waiting.id].sent));
                prop_assert_eq!(calls.metrics.queue_bytes.get(), bytes as i64);
                prop_assert_eq!(calls.metrics.queue_calls.get(), calls.waiting.len() as i64);
                prop_assert_eq!(calls.metrics.pending_calls.get(), calls.pending.len() as i64);
            }
        }
    }
}
