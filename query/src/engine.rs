//! The way in: parses, plans and runs queries within their limits.

mod active;
mod cached;
mod explain;
mod gate;
mod log;
mod metrics;
mod remote_read;
mod result;
mod run;
mod samples;
mod task;
mod usage;
mod workers;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::{Once, RwLock};
use pharos_model::{Clock, TenantId, TimestampMs};
use pharos_promql::{Expr, ParserOptions};
use tokio::runtime::Handle;

use self::active::{ActiveQueries, Listed};
pub use self::active::{ActiveQuery, SlowQuery};
use self::cached::ResultsCache;
pub use self::explain::{ExplainRequest, ExplainTimes, Explained, Explanation, OnWorker};
use self::gate::Gate;
pub use self::log::{EndedQuery, QueryLog, QueryOrigin};
pub use self::metrics::Metrics;
use self::metrics::{QueryPhase, RunningQuery};
use self::run::QueryRun;
use self::usage::MetricUsage;
pub use self::usage::MetricUse;
use crate::distributed::{Channels, Placement};
use crate::error::QueryError;
use crate::exec::SharedScans;
use crate::exec::context::{PHASE_EVALUATION, PHASE_QUEUE};
use crate::functions::Grid;
use crate::memory::{MEMORY_WAIT_MAX, MemoryBudget, MemoryKind, MemoryWaits};
use crate::resolution::Resolution;
use crate::session::Session;
use crate::source::{RemoteStores, SeriesSource};
use crate::value::QueryOutcome;

/// The part of one query's memory that may be kept for those that are asked together with it.
const SHARED_PART: usize = 8;

/// How an engine runs its queries. Defaults are those of Prometheus where it has them.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Longest run of a query. Default 2 minutes.
    pub timeout: Duration,
    /// Queries that run at one time; more wait. Default 20.
    pub max_concurrency: usize,
    /// Samples that one query may hold. Default 50 million.
    pub max_samples: u64,
    /// Bytes that the operators of one query may buffer. Default 1 GiB.
    pub memory_limit: usize,
    /// Pays for all queries together. Default: without a limit.
    pub memory: MemoryBudget,
    /// Longest wait of a query for memory that others have. Default [`MEMORY_WAIT_MAX`].
    pub memory_wait: Duration,
    /// How old the newest sample of a series may be. Default 5 minutes.
    pub lookback: Duration,
    /// Parts of the language that are switched on.
    pub parser: ParserOptions,
    /// Keep metric names until the query ends (`promql-delayed-name-removal`).
    pub delayed_name_removal: bool,
    /// Series carry `__type__` and `__unit__` (`type-and-unit-labels`).
    pub type_and_unit_labels: bool,
    /// Functions of counters look at start timestamps (`use-start-timestamps`).
    pub use_start_timestamps: bool,
    /// Step of a subquery that names none: the global evaluation interval. Default 1 minute.
    pub subquery_step: Duration,
    /// Memory of the results of range queries that are kept for when they come again. Default 0: none are.
    pub results_cache_bytes: usize,
    /// Threads that a selector is read on: some partitions side by side, and the series of one where there are more threads than
    /// partitions. Default: the machine's cores.
    pub parallelism: usize,
}

impl Default for EngineOptions {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(120),
            max_concurrency: 20,
            max_samples: 50_000_000,
            memory_limit: 1 << 30,
            memory: MemoryBudget::unlimited(),
            memory_wait: MEMORY_WAIT_MAX,
            lookback: Duration::from_secs(300),
            parser: ParserOptions::default(),
            delayed_name_removal: false,
            type_and_unit_labels: false,
            use_start_timestamps: false,
            subquery_step: Duration::from_secs(60),
            results_cache_bytes: 0,
            parallelism: std::thread::available_parallelism().map_or(1, usize::from),
        }
    }
}

