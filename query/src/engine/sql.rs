//! Runs a SQL statement under the limits of a PromQL query.
//!
//! A task on the caller's runtime holds the statement's slot and its process. It kills the process at the deadline, even
//! if the client stops reading.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_memory::{Account, MemoryKind};
use pharos_model::labels::METRIC_NAME;
use pharos_model::{Matcher, StringList, TenantId, TimeRange};
use tokio::runtime::Handle;
use tokio::time::timeout_at;

use super::admission::over_time;
use super::run::QueryRun;
use super::samples::raw_query;
use super::task::on_task;
use super::{EndedQuery, Engine, Expression, QueryOptions, RegisteredQuery, Times};
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::exec::context::{PHASE_EVALUATION, PHASE_QUEUE};
use crate::memory::MemoryWaits;
use crate::priority::Priority;
use crate::resolution::Resolution;
use crate::sql::{Catalog, Format, Host, Job, Output, OutputSender, PromqlCall, SqlContext};
use crate::value::{QueryOutcome, QueryStats};
use crate::warning::Warning;

/// Each thread of a statement has its own buffers in every operator. On a large machine, they alone would exceed a small
/// limit on memory.
const BYTES_PER_THREAD_MIN: usize = 16 << 20;

/// A SQL statement and its caller.
pub struct SqlRequest {
    pub tenant: TenantId,
    pub text: String,
    /// The time range that metric tables cover.
    pub range: TimeRange,
    /// Further rows are dropped with a warning. With 0, the statement is only planned.
    pub rows_max: usize,
    /// `None` for an output that [`crate::sql::SqlRows`] reads.
    pub format: Option<Format>,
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
    request: SqlRequest,
    times: Times,
    registered: RegisteredQuery,
    out: OutputSender,
}

type Ended = Result<QueryStats, QueryError>;

impl Engine {
    /// Starts a statement in a child process of this binary, whose `main` must pass [`crate::sql::CHILD_ARGUMENT`] on
    /// to [`crate::sql::run_child`]. Dropping the output cancels the statement.
    pub fn sql(self: &Arc<Self>, request: SqlRequest) -> Output {
        let engine = Arc::clone(self);
        let times = Times::instant(self.clock.now_ms());
        let (registered, _) = self.begin(&request.tenant, &request.text, times, request.options.clone());
        Output::start(|out| Arc::new(Statement { engine, request, times, registered, out }).run())
    }
}

impl Statement {
    async fn run(self: Arc<Self>) -> Result<(), QueryError> {
        let Self { engine, request, registered, times, .. } = &*self;
        let waits =
            MemoryWaits::new(&engine.options.memory, MemoryKind::Query, engine.options.memory_wait, registered.ends);
        let attempts = waits.attempts(|memory| Arc::clone(&self).repeatable_attempt(memory));
        let ended = registered.listed.unless_canceled(attempts).await.flatten();
        let outcome = ended.as_ref();
        registered.listed.set_outcome(outcome.map(|stats| stats.total_queryable_samples));
        let log = engine.log.read().clone();
        if let Some(log) = log {
            let Times { start_ms, end_ms, step_ms } = *times;
            let origin = request.options.origin.as_deref();
            let tenant = registered.listed.tenant();
            log.log(&EndedQuery { tenant, query: &request.text, start_ms, end_ms, step_ms, origin, outcome });
        }
        ended.map(drop)
    }

    /// Returns an outer error only while the statement may start again, which is until its first rows are sent.
    async fn repeatable_attempt(self: Arc<Self>, memory: Arc<Account>) -> Result<Ended, QueryError> {
        let ended = self.attempt(memory).await;
        if self.out.has_sent() { Ok(ended) } else { ended.map(Ok) }
    }

    async fn attempt(self: &Arc<Self>, memory: Arc<Account>) -> Ended {
        let Self { engine, request, registered, .. } = &**self;
        // This wait comes first, so that it holds no slot that PromQL could use.
        let entered = timeout_at(registered.ends, engine.sql_processes.enter(&request.tenant));
        let _slot = entered.await.map_err(over_time(PHASE_QUEUE))??;
        let turn = engine.turn(registered, &request.tenant).await?;

        let context = Arc::new(self.context(memory));
        let query = Arc::clone(&context.query);
        registered.listed.set_context(&query);
        let _waiting = query.cancel_on_drop();

        let ended = timeout_at(registered.ends, self.run_in_process(context).boxed()).await;
        engine.metrics.read(&query);
        ended.map_err(over_time(PHASE_EVALUATION))??;

        Ok(QueryStats {
            total_queryable_samples: query.samples_read(),
            peak_samples: query.samples_peak(),
            exec_queue_secs: turn.queued.as_secs_f64(),
            exec_total_secs: engine.clock.monotonic().saturating_sub(registered.started).as_secs_f64(),
            ..QueryStats::default()
        })
    }

