//! The WAL's threads and their condition variable.
//!
//! In a simulation, such a thread runs only while the task that drives it is waiting for it. Its work therefore happens
//! at a single instant of simulated time, in a deterministic order.

use std::io;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, MutexGuard};
use pharos_fs::FileSystem;

#[cfg(any(test, feature = "simulation"))]
use crate::thread_scheduler::{ThreadScheduler, Waiters};

/// A running thread.
pub(super) struct LogThread {
    thread: JoinHandle<()>,
    #[cfg(any(test, feature = "simulation"))]
    turns: Option<Arc<ThreadScheduler>>,
}

impl LogThread {
    /// Spawns a thread. `fs` is the file system that it works on; a simulated one determines how long that work takes.
    pub(super) fn spawn(
        name: &str,
        #[cfg_attr(not(any(test, feature = "simulation")), expect(unused_variables, reason = "for simulations"))]
        fs: &Arc<dyn FileSystem>,
        work: impl FnOnce() + Send + 'static,
    ) -> io::Result<Self> {
        let builder = Builder::new().name(name.to_owned());
        #[cfg(any(test, feature = "simulation"))]
        if crate::thread_scheduler::is_simulated() {
            let turns = ThreadScheduler::begin(Arc::clone(fs));
            let own = Arc::clone(&turns);
            return Ok(Self { thread: builder.spawn(move || own.take_part(work))?, turns: Some(turns) });
        }
        Ok(Self {
            thread: builder.spawn(work)?,
            #[cfg(any(test, feature = "simulation"))]
            turns: None,
        })
    }

    /// Waits for the thread, which must already have been signalled to stop. Returns an error if it panicked.
    pub(super) fn join(self) -> std::thread::Result<()> {
        #[cfg(any(test, feature = "simulation"))]
        if let Some(turns) = self.turns {
            turns.run_to_end();
        }
        self.thread.join()
    }
}

/// A condition variable that also works for simulated threads.
#[derive(Debug, Default)]
pub(super) struct Notifier {
    condvar: Condvar,
    #[cfg(any(test, feature = "simulation"))]
    waiting: Waiters,
}

impl Notifier {
    /// Waits for a notification. May wake up spuriously.
    pub(super) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        #[cfg(any(test, feature = "simulation"))]
        if self.waiting.wait(guard, None) {
            return;
        }
        self.condvar.wait(guard);
    }

    pub(super) fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) {
        #[cfg(any(test, feature = "simulation"))]
        if self.waiting.wait(guard, Some(timeout)) {
            return;
        }
        self.condvar.wait_for(guard, timeout);
    }

    pub(super) fn notify(&self) {
        #[cfg(any(test, feature = "simulation"))]
        self.waiting.notify();
        self.condvar.notify_all();
    }
}
