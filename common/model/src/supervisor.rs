//! Supervises a node's long-running background tasks, and restarts any that panics or fails.
//!
//! This module does not depend on an async runtime: the sleep function is injected, and the caller spawns the future
//! that [`Supervisor::run`] returns. It therefore works in every crate and in simulations.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use crate::metrics;
use parking_lot::Mutex;
use prometheus::{IntCounterVec, Opts, Registry};

use crate::Clock;

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The initial backoff before a task is restarted. It doubles with each failure, up to [`RESTART_PAUSE_MAX`].
const RESTART_PAUSE_MIN: Duration = Duration::from_millis(100);
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(30);
/// A task's failure count is reset after this long without a failure.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);
/// A task is reported as failing after this many failures without recovering.
const FAILURES_MAX: u32 = 3;

type Sleep = Box<dyn Fn(Duration) -> BoxFuture<()> + Send + Sync>;

/// Whether the node can work without a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The node is not ready while the task keeps failing.
    Vital,
    /// Other nodes do the task's work, or nothing depends on it.
    Optional,
}

/// The result of a task that returned without panicking.
pub trait Outcome {
    /// Returns the reason why the task must be restarted, or `None` if it has completed.
    fn failure(self) -> Option<String>;
}

impl Outcome for () {
    fn failure(self) -> Option<String> {
        None
    }
}

impl<E: fmt::Display> Outcome for Result<(), E> {
    fn failure(self) -> Option<String> {
        self.err().map(|error| error.to_string())
    }
}

/// A task that has failed repeatedly, most recently within the last minute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failing {
    pub task: &'static str,
    pub need: Need,
    /// The reason for the most recent failure.
    pub reason: String,
}

/// Restarts failed tasks and tracks which of them keep failing. Clones share this state.
#[derive(Clone)]
pub struct Supervisor {
    shared: Arc<Shared>,
}

struct Shared {
    clock: Arc<dyn Clock>,
    sleep: Sleep,
    restarts: IntCounterVec,
    failures: Mutex<BTreeMap<&'static str, Failures>>,
}

struct Failures {
    need: Need,
    count: u32,
    last_at: Duration,
    reason: String,
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Supervisor").finish_non_exhaustive()
    }
}

impl Supervisor {
    /// Creates a supervisor that waits with `sleep`, such as `tokio::time::sleep`. Fails if `registry` already has the
    /// supervisor's metric, because a process has only one supervisor.
    pub fn register<S: Future<Output = ()> + Send + 'static>(
        registry: &Registry,
        clock: Arc<dyn Clock>,
        sleep: impl Fn(Duration) -> S + Send + Sync + 'static,
    ) -> prometheus::Result<Self> {
        let sleep: Sleep = Box::new(move |pause| Box::pin(sleep(pause)));
        let restarts = Opts::new(
            "pharos_task_restarts_total",
            "How often a background task of the node was restarted after a panic or an error.",
        );
        let restarts = metrics::register(registry, IntCounterVec::new(restarts, &["task"])?)?;
        Ok(Self { shared: Arc::new(Shared { clock, sleep, restarts, failures: Mutex::default() }) })
    }

    /// Runs the task that `start` creates until it completes. After a panic or an error, the task is recreated after a
    /// backoff that grows to 30 seconds. Tasks with the same name share their failure count. Dropping the returned
    /// future cancels the task.
    pub fn run<T>(&self, task: &'static str, need: Need, mut start: impl FnMut() -> T + Send + 'static) -> BoxFuture<()>
    where
        T: Future<Output: Outcome> + Send + 'static,
    {
        let start = move || -> BoxFuture<Option<String>> {
            let started = start();
            Box::pin(async move { started.await.failure() })
        };
        self.run_boxed(task, need, Box::new(start))
    }

    /// This is not generic, so that the loop and the runtime's code for its task are compiled once.
    fn run_boxed(
        &self,
        task: &'static str,
        need: Need,
        mut start: Box<dyn FnMut() -> BoxFuture<Option<String>> + Send>,
    ) -> BoxFuture<()> {
        let shared = Arc::clone(&self.shared);
        // Create the series up front, so that its first increase is visible.
        let restarts = shared.restarts.with_label_values(&[task]);

        Box::pin(async move {
            loop {
                let ended = catch_panic(async { start().await }).await;
                let Some(reason) = ended.unwrap_or_else(|panic| Some(format!("it panicked: {panic}"))) else { return };

                let pause = shared.note_failure(task, need, &reason);
                tracing::error!(task, reason, ?pause, "a background task failed, restarting it");
                (shared.sleep)(pause).await;
                restarts.inc();
            }
        })
    }

    /// Returns the tasks that keep failing.
    pub fn failing(&self) -> Vec<Failing> {
        let now = self.shared.clock.monotonic();
        let failures = self.shared.failures.lock();
        let failing = failures.iter().filter(|(_, failures)| {
            failures.count >= FAILURES_MAX && now.saturating_sub(failures.last_at) < RECOVERED_AFTER
        });
        failing
            .map(|(task, Failures { need, reason, .. })| Failing { task, need: *need, reason: reason.clone() })
            .collect()
    }
}

