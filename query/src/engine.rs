//! The query engine, which is the entry point of this crate. It parses, plans and runs queries within their limits.
//!
//! `retries` has the path of a query from its caller to its evaluation, and `run` the path from there to its operators.

mod active;
mod admission;
mod broadcast;
mod cached;
mod demotion;
mod explain;
mod gate;
mod inputs;
mod log;
mod metrics;
mod observer;
mod parse;
mod partitions;
mod remote_read;
mod result;
mod retries;
mod run;
mod samples;
mod slices;
mod sql;
mod task;
mod tenant_load;
mod usage;
mod view_query;
mod workers;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::{Clock, ReadScope, TenantId, TimestampMs};
use pharos_promql::{Expr, ParserOptions};

use self::active::ActiveQueries;
pub use self::active::{ActiveQuery, SlowQuery};
use self::admission::RegisteredQuery;
use self::cached::ResultsCache;
pub use self::explain::{ExplainRequest, ExplainTimes, Explained, Explanation, OnWorker};
use self::gate::Gate;
pub use self::gate::{GatedRequest, Permit, RequestGate};
pub use self::inputs::{ExpressionInputs, SelectorWindow};
pub use self::log::{Caller, EndedQuery, QueryLog, QueryOrigin};
pub use self::metrics::Metrics;
pub use self::observer::{ReadObserver, Reader};
pub use self::sql::SqlRequest;
pub use self::task::QueryRuntimes;
use self::tenant_load::TenantLoads;
use self::usage::MetricUsage;
pub use self::usage::MetricUse;
use crate::distributed::{Channels, Placement};
use crate::error::QueryError;
use crate::exec::{ConcurrentJoins, SharedScans};
use crate::functions::Grid;
use crate::memory::MEMORY_WAIT_MAX;
pub use crate::range::QueryRange;
use crate::resolution::Resolution;
use crate::session::Session;
use crate::source::{RemoteStores, SeriesOverlay, SeriesSource};
use crate::sql::Pool;
use crate::value::QueryOutcome;
use crate::view::Views;

/// The scans shared by a group of queries may use one query's memory limit divided by this number.
const SHARED_SCANS_DIVISOR: usize = 8;

/// Configuration of an engine. Defaults match those of Prometheus where it has the same setting.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Maximum duration of a query. Default 2 minutes.
    pub timeout: Duration,
    /// Maximum number of concurrent queries. Further queries wait. Default 20.
    pub max_concurrency: usize,
    /// Maximum number of a tenant's waiting queries, other than those of rules. Unlimited by default.
    pub max_queued_per_tenant: Option<usize>,
    /// Maximum number of all such queries, except during a short burst. Unlimited by default.
    pub max_backlog: usize,
    /// Whether the requests of tenants that keep the node busy run on the background threads. Off by default.
    pub demotes_busy_tenants: bool,
    /// Maximum number of samples that one query may hold in memory. Default 50 million.
    pub max_samples: u64,
    /// Maximum number of bytes that the operators of one query may buffer. Default 1 GiB.
    pub memory_limit: usize,
    /// The memory budget that all queries are charged to. Unlimited by default.
    pub memory: MemoryBudget,
    /// Maximum time that a query waits for other queries to release memory. Default [`MEMORY_WAIT_MAX`].
    pub memory_wait: Duration,
    /// The lookback delta: the maximum age of the sample that an instant selector returns. Default 5 minutes.
    pub lookback: Duration,
    /// The optional PromQL features that are enabled.
    pub parser: ParserOptions,
    /// Whether metric names are kept until the query ends (`promql-delayed-name-removal`).
    pub delayed_name_removal: bool,
    /// Whether series carry `__type__` and `__unit__` labels (`type-and-unit-labels`).
    pub type_and_unit_labels: bool,
    /// Whether counter functions use start timestamps (`use-start-timestamps`).
    pub use_start_timestamps: bool,
    /// Whether selectors of classic histograms also read native ones (`promql-native-histograms-as-classic`).
    pub histograms_as_classic: bool,
    /// The step of a subquery that specifies none, which is the global evaluation interval. Default 1 minute.
    pub subquery_step: Duration,
    /// Size in bytes of the results cache for range queries. Default 0, which disables the cache.
    pub results_cache_bytes: usize,
    /// Number of threads that read a selector. Partitions are read in parallel, and if there are more threads than
    /// partitions, so are the series of a partition. Defaults to the number of cores.
    pub parallelism: usize,
}

impl Default for EngineOptions {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(120),
            max_concurrency: 20,
            max_queued_per_tenant: None,
            max_backlog: usize::MAX,
            demotes_busy_tenants: false,
            max_samples: 50_000_000,
            memory_limit: 1 << 30,
            memory: MemoryBudget::unlimited(),
            memory_wait: MEMORY_WAIT_MAX,
            lookback: Duration::from_secs(300),
            parser: ParserOptions::default(),
            delayed_name_removal: false,
            type_and_unit_labels: false,
            use_start_timestamps: false,
            histograms_as_classic: false,
            subquery_step: Duration::from_secs(60),
            results_cache_bytes: 0,
            parallelism: std::thread::available_parallelism().map_or(1, usize::from),
        }
    }
}

