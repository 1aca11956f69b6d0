//! Runs blocking work off the async runtime's threads.

use tokio::task::JoinHandle;

/// Runs `work` on the blocking thread pool. In a simulation it runs as an ordinary task, because thread scheduling is
/// not deterministic.
pub(crate) fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    #[cfg(test)]
    if crate::simulation::is_running() {
        return tokio::spawn(async move { work() });
    }
    tokio::task::spawn_blocking(work)
}
