//! The context shared by all operators of a query: its series source, limits, annotations and statistics.
//!
//! Operators get it from an extension of DataFusion's session configuration, so plans hold no state.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use parking_lot::Mutex;
use pharos_memory::Account;
use pharos_model::{Clock, Matcher, ReadScope, TenantId};

use super::concurrent_joins::ConcurrentJoins;
use super::inline;
use super::match_log::MatchLog;
use super::probe::Probe;
use super::read_id::ReadId;
use super::report::QueryReport;
use super::reuse::ReuseCounter;
use super::shared_scans::SharedScans;
use crate::annotation::Annotations;
use crate::error::{QueryError, fail};
use crate::fetch_limits::{FetchCounter, Fetched};
use crate::functions::Grid;
use crate::memory::{QueryPool, ResultMemory};
use crate::placement::PlacementSnapshot;
use crate::priority::Priority;
use crate::resolution::Resolution;
use crate::source::{ScopedSource, Selection, SeriesSource};
use crate::value::Series;

/// The phase that Prometheus reports when a query exceeds its sample limit.
const PHASE_EXECUTION: &str = "query execution";
/// The phase that Prometheus reports when a running query times out.
pub const PHASE_EVALUATION: &str = "expression evaluation";
/// The phase that Prometheus reports for a query that has not started yet.
pub const PHASE_QUEUE: &str = "query queue";
/// All phase names.
pub const PHASES: [&str; 3] = [PHASE_EXECUTION, PHASE_EVALUATION, PHASE_QUEUE];

const ROWS_PER_CHECK: usize = 16;

/// The limits of one query.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum number of samples held in memory at one time.
    pub samples_max: u64,
    /// Maximum number of bytes that operators may buffer.
    pub memory_bytes_max: usize,
    /// The deadline, on the monotonic clock.
    pub deadline: Duration,
}

/// The context of a query in flight.
#[derive(Debug)]
pub struct QueryContext {
    pub source: Arc<dyn SeriesSource>,
    pub tenant: TenantId,
    /// The scope that `source` applies, unless the query reads all of `tenant`.
    scope: Option<ReadScope>,
    pub(crate) fetch_counter: FetchCounter,
    pub annotations: Annotations,
    pub limits: Limits,
    /// The priority of the fragments that this node sends to workers.
    pub priority: Priority,
    pub type_and_unit_labels: bool,
    /// Whether counter functions use start timestamps.
    pub use_start_timestamps: bool,
    /// The layout epoch of the coordinator before it planned the query.
    pub layout_epoch: u64,
    /// The resolution of the data files to read.
    pub resolution: Resolution,
    /// The length of the time slices in which a range query is evaluated, or `None` for all steps together.
    pub slice_ms: Option<i64>,
    /// The assignment of partitions to workers for this query, or `None` if the whole query runs locally.
    pub snapshot: Option<PlacementSnapshot>,
    /// Set if the query reads from workers.
    pub(crate) concurrent_joins: Option<Arc<ConcurrentJoins>>,
    /// Whether each plan sends its small fragments to the workers before it runs.
    pub(crate) bundles_fragments: bool,
    /// Whether joins run on the workers where they can.
    pub(crate) broadcasts_joins: bool,
    /// What the broadcast joins have matched, until it is sent to the coordinator or checked.
    pub(crate) matches: MatchLog,
    /// Whether this is the context of a fragment on a worker.
    pub is_fragment: bool,
    /// Whether selectors keep exactly the matchers written in the query, without inferred ones.
    pub keeps_matchers: bool,
    /// Whether fragments report statistics for each of their operators.
    pub measures: bool,
    /// The view and the scans that are shared with other queries.
    pub shared_scans: Option<Arc<SharedScans>>,
    read_id: OnceLock<ReadId>,
    /// The reads that select nothing, once the workers have been asked.
    pub(crate) empty_reads: OnceLock<Vec<Probe>>,
    /// The evaluation times and the series of each fetch from the sources of a view.
    pub(crate) responses: Vec<(Grid, Arc<[Series]>)>,
    /// The account that all of the query's memory is charged to.
    memory: Arc<Account>,
    /// The memory reservations for the query's result.
    result: Mutex<Vec<MemoryReservation>>,
    clock: Arc<dyn Clock>,
    canceled: AtomicBool,
    held: AtomicU64,
    held_peak: AtomicU64,
    read: AtomicU64,
    pub reused: ReuseCounter,
    /// The resolution of the coarsest data file read, or 0 if only raw samples were read.
    coarsest_ms: AtomicI64,
    /// Bytes that this node has read from the object store.
    fetched: AtomicU64,
    /// The query's evaluation times and the number of samples read at each, if per-step statistics were requested.
    per_step: Option<(Grid, Mutex<Vec<u64>>)>,
}

