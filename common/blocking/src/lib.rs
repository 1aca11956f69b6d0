//! Runs blocking work off the async runtime's threads.
//!
//! The crates that a simulation runs use this instead of tokio's `spawn_blocking`. The operating system decides when a
//! thread runs, so with a thread pool a seed would not determine the outcome.

#[cfg(any(test, feature = "simulation"))]
pub mod simulation;

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

/// The boxes keep tokio's task code from being compiled again for every closure and every type of result.
type Work = Box<dyn FnOnce() -> Output + Send>;
type Output = Box<dyn Any + Send>;

/// The result of blocking work. The work runs to its end even if this is dropped.
#[derive(Debug)]
pub struct Task<T> {
    handle: JoinHandle<Output>,
    output: PhantomData<fn() -> T>,
}

impl<T: Send + 'static> Task<T> {
    fn start(start: fn(Work) -> JoinHandle<Output>, work: impl FnOnce() -> T + Send + 'static) -> Self {
        Self { handle: start(Box::new(move || Box::new(work()))), output: PhantomData }
    }
}

impl<T: 'static> Future for Task<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.handle).poll(context).map_ok(|output| *output.downcast().expect("the work returns a `T`"))
    }
}

/// Runs `work` on the blocking thread pool. The work must not wait for other tasks; see [`spawn_waiting`].
pub fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    Task::start(start, work)
}

/// Runs `work` like [`spawn`], and lets it call [`wait`].
pub fn spawn_waiting<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    Task::start(start_waiting, work)
}

fn start(work: Work) -> JoinHandle<Output> {
    #[cfg(any(test, feature = "simulation"))]
    if simulation::is_running() {
        return simulation::spawn(work);
    }
    tokio::task::spawn_blocking(work)
}

fn start_waiting(work: Work) -> JoinHandle<Output> {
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
