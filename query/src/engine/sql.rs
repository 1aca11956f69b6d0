//! Runs a SQL statement under the limits of a PromQL query.
//!
//! A task on the caller's runtime holds the statement's slot and watches its deadline, so both are honoured even if the
//! client stops reading or an operator does not yield.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::RecordBatch;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use pharos_memory::{Account, MemoryKind};
use pharos_model::labels::METRIC_NAME;
use pharos_model::{Matcher, StringList, TenantId, TimeRange};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::run::QueryRun;
use super::samples::raw_query;
use super::task::on_task;
use super::{EndedQuery, Engine, Expression, QueryOptions, RegisteredQuery, Times, over_time};
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::exec::context::PHASE_EVALUATION;
use crate::memory::MemoryWaits;
use crate::resolution::Resolution;
use crate::sql::{Catalog, Host, PromqlCall, SqlContext, SqlRows, SqlSession};
use crate::value::{QueryOutcome, QueryStats};

/// A SQL statement and its caller.
pub struct SqlRequest {
    pub tenant: TenantId,
    pub text: String,
    /// The time range that metric tables cover.
    pub range: TimeRange,
    /// Further rows are dropped with a warning. With 0, the statement is only planned.
    pub rows_max: usize,
    pub options: QueryOptions,
    pub catalog: Box<dyn Catalog>,
}

impl std::fmt::Debug for SqlRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SqlRequest").field("text", &self.text).finish_non_exhaustive()
    }
}

struct Statement {
    engine: Arc<Engine>,
    session: Arc<SqlSession>,
    request: SqlRequest,
    times: Times,
    begun: RegisteredQuery,
    sender: mpsc::Sender<RecordBatch>,
    has_sent: AtomicBool,
}

/// The warnings and statistics of a complete result.
type Ended = Result<(Vec<String>, QueryStats), QueryError>;

impl Engine {
    /// Starts a statement, and returns once its first rows are ready. Dropping the future or the rows cancels it.
    pub async fn sql(self: &Arc<Self>, request: SqlRequest) -> Result<SqlRows, QueryError> {
        let session = self.sql_session().await?;
        let threads = session.threads().clone();
        let times = Times::instant(self.clock.now_ms());
        let (begun, _) = self.begin(&request.tenant, &request.text, times, request.options.clone());
        let (sender, batches) = mpsc::channel(1);
        let (engine, has_sent) = (Arc::clone(self), AtomicBool::new(false));
        let mut task = JoinSet::new();
        task.spawn(Arc::new(Statement { engine, session, request, times, begun, sender, has_sent }).run());
        SqlRows::start(batches, task, threads).await
    }

    async fn sql_session(&self) -> Result<Arc<SqlSession>, QueryError> {
        let threads = self.options.parallelism.max(1);
        let create =
            async move { SqlSession::new(threads).map(Arc::new).map_err(|it| QueryError::Internal(it.to_string())) };
        // The session's threads inherit the low priority of the thread that starts them.
        self.sql.get_or_try_init(|| on_task(self.background_threads.as_ref(), create)).await.cloned()
    }
}

impl Statement {
    async fn run(self: Arc<Self>) -> Result<Vec<String>, QueryError> {
        let Self { engine, request, begun, times, .. } = &*self;
        let waits = MemoryWaits::new(&engine.options.memory, MemoryKind::Query, engine.options.memory_wait, begun.ends);
        let attempts = waits.attempts(|memory| Arc::clone(&self).repeatable_attempt(memory));
        let ended = begun.listed.unless_canceled(attempts).await.flatten();
        let outcome = ended.as_ref().map(|(_, stats)| stats);
        begun.listed.set_outcome(outcome.map(|stats| stats.total_queryable_samples));
        let log = engine.log.read().clone();
        if let Some(log) = log {
            let (Times { start_ms, end_ms, step_ms }, origin) = (*times, request.options.origin.as_deref());
            log.log(&EndedQuery { query: &request.text, start_ms, end_ms, step_ms, origin, outcome });
        }
        ended.map(|(warnings, _)| warnings)
    }

    /// Returns an outer error only while the statement may start again, which is until its first rows are sent.
    async fn repeatable_attempt(self: Arc<Self>, memory: Arc<Account>) -> Result<Ended, QueryError> {
        let ended = self.attempt(memory).await;
        if self.has_sent.load(Ordering::Acquire) { Ok(ended) } else { ended.map(Ok) }
    }

    async fn attempt(self: &Arc<Self>, memory: Arc<Account>) -> Ended {
        let Self { engine, request, begun, .. } = &**self;
        let turn = engine.turn(begun, &request.tenant, &request.options).await?;
        let context = Arc::new(self.context(memory));
        let query = Arc::clone(&context.query);
        begun.listed.set_context(&query);
        let _waiting = query.cancel_on_drop();
        let work = async {
            engine.source.refresh_layouts().await?;
            on_task(Some(self.session.threads()), Arc::clone(self).send_rows(context)).await
        };
        let sent = tokio::time::timeout_at(begun.ends, work).await;
        engine.metrics.read(query.samples_read());
        let is_truncated = sent.map_err(over_time(PHASE_EVALUATION))??;
        let mut warnings: Vec<String> = query.annotations.list().iter().map(|it| it.note.to_text()).collect();
        warnings.extend(is_truncated.then(|| "results truncated due to limit".to_owned()));
        let stats = QueryStats {
            total_queryable_samples: query.samples_read(),
            peak_samples: query.samples_peak(),
            exec_queue_secs: turn.queued.as_secs_f64(),
            exec_total_secs: engine.clock.monotonic().saturating_sub(begun.started).as_secs_f64(),
            ..QueryStats::default()
        };
        Ok((warnings, stats))
    }