impl QueryContext {
    pub fn new(
        source: Arc<dyn SeriesSource>,
        tenant: TenantId,
        limits: Limits,
        clock: Arc<dyn Clock>,
        memory: Arc<Account>,
    ) -> Self {
        Self {
            layout_epoch: source.layout_epoch(),
            source,
            tenant,
            scope: None,
            fetch_counter: FetchCounter::default(),
            annotations: Annotations::default(),
            limits,
            priority: Priority::Request,
            type_and_unit_labels: false,
            use_start_timestamps: false,
            resolution: Resolution::default(),
            slice_ms: None,
            snapshot: None,
            concurrent_joins: None,
            bundles_fragments: false,
            broadcasts_joins: false,
            matches: MatchLog::default(),
            is_fragment: false,
            keeps_matchers: false,
            measures: false,
            shared_scans: None,
            read_id: OnceLock::new(),
            empty_reads: OnceLock::new(),
            responses: Vec::new(),
            memory,
            result: Mutex::default(),
            clock,
            canceled: AtomicBool::new(false),
            held: AtomicU64::new(0),
            held_peak: AtomicU64::new(0),
            read: AtomicU64::new(0),
            reused: ReuseCounter::default(),
            coarsest_ms: AtomicI64::new(0),
            fetched: AtomicU64::new(0),
            per_step: None,
        }
    }

    /// Makes the query read the series of `scope` instead of those of its tenant, here and on workers. Call it once.
    pub fn restrict(&mut self, scope: ReadScope) {
        // Without a scope, such a query costs nothing extra.
        if scope.is_whole_tenant() && *scope.first() == self.tenant {
            return;
        }
        self.source = Arc::new(ScopedSource::new(&self.source, scope.clone()));
        self.fetch_counter = FetchCounter::new(scope.limits);
        self.scope = Some(scope);
    }

    pub(crate) fn read_id(&self) -> ReadId {
        *self.shared_scans.as_ref().map_or(&self.read_id, |shared| &shared.read_id).get_or_init(ReadId::unique)
    }

    pub fn scope(&self) -> Option<&ReadScope> {
        self.scope.as_ref()
    }

    /// Counts a selection that is about to be read. Fails if the query then exceeds a limit of its scope.
    pub fn count_selection(&self, selection: &dyn Selection) -> Result<()> {
        let chunk_bytes = if self.fetch_counter.limits_bytes() { selection.estimate().bytes } else { 0 };
        self.fetch_counter.add(Fetched { series: selection.series_count() as u64, chunk_bytes }).map_err(fail)
    }

    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Enables counting the samples read for each step of `grid`.
    pub fn count_per_step(&mut self, grid: Grid) {
        self.per_step = Some((grid, Mutex::new(vec![0; grid.n])));
    }

    /// Returns the evaluation times for which samples are counted per step, or `None` if that is disabled.
    pub fn counted_grid(&self) -> Option<Grid> {
        self.per_step.as_ref().map(|(grid, _)| *grid)
    }

    /// Returns the context of the query that a task belongs to.
    pub fn of(task: &TaskContext) -> Result<Arc<Self>> {
        task.session_config()
            .get_extension::<Self>()
            .ok_or_else(|| internal_datafusion_err!("a PromQL operator ran outside of a query"))
    }

    /// Returns a new memory pool that may use the query's full memory limit.
    pub fn pool(&self) -> Arc<dyn MemoryPool> {
        Arc::new(QueryPool::new(self.limits.memory_bytes_max, Arc::clone(&self.memory)))
    }

    /// Returns a reservation for the result. It has its own pool, so it may use the query's full memory limit.
    pub fn reserve_result(&self) -> MemoryReservation {
        MemoryConsumer::new("result").register(&self.pool())
    }

