//! Runs CPU-bound work on blocking threads, with cooperative cancellation when the caller stops waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use pharos_blocking::Task;

use super::ReadError;

/// A cancellation token for work on another thread. A thread cannot be stopped from outside, so long-running work
/// checks it periodically.
#[derive(Clone, Debug, Default)]
pub(crate) struct CancelCheck {
    has_left: Arc<AtomicBool>,
}

impl CancelCheck {
    /// Returns an error if the caller has stopped waiting.
    pub(crate) fn check(&self) -> Result<(), ReadError> {
        match self.has_left.load(Ordering::Relaxed) {
            true => Err(ReadError::Stopped("the caller cancelled the read".into())),
            false => Ok(()),
        }
    }

    /// Returns a token that is already cancelled.
    #[cfg(test)]
    pub(crate) fn is_cancelled() -> Self {
        Self { has_left: Arc::new(AtomicBool::new(true)) }
    }
}

/// A guard that cancels the token when it is dropped.
struct CancelOnDrop(CancelCheck);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.has_left.store(true, Ordering::Relaxed);
    }
}

/// Runs CPU-bound work on a blocking thread and converts a panic into an error. If the future is dropped, work that has
/// not started is skipped and work in progress runs to completion.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ReadError> + Send + 'static,
) -> Result<T, ReadError> {
    run_blocking_cancellable(move |_| work()).await
}

/// Runs work like [`run_blocking`], and passes it a token to check for cancellation.
pub(crate) async fn run_blocking_cancellable<T: Send + 'static>(
    work: impl FnOnce(&CancelCheck) -> Result<T, ReadError> + Send + 'static,
) -> Result<T, ReadError> {
    run(pharos_blocking::spawn, work).await
}

/// Runs work like [`run_blocking_cancellable`], and lets it wait for tasks with [`pharos_blocking::wait`].
pub(crate) async fn run_blocking_with_waits<T: Send + 'static>(
    work: impl FnOnce(&CancelCheck) -> Result<T, ReadError> + Send + 'static,
) -> Result<T, ReadError> {
    run(pharos_blocking::spawn_waiting, work).await
}

type Work<T> = Box<dyn FnOnce() -> Result<T, ReadError> + Send>;

async fn run<T: Send + 'static>(
    spawn: fn(Work<T>) -> Task<Result<T, ReadError>>,
    work: impl FnOnce(&CancelCheck) -> Result<T, ReadError> + Send + 'static,
) -> Result<T, ReadError> {
    let caller = CancelCheck::default();
    let _waiting = CancelOnDrop(caller.clone());
    let done = spawn(Box::new(move || {
        caller.check()?;
        work(&caller)
    }));
    done.await.unwrap_or_else(|error| Err(ReadError::Stopped(error.to_string())))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn work_finds_out_that_its_caller_has_left() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (begun, begins) = mpsc::channel();
        let (ended, ends) = mpsc::channel();
        runtime.block_on(async {
            let mut work = Box::pin(run_blocking_cancellable(move |caller| {
                begun.send(()).unwrap();
                while caller.check().is_ok() {
                    std::thread::yield_now();
                }
                ended.send(()).unwrap();
                Ok(())
            }));
            assert!(futures::poll!(&mut work).is_pending());
            begins.recv().unwrap();
            assert!(ends.try_recv().is_err());
            drop(work);
            ends.recv().unwrap();
        });
    }

    #[test]
    fn work_that_nobody_waits_for_is_not_begun() {
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let (free, waits) = mpsc::channel::<()>();
        let (begun, begins) = mpsc::channel();
        runtime.block_on(async {
            // The only blocking thread stays busy until the second task has been cancelled.
            let mut first = Box::pin(run_blocking(move || {
                waits.recv().unwrap();
                Ok(())
            }));
            assert!(futures::poll!(&mut first).is_pending());
            let mut second = Box::pin(run_blocking(move || {
                begun.send(()).unwrap();
                Ok(())
            }));
            assert!(futures::poll!(&mut second).is_pending());
            drop(second);
            free.send(()).unwrap();
            first.await.unwrap();
            run_blocking(|| Ok(())).await.unwrap();
            assert!(begins.try_recv().is_err());
        });
    }
}
