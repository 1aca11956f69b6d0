//! Runs query work on a separate task.
//!
//! The caller must be able to abandon a query at any time, so it cannot do the work itself: a busy task is dropped only
//! at its next await point, which may never come. The work therefore runs on its own task, which notices cancellation
//! ([`crate::exec::QueryContext::cancel_on_drop`]) wherever it checks the query's deadline.

use std::pin::Pin;

use datafusion::physical_plan::ExecutionPlan;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::{Engine, RegisteredQuery};
use crate::error::QueryError;
use crate::exec::context::PHASE_EVALUATION;
use crate::exec::inline;
use crate::exec::operator_exec::OperatorExec;
use crate::priority::Priority;

/// What a plan on the caller's thread takes of the 128 units after which tokio makes a task yield.
const INLINE_BUDGET_UNITS: usize = 48;

/// The runtimes for whole queries, and for the fragments that other nodes request. Their threads need stacks of
/// [`crate::THREAD_STACK_BYTES`].
#[derive(Clone, Debug)]
pub struct QueryRuntimes {
    pub requests: Handle,
    /// Keeps the tasks of rules from queueing behind those of requests.
    pub rules: Handle,
    /// Runs the requests of busy tenants. Its threads should have a low priority.
    pub background: Handle,
}

impl QueryRuntimes {
    /// Runs all queries on one runtime.
    pub fn shared(runtime: &Handle) -> Self {
        Self { requests: runtime.clone(), rules: runtime.clone(), background: runtime.clone() }
    }
}

impl Engine {
    /// Returns the runtime for a query that has its permit.
    pub(super) fn threads_of(&self, query: &RegisteredQuery) -> Option<&Handle> {
        let runtimes = self.runtimes.as_ref()?;
        Some(match query.priority() {
            Priority::Rule => &runtimes.rules,
            Priority::Request => &runtimes.requests,
            Priority::Background => &runtimes.background,
        })
    }

    /// Runs `work`, which executes `plan`. A small plan finishes on the caller's thread; see [`inline`].
    pub(super) async fn execute<T: Send + 'static>(
        &self,
        query: &RegisteredQuery,
        plan: &dyn ExecutionPlan,
        work: impl Future<Output = Result<T, QueryError>> + Send + 'static,
    ) -> Result<T, QueryError> {
        let mut work = Box::pin(work);
        let is_background = query.priority() == Priority::Background;
        let done = if is_background { None } else { self.start_inline(query, plan, work.as_mut()) };
        let Some(done) = done else {
            return on_task(self.threads_of(query), work).await;
        };
        self.metrics.inline_plans.inc();
        // A rule group runs many plans in a row, and must not keep the thread for all of them.
        for _ in 0..INLINE_BUDGET_UNITS {
            tokio::task::consume_budget().await;
        }
        done
    }

    fn start_inline<F: Future>(
        &self,
        query: &RegisteredQuery,
        plan: &dyn ExecutionPlan,
        work: Pin<&mut F>,
    ) -> Option<F::Output> {
        let _turn = self.inline_turn.try_lock().filter(|_| may_start_inline(plan))?;
        // Tasks that the plan spawns belong on the query threads.
        let _entered = self.threads_of(query).map(Handle::enter);
        inline::start(work, &*self.clock)
    }
}

fn may_start_inline(plan: &dyn ExecutionPlan) -> bool {
    let operator = plan.downcast_ref::<OperatorExec>().map(OperatorExec::operator);
    operator.is_some_and(|operator| inline::allows_operator(&operator.op, operator.grid.n))
        && plan.children().into_iter().all(|input| may_start_inline(&**input))
}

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
    match tasks.join_next().await.expect("one task was spawned") {
        Ok(done) => done,
        Err(ended) => match ended.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down.
            Err(_) => Err(QueryError::Canceled { phase: PHASE_EVALUATION }),
        },
    }
}
