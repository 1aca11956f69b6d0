//! The path of a query from its caller to its evaluation, with every reason for which the engine starts it again. A node
//! also repeats a query that lacks a quorum, if it accepts a partial response.
//!
//! Starting again is always safe, because no part of a result has been returned yet. The further down a reason is, the
//! more of its state the query keeps:
//!
//! | Reason | The query gives up | It then |
//! |---|---|---|
//! | Its tenant has become busy. | its permit and its memory | queues again, for the background threads ([`super::demotion`]) |
//! | The memory budget is exhausted. | its permit and its memory | waits for memory, and queues again ([`MemoryWaits`]) |
//! | It is too large. | its intermediate results | runs in shorter time slices ([`super::slices`]) |
//! | It is still too large. | its intermediate results | runs its joins on the workers ([`super::broadcast`]) |
//! | A worker failed, or the layouts changed. | its intermediate results | runs on other replicas ([`crate::read_plan`]) |

use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_memory::MemoryKind;
use pharos_model::TenantId;
use pharos_promql::Expr;
use tracing::{Instrument, debug_span};

use super::admission::{RegisteredQuery, over_time};
use super::broadcast::may_gain_from_broadcasts;
use super::partitions::Assignment;
use super::run::{Evaluated, QueryRun};
use super::slices::Slicing;
use super::workers::can_bundle;
use super::{EndedQuery, Engine, Expression, QueryOptions, Times};
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::exec::context::PHASE_EVALUATION;
use crate::lower::Lowered;
use crate::memory::MemoryWaits;
use crate::value::QueryOutcome;

impl Engine {
    /// Registers a query, runs it until it ends or is canceled, and logs it.
    pub(crate) fn query<'a>(
        &'a self,
        tenant: &'a TenantId,
        expression: Expression<'a>,
        times: Times,
        options: QueryOptions,
    ) -> BoxFuture<'a, Result<QueryOutcome, QueryError>> {
        let query = async move {
            let (registered, options) = self.begin(tenant, expression.text, times, options);

            let run = |memory| QueryRun {
                engine: self,
                tenant,
                expression,
                times,
                options: &options,
                registered: &registered,
                memory,
                check: None,
            };
            let run_within_budget = || {
                let waits = MemoryWaits::new(
                    &self.options.memory,
                    MemoryKind::Query,
                    self.options.memory_wait,
                    registered.ends,
                );
                waits.attempts(|memory| run(memory).queue_and_evaluate())
            };
            let run_or_demote = async {
                tokio::select! {
                    biased;
                    outcome = run_within_budget() => outcome,
                    () = self.demote_if_busy(&registered, tenant) => run_within_budget().await,
                }
            };
            let outcome = registered.listed.unless_canceled(run_or_demote).await;

            self.record_end(&registered, expression.text, times, &options, &outcome);
            outcome
        };
        Box::pin(query.instrument(debug_span!("query", %tenant, query = expression.text)))
    }

    /// Shows the outcome of a query in the list of slow queries and in the query log.
    fn record_end(
        &self,
        registered: &RegisteredQuery,
        text: &str,
        times: Times,
        options: &QueryOptions,
        outcome: &Result<QueryOutcome, QueryError>,
    ) {
        let outcome = outcome.as_ref().map(|outcome| &outcome.stats);
        registered.listed.set_outcome(outcome.map(|stats| stats.total_queryable_samples));

        let log = self.log.read().clone();
        if let Some(log) = log {
            let Times { start_ms, end_ms, step_ms } = times;
            let origin = options.origin.as_deref();
            let tenant = registered.listed.tenant();
            log.log(&EndedQuery { tenant, query: text, start_ms, end_ms, step_ms, origin, outcome });
        }
    }
}

impl QueryRun<'_> {
    /// Waits for a concurrency slot and evaluates the query. It holds the slot only that long, so a query that then
    /// waits for memory does not block the queue.
    async fn queue_and_evaluate(self) -> Result<QueryOutcome, QueryError> {
        if let Some(view) = self.global_view()? {
            return self.evaluate_view(view).await;
        }

        let permit = self.engine.turn(self.registered, self.tenant).await?;
        let evaluated = tokio::time::timeout_at(self.registered.ends, self.evaluate()).await;
        let evaluated = evaluated.map_err(over_time(PHASE_EVALUATION))?;
        if let (Err(QueryError::Memory(_)), Some(shared)) = (&evaluated, &self.options.shared_scans) {
            // Release the shared scans, so that the query holds no memory while it waits for more.
            shared.clear();
        }

        let mut outcome = evaluated?;
        outcome.stats.exec_queue_secs = permit.queued.as_secs_f64();
        outcome.stats.exec_total_secs = (self.engine.clock.monotonic() - self.registered.started).as_secs_f64();
        Ok(outcome)
    }

    /// Runs a lowered query, and repeats it in shorter time slices, with broadcast joins, or as its read plan allows.
    pub(super) async fn run_with_retries(
        &self,
        tree: &Expr,
        lowered: &Lowered,
    ) -> Result<(Arc<QueryContext>, Evaluated), QueryError> {
        let mut plan = self.read_plan(&lowered.query);
        let mut assignment = self.assign(&plan, &lowered.query)?;
        let mut slicing = self.slicing(&lowered.query);
        // The limit that the query has exceeded without broadcast joins.
        let mut exceeded = None;
        loop {
            let broadcasts_joins = self.options.broadcasts_joins || exceeded.is_some();
            let (context, evaluated) =
                self.run_as_assigned(tree, lowered, assignment, &slicing, broadcasts_joins).await;
            let Err(error) = evaluated else { return Ok((context, evaluated)) };

            if slicing.shorten_after(&error) {
                self.engine.metrics.slice_retries.inc();
                assignment = self.assign(&plan, &lowered.query)?;
                continue;
            }

            if error.is_out_of_memory() || matches!(error, QueryError::TooManySamples { .. }) {
                if broadcasts_joins || !may_gain_from_broadcasts(&lowered.query, &context) {
                    return Ok((context, Err(exceeded.unwrap_or(error))));
                }
                exceeded = Some(error);
                assignment = self.assign(&plan, &lowered.query)?;
                continue;
            }

            assignment = match plan.retry(error, |plan| self.assign(plan, &lowered.query)).await {
                Ok(assignment) => assignment,
                Err(error) => return Ok((context, Err(error))),
            };
        }
    }

    /// Runs the query once, on the nodes and in the slices that were chosen for it.
    async fn run_as_assigned(
        &self,
        tree: &Expr,
        lowered: &Lowered,
        assignment: Assignment,
        slicing: &Slicing,
        broadcasts_joins: bool,
    ) -> (Arc<QueryContext>, Evaluated) {
        let Assignment { partitions, snapshot } = assignment;
        let mut context = self.context(snapshot);
        context.broadcasts_joins = broadcasts_joins && context.snapshot.is_some();
        context.bundles_fragments = can_bundle(&context);
        context.slice_ms = slicing.length_ms;
        if let Some(bytes_max) = slicing.memory_bytes_max {
            context.limits.memory_bytes_max = context.limits.memory_bytes_max.min(bytes_max);
        }
        let context = Arc::new(context);

        self.registered.listed.set_context(&context);
        let _waiting = context.cancel_on_drop();
        lowered.annotations.iter().for_each(|annotation| context.annotations.add(annotation.clone()));

        let evaluated = match self.catch_up(&context, &partitions).await {
            Ok(()) => self.evaluate_with_cache(tree, lowered.query.clone(), &context).await,
            Err(error) => Err(error),
        };
        (context, evaluated)
    }
}
