//! Execution of one admitted query: planning, binding to its steps, and running it to completion.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use datafusion::physical_plan::ExecutionPlan;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use pharos_memory::Account;
use pharos_model::{ReadScope, TenantId};
use pharos_promql::{Expr, Span};

use super::metrics::QueryPhase;
use super::result::{self, ResultForm};
use super::{Engine, Expression, QueryOptions, QueryOrigin, RegisteredQuery, Times, positive_ms};
use crate::batch::{RowBatch, RowBuffer};
use crate::distributed::{ChangeCheck, PlacementSnapshot, broadcast_joins, inline_shared};
use crate::error::QueryError;
use crate::exec::{Limits, QueryContext, logical, unpack_raw};
use crate::functions::Grid;
use crate::lower::{Lowered, Settings, lower};
use crate::plan::{Op, Plan, Query, RawRange, Selector, passes};
use crate::value::{QueryOutcome, QueryStats, Value};

/// A query that has been admitted under the concurrency limit.
pub(super) struct QueryRun<'a> {
    pub(super) engine: &'a Engine,
    pub(super) tenant: &'a TenantId,
    pub(super) expression: Expression<'a>,
    pub(super) times: Times,
    pub(super) options: &'a QueryOptions,
    pub(super) registered: &'a RegisteredQuery,
    pub(super) memory: Arc<Account>,
    /// The check of the results cache, if it goes with the first fragments of the query.
    pub(super) check: Option<Arc<ChangeCheck>>,
}

/// A query that has been planned but not run yet.
pub(super) enum PlannedQuery {
    Text(String),
    Raw {
        selector: Selector,
        range: RawRange,
        span: Span,
    },
    /// There is no step to evaluate.
    Nothing,
    Rows(Rows),
}

/// A physical plan that produces rows, and the form of its result.
pub(super) struct Rows {
    pub(super) physical: Arc<dyn ExecutionPlan>,
    grid: Grid,
    form: ResultForm,
}

/// A query result and the time spent sorting it.
pub(super) type Evaluated = Result<(Value, Duration), QueryError>;

