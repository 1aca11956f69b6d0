//! Limits the bytes of large appends that are in flight to one node, over all groups.
//!
//! Calls to a node are sent in order, so heartbeats, votes and reads queue behind the appends. The window keeps that
//! queue shorter than an election timeout: at 20 Mbit/s, the default of 1 MiB takes 0.4 s.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use pharos_model::NodeId;
use prometheus::IntCounter;
use tokio::sync::{Semaphore, SemaphorePermit};

/// An append is small if this many of its size fit the window. Each group has at most one in flight to a node.
const SMALL_APPENDS_PER_WINDOW: usize = 32;

/// The windows of all nodes that this node replicates to.
#[derive(Debug)]
pub(crate) struct SendWindows {
    bytes_max: usize,
    waits: IntCounter,
    windows: Mutex<BTreeMap<NodeId, Weak<Semaphore>>>,
}

/// The window of one node. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct SendWindow {
    bytes_max: usize,
    waits: IntCounter,
    free: Arc<Semaphore>,
}

impl SendWindows {
    pub(crate) fn new(bytes_max: usize, waits: IntCounter) -> Self {
        Self { bytes_max, waits, windows: Mutex::default() }
    }

    pub(super) fn of(&self, node: NodeId) -> SendWindow {
        let mut windows = self.windows.lock();
        windows.retain(|_, window| window.strong_count() > 0);
        let free = windows.get(&node).and_then(Weak::upgrade);
        let free = free.unwrap_or_else(|| Arc::new(Semaphore::new(self.bytes_max)));
        windows.insert(node, Arc::downgrade(&free));
        SendWindow { bytes_max: self.bytes_max, waits: self.waits.clone(), free }
    }
}

impl SendWindow {
    /// Returns whether an append of this size bypasses the window, so that a group that has caught up is not delayed by
    /// those that have not.
    pub(super) fn is_small(&self, bytes: usize) -> bool {
        bytes <= self.bytes_max / SMALL_APPENDS_PER_WINDOW
    }

    /// Waits, in order of arrival, until `bytes` fit the window. They count until the permit is dropped.
    pub(super) async fn reserve(&self, bytes: usize) -> SemaphorePermit<'_> {
        let bytes = bytes.min(self.bytes_max);
        if self.free.available_permits() < bytes {
            self.waits.inc();
        }
        let permit = self.free.acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX)).await;
        permit.expect("the semaphore is never closed")
    }
}
