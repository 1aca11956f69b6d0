//! Runs query work on a separate task.
//!
//! The caller must be able to abandon a query at any time, so it cannot do the work itself: a busy task is dropped only
//! at its next await point, which may never come. The work therefore runs on its own task, which notices cancellation
//! ([`crate::exec::QueryContext::cancel_on_drop`]) wherever it checks the query's deadline.

use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::Instrument;

use crate::error::QueryError;
use crate::exec::context::PHASE_EVALUATION;

/// Runs `work` on the `threads` runtime, or on the caller's runtime if there is none. Dropping the future aborts the
/// task. A panic in the task is propagated to the caller.
pub(super) async fn on_task<T: Send + 'static>(
    threads: Option<&Handle>,
    work: impl Future<Output = Result<T, QueryError>> + Send + 'static,
) -> Result<T, QueryError> {
    let work = work.in_current_span();
    let mut tasks = JoinSet::new();
    match threads {
        Some(threads) => tasks.spawn_on(work, threads),
        None => tasks.spawn(work),
    };
    match tasks.join_next().await.expect("one task was begun") {
        Ok(done) => done,
        Err(ended) => match ended.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down.
            Err(_) => Err(QueryError::Canceled { phase: PHASE_EVALUATION }),
        },
    }
}