    /// Keeps a reservation for the result alive after the query has finished.
    pub fn keep_for_result(&self, memory: MemoryReservation) {
        self.result.lock().push(memory);
    }

    /// Reserves memory for a part of the result that already exists.
    pub fn hold_for_result(&self, bytes: usize) -> Result<()> {
        let memory = self.reserve_result();
        memory.try_grow(bytes)?;
        self.keep_for_result(memory);
        Ok(())
    }

    /// Returns the memory that is reserved for the finished parts of the result.
    pub fn result_bytes(&self) -> usize {
        self.result.lock().iter().map(MemoryReservation::size).sum()
    }

    /// Takes the result's reservations, which the caller holds for as long as the result exists.
    pub fn take_result_memory(&self) -> ResultMemory {
        ResultMemory::of(std::mem::take(&mut *self.result.lock()))
    }

    /// Returns a reservation for an operator, which counts against the query's memory limit.
    pub fn reserve(task: &TaskContext, operator: &str) -> MemoryReservation {
        MemoryConsumer::new(operator).register(task.memory_pool())
    }

    /// Yields to other tasks and fails if the query has timed out or was canceled. Called once per batch.
    pub async fn checkpoint(&self) -> Result<()> {
        tokio::task::consume_budget().await;
        if inline::is_time_up(&*self.clock) {
            inline::leave().await;
        }
        self.check_deadline()
    }

    /// Returns a guard that cancels the query when it is dropped. Operators run on their own tasks, which stop only at
    /// an await point unless they call [`Self::check_deadline`] or [`Self::check_cancelled`].
    pub fn cancel_on_drop(self: &Arc<Self>) -> CancelGuard {
        CancelGuard(Arc::clone(self))
    }

    /// Marks the query as canceled, because its result is no longer needed.
    pub fn cancel(&self) {
        self.canceled.store(true, Ordering::Relaxed);
    }

    /// Returns the time remaining until the deadline.
    pub fn time_left(&self) -> Duration {
        self.limits.deadline.saturating_sub(self.clock.monotonic())
    }

    /// Fails if the query was canceled. This is cheaper than reading the clock.
    pub fn check_cancelled(&self) -> Result<()> {
        match self.canceled.load(Ordering::Relaxed) {
            true => Err(fail(QueryError::Canceled { phase: PHASE_EVALUATION })),
            false => Ok(()),
        }
    }

    /// Fails if the query has timed out or was canceled. Call it in loops that may run for a long time without
    /// awaiting.
    pub fn check_deadline(&self) -> Result<()> {
        self.check_cancelled()?;
        if self.clock.monotonic() >= self.limits.deadline {
            return Err(fail(QueryError::Timeout { phase: PHASE_EVALUATION }));
        }
        Ok(())
    }

    /// Checks the deadline for every few rows of a loop, because reading the clock takes as long as a short row.
    pub fn check_deadline_at(&self, row: usize) -> Result<()> {
        if row.is_multiple_of(ROWS_PER_CHECK) { self.check_deadline() } else { Ok(()) }
    }

    /// Adds to the number of samples held. Fails if that exceeds the sample limit.
    pub fn reserve_samples(&self, samples: u64) -> Result<()> {
        let held = self.held.fetch_add(samples, Ordering::Relaxed) + samples;
        if held > self.samples_peak() {
            self.held_peak.fetch_max(held, Ordering::Relaxed);
        }
        if held > self.limits.samples_max {
            return Err(fail(QueryError::TooManySamples { phase: PHASE_EXECUTION }));
        }
        Ok(())
    }

    /// Counts bytes that a selector has read from the object store. Fails if the total exceeds the limit.
    pub fn count_fetched(&self, bytes: u64, matchers: &[Matcher]) -> Result<()> {
        let fetched = self.fetched.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let limit = self.source.fetched_bytes_max();
        if fetched <= limit {
            return Ok(());
        }
        let selector: Vec<String> = matchers.iter().map(ToString::to_string).collect();
        Err(fail(QueryError::Execution(format!(
            "the query reads more than {limit} bytes from the object store (--query.max-store-bytes), most recently \
             for {{{}}}: use a shorter time range, a more specific selector, or a longer step with resolution=step",
            selector.join(",")
        ))))
    }