impl Shared {
    /// Records a failure and returns the backoff before the next start.
    fn note_failure(&self, task: &'static str, need: Need, reason: &str) -> Duration {
        let now = self.clock.monotonic();
        let mut failures = self.failures.lock();
        let before = failures.get(task).filter(|failures| now.saturating_sub(failures.last_at) < RECOVERED_AFTER);
        let count = before.map_or(1, |failures| failures.count.saturating_add(1));
        failures.insert(task, Failures { need, count, last_at: now, reason: reason.to_owned() });
        restart_pause(count)
    }
}

fn restart_pause(failures: u32) -> Duration {
    let doublings = (failures - 1).min(16);
    (RESTART_PAUSE_MIN * (1 << doublings)).min(RESTART_PAUSE_MAX)
}

/// Returns the output of a future, or the message of its panic. Any state that the future shares must remain consistent
/// after a panic, because non-poisoning locks keep their data as the future left it.
pub async fn catch_panic<T: Future>(task: T) -> Result<T::Output, String> {
    let mut task = pin!(task);
    poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(cx))) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => std::task::Poll::Ready(Err(panic_message(&*panic))),
    })
    .await
}

/// Returns the message of a panic payload.
pub fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "no message".to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::task::{Context, Poll, Waker};

    use super::*;
    use crate::clock::ManualClock;

    /// Returns a supervisor whose sleep only advances the clock.
    fn supervisor() -> (Supervisor, Arc<ManualClock>, Registry) {
        let clock = Arc::new(ManualClock::at(0));
        let registry = Registry::new();
        let moved = Arc::clone(&clock);
        let sleep = move |pause| {
            moved.advance(pause);
            std::future::ready(())
        };
        let supervisor = Supervisor::register(&registry, Arc::clone(&clock) as Arc<dyn Clock>, sleep);
        (supervisor.expect("an empty registry"), clock, registry)
    }

    fn finish(task: impl Future<Output = ()>) {
        let polled = pin!(task).poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(polled, Poll::Ready(()));
    }

    /// Returns a task that panics once, fails `errors` times, and then completes.
    fn failing_at_first(errors: u32) -> impl FnMut() -> std::future::Ready<Result<(), &'static str>> + Send {
        let runs = AtomicU32::new(0);
        move || match runs.fetch_add(1, Ordering::SeqCst) {
            0 => panic!("no luck"),
            run if run <= errors => std::future::ready(Err("no disk")),
            _ => std::future::ready(Ok(())),
        }
    }

    #[test]
    fn a_task_that_panics_or_errs_is_started_again_and_counted() {
        let (supervisor, _, registry) = supervisor();
        finish(supervisor.run("seal", Need::Vital, failing_at_first(1)));
        let counted = &registry.gather()[0];
        assert_eq!(counted.name(), "pharos_task_restarts_total");
        assert_eq!(counted.get_metric()[0].get_counter().get_value(), 2.0);
        assert_eq!(supervisor.failing(), [], "twice is no habit");
    }

    #[test]
    fn a_task_that_keeps_failing_is_named_until_it_runs_for_a_while() {
        let (supervisor, clock, _) = supervisor();
        finish(supervisor.run("seal", Need::Vital, failing_at_first(4)));
        let failing = Failing { task: "seal", need: Need::Vital, reason: "no disk".to_owned() };
        assert_eq!(supervisor.failing(), [failing]);
        clock.advance(RECOVERED_AFTER);
        assert_eq!(supervisor.failing(), []);
    }

    #[test]
    fn the_pause_before_a_restart_grows_up_to_a_bound() {
        let ms = Duration::from_millis;
        assert_eq!([1, 2, 3].map(restart_pause), [ms(100), ms(200), ms(400)]);
        assert_eq!([10, u32::MAX].map(restart_pause), [RESTART_PAUSE_MAX; 2]);
    }
}
