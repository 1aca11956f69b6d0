//! The async runtime of openraft. It is tokio, except that the groups of a node tick at common moments, and only
//! while they need to, and that a request for a vote gets more time.
//!
//! A tick sends a group's heartbeats. If each group ticked on its own, each heartbeat would wake threads and fill a
//! packet on its own.

use std::pin::Pin;
use std::time::Duration;

use openraft::{AsyncRuntime, OptionalSend, TokioRuntime};
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{RaftTimes, VOTE_TIMEOUT};

tokio::task_local! {
    static TICKS: Option<GroupTicks>;
}

#[derive(Clone, Debug)]
struct GroupTicks {
    grid: TickGrid,
    is_enabled: watch::Receiver<bool>,
    jitter: Duration,
}

/// The moments at which the groups of one node may tick.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TickGrid {
    origin: Instant,
    step: Duration,
    election_min: Duration,
}

impl TickGrid {
    /// Openraft ticks every one and a half heartbeat intervals, which is three steps. A tick that comes less than a step
    /// early therefore still sends a heartbeat.
    pub(crate) fn new(origin: Instant, times: RaftTimes) -> Self {
        Self { origin, step: times.heartbeat / 2, election_min: times.election_min }
    }

    /// Makes the Raft core that `starting` starts tick on this grid. A tick waits until `is_enabled` is true, and then for
    /// a part of a step that depends on the random `election_timeout`.
    pub(crate) fn apply_to<F: Future>(
        self,
        starting: F,
        is_enabled: watch::Receiver<bool>,
        election_timeout: Duration,
    ) -> impl Future<Output = F::Output> {
        let jitter = self.remainder(election_timeout);
        TICKS.scope(Some(GroupTicks { grid: self, is_enabled, jitter }), starting)
    }

    fn at_or_before(self, deadline: Instant) -> Instant {
        deadline - self.remainder(deadline.saturating_duration_since(self.origin))
    }

    fn remainder(self, time: Duration) -> Duration {
        Duration::from_nanos_u128(time.as_nanos().checked_rem(self.step.as_nanos()).unwrap_or(0))
    }
}

fn current_ticks() -> Option<GroupTicks> {
    TICKS.try_with(Clone::clone).ok().flatten()
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;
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
        TokioRuntime::spawn(TICKS.scope(current_ticks(), future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Box::pin(TokioRuntime::sleep(duration))
    }

    /// Openraft uses this only for its ticks.
    fn sleep_until(deadline: Instant) -> Self::Sleep {
        let Some(GroupTicks { grid, mut is_enabled, jitter }) = current_ticks() else {
            return Box::pin(TokioRuntime::sleep_until(deadline));
        };
        Box::pin(async move {
            TokioRuntime::sleep_until(grid.at_or_before(deadline)).await;
            if !is_enabled.latest() {
                drop(is_enabled.wait_for(|is_enabled| *is_enabled).await);
                // All nodes enable their ticks at the same moments, but their followers should not campaign together.
                TokioRuntime::sleep(jitter).await;
            }
        })
    }

    /// Openraft limits the requests for votes, and nothing else, to the shortest election timeout. It has no setting for that.
    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        let is_vote = TICKS.try_with(|ticks| ticks.as_ref().is_some_and(|ticks| ticks.grid.election_min == duration));
        TokioRuntime::timeout(if is_vote.unwrap_or(false) { VOTE_TIMEOUT } else { duration }, future)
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
            grid.apply_to(async { Runtime::spawn(ticking).await }, watch::channel(true).1, Duration::ZERO)
                .await
                .unwrap()
        };
        assert_eq!(futures::future::join_all([3, 124, 130].map(ticks)).await, [[375, 750], [375, 750], [500, 875]]);
    }
}