    /// Subtracts from the number of samples held.
    pub fn release_samples(&self, samples: u64) {
        self.held.fetch_sub(samples, Ordering::Relaxed);
    }

    /// Adds to the total number of samples that selectors have read.
    pub fn count_read(&self, samples: u64) {
        self.read.fetch_add(samples, Ordering::Relaxed);
    }

    /// Counts the samples that a selector read at each step of `grid`. Reads of subqueries are attributed to the last
    /// step of the query.
    pub fn count_read_at(&self, grid: &Grid, reads: impl Iterator<Item = (usize, u64)>) {
        let Some((own, counts)) = &self.per_step else { return };
        let mut counts = counts.lock();
        for (step, samples) in reads {
            let at = if grid == own { step } else { counts.len() - 1 };
            counts[at] += samples;
        }
    }

    /// Like [`Self::count_read_at`], for the part of those samples that was not read anew.
    pub fn count_reused_at(&self, grid: &Grid, reused: impl Iterator<Item = (usize, u64)>) {
        let Some((own, _)) = &self.per_step else { return };
        self.reused.add_at(reused.map(|(step, samples)| (if grid == own { step } else { own.n - 1 }, samples)));
    }

    /// Records the resolution of a data file that was read.
    pub fn record_resolution(&self, resolution_ms: i64) {
        self.coarsest_ms.fetch_max(resolution_ms, Ordering::Relaxed);
    }

    /// Returns the resolution of the coarsest data file read, or 0 if only raw samples were read.
    pub fn coarsest_ms(&self) -> i64 {
        self.coarsest_ms.load(Ordering::Relaxed)
    }

    /// Returns the annotations and statistics collected so far.
    pub fn report(&self) -> QueryReport {
        QueryReport {
            annotations: self.annotations.list(),
            samples_read: self.samples_read(),
            samples_peak: self.samples_peak(),
            samples_per_step: self.per_step.as_ref().map_or(Vec::new(), |(_, counts)| counts.lock().clone()),
            operators: Vec::new(),
        }
    }

    /// Merges the report of a fragment that ran on a worker. Each node enforces the sample limit on its own, so the
    /// peak is the maximum over all nodes.
    pub fn merge_report(&self, report: QueryReport) {
        report.annotations.into_iter().for_each(|annotation| self.annotations.add(annotation));
        self.count_read(report.samples_read);
        self.held_peak.fetch_max(report.samples_peak, Ordering::Relaxed);
        if let Some((_, counts)) = &self.per_step {
            counts.lock().iter_mut().zip(report.samples_per_step).for_each(|(count, more)| *count += more);
        }
    }

    pub fn counts_per_step(&self) -> bool {
        self.per_step.is_some()
    }

    pub fn samples_read(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    pub fn samples_peak(&self) -> u64 {
        self.held_peak.load(Ordering::Relaxed)
    }

    /// Returns the timestamp and number of samples read for each step, if per-step statistics were requested.
    pub fn samples_per_step(&self) -> Option<Vec<(i64, u64)>> {
        let (grid, counts) = self.per_step.as_ref()?;
        Some(counts.lock().iter().enumerate().map(|(i, count)| (grid.at(i), *count)).collect())
    }
}

/// The factor by which a task's sample counts are multiplied in statistics. A repeated subexpression is evaluated once
/// here, but Prometheus evaluates and counts each occurrence.
#[derive(Debug)]
struct Evaluations(u32);

/// Returns a copy of `task` whose sample counts are multiplied by `evaluations` in statistics.
pub(super) fn counting(task: &TaskContext, evaluations: u32) -> Arc<TaskContext> {
    Arc::new(TaskContext::new(
        task.task_id(),
        task.session_id(),
        task.session_config().clone().with_extension(Arc::new(Evaluations(evaluations))),
        Default::default(),
        Default::default(),
        Default::default(),
        Default::default(),
        task.runtime_env(),
    ))
}

pub fn evaluations_of(task: &TaskContext) -> u32 {
    task.session_config().get_extension::<Evaluations>().map_or(1, |evaluations| evaluations.0)
}

/// A guard held by the caller that awaits a query. Dropping it cancels the query.
#[derive(Debug)]
pub struct CancelGuard(Arc<QueryContext>);

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