/// What one query asks for besides its expression.
#[derive(Clone, Debug, Default)]
pub struct QueryOptions {
    /// Ends the query earlier than [`EngineOptions::timeout`].
    pub timeout: Option<Duration>,
    /// Replaces [`EngineOptions::lookback`].
    pub lookback: Option<Duration>,
    /// Fills [`QueryStats::samples_per_step`].
    pub per_step_stats: bool,
    /// Neither answers from the results cache nor keeps the answer there.
    pub bypass_cache: bool,
    /// What it has in common with other queries that have the same is read once ([`Engine::shared_scans`]).
    pub shared_scans: Option<Arc<SharedScans>>,
    /// A range selector that is the whole query also has the staleness markers of its series.
    pub staleness_markers: bool,
    /// Replaces [`EngineOptions::max_samples`].
    pub max_samples: Option<u64>,
    /// Which data files are read.
    pub resolution: Resolution,
    /// For the list of queries under way, and the query log.
    pub origin: Option<Arc<QueryOrigin>>,
    /// Through whom the query has come by remote read. Means something to [`RemoteStores`] alone.
    pub read_path: String,
}

/// When a range query is evaluated: from `start_ms` to `end_ms`, both in, each `step` (at least a millisecond). The caller bounds
/// the number of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueryRange {
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    pub step: Duration,
}

/// Evaluates PromQL over a [`SeriesSource`]. Shared by all callers.
#[derive(Debug)]
pub struct Engine {
    source: Arc<dyn SeriesSource>,
    options: EngineOptions,
    subquery_step_ms: AtomicI64,
    clock: Arc<dyn Clock>,
    session: Session,
    workers: Option<Workers>,
    remote_stores: Option<Arc<dyn RemoteStores>>,
    /// Where queries work, when that is not on the threads of whoever waits for them.
    threads: Option<Handle>,
    gate: Gate,
    active: ActiveQueries,
    usage: MetricUsage,
    log: RwLock<Option<Arc<dyn QueryLog>>>,
    metrics: Metrics,
    results_cache: Option<Arc<ResultsCache>>,
}

/// Where series are, when they are not all in an engine's source.
#[derive(Clone, Debug)]
struct Workers {
    placement: Arc<dyn Placement>,
    channels: Arc<dyn Channels>,
}

/// A query as written, and its tree when that was changed afterwards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expression<'a> {
    /// What positions of annotations refer to.
    pub text: &'a str,
    pub tree: Option<&'a Expr>,
}

impl<'a> Expression<'a> {
    fn text(text: &'a str) -> Self {
        Self { text, tree: None }
    }
}

/// The times a query is evaluated at, before they become a grid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    start_ms: TimestampMs,
    end_ms: TimestampMs,
    /// `None` for an instant query.
    step_ms: Option<i64>,
}

impl Engine {
    /// Errors when DataFusion's session cannot be built, which does not depend on anything but memory.
    pub fn new(
        source: Arc<dyn SeriesSource>,
        options: EngineOptions,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, QueryError> {
        let threads = options.parallelism.max(1);
        let scan_partitions = threads.min(source.partitions()).max(1);
        let session = Session::new(scan_partitions, threads)
            .map_err(|e| QueryError::from_datafusion(&e, options.memory_limit))?;
        let metrics = Metrics::new(options.max_concurrency);
        let kept = (options.results_cache_bytes > 0)
            .then(|| ResultsCache::new(options.results_cache_bytes, &options.memory, metrics.results_cache.clone()));
        Ok(Self {
            source,
            subquery_step_ms: AtomicI64::new(positive_ms(options.subquery_step)),
            clock,
            session,
            workers: None,
            remote_stores: None,
            threads: None,
            gate: Gate::new(options.max_concurrency),
            active: ActiveQueries::default(),
            usage: MetricUsage::default(),
            log: RwLock::default(),
            metrics,
            results_cache: kept,
            options,
        })
    }

    /// Has leaves of queries read where `placement` says, over `channels`, rather than here. The engine's own source then says
    /// which partition can have what, and is read when it has them all.
    pub fn with_workers(self, placement: Arc<dyn Placement>, channels: Arc<dyn Channels>) -> Result<Self, QueryError> {
        let memory = self.options.memory_limit;
        let session = self.session.with_workers(Arc::clone(&channels));
        let session = session.map_err(|e| QueryError::from_datafusion(&e, memory))?;
        Ok(Self { session, workers: Some(Workers { placement, channels }), ..self })
    }

    /// Has queries see the series of other stores too. What a store did not answer is a warning of the query.
    pub fn with_remote_stores(self, stores: Arc<dyn RemoteStores>) -> Self {
        Self { remote_stores: Some(stores), ..self }
    }

    /// Has queries work on threads of their own, so that those of the caller are free to notice that a client has left. Their stacks have
    /// [`crate::THREAD_STACK_BYTES`].
    pub fn with_runtime(self, threads: Handle) -> Self {
        Self { threads: Some(threads), ..self }
    }

    /// Collectors for the node's registry.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub fn options(&self) -> &EngineOptions {
        &self.options
    }