    async fn run_in_process(&self, context: Arc<SqlContext>) -> Result<(), QueryError> {
        let Self { engine, request, times, registered, out } = self;
        engine.source.refresh_layouts().await?;
        let SqlRequest { tenant, text, rows_max, format, .. } = request;
        let threads =
            engine.options.parallelism.min(context.query.limits.memory_bytes_max / BYTES_PER_THREAD_MIN).max(1);
        let job = Job { text: text.clone(), now_ms: times.start_ms, rows_max: *rows_max, format: *format, threads };
        let is_background = registered.priority() == Priority::Background;
        let demoted = async {
            if !is_background {
                engine.demote_if_busy(registered, tenant).await;
            }
        };
        let mut process = engine.sql_processes.take(is_background)?;
        let ended = process.run(job, context, out, demoted).await;
        engine.sql_processes.put_back(process);
        ended
    }

    fn query_run<'a>(
        &'a self,
        text: &'a str,
        times: Times,
        options: &'a QueryOptions,
        memory: Arc<Account>,
    ) -> QueryRun<'a> {
        let Self { engine, request, registered, .. } = self;
        QueryRun {
            engine,
            tenant: &request.tenant,
            expression: Expression::text(text),
            times,
            options,
            registered,
            memory,
            check: None,
        }
    }

    fn context(self: &Arc<Self>, memory: Arc<Account>) -> SqlContext {
        let Self { engine, request, times, registered, .. } = &**self;
        let query =
            Arc::new(self.query_run(&request.text, *times, &request.options, Arc::clone(&memory)).context(None));
        let threads = engine.threads_of(registered).cloned().unwrap_or_else(Handle::current);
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
        self.statement.registered.listed.set_context(&self.query);
        outcome
    }

    async fn read_samples(self, metric: &str, range: TimeRange) -> Result<QueryOutcome, QueryError> {
        let options = QueryOptions { resolution: Resolution::Raw, ..self.statement.request.options.clone() };
        let (tree, options) = raw_query(vec![Matcher::equal(METRIC_NAME, metric)], range, options);
        let mut run = self.statement.query_run(metric, Times::instant(range.end_ms), &options, self.memory);
        run.expression.tree = Some(&tree);
        let outcome = Box::pin(run.evaluate()).await;
        self.statement.registered.listed.set_context(&self.query);
        outcome
    }
}

impl Host for EngineHost {
    fn metrics(&self) -> BoxFuture<'_, Result<StringList, QueryError>> {
        let statement = Arc::clone(&self.statement);
        let memory = self.lookup_memory();
        on_task(Some(&self.threads), async move { statement.request.catalog.metrics(memory).await }).boxed()
    }

    fn labels(&self, metric: String) -> BoxFuture<'_, Result<StringList, QueryError>> {
        let statement = Arc::clone(&self.statement);
        let memory = self.lookup_memory();
        on_task(Some(&self.threads), async move { statement.request.catalog.labels(metric, memory).await }).boxed()
    }

    fn promql(&self, call: PromqlCall) -> BoxFuture<'_, Result<QueryOutcome, QueryError>> {
        on_task(Some(&self.threads), self.clone().evaluate(call)).boxed()
    }

    fn check_length(&self, length_ms: i64) -> Result<(), QueryError> {
        self.statement.request.catalog.check_length(length_ms)
    }

    fn observe(&self, matchers: &[Matcher]) -> Vec<Warning> {
        let Statement { engine, request, .. } = &*self.statement;
        engine.observe(&request.tenant, &request.options, || vec![matchers])
    }

    fn samples(&self, metric: &'static str, range: TimeRange) -> BoxFuture<'_, Result<QueryOutcome, QueryError>> {
        on_task(Some(&self.threads), self.clone().read_samples(metric, range)).boxed()
    }

    fn account(&self) -> Account {
        self.statement.engine.options.memory.account(MemoryKind::Query)
    }
}
