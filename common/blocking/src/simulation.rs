//! Deterministic scheduling of blocking work. It takes no simulated time, and never runs at the same time as a task.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Poll, Waker};

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::{Output, Work};

thread_local! {
    static IS_RUNNING: Cell<bool> = const { Cell::new(false) };
    /// Set on the threads of [`spawn_waiting`].
    static TURNS: RefCell<Option<Turns>> = const { RefCell::new(None) };
}

/// A thread's side of the exchange with the task that drives it. Exactly one of the two runs at any time.
struct Turns {
    waker: Waker,
    pause: Sender<()>,
    resumed: Receiver<Waker>,
}

/// Sets whether this thread runs a simulation.
pub fn set_running(is_running: bool) {
    IS_RUNNING.set(is_running);
}

pub(crate) fn is_running() -> bool {
    IS_RUNNING.get()
}

pub(crate) fn spawn(work: Work) -> JoinHandle<Output> {
    tokio::spawn(async move { work() })
}

pub(crate) fn spawn_waiting(work: Work) -> JoinHandle<Output> {
    let (resume, resumed) = channel();
    let (pause, paused) = channel();
    let runtime = Handle::current();
    let thread = std::thread::spawn(move || {
        let _entered = runtime.enter();
        set_running(true);
        TURNS.set(Some(Turns { waker: next_turn(&resumed), pause, resumed }));
        work()
    });
    let ended = poll_fn(move |context| {
        // The thread drops its side of the channels when it ends, even after a panic.
        let is_waiting = resume.send(context.waker().clone()).is_ok() && paused.recv().is_ok();
        if is_waiting { Poll::Pending } else { Poll::Ready(()) }
    });
    tokio::spawn(async move {
        ended.await;
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

pub(crate) fn wait<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    TURNS.with_borrow_mut(|turns| {
        let turns = turns.as_mut().expect("only the work of spawn_waiting waits");
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&turns.waker)) {
                return output;
            }
            let _ = turns.pause.send(());
            turns.waker = next_turn(&turns.resumed);
        }
    })
}

/// Waits until the driving task is polled. If the runtime has dropped that task, the thread unwinds without a message.
fn next_turn(resumed: &Receiver<Waker>) -> Waker {
    resumed.recv().unwrap_or_else(|ended| resume_unwind(Box::new(ended)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn simulated_time_passes_while_blocking_work_waits() {
        set_running(true);
        let began = Instant::now();
        let runtime = Handle::current();
        let waited = crate::spawn_waiting(move || {
            crate::wait(&runtime, sleep(Duration::from_secs(3600)));
            began.elapsed().as_secs()
        });
        assert_eq!(waited.await.unwrap(), 3600);
    }

    #[tokio::test]
    async fn a_panic_of_waiting_work_reaches_its_caller() {
        set_running(true);
        assert!(crate::spawn_waiting(|| panic!("planted")).await.unwrap_err().is_panic());
    }
}