    /// Queries under way, the oldest first. Those that another node has sent a part of are in its list.
    pub fn active_queries(&self) -> Vec<ActiveQuery> {
        self.active.list(self.clock.monotonic())
    }

    /// The last ones that took a second or more, the newest first.
    pub fn slow_queries(&self) -> Vec<SlowQuery> {
        self.active.slow()
    }

    /// The clients that have sent this engine queries which name a metric.
    pub fn metric_usage(&self, tenant: &TenantId, metric: &str) -> Vec<MetricUse> {
        self.usage.of(tenant, metric)
    }

    /// Ends a query that [`Engine::active_queries`] has named. Whether it was still there.
    pub fn cancel(&self, number: u64) -> bool {
        self.active.cancel(number)
    }

    /// Has every query logged from now on, or none.
    pub fn set_query_log(&self, log: Option<Arc<dyn QueryLog>>) {
        *self.log.write() = log;
    }

    /// Changes the step of subqueries that name none, when the configuration was read again.
    pub fn set_subquery_step(&self, step: Duration) {
        self.subquery_step_ms.store(positive_ms(step), Ordering::Relaxed);
    }

    /// For queries that need not see what is written after the first of them began: those that are given the same one read equal selectors at
    /// equal times once. It is to be dropped with the last of them. Series on other nodes are read for each query.
    pub fn shared_scans(&self) -> Arc<SharedScans> {
        let memory = self.options.memory.account(MemoryKind::SharedScans);
        let outcomes = self.metrics.shared_scans.clone();
        Arc::new(SharedScans::new(self.options.memory_limit / SHARED_PART, memory, outcomes))
    }

    /// Evaluates an expression at one time. Dropping the future cancels the query.
    pub async fn instant(
        &self,
        tenant: &TenantId,
        text: &str,
        at_ms: TimestampMs,
        options: QueryOptions,
    ) -> Result<QueryOutcome, QueryError> {
        self.query(tenant, Expression::text(text), Times::instant(at_ms), options).await
    }

    /// The same with the tree of the expression, which [`EngineOptions::parser`] has made of its text before.
    pub async fn instant_parsed(
        &self,
        tenant: &TenantId,
        (text, tree): (&str, &Expr),
        at_ms: TimestampMs,
        options: QueryOptions,
    ) -> Result<QueryOutcome, QueryError> {
        self.query(tenant, Expression { text, tree: Some(tree) }, Times::instant(at_ms), options).await
    }

    /// Evaluates an expression at each step of a range. Dropping the future cancels the query.
    pub async fn range(
        &self,
        tenant: &TenantId,
        text: &str,
        range: QueryRange,
        options: QueryOptions,
    ) -> Result<QueryOutcome, QueryError> {
        self.query(tenant, Expression::text(text), Times::range(range), options).await
    }

    #[tracing::instrument(level = "debug", name = "query", skip_all, fields(%tenant, query = expression.text))]
    pub(crate) async fn query(
        &self,
        tenant: &TenantId,
        expression: Expression<'_>,
        times: Times,
        options: QueryOptions,
    ) -> Result<QueryOutcome, QueryError> {
        let (begun, options) = self.begin((tenant, expression.text), times, options);
        let waits = MemoryWaits::new(&self.options.memory, MemoryKind::Query, self.options.memory_wait, begun.ends);
        let run =
            |memory| QueryRun { engine: self, tenant, expression, times, options: &options, begun: &begun, memory };
        // Each attempt asks for a turn of its own, so that nobody waits for a turn behind a query that waits for memory.
        let outcome = begun.listed.unless_canceled(waits.attempts(|memory| self.attempt(run(memory)))).await;
        begun.listed.set_outcome(outcome.as_ref().map(|outcome| outcome.stats.total_queryable_samples));
        let log = self.log.read().clone();
        if let Some(log) = log {
            let Times { start_ms, end_ms, step_ms } = times;
            let (origin, outcome) = (options.origin.as_deref(), outcome.as_ref().map(|outcome| &outcome.stats));
            log.log(&EndedQuery { query: expression.text, start_ms, end_ms, step_ms, origin, outcome });
        }
        outcome
    }

