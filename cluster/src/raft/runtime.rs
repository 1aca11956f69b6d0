//! The async runtime of openraft. It is tokio, except that the groups of a node tick at common moments.
//!
//! A tick sends a group's heartbeats. If each group ticked on its own, each heartbeat would wake threads and fill a
//! packet on its own, which would raise the CPU use of an idle node by more than half.

use std::time::Duration;

use openraft::{AsyncRuntime, OptionalSend, TokioRuntime};
use tokio::time::Instant;

use super::RaftTimes;

tokio::task_local! {
    static TICKS: Option<TickGrid>;
}

/// The moments at which the groups of one node may tick.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TickGrid {
    origin: Instant,
    step: Duration,
}

impl TickGrid {
    /// Openraft ticks every one and a half heartbeat intervals, which is three steps. A tick that comes less than a step
    /// early therefore still sends a heartbeat.
    pub(crate) fn new(origin: Instant, times: RaftTimes) -> Self {
        Self { origin, step: times.heartbeat / 2 }
    }

    /// Makes the Raft core that `starting` starts tick on this grid.
    pub(crate) fn apply_to<F: Future>(self, starting: F) -> impl Future<Output = F::Output> {
        TICKS.scope(Some(self), starting)
    }

    fn at_or_before(self, deadline: Instant) -> Instant {
        let late = deadline.saturating_duration_since(self.origin).as_nanos().checked_rem(self.step.as_nanos());
        deadline - Duration::from_nanos(late.unwrap_or(0) as u64)
    }
}

fn current_grid() -> Option<TickGrid> {
    TICKS.try_with(|grid| *grid).ok().flatten()
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    #[cfg(not(any(test, feature = "simulation")))]
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    #[cfg(any(test, feature = "simulation"))]
    type ThreadLocalRng = crate::determinism::Draws;
    type OneshotSender<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiverError = <TokioRuntime as AsyncRuntime>::OneshotReceiverError;
    type OneshotReceiver<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotReceiver<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(TICKS.scope(current_grid(), future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    /// Openraft uses this only for its ticks.
    fn sleep_until(deadline: Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(current_grid().map_or(deadline, |grid| grid.at_or_before(deadline)))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Instant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Default::default()
    }

    fn oneshot<T: OptionalSend>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        TokioRuntime::oneshot()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn groups_that_start_apart_tick_together_and_never_late() {
        let origin = Instant::now();
        let grid = TickGrid::new(origin, RaftTimes::default());
        let ticks = async |start_ms| {
            tokio::time::sleep(Duration::from_millis(start_ms)).await;
            let ticking = async move {
                let mut ticks = Vec::new();
                for _ in 0..2 {
                    Runtime::sleep_until(Instant::now() + Duration::from_millis(375)).await;
                    ticks.push(origin.elapsed().as_millis());
                }
                ticks
            };
            grid.apply_to(async { Runtime::spawn(ticking).await }).await.unwrap()
        };
        assert_eq!(futures::future::join_all([3, 124, 130].map(ticks)).await, [[375, 750], [375, 750], [500, 875]]);
    }
}
