//! The owner of background tasks: it starts them under the [`Supervisor`], and ends them within a bounded time.
//!
//! Invariant: a task can be cancelled at any `await`, as it can by a crash. Work that should happen at shutdown is a
//! final step of its own.

use std::future::Future;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use pharos_model::Supervisor;
use pharos_model::supervisor::{Need, Outcome};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

/// Maximum time that a shutdown waits for the cancelled tasks, and then for the final steps.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// A group of tasks that end together. Dropping it cancels them without running the final steps.
#[derive(Debug)]
pub struct Tasks {
    supervisor: Supervisor,
    /// `None` once the shutdown has begun.
    group: Mutex<Option<Group>>,
}

#[derive(Debug, Default)]
struct Group {
    tasks: Vec<Task>,
    final_steps: Vec<(oneshot::Sender<()>, Task)>,
}

#[derive(Debug)]
struct Task {
    name: &'static str,
    handle: AbortOnDropHandle<()>,
}

impl Tasks {
    pub fn new(supervisor: Supervisor) -> Self {
        Self { supervisor, group: Mutex::new(Some(Group::default())) }
    }

    /// Runs `run(state)` on the current runtime, and runs it again after a panic or an error. Does nothing once the
    /// shutdown has begun.
    pub fn spawn<S, T>(&self, name: &'static str, need: Need, state: S, run: impl Fn(S) -> T + Send + 'static)
    where
        S: Clone + Send + 'static,
        T: Future<Output: Outcome> + Send + 'static,
    {
        if let Some(group) = &mut *self.group.lock() {
            let supervised = self.supervisor.run(name, need, move || run(state.clone()));
            group.tasks.retain(|task| !task.handle.is_finished());
            group.tasks.push(Task::spawn(name, supervised));
        }
    }

    /// Adds a final step, which [`Self::shutdown`] runs after the tasks have ended. The steps run concurrently.
    pub fn on_shutdown(&self, name: &'static str, step: impl Future<Output = ()> + Send + 'static) {
        if let Some(group) = &mut *self.group.lock() {
            let (begin, begun) = oneshot::channel();
            let step = async move {
                if begun.await.is_ok() {
                    step.await;
                }
            };
            group.final_steps.push((begin, Task::spawn(name, Box::pin(step))));
        }
    }

    /// Cancels the tasks, and then runs the final steps. Whatever does not end in time is logged and abandoned.
    pub async fn shutdown(&self) {
        let Some(Group { tasks, final_steps }) = self.group.lock().take() else { return };
        tasks.iter().for_each(|task| task.handle.abort());
        join_all(tasks.into_iter().map(Task::wait)).await;
        let (begins, steps): (Vec<_>, Vec<_>) = final_steps.into_iter().unzip();
        for begin in begins {
            // This fails only if the step's runtime has already ended.
            let _ = begin.send(());
        }
        join_all(steps.into_iter().map(Task::wait)).await;
    }
}

impl Task {
    fn spawn(name: &'static str, task: BoxFuture<'static, ()>) -> Self {
        Self { name, handle: AbortOnDropHandle::new(tokio::spawn(task)) }
    }

    async fn wait(self) {
        match timeout(WAIT_MAX, self.handle).await {
            Ok(Err(error)) if error.is_panic() => warn!(task = self.name, %error, "a task failed during the shutdown"),
            Ok(_) => {}
            Err(_) => warn!(task = self.name, timeout = ?WAIT_MAX, "shutting down without waiting for a task"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;

    use pharos_model::clock::ManualClock;
    use prometheus::Registry;
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
    use tokio::time::{Instant, sleep};

    use super::*;

    fn tasks() -> Tasks {
        Tasks::new(Supervisor::register(&Registry::new(), Arc::new(ManualClock::at(0)), sleep).unwrap())
    }

    async fn hang(events: UnboundedSender<&'static str>) {
        events.send("started").unwrap();
        pending().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_task_is_restarted() {
        let tasks = tasks();
        let (events, mut received) = unbounded_channel();
        tasks.spawn("failing", Need::Optional, events, |events| async move {
            events.send("started").unwrap();
            Err::<(), _>("no disk")
        });
        assert_eq!([received.recv().await, received.recv().await], [Some("started"); 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn final_steps_run_after_the_tasks_have_ended_and_are_bounded() {
        let tasks = tasks();
        let (events, mut received) = unbounded_channel();
        tasks.spawn("hanging", Need::Optional, events, hang);
        assert_eq!(received.recv().await, Some("started"));
        let (report, had_ended) = oneshot::channel();
        tasks.on_shutdown("checking", async move { report.send(received.is_closed()).unwrap() });
        tasks.on_shutdown("hanging", pending());
        let began = Instant::now();
        tasks.shutdown().await;
        assert_eq!((had_ended.await, began.elapsed()), (Ok(true), WAIT_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn no_task_starts_after_the_shutdown() {
        let tasks = tasks();
        let (events, mut received) = unbounded_channel();
        tasks.shutdown().await;
        tasks.spawn("late", Need::Optional, events, hang);
        assert_eq!(received.recv().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn dropping_the_owner_cancels_its_tasks_and_final_steps() {
        let tasks = tasks();
        let (events, mut received) = unbounded_channel();
        tasks.spawn("hanging", Need::Optional, events.clone(), hang);
        tasks.on_shutdown("final", hang(events));
        assert_eq!(received.recv().await, Some("started"));
        drop(tasks);
        assert_eq!(received.recv().await, None);
    }
}