    /// Waits for the query's turn, and evaluates it.
    async fn attempt(&self, run: QueryRun<'_>) -> Result<QueryOutcome, QueryError> {
        let begun = run.begun;
        let turn = self.turn(begun).await?;
        let evaluated = tokio::time::timeout_at(begun.ends, run.evaluate()).await;
        let evaluated = evaluated.map_err(over_time(PHASE_EVALUATION))?;
        if let (Err(QueryError::Memory(_)), Some(shared)) = (&evaluated, &run.options.shared_scans) {
            // Nobody waits with memory in hand.
            shared.clear();
        }
        let mut outcome = evaluated?;
        outcome.stats.exec_queue_secs = turn.queued.as_secs_f64();
        outcome.stats.exec_total_secs = (self.clock.monotonic() - begun.started).as_secs_f64();
        Ok(outcome)
    }

    /// Gives back the options as they apply at its times.
    fn begin(&self, query: (&TenantId, &str), times: Times, options: QueryOptions) -> (RegisteredQuery, QueryOptions) {
        let timeout = options.timeout.map_or(self.options.timeout, |own| own.min(self.options.timeout));
        let started = self.clock.monotonic();
        let ends = tokio::time::Instant::now() + timeout;
        let listed = self.active.add(query, times, &self.clock, options.origin.clone());
        let begun = RegisteredQuery {
            started,
            ends,
            deadline: started + timeout,
            listed,
            usage: Once::new(),
            _counted: self.metrics.begin(),
        };
        (begun, QueryOptions { resolution: options.resolution.at_step(times.step_ms), ..options })
    }

    /// Waits for the query's turn.
    async fn turn<'a>(&'a self, begun: &'a RegisteredQuery) -> Result<QueryPermit<'a>, QueryError> {
        let asked = self.clock.monotonic();
        let permit = tokio::time::timeout_at(begun.ends, self.gate.enter()).await.map_err(over_time(PHASE_QUEUE))?;
        let queued = self.clock.monotonic().saturating_sub(asked);
        self.metrics.took(QueryPhase::QueueTime, queued);
        begun.listed.set_runs(true);
        Ok(QueryPermit { queued, listed: &begun.listed, _permit: permit })
    }
}

fn over_time(phase: &'static str) -> impl Fn(tokio::time::error::Elapsed) -> QueryError {
    move |_| QueryError::Timeout { phase }
}

/// A query that is there, whether it is its turn or not.
struct RegisteredQuery {
    started: Duration,
    ends: tokio::time::Instant,
    /// The same as `ends`, on the clock's monotonic axis.
    deadline: Duration,
    listed: Listed,
    /// It counts once, however often it is run.
    usage: Once,
    _counted: RunningQuery,
}

/// A query's turn, which is over when this is dropped.
struct QueryPermit<'a> {
    queued: Duration,
    listed: &'a Listed,
    _permit: tokio::sync::SemaphorePermit<'a>,
}

impl Drop for QueryPermit<'_> {
    fn drop(&mut self) {
        self.listed.set_runs(false);
    }
}

impl Times {
    pub(crate) fn instant(at_ms: TimestampMs) -> Self {
        Self { start_ms: at_ms, end_ms: at_ms, step_ms: None }
    }

    pub(crate) fn range(range: QueryRange) -> Self {
        Self { start_ms: range.start_ms, end_ms: range.end_ms, step_ms: Some(positive_ms(range.step)) }
    }

    fn grid(&self) -> Grid {
        match self.step_ms {
            None => Grid::instant(self.start_ms),
            Some(step_ms) => {
                let steps = (self.end_ms as i128 - self.start_ms as i128) / i128::from(step_ms) + 1;
                Grid { start_ms: self.start_ms, step_ms, n: usize::try_from(steps.max(0)).unwrap_or(usize::MAX) }
            }
        }
    }
}

/// Whole milliseconds, at least one.
fn positive_ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX).max(1)
}

#[cfg(test)]
mod tests;
