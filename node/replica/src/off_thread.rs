//! Moves CPU-bound work off the threads that serve requests.

use pharos_blocking::Task;
use tokio::runtime::Handle;
use tokio::task::JoinError;

/// Runs `work` on a blocking thread. It runs to its end even if the future is dropped, and a panic is propagated.
pub async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    join(pharos_blocking::spawn(work)).await
}

/// Like [`off_thread`], for the future that `work` returns.
pub async fn await_off_thread<T: Send + 'static, F: Future<Output = T>>(
    work: impl FnOnce() -> F + Send + 'static,
) -> T {
    let runtime = Handle::current();
    join(pharos_blocking::spawn_waiting(move || pharos_blocking::wait(&runtime, work()))).await
}

async fn join<T: 'static>(work: Task<T>) -> T {
    match work.await.map_err(JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down and is about to drop this task.
        Err(Err(_)) => std::future::pending().await,
    }
}
