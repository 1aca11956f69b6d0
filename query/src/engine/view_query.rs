//! Evaluation of the queries of views.
//!
//! Such a query holds a concurrency slot while it is planned and while its responses are evaluated, but not while it
//! waits for them. A source that hangs therefore delays no other query, and a local source can queue for a slot of its
//! own without a deadlock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all};
use pharos_model::{ReadScope, TenantId, TimestampMs};
use tokio::time::Instant;

use super::admission::over_time;
use super::run::{PlannedQuery, QueryRun};
use super::task::on_task;
use super::{Expression, QueryOptions, QueryOrigin, QueryRange, Reader, Times};
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::exec::context::PHASE_EVALUATION;
use crate::fetch_limits::Fetched;
use crate::source::RemoteMemory;
use crate::value::{QueryOutcome, QueryStats, Value};
use crate::view::{
    Backend, ExpandedView, Part, Request, SourceError, SourceRequest, SourceResponse, SourceScope, Sums, View,
    ViewPlan, combine, series_bytes,
};
use crate::warning::Warning;

/// Maximum number of concurrent requests from one query to one source.
const REQUESTS_AT_ONCE_MAX: usize = 8;
/// The sources get this share of the remaining time, so that the error can name a slow one, and a partial response can
/// still be evaluated.
const SOURCES_TIME_SHARE: f64 = 0.9;

/// The plan of a query, with the responses to its requests.
pub(super) struct Gathered {
    pub plan: Arc<ViewPlan>,
    pub parts: Vec<Part>,
    /// The annotations of the sources, and the warnings about sources that were left out.
    pub warnings: Vec<Warning>,
    pub infos: Vec<String>,
    /// The memory of `parts`.
    pub memory: RemoteMemory,
}

/// What all requests of a query have in common.
struct Asking<'a> {
    view: &'a View,
    read_path: String,
    ends: Instant,
    memory: &'a RemoteMemory,
}