/// The HTTP header that carries [`QueryOptions::use_start_timestamps`].
pub const START_TIMESTAMPS_HEADER: &str = "x-prometheus-use-start-timestamps";

/// Per-query options.
#[derive(Clone, Debug, Default)]
pub struct QueryOptions {
    /// A timeout for this query. It can only shorten [`EngineOptions::timeout`].
    pub timeout: Option<Duration>,
    /// Overrides [`EngineOptions::lookback`].
    pub lookback: Option<Duration>,
    /// Overrides [`EngineOptions::use_start_timestamps`].
    pub use_start_timestamps: Option<bool>,
    /// Whether to fill in `QueryStats::samples_per_step`.
    pub per_step_stats: bool,
    /// Whether to skip both reading from and writing to the results cache.
    pub bypass_cache: bool,
    /// Evaluates a range query in time slices of this length. By default, only a query that is too large is sliced.
    pub slice: Option<Duration>,
    /// Runs joins on the workers where they can. By default, only a query that is too large does so.
    pub broadcasts_joins: bool,
    /// Scans shared with other queries. A selector that these queries have in common is read only once
    /// ([`Engine::shared_scans`]).
    pub shared_scans: Option<Arc<SharedScans>>,
    /// Whether a query that consists of only a range selector also returns staleness markers.
    pub staleness_markers: bool,
    /// Overrides [`EngineOptions::max_samples`].
    pub max_samples: Option<u64>,
    /// The resolution of the data files to read.
    pub resolution: Resolution,
    /// The origin of the query, shown in the list of active queries and in the query log.
    pub origin: Option<Arc<QueryOrigin>>,
    /// The chain of clusters and views that the query has passed through, by which they detect loops.
    pub read_path: String,
    /// Whether the query fails, instead of warning, if a remote store with recent samples does not respond.
    pub requires_recent_remote: bool,
    /// The kind of request, for the [`ReadObserver`].
    pub reader: Reader,
    /// Whether the [`ReadObserver`] does not see the query.
    pub is_unobserved: bool,
    /// Whether the query of a view warns, instead of failing, if a source fails.
    pub partial_response: bool,
    /// Replaces the engine's source. The query then runs wholly on this node, and neither uses the results cache nor
    /// shares scans.
    pub source: Option<Arc<dyn SeriesSource>>,
    /// Series that the query sees in place of stored ones.
    pub overlay: Option<Arc<dyn SeriesOverlay>>,
    /// The series that the query reads, instead of all series of the tenant in whose queue it waits.
    pub scope: Option<ReadScope>,
}

/// Evaluates PromQL over a [`SeriesSource`]. Shared by all callers.
#[derive(Debug)]
pub struct Engine {
    source: Arc<dyn SeriesSource>,
    options: EngineOptions,
    subquery_step_ms: AtomicI64,
    clock: Arc<dyn Clock>,
    session: Session,
    sql_processes: Pool,
    workers: Option<Workers>,
    remote_stores: Option<Arc<dyn RemoteStores>>,
    views: Option<Arc<dyn Views>>,
    /// Held while a plan runs on its caller's thread, so that queries occupy at most one of those threads.
    inline_turn: Mutex<()>,
    /// If `None`, queries run on the caller's threads.
    runtimes: Option<QueryRuntimes>,
    loads: TenantLoads,
    gate: Gate,
    active: ActiveQueries,
    usage: MetricUsage,
    observer: Option<Arc<dyn ReadObserver>>,
    log: RwLock<Option<Arc<dyn QueryLog>>>,
    metrics: Metrics,
    results_cache: Option<Arc<ResultsCache>>,
}

/// The placement and channels of an engine whose series are not all in its own source.
#[derive(Clone, Debug)]
struct Workers {
    placement: Arc<dyn Placement>,
    channels: Arc<dyn Channels>,
    concurrent_joins: Arc<ConcurrentJoins>,
}

/// The text of a query, and optionally its syntax tree if the caller has already parsed or modified it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expression<'a> {
    /// The query text, which the positions in annotations refer to.
    pub text: &'a str,
    pub tree: Option<&'a Expr>,
}

impl<'a> Expression<'a> {
    fn text(text: &'a str) -> Self {
        Self { text, tree: None }
    }
}

/// The start, end and step of a query, as the caller requested them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    start_ms: TimestampMs,
    end_ms: TimestampMs,
    /// The interval between evaluation times, or `None` for an instant query.
    step_ms: Option<i64>,
}

impl Engine {
    /// Creates an engine. Fails only if the DataFusion session cannot be built, which depends on nothing but memory.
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
        let cache = (options.results_cache_bytes > 0)
            .then(|| ResultsCache::new(options.results_cache_bytes, &options.memory, metrics.results_cache.clone()));

