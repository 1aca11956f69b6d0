//! Shares the dispatcher between tasks without stalling the runtime, whose threads also serve writes and probes.
//!
//! Before a thread waits long for the dispatcher, or visits many alerts, it hands its other tasks to another thread. A
//! simulation has one thread, and runs the same code in place.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::dispatch::Dispatcher;

/// Up to this wait, and up to this many alerts, a thread keeps its other tasks.
const INLINE_WAIT_MAX: Duration = Duration::from_micros(500);
const INLINE_ALERTS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct DispatcherLock {
    dispatcher: Mutex<Dispatcher>,
    turns: tokio::sync::Mutex<()>,
}

impl DispatcherLock {
    pub(super) fn new(dispatcher: Dispatcher) -> Self {
        Self { dispatcher: Mutex::new(dispatcher), turns: tokio::sync::Mutex::default() }
    }

    /// Locks the dispatcher for quick work.
    pub(super) fn lock(&self) -> MutexGuard<'_, Dispatcher> {
        self.dispatcher.try_lock_for(INLINE_WAIT_MAX).unwrap_or_else(|| blocking(|| self.dispatcher.lock()))
    }

    /// Runs work that may visit all alerts of the dispatcher.
    pub(super) fn work<R>(&self, work: impl FnOnce(&mut Dispatcher) -> R) -> R {
        let mut dispatcher = self.lock();
        visiting(dispatcher.size(), || work(&mut dispatcher))
    }

    /// Runs `access`, which locks the dispatcher, after the tasks that came first. A storm starts thousands of tasks, and
    /// they would otherwise each need a thread to wait on.
    pub(super) async fn in_turn<R>(&self, access: impl FnOnce(&Self) -> R) -> R {
        let _turn = self.turns.lock().await;
        access(self)
    }
}

/// Runs work that visits about this many alerts.
pub(super) fn visiting<R>(alerts: usize, work: impl FnOnce() -> R) -> R {
    if alerts > INLINE_ALERTS_MAX { blocking(work) } else { work() }
}

fn blocking<R>(work: impl FnOnce() -> R) -> R {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
