//! Handles the wake-ups that a task causes for itself without tokio's scheduler.
//!
//! Tokio takes a task that wakes itself for one that yields, and wakes another thread to steal it. That costs several
//! system calls and two context switches, which is more than a small call between nodes takes otherwise.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::task::AtomicWaker;
use tokio::time::Instant;

/// After this many polls in a row, or this much time, the task lets others run.
const POLLS_MAX: usize = 8;
const TIME_MAX: Duration = Duration::from_millis(1);

const POLLING: u8 = 1;
const WOKEN: u8 = 2;

#[derive(Default)]
struct Signal {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, Ordering::AcqRel) & POLLING == 0 {
            self.task.wake();
        }
    }
}

/// Runs `future`, and polls it again at once if it is woken during a poll. Tokio's own ways to yield still work,
/// because they wake a task only after its poll.
pub fn repolling<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    poll_fn(move |outer| {
        signal.task.register(outer.waker());
        let began = Instant::now();

        for _ in 0..POLLS_MAX {
            signal.state.swap(POLLING, Ordering::AcqRel);
            let polled = Pin::new(&mut future).poll(&mut Context::from_waker(&waker));
            let is_woken = signal.state.swap(0, Ordering::AcqRel) & WOKEN != 0;
            if polled.is_ready() || !is_woken {
                return polled;
            }
            if began.elapsed() >= TIME_MAX {
                break;
            }
        }

        outer.waker().wake_by_ref();
        Poll::Pending
    })
}

/// Lets the futures that are joined with this one run first. Within [`repolling`], no other task runs in between.
pub async fn yield_to_joined() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;

    use futures::channel::oneshot;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    impl Wakes {
        /// Returns whether the future is ready, and how often its task has been woken so far.
        fn poll(self: &Arc<Self>, future: Pin<&mut impl Future>) -> (bool, usize) {
            let is_ready = future.poll(&mut Context::from_waker(&Waker::from(Arc::clone(self)))).is_ready();
            (is_ready, self.0.load(Ordering::Relaxed))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_wake_from_outside_reaches_the_task() {
        let wakes = Arc::new(Wakes::default());
        let (sender, receiver) = oneshot::channel();
        let work = pin!(async {
            yield_to_joined().await;
            receiver.await.unwrap();
            yield_to_joined().await;
        });
        let mut work = pin!(repolling(work));
        assert_eq!(wakes.poll(work.as_mut()), (false, 0));
        sender.send(()).unwrap();
        assert_eq!(wakes.poll(work.as_mut()), (true, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_future_that_keeps_waking_itself_lets_other_tasks_run() {
        let wakes = Arc::new(Wakes::default());
        let work = pin!(async {
            for _ in 0..POLLS_MAX {
                yield_to_joined().await;
            }
        });
        let mut work = pin!(repolling(work));
        assert_eq!([wakes.poll(work.as_mut()), wakes.poll(work.as_mut())], [(false, 1), (true, 1)]);
    }

    #[tokio::test]
    async fn yielding_to_tokio_still_lets_other_tasks_run() {
        let other = tokio::spawn(async {});
        repolling(pin!(tokio::task::yield_now())).await;
        assert!(other.is_finished());
    }
}