impl QueryRun<'_> {
    #[tracing::instrument(level = "debug", skip_all)]
    pub(super) async fn evaluate(&self) -> Result<QueryOutcome, QueryError> {
        let metrics = &self.engine.metrics;
        let started = self.now();
        let lowered = self.lowered().await;
        let prepared = self.now();
        metrics.took(QueryPhase::PrepareTime, prepared - started);
        let (tree, lowered) = lowered?;

        let observed = self.observe(&lowered.query);
        self.registered.usage.call_once(|| self.record_usage(&tree));

        let of_history = self.history_warnings(&lowered.query);
        let remote = self.evaluate_with_remote(&tree, &lowered).await?;
        let (query, evaluated) = match remote.evaluated {
            Some(evaluated) => evaluated,
            None => self.run_with_retries(&tree, &lowered).await?,
        };

        let done = self.now();
        let sorting = evaluated.as_ref().map_or(Duration::ZERO, |(_, sorting)| *sorting);
        metrics.took(QueryPhase::InnerEval, done - prepared - sorting);
        metrics.took(QueryPhase::ResultSort, sorting);
        metrics.read(&query);

        let (value, _) = evaluated?;
        let (mut warnings, infos) = query.annotations.render(self.expression.text);
        warnings.extend(of_history);
        warnings.extend(remote.warnings);
        warnings.extend(self.lookback_warnings(&lowered.query));
        warnings.extend(observed);

        let stats = QueryStats {
            total_queryable_samples: query.samples_read(),
            series_touched: query.fetch_counter.series(),
            peak_samples: query.samples_peak(),
            samples_per_step: query.samples_per_step(),
            reused: query.reused.get(),
            resolution_ms: query.coarsest_ms(),
            eval_total_secs: (done - started).as_secs_f64(),
            query_preparation_secs: (prepared - started).as_secs_f64(),
            inner_eval_secs: (done - prepared - sorting).as_secs_f64(),
            result_sort_secs: sorting.as_secs_f64(),
            ..QueryStats::default()
        };
        Ok(QueryOutcome { value, warnings, infos, stats, memory: query.take_result_memory() })
    }

    /// Records which metrics an HTTP query names. Rule queries are skipped, because the rule expressions already show
    /// which metrics they use.
    fn record_usage(&self, tree: &Expr) {
        // The record would show the query to readers of only one of its tenants.
        if self.options.scope.as_ref().is_some_and(ReadScope::is_cross_tenant) {
            return;
        }
        if let Some(QueryOrigin::HttpRequest { client_ip, .. }) = self.options.origin.as_deref() {
            let Engine { usage, clock, metrics, .. } = self.engine;
            let evicted = usage.record(self.tenant, client_ip, self.expression.text, tree, clock.now_ms());
            metrics.usage_evictions.inc_by(evicted as u64);
        }
    }

    pub(super) async fn lowered(&self) -> Result<(Cow<'_, Expr>, Lowered), QueryError> {
        match self.expression.tree {
            Some(tree) => Ok((Cow::Borrowed(tree), lower(tree, &self.settings())?)),
            None => self.parse().await.map(|(tree, lowered)| (Cow::Owned(tree), lowered)),
        }
    }

    /// Returns the scope of the query, unless it reads all of its tenant.
    pub(super) fn scope(&self) -> Option<&ReadScope> {
        self.options.scope.as_ref().filter(|scope| !scope.is_whole_tenant() || scope.first() != self.tenant)
    }

    pub(super) fn now(&self) -> Duration {
        self.engine.clock.monotonic().max(self.registered.started)
    }

    pub(super) fn settings(&self) -> Settings {
        self.engine.settings(self.times, self.options)
    }

    pub(super) fn context(&self, snapshot: Option<PlacementSnapshot>) -> QueryContext {
        let engine = self.engine;
        let limits = Limits {
            samples_max: self.options.max_samples.unwrap_or(engine.options.max_samples),
            memory_bytes_max: engine.options.memory_limit,
            deadline: self.registered.deadline,
        };

        let source = match (&self.options.source, &self.options.shared_scans) {
            (Some(source), _) => source.view().unwrap_or_else(|| Arc::clone(source)),
            (None, Some(shared)) => Arc::clone(&shared.source),
            (None, None) => engine.view(),
        };
        let clock = Arc::clone(&engine.clock);
        let mut query = QueryContext::new(source, self.tenant.clone(), limits, clock, Arc::clone(&self.memory));
        if let Some(scope) = self.scope() {
            query.restrict(scope.clone());
        }

        query.priority = self.registered.priority();
        query.type_and_unit_labels = engine.options.type_and_unit_labels;
        query.use_start_timestamps = self.settings().use_start_timestamps;
        query.resolution = self.options.resolution;
        query.shared_scans = self.options.shared_scans.clone();

        let workers = engine.workers.as_ref().filter(|_| snapshot.is_some());
        query.concurrent_joins = workers.map(|workers| Arc::clone(&workers.concurrent_joins));
        query.snapshot = snapshot;

        if self.options.per_step_stats {
            query.count_per_step(self.times.grid());
        }

        query
    }

    pub(super) async fn prepare(&self, query: Query, context: &Arc<QueryContext>) -> Result<PlannedQuery, QueryError> {
        let grid = self.times.grid();
        let rewrite = if context.keeps_matchers { passes::rewrite_keeping_matchers } else { passes::rewrite };
        match query {
            Query::Text(text) => Ok(PlannedQuery::Text(text)),
            Query::Raw { selector, range, span } => Ok(PlannedQuery::Raw { selector, range, span }),
            Query::Subquery { window, inner } => {
                let too_many = QueryError::TooManySamples { phase: "query execution" };
                let inner_grid = window.grid(&grid).ok_or(too_many)?;
                if inner_grid.n == 0 {
                    return Ok(PlannedQuery::Nothing);
                }
                self.prepare_rows(rewrite(inner), inner_grid, true, context).await
            }
            Query::Rows(_) if self.times.end_ms < self.times.start_ms => Ok(PlannedQuery::Nothing),
            Query::Rows(plan) => self.prepare_rows(rewrite(plan), grid, self.times.step_ms.is_some(), context).await,
        }
    }

    /// Binds a rewritten plan to its steps and plans it. The result is a matrix of all steps if `is_matrix` is set, and
    /// otherwise a vector or scalar at the only step.
    pub(super) async fn prepare_rows(
        &self,
        plan: Plan,
        grid: Grid,
        is_matrix: bool,
        context: &Arc<QueryContext>,
    ) -> Result<PlannedQuery, QueryError> {
        let form = if is_matrix { ResultForm::Matrix } else { ResultForm::of_instant(&plan) };
        let plan = match context.snapshot {
            Some(_) if context.broadcasts_joins => broadcast_joins(plan),
            Some(_) => inline_shared(plan),
            None => plan,
        };
        let physical = self.physical(&plan, grid, context.limits.samples_max, context).await?;
        Ok(PlannedQuery::Rows(Rows { physical, grid, form }))
    }

    /// Binds a plan to its steps and returns the physical plan. The future is boxed to keep DataFusion's logical plan
    /// out of its callers' futures, for the reason given at [`pharos_model::Opaque`].
    fn physical<'a>(
        &'a self,
        plan: &'a Plan,
        grid: Grid,
        samples_max: u64,
        context: &'a Arc<QueryContext>,
    ) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>, QueryError>> {
        Box::pin(async move {
            let own = |error| QueryError::from_datafusion(&error, context.limits.memory_bytes_max);
            let logical = logical::bind(plan, grid, samples_max).map_err(own)?;
            let logical = self.prepare_workers(logical, context).await.map_err(own)?;
            self.plan_and_prefetch(&logical, context).await.map_err(own)
        })
    }

    /// Runs a planned query and returns its result and the time spent sorting it.
    pub(super) async fn value(&self, prepared: &PlannedQuery, context: &Arc<QueryContext>) -> Evaluated {
        let at = self.times.start_ms;
        match prepared {
            PlannedQuery::Text(text) => Ok((Value::String { ts: at, text: text.clone() }, Duration::ZERO)),
            PlannedQuery::Nothing => Ok((Value::Matrix(Vec::new()), Duration::ZERO)),
            PlannedQuery::Raw { selector, range, span } => {
                let op = Op::Raw { selector: selector.clone(), range: *range };
                let plan = Plan::vector(op, Vec::new(), *span);
                let physical = self.physical(&plan, Grid::instant(at), u64::MAX, context).await?;
                self.run_to_result(&physical, context, |rows, query| result::sorted(unpack_raw(rows, query)?, query))
                    .await
            }
            PlannedQuery::Rows(Rows { physical, grid, form }) => {
                let grid = *grid;
                let form = *form;
                self.run_to_result(physical, context, move |rows, query| result::of(form, rows, &grid, query)).await
            }
        }
    }

    /// Runs a plan to completion and converts its rows into a result.
    async fn run_to_result(
        &self,
        physical: &Arc<dyn ExecutionPlan>,
        context: &Arc<QueryContext>,
        make: impl FnOnce(RowBuffer, &QueryContext) -> datafusion::common::Result<Value> + Send + 'static,
    ) -> Evaluated {
        let rows = self.gathered(physical, context);
        let query = Arc::clone(context);
        let work = async move {
            let rows = rows.await?;
            let started = query.clock().monotonic();
            let made = make(rows, &query);
            let value = made.map_err(|error| QueryError::from_datafusion(&error, query.limits.memory_bytes_max))?;
            Ok((value, query.clock().monotonic().saturating_sub(started)))
        };
        self.engine.execute(self.registered, &**physical, work).await
    }

    /// Runs a plan to completion and returns its rows.
    pub(super) async fn rows(
        &self,
        physical: &Arc<dyn ExecutionPlan>,
        context: &Arc<QueryContext>,
    ) -> Result<RowBuffer, QueryError> {
        self.engine.execute(self.registered, &**physical, self.gathered(physical, context)).await
    }

    fn gathered(
        &self,
        physical: &Arc<dyn ExecutionPlan>,
        context: &Arc<QueryContext>,
    ) -> impl Future<Output = Result<RowBuffer, QueryError>> + Send + 'static {
        let physical = Arc::clone(physical);
        let query = Arc::clone(context);
        let task = self.engine.session.task(Arc::clone(context));
        async move {
            let own = |error| QueryError::from_datafusion(&error, query.limits.memory_bytes_max);
            let mut stream = physical.execute(0, task).map_err(own)?;
            let mut rows = RowBuffer::new(query.reserve_result());
            while let Some(record) = stream.try_next().await.map_err(own)? {
                query.check_deadline().map_err(own)?;
                rows.push(RowBatch::new(record).map_err(own)?).map_err(own)?;
            }
            Ok(rows)
        }
    }
}

impl Engine {
    pub(super) fn settings(&self, times: Times, query: &QueryOptions) -> Settings {
        let options = &self.options;
        let Times { start_ms, end_ms, step_ms } = times;
        Settings {
            start_ms,
            end_ms,
            step_ms,
            lookback_ms: match query.staleness_markers {
                true => RawRange::WITH_MARKERS,
                false => positive_ms(query.lookback.unwrap_or(options.lookback)),
            },
            window_ms: query.resolution.window_ms(),
            subquery_step_ms: self.subquery_step_ms.load(Ordering::Relaxed),
            delayed_names: options.delayed_name_removal,
            type_and_unit_labels: options.type_and_unit_labels,
            use_start_timestamps: query.use_start_timestamps.unwrap_or(options.use_start_timestamps),
            // Raw samples go to other stores, which must get only what is stored.
            histograms_as_classic: options.histograms_as_classic && !query.staleness_markers,
        }
    }
}
