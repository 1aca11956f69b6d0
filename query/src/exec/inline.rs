//! Lets a plan start on the caller's thread, because handing it to the query threads and back takes longer than most
//! small plans run.
//!
//! That thread also serves requests and runs Raft. A plan therefore returns `Pending` when its time is up, and before
//! any step whose cost is not bounded. The engine then continues it on the query threads.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use pharos_model::Clock;

use crate::plan::Op;
use crate::source::SeriesBatch;

/// The time after which a plan leaves the caller's thread.
const TIME_MAX: Duration = Duration::from_millis(1);
/// The limits of a plan and of a series. The slowest functions visit every sample at every step.
const STEPS_MAX: usize = 2_048;
const SAMPLES_MAX: usize = 2_048;
const VISITS_MAX: usize = 1 << 20;
const LABEL_BYTES_MAX: usize = 2_048;

thread_local! {
    /// The monotonic time until which this thread may run a plan, if it is a caller's thread.
    static UNTIL: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Polls `work` once on this thread. If it does not finish, it must be polled again elsewhere.
pub(crate) fn start<F: Future>(work: Pin<&mut F>, clock: &dyn Clock) -> Option<F::Output> {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            UNTIL.set(None);
        }
    }
    UNTIL.set(Some(clock.monotonic() + TIME_MAX));
    let _reset = Reset;
    // The time limit replaces tokio's budget, which a scan of many small partitions would use up.
    tokio::task::unconstrained(work).now_or_never()
}

/// Returns whether the cost of an operator is about proportional to its input, which the time limit then bounds.
pub(crate) fn allows_operator(op: &Op, steps: usize) -> bool {
    let is_linear = match op {
        Op::Constant(_) | Op::Time | Op::Values(_) | Op::Empty | Op::Scan(_) => true,
        Op::Map { .. } | Op::Merge { .. } | Op::ScalarBinary(_) | Op::ScalarOf | Op::VectorOf => true,
        Op::Aggregate { .. } | Op::AggregateK { .. } | Op::Quantile { .. } | Op::Absent { .. } => true,
        Op::Match { .. } | Op::Set { .. } | Op::Histogram { .. } | Op::Share(_) => true,
        Op::Raw { .. } | Op::RangeOverSubquery { .. } | Op::Relabel(_) | Op::CountValues { .. } => false,
        Op::Info(_) | Op::Sort(_) | Op::Repeat | Op::Sources { .. } => false,
        Op::BroadcastMatch { .. } | Op::CheckMatches(_) => false,
    };
    is_linear && steps <= STEPS_MAX
}

/// Returns whether this thread may evaluate series `i` at `steps` steps.
pub(super) fn allows_series(series: &dyn SeriesBatch, i: usize, steps: usize, clock: &dyn Clock) -> bool {
    UNTIL.get().is_none_or(|until| {
        clock.monotonic() < until
            && series.label_bytes(i).len() <= LABEL_BYTES_MAX
            && series.is_short(i, SAMPLES_MAX.min(VISITS_MAX / steps.max(1)))
    })
}

pub(super) fn is_time_up(clock: &dyn Clock) -> bool {
    UNTIL.get().is_some_and(|until| clock.monotonic() >= until)
}

/// Returns once the plan runs on the query threads.
pub(super) async fn leave() {
    poll_fn(|context| match UNTIL.get() {
        None => Poll::Ready(()),
        Some(_) => {
            // Combinators such as `FuturesUnordered` poll again only what has been woken.
            context.waker().wake_by_ref();
            Poll::Pending
        }
    })
    .await;
}