impl QueryRun<'_> {
    /// Returns the view that the query reads, or `None` if it reads stored series.
    pub(super) fn global_view(&self) -> Result<Option<Arc<View>>, QueryError> {
        match (&self.engine.views, &self.options.scope) {
            (None, _) => Ok(None),
            (Some(views), None) => Ok(views.get(self.tenant.as_str())),
            (Some(views), Some(scope)) => views.of_scope(scope),
        }
    }

    /// The future is boxed because the query of a local source contains it.
    pub(super) fn evaluate_view(&self, view: Arc<View>) -> BoxFuture<'_, Result<QueryOutcome, QueryError>> {
        Box::pin(async move {
            let outcome = tokio::time::timeout_at(self.registered.ends, Box::pin(self.view_outcome(view))).await;
            outcome.map_err(over_time(PHASE_EVALUATION))?
        })
    }

    async fn view_outcome(&self, view: Arc<View>) -> Result<QueryOutcome, QueryError> {
        let (view, warning) = self.expand_view(view).await?;
        let (times, mut gathered) = self.gather(&view).await?;
        gathered.warnings.extend(warning);
        self.at_times(times).outcome_of(&view, gathered).await
    }

    pub(super) async fn expand_view(&self, view: Arc<View>) -> Result<ExpandedView, QueryError> {
        let Some(views) = &self.engine.views else { return Ok((view, None)) };
        views.expand(view, self.options.partial_response).await
    }

    pub(super) fn at_times(&self, times: Times) -> Self {
        Self { times, memory: Arc::clone(&self.memory), check: None, ..*self }
    }

    async fn outcome_of(&self, view: &Arc<View>, gathered: Gathered) -> Result<QueryOutcome, QueryError> {
        let Gathered { plan, parts, mut warnings, mut infos, memory: _memory } = gathered;
        let turn = self.engine.turn(self.registered, self.tenant).await?;
        let (context, prepared) = self.prepare_view(view, &plan, parts).await?;
        let _waiting = context.cancel_on_drop();
        let value = self.view_value(&prepared, &context).await?;

        let (own_warnings, own_infos) = context.annotations.render(self.expression.text);
        warnings.extend(own_warnings);
        infos.extend(own_infos);

        let total = self.now() - self.registered.started;
        let stats = QueryStats {
            total_queryable_samples: context.samples_read(),
            peak_samples: context.samples_peak(),
            reused: context.reused.get(),
            eval_total_secs: total.saturating_sub(turn.queued).as_secs_f64(),
            exec_queue_secs: turn.queued.as_secs_f64(),
            exec_total_secs: total.as_secs_f64(),
            ..QueryStats::default()
        };
        Ok(QueryOutcome { value, warnings, infos, stats, memory: context.take_result_memory() })
    }

    /// Returns the responses, and the times at which to evaluate them. If a source aligns steps, as the query frontend
    /// of Thanos does by default, all sources are asked again at those steps.
    pub(super) async fn gather(&self, view: &Arc<View>) -> Result<(Times, Gathered), QueryError> {
        let gathered = self.gather_usable(view).await?;
        let moved = gathered.parts.iter().find(|part| part.has_moved_steps(&gathered.plan)).map(|part| part.source);
        // The steps of a replay are the slots of a rule, which cannot move.
        let step_ms = self.times.step_ms.filter(|_| self.options.reader != Reader::Replay);
        let Some((source, step_ms)) = moved.zip(step_ms) else { return Ok((self.times, gathered)) };
        drop(gathered);
        let aligned = |ts: TimestampMs| ts.saturating_sub(ts.rem_euclid(step_ms));
        let times = Times { start_ms: aligned(self.times.start_ms), end_ms: aligned(self.times.end_ms), ..self.times };
        let mut gathered = self.at_times(times).gather_usable(view).await?;
        let name = &view.sources[source].name;
        gathered.infos.push(format!("the steps were moved to multiples of their interval, as source {name} requires"));
        Ok((times, gathered))
    }

    /// Plans the query and sends its requests. If a partial sum cannot be used, it does so again and sums here.
    async fn gather_usable(&self, view: &Arc<View>) -> Result<Gathered, QueryError> {
        let mut sums = Sums::AtSources;
        loop {
            let mut gathered = self.plan_view(view, sums).await?;
            self.ask_sources(view, &mut gathered).await?;
            if gathered.parts.iter().all(|part| part.is_usable(&gathered.plan)) {
                return Ok(gathered);
            }
            sums = Sums::Here;
        }
    }

    /// Returns the plan, without any response yet.
    pub(super) async fn plan_view(&self, view: &Arc<View>, sums: Sums) -> Result<Gathered, QueryError> {
        view.check_defined()?;
        if self.options.staleness_markers || self.options.overlay.is_some() {
            return Err(QueryError::Execution(format!("view {} has no stored samples to read", view.name)));
        }

        let _turn = self.engine.turn(self.registered, self.tenant).await?;
        let (tree, lowered) = self.lowered().await?;
        // The sources cannot be told to leave out old samples.
        if !self.lookback_warnings(&lowered.query).is_empty() {
            let text = format!("the query reaches further back than the max_query_lookback of view {}", view.name);
            return Err(QueryError::Execution(text));
        }

        let enforced = self.options.scope.as_ref().map(|scope| scope.tenants()[0].matchers.clone()).unwrap_or_default();
        let view = Arc::clone(view);
        let tree = tree.into_owned();
        let settings = self.settings();
        let grid = self.times.grid();
        let planned = async move { ViewPlan::new(&view, &tree, &enforced, &settings, grid, sums) };
        let plan = on_task(self.engine.threads_of(self.registered), planned).await?;

        let memory = RemoteMemory::new(self.context(None).reserve_result(), self.engine.options.memory_limit);
        memory.try_grow(plan.requests.iter().flatten().map(|request| request.text.len()).sum())?;
        Ok(Gathered { plan: Arc::new(plan), parts: Vec::new(), warnings: Vec::new(), infos: Vec::new(), memory })
    }

    async fn ask_sources(&self, view: &View, gathered: &mut Gathered) -> Result<(), QueryError> {
        let now = Instant::now();
        let ends = now + self.registered.ends.saturating_duration_since(now).mul_f64(SOURCES_TIME_SHARE);
        let read_path = view.path_after(&self.options.read_path)?;
        let asking = Asking { view, read_path, ends, memory: &gathered.memory };

        let mut asked = Vec::new();
        for (source, requests) in gathered.plan.requests.iter().enumerate() {
            asked.push(self.ask_or_leave_out(&asking, source, requests));
        }

        let mut warnings = BTreeSet::new();
        let mut infos = BTreeSet::new();
        let responses = try_join_all(asked).await?;
        for (parts, left_out) in responses {
            gathered.warnings.extend(left_out);
            for part in &parts {
                let name = &view.sources[part.source].name;
                warnings.extend(part.response.warnings.iter().map(|warning| warning.at_source(name)));
                infos.extend(part.response.infos.iter().map(|text| format!("{text} (source {name})")));
            }
            gathered.parts.extend(parts);
        }

        gathered.warnings.extend(warnings);
        gathered.infos.extend(infos);
        Ok(())
    }

    /// Returns all responses of a source, or none and a warning. A ratio of only some of them would look correct.
    async fn ask_or_leave_out(
        &self,
        asking: &Asking<'_>,
        source: usize,
        requests: &[Request],
    ) -> Result<(Vec<Part>, Option<Warning>), QueryError> {
        let mut parts = Vec::new();
        for batch in requests.chunks(REQUESTS_AT_ONCE_MAX) {
            let mut asked = Vec::new();
            for request in batch {
                asked.push(self.ask(asking, source, request));
            }

            match try_join_all(asked).await {
                Ok(more) => parts.extend(more.into_iter().flatten()),
                Err(error) => {
                    let name = &asking.view.sources[source].name;
                    return Ok((Vec::new(), Some(asking.view.leave_out(name, error, self.options.partial_response)?)));
                }
            }
        }

        Ok((parts, None))
    }

    /// Sends one request. Returns `None` for a probe that has found nothing.
    async fn ask(&self, asking: &Asking<'_>, source: usize, request: &Request) -> Result<Option<Part>, SourceError> {
        let view = asking.view;
        let memory = asking.memory;
        let sent = SourceRequest {
            text: &request.text,
            grid: request.grid,
            lookback: self.options.lookback.unwrap_or(self.engine.options.lookback),
            use_start_timestamps: self.options.use_start_timestamps,
            ends: asking.ends,
            read_path: &asking.read_path,
        };

        let response = match &view.sources[source].backend {
            Backend::Remote(remote) => remote.query(sent, memory).await?,
            Backend::Tenant(tenant) => {
                // As in any tenant, the text of a rule is not checked. That of a probe is not the caller's.
                let is_http = matches!(self.options.origin.as_deref(), Some(QueryOrigin::HttpRequest { .. }));
                if let Some(views) = self.engine.views.as_ref().filter(|_| is_http && request.fetch.is_some()) {
                    let Times { start_ms, end_ms, step_ms } = self.times;
                    let step = step_ms.map(|ms| Duration::from_millis(ms.unsigned_abs()));
                    let range = step.map(|step| QueryRange { start_ms, end_ms, step });
                    views.check_query(tenant, sent.text, range).await.map_err(SourceError::Refused)?;
                }
                SourceResponse::of_outcome(self.ask_tenant(tenant, sent).await?, memory)?
            }
        };

        if let (None, Some(found)) = (request.fetch, response.series.first()) {
            let scope = SourceScope { label: &view.label, source: &view.sources[source].name, enforced: &[] };
            return Err(scope.conflict(&found.labels));
        }
        Ok(request.fetch.map(|fetch| Part { source, fetch, response }))
    }

    /// Runs a request as an ordinary query of a tenant.
    fn ask_tenant<'b>(
        &'b self,
        tenant: &'b TenantId,
        request: SourceRequest<'b>,
    ) -> BoxFuture<'b, Result<QueryOutcome, QueryError>> {
        let options = QueryOptions {
            timeout: Some(request.ends.saturating_duration_since(Instant::now())),
            lookback: Some(request.lookback),
            use_start_timestamps: request.use_start_timestamps,
            source: self.options.source.clone(),
            bypass_cache: self.options.bypass_cache,
            resolution: self.options.resolution,
            origin: self.options.origin.clone(),
            read_path: request.read_path.to_owned(),
            reader: self.options.reader,
            is_unobserved: self.options.is_unobserved,
            scope: self.engine.views.as_ref().map(|views| views.limit_reads(ReadScope::of(tenant.clone()))),
            ..QueryOptions::default()
        };

        let grid = request.grid;
        let step_ms = (grid.n > 1).then_some(grid.step_ms);
        let times = Times { start_ms: grid.start_ms, end_ms: grid.range().end_ms, step_ms };
        self.engine.query(tenant, Expression::text(request.text), times, options)
    }

    /// Makes the responses the input of the plan, and prepares that. The caller holds a concurrency slot.
    pub(super) async fn prepare_view(
        &self,
        view: &Arc<View>,
        plan: &Arc<ViewPlan>,
        parts: Vec<Part>,
    ) -> Result<(Arc<QueryContext>, PlannedQuery), QueryError> {
        let view = Arc::clone(view);
        let shared = Arc::clone(plan);
        let combined = async move { combine(&view, &shared, parts) };
        let responses = on_task(self.engine.threads_of(self.registered), combined).await?;

        let series: usize = responses.iter().map(|(_, list)| list.len()).sum();
        let mut context = self.context(None);
        context.fetch_counter.add(Fetched { series: series as u64, chunk_bytes: 0 })?;
        context.responses = responses;
        let context = Arc::new(context);

        self.registered.listed.set_context(&context);
        plan.lowered.annotations.iter().for_each(|annotation| context.annotations.add(annotation.clone()));
        let prepared = self.prepare(plan.lowered.query.clone(), &context).await?;
        Ok((context, prepared))
    }

    pub(super) async fn view_value(
        &self,
        prepared: &PlannedQuery,
        context: &Arc<QueryContext>,
    ) -> Result<Value, QueryError> {
        if !matches!(prepared, PlannedQuery::Raw { .. }) {
            return Ok(self.value(prepared, context).await?.0);
        }
        let (_, list) = &context.responses[0];
        let samples: usize = list.iter().map(|series| series.samples.len() + series.histograms.len()).sum();
        context.count_read(samples as u64);
        let held = context.reserve_samples(samples as u64).and_then(|()| context.hold_for_result(series_bytes(list)));
        held.map_err(|error| QueryError::from_datafusion(&error, context.limits.memory_bytes_max))?;
        Ok(Value::Matrix(list.to_vec()))
    }
}