    fn query_run<'a>(
        &'a self,
        text: &'a str,
        times: Times,
        options: &'a QueryOptions,
        memory: Arc<Account>,
    ) -> QueryRun<'a> {
        let Self { engine, request, begun, .. } = self;
        QueryRun { engine, tenant: &request.tenant, expression: Expression::text(text), times, options, begun, memory }
    }

    fn context(self: &Arc<Self>, memory: Arc<Account>) -> SqlContext {
        let Self { engine, request, times, begun, .. } = &**self;
        let query =
            Arc::new(self.query_run(&request.text, *times, &request.options, Arc::clone(&memory)).context(None));
        let threads = engine.threads_of(begun).cloned().unwrap_or_else(Handle::current);
        let host =
            EngineHost { statement: Arc::clone(self), query: Arc::clone(&query), memory, threads: threads.clone() };
        SqlContext {
            host: Box::new(host),
            query,
            now_ms: times.start_ms,
            range: request.range,
            threads,
            placement: engine.workers.as_ref().map(|workers| Arc::clone(&workers.placement)),
            transport: engine.workers.as_ref().and_then(|workers| workers.channels.transport()),
            retries: engine.metrics.retries.clone(),
        }
    }

    /// Sends at least one batch, and returns whether rows were dropped.
    async fn send_rows(self: Arc<Self>, context: Arc<SqlContext>) -> Result<bool, QueryError> {
        let prepared = self.session.prepare(&self.request.text, &context).await?;
        let (schema, mut left) = (Arc::clone(&prepared.schema), self.request.rows_max);
        if left > 0 {
            let mut batches = self.session.execute(prepared, &context);
            while let Some(batch) = batches.try_next().await? {
                self.send(batch.slice(0, left.min(batch.num_rows()))).await?;
                let Some(rest) = left.checked_sub(batch.num_rows()) else { return Ok(true) };
                left = rest;
            }
        }
        if !self.has_sent.load(Ordering::Acquire) {
            self.send(RecordBatch::new_empty(schema)).await?;
        }
        Ok(false)
    }

    async fn send(&self, batch: RecordBatch) -> Result<(), QueryError> {
        self.has_sent.store(true, Ordering::Release);
        self.sender.send(batch).await.map_err(|_| QueryError::Canceled { phase: PHASE_EVALUATION })
    }
}

#[derive(Clone)]
struct EngineHost {
    statement: Arc<Statement>,
    query: Arc<QueryContext>,
    memory: Arc<Account>,
    threads: Handle,
}

impl EngineHost {
    /// Returns a separate account, because a lookup clears its account when it retries.
    fn lookup_memory(&self) -> Arc<Account> {
        Arc::new(self.statement.engine.options.memory.account(MemoryKind::Metadata))
    }

    /// Evaluates PromQL in the statement's slot. Waiting for a second slot could deadlock.
    async fn evaluate(
        self,
        PromqlCall { text, start_ms, end_ms, step_ms }: PromqlCall,
    ) -> Result<QueryOutcome, QueryError> {
        let options = self.statement.request.options.clone();
        let options = QueryOptions { resolution: options.resolution.at_step(step_ms), ..options };
        let run = self.statement.query_run(&text, Times { start_ms, end_ms, step_ms }, &options, self.memory);
        let outcome = Box::pin(run.evaluate()).await;
        self.statement.begun.listed.set_context(&self.query);
        outcome
    }

    async fn read_samples(self, metric: &str, range: TimeRange) -> Result<QueryOutcome, QueryError> {
        let options = QueryOptions { resolution: Resolution::Raw, ..self.statement.request.options.clone() };
        let (tree, options) = raw_query(vec![Matcher::equal(METRIC_NAME, metric)], range, options);
        let mut run = self.statement.query_run(metric, Times::instant(range.end_ms), &options, self.memory);
        run.expression.tree = Some(&tree);
        let outcome = Box::pin(run.evaluate()).await;
        self.statement.begun.listed.set_context(&self.query);
        outcome
    }
}

impl Host for EngineHost {
    fn metrics(&self) -> BoxFuture<'_, Result<StringList, QueryError>> {
        let (statement, memory) = (Arc::clone(&self.statement), self.lookup_memory());
        on_task(Some(&self.threads), async move { statement.request.catalog.metrics(memory).await }).boxed()
    }

    fn labels(&self, metric: String) -> BoxFuture<'_, Result<StringList, QueryError>> {
        let (statement, memory) = (Arc::clone(&self.statement), self.lookup_memory());
        on_task(Some(&self.threads), async move { statement.request.catalog.labels(metric, memory).await }).boxed()
    }

    fn promql(&self, call: PromqlCall) -> BoxFuture<'_, Result<QueryOutcome, QueryError>> {
        on_task(Some(&self.threads), self.clone().evaluate(call)).boxed()
    }

    fn check_length(&self, length_ms: i64) -> Result<(), QueryError> {
        self.statement.request.catalog.check_length(length_ms)
    }

    fn samples(&self, metric: &'static str, range: TimeRange) -> BoxFuture<'_, Result<QueryOutcome, QueryError>> {
        on_task(Some(&self.threads), self.clone().read_samples(metric, range)).boxed()
    }

    fn account(&self) -> Account {
        self.statement.engine.options.memory.account(MemoryKind::Query)
    }
}