        Ok(Self {
            source,
            subquery_step_ms: AtomicI64::new(positive_ms(options.subquery_step)),
            clock,
            session,
            sql_processes: Pool::new(
                options.memory.clone(),
                options.max_concurrency,
                options.max_queued_per_tenant,
                metrics.sql_pool(),
            ),
            workers: None,
            remote_stores: None,
            views: None,
            inline_turn: Mutex::default(),
            runtimes: None,
            loads: TenantLoads::default(),
            gate: Gate::new(options.max_concurrency, options.max_queued_per_tenant, Some(&metrics))
                .with_backlog_max(options.max_backlog),
            active: ActiveQueries::default(),
            usage: MetricUsage::default(),
            observer: None,
            log: RwLock::default(),
            metrics,
            results_cache: cache,
            options,
        })
    }

    /// Makes the engine run the leaves of queries on the workers that `placement` selects, reached over `channels`. The
    /// engine's own source is then used to prune partitions, and is read directly only if it holds all partitions.
    pub fn with_workers(self, placement: Arc<dyn Placement>, channels: Arc<dyn Channels>) -> Result<Self, QueryError> {
        let memory = self.options.memory_limit;
        let session = self.session.with_workers(Arc::clone(&channels));
        let session = session.map_err(|e| QueryError::from_datafusion(&e, memory))?;
        let concurrent_joins = Arc::new(ConcurrentJoins::new(self.metrics.sequential_joins.clone()));
        Ok(Self { session, workers: Some(Workers { placement, channels, concurrent_joins }), ..self })
    }

    /// Makes queries include the series of remote stores. A store that fails to respond adds a warning to the query.
    pub fn with_remote_stores(self, stores: Arc<dyn RemoteStores>) -> Self {
        Self { remote_stores: Some(stores), ..self }
    }

    pub fn with_observer(self, observer: Arc<dyn ReadObserver>) -> Self {
        Self { observer: Some(observer), ..self }
    }

    /// Makes the queries of tenants that are views read the sources of those views.
    pub fn with_views(self, views: Arc<dyn Views>) -> Self {
        Self { views: Some(views), ..self }
    }

    /// Makes queries run on dedicated threads, so that the caller's threads stay free to notice client disconnects.
    pub fn with_runtimes(self, runtimes: QueryRuntimes) -> Self {
        Self { runtimes: Some(runtimes), ..self }
    }

    /// Returns the collectors for the node's metrics registry.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub fn options(&self) -> &EngineOptions {
        &self.options
    }

    /// Returns the active queries, oldest first. A fragment that runs here for another node appears only in that node's
    /// list.
    pub fn active_queries(&self) -> Vec<ActiveQuery> {
        self.active.list(self.clock.monotonic())
    }

    /// Returns the most recent queries that took a second or more, newest first.
    pub fn slow_queries(&self) -> Vec<SlowQuery> {
        self.active.slow()
    }

    /// Returns the clients that have sent this engine queries that name the given metric.
    pub fn metric_usage(&self, tenant: &TenantId, metric: &str) -> Vec<MetricUse> {
        self.usage.of(tenant, metric)
    }

    /// Forgets the past queries of a deleted tenant.
    pub fn forget_tenant(&self, tenant: &TenantId) {
        self.usage.forget(tenant);
        self.active.forget_slow(tenant);
    }

    /// Cancels the query with the given number from [`Engine::active_queries`]. Returns whether it was still active.
    pub fn cancel(&self, number: u64) -> bool {
        self.active.cancel(number)
    }

    /// Sets the log that all queries are written to, or disables query logging with `None`.
    pub fn set_query_log(&self, log: Option<Arc<dyn QueryLog>>) {
        *self.log.write() = log;
    }

    /// Sets the step of subqueries that specify none. Called when the configuration is reloaded.
    pub fn set_subquery_step(&self, step: Duration) {
        self.subquery_step_ms.store(positive_ms(step), Ordering::Relaxed);
    }

    /// Creates a scan cache for a group of queries that need not see writes made after the first of them started.
    ///
    /// Queries that are given the same cache evaluate identical selectors, and aggregations of them, only once for
    /// each time. Drop the cache when the last query has finished. Series on other nodes are still read separately for
    /// each query.
    pub fn shared_scans(&self) -> Arc<SharedScans> {
        let memory = self.options.memory.account(MemoryKind::SharedScans);
        let outcomes = self.metrics.shared_scans.clone();
        Arc::new(SharedScans::new(self.view(), self.options.memory_limit / SHARED_SCANS_DIVISOR, memory, outcomes))
    }

    /// Returns the local series, for a query or for a group of queries that share their scans.
    fn view(&self) -> Arc<dyn SeriesSource> {
        self.source.view().unwrap_or_else(|| Arc::clone(&self.source))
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

    /// Evaluates an already parsed expression at one time. `tree` must have been parsed from `text` with
    /// [`EngineOptions::parser`].
    pub async fn instant_parsed(
        &self,
        tenant: &TenantId,
        text: &str,
        tree: &Expr,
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

/// Converts a duration to whole milliseconds, with a minimum of 1.
fn positive_ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX).max(1)
}

#[cfg(test)]
mod tests;
