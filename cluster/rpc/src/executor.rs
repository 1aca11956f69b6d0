//! Runs the futures that HTTP/2 creates for a connection and its streams.
//!
//! Every call passes through several of them. They share the task of the connection, because each handoff between tasks
//! can wake a thread. Uploads and downloads have their own tasks, so that they do not delay calls.

use std::convert::{Infallible, identity};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::channel::mpsc;
use futures::future::{BoxFuture, pending};
use futures::{FutureExt, StreamExt};
use tokio_util::task::TaskTracker;

/// Where a future runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunOn {
    ConnectionTask,
    OwnTask,
}

#[derive(Clone, Debug)]
pub(super) struct Executor {
    /// Closing the network waits for these tasks.
    tasks: TaskTracker,
    /// The limit on concurrent streams bounds this channel.
    shared: mpsc::UnboundedSender<BoxFuture<'static, ()>>,
    is_sharing: Arc<AtomicBool>,
}

impl Executor {
    /// Also returns the future that the connection's task must poll. Dropping it drops the futures that share the task.
    pub(super) fn new(tasks: TaskTracker) -> (Self, BoxFuture<'static, Infallible>) {
        let (shared, futures) = mpsc::unbounded();
        let running = futures.for_each_concurrent(None, identity).then(|()| pending());
        (Self { tasks, shared, is_sharing: Arc::default() }, running.boxed())
    }

    /// Sets where the futures run that are created from now on.
    pub(super) fn run_next_on(&self, place: RunOn) {
        self.is_sharing.store(place == RunOn::ConnectionTask, Ordering::Relaxed);
    }
}

impl<F> hyper::rt::Executor<F> for Executor
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, future: F) {
        if self.is_sharing.load(Ordering::Relaxed) {
            // This fails only if the connection has ended, and the future is then of no use.
            let _ = self.shared.unbounded_send(future.map(drop).boxed());
        } else {
            self.tasks.spawn(future);
        }
    }
}
