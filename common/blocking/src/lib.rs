//! Runs blocking work off the async runtime's threads.
//!
//! The crates that a simulation runs use this instead of tokio's `spawn_blocking`. The operating system decides when a
//! thread runs, so with a thread pool a seed would not determine the outcome.

#[cfg(any(test, feature = "simulation"))]
pub mod simulation;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// The box keeps tokio's task code from being compiled again for every closure.
type Work<T> = Box<dyn FnOnce() -> T + Send>;

/// Runs `work` on the blocking thread pool. The work must not wait for other tasks; see [`spawn_waiting`].
pub fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Work<T> = Box::new(work);
    #[cfg(any(test, feature = "simulation"))]
    if simulation::is_running() {
        return simulation::spawn(work);
    }
    tokio::task::spawn_blocking(work)
}

/// Runs `work` like [`spawn`], and lets it call [`wait`].
pub fn spawn_waiting<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Work<T> = Box::new(work);
    #[cfg(any(test, feature = "simulation"))]
    if simulation::is_running() {
        return simulation::spawn_waiting(work);
    }
    tokio::task::spawn_blocking(work)
}

/// Blocks the calling thread until `future` is ready.
///
/// # Panics
/// If it is called from an async task.
pub fn wait<T>(runtime: &Handle, future: impl Future<Output = T>) -> T {
    #[cfg(any(test, feature = "simulation"))]
    if simulation::is_running() {
        return simulation::wait(future);
    }
    runtime.block_on(future)
}
