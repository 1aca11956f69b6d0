//! Ways to use openraft's handle without holding a lock or waiting.

use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft_rt_tokio::TokioWatchReceiver;
use tokio::task::coop::unconstrained;

use super::TypeConfig;

/// Reads one of openraft's watch channels as [`pharos_watch::Latest`] reads those of tokio.
pub(crate) trait Peek<T> {
    /// Calls `read` with the channel locked, so `read` must take no other lock.
    fn peek<R>(&self, read: impl FnOnce(&T) -> R) -> R;
}

impl<T: Send + Sync> Peek<T> for TokioWatchReceiver<T> {
    #[expect(clippy::disallowed_methods, reason = "no guard leaves this function")]
    fn peek<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.borrow_watched())
    }
}

/// Sends a request without a response to a Raft core. It is dropped if the core has stopped or its queue is full.
pub(crate) fn send_or_drop(request: impl Future<Output = Result<(), Fatal<TypeConfig>>>) {
    // A task that loops over many groups would otherwise be told to yield, and would drop the request for that reason.
    drop(unconstrained(request).now_or_never());
}
