//! The queue of requests that wait for memory. A waiting request holds no memory.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{Account, MemoryBudget, MemoryKind};

/// Maximum number of requests that wait for memory. Further requests are rejected immediately.
const WAITING_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The waiting requests, oldest first.
    requests: Mutex<VecDeque<Request>>,
    /// The length of the queue, so that releasing memory takes no lock if nothing is waiting.
    count: AtomicUsize,
}

#[derive(Debug)]
struct Request {
    kind: MemoryKind,
    bytes: usize,
    granted: oneshot::Sender<Account>,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.count.load(Ordering::SeqCst) == 0
    }

    /// Returns whether `holds` is true of the bytes that some request still waits for.
    pub(super) fn any(&self, holds: impl Fn(usize) -> bool) -> bool {
        self.requests.lock().iter().any(|request| !request.granted.is_closed() && holds(request.bytes))
    }
}

impl MemoryBudget {
    /// Waits until `bytes` are free and returns an account with them reserved. `bytes` is capped at the account limit.
    /// Returns `None` if too many requests are already waiting. Dropping the future cancels the wait.
    pub async fn reserve(&self, kind: MemoryKind, bytes: usize) -> Option<Account> {
        let bytes = bytes.min(self.account_limit());
        let (granted, account) = oneshot::channel();
        {
            let mut requests = self.0.waiting.requests.lock();
            if requests.len() >= WAITING_MAX {
                return None;
            }
            requests.push_back(Request { kind, bytes, granted });
            self.count(requests.len());
        }
        self.take_from_cache(bytes);
        self.serve_waiting();
        account.await.ok()
    }

    /// Grants free memory to waiting requests. The first request that fits is served, so that a huge request does not
    /// block the others.
    pub(super) fn serve_waiting(&self) {
        while !self.0.waiting.is_empty() {
            let next = {
                let mut requests = self.0.waiting.requests.lock();
                requests.retain(|request| !request.granted.is_closed());
                let fits =
                    requests.iter().position(|request| self.take_free(request.kind, request.bytes, request.bytes));
                let next = fits.and_then(|at| requests.remove(at));
                self.count(requests.len());
                next
            };
            let Some(Request { kind, bytes, granted }) = next else { return };
            // If the request was canceled, dropping the account passes the memory on to the next one.
            drop(granted.send(self.account_with(kind, bytes)));
        }
    }

    fn count(&self, waiting: usize) {
        self.0.waiting.count.store(waiting, Ordering::SeqCst);
        self.0.metrics.waiting(waiting);
    }
}
