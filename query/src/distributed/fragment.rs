//! The root node of a fragment, the part of a plan that a worker runs, and the query settings that are sent with it.
//!
//! On the coordinator, the root is a passive plan node. On the worker, it creates the query context and ends the
//! stream of rows with a trailer ([`super::trailer`]). Errors are sent as trailers too, so the data that crosses the
//! boundary does not depend on the transport.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arrow::array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result, internal_datafusion_err, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::{RecordBatchReceiverStream, RecordBatchStreamAdapter};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::{Clock, ReadScope, TenantId};

use super::trailer::{Failure, StreamTrailer};
use crate::batch::{steps_of, trailer_row};
use crate::error::{QueryError, fail};
use crate::exec::context::{Limits, QueryContext};
use crate::exec::input::rows;
use crate::exec::operator_exec::OperatorExec;
use crate::exec::small_scan::{fit_fragment, is_small_fragment};
use crate::exec::{OperatorStats, QueryReport, RowStream, measured, query_task};
use crate::functions::Grid;
use crate::resolution::Resolution;
use crate::source::SeriesSource;
use crate::wire::{WireFormat, wire_struct};

/// Number of batches that a fragment produces ahead of its consumer.
const BATCHES_AHEAD: usize = 1;

/// The query settings that are sent to a worker.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Settings {
    tenant: String,
    samples_max: u64,
    memory_bytes_max: usize,
    /// The remaining time until the deadline. It is relative because nodes do not share a clock.
    time_left_ms: u64,
    type_and_unit_labels: bool,
    use_start_timestamps: bool,
    /// The query's evaluation times. Set only if the samples read are counted per step.
    counted_grid: Option<Grid>,
    measures: bool,
}

wire_struct!(Settings {
    tenant,
    samples_max,
    memory_bytes_max,
    time_left_ms,
    type_and_unit_labels,
    use_start_timestamps,
    counted_grid,
    measures,
});

/// A worker's local resources.
pub struct WorkerContext {
    pub source: Arc<dyn SeriesSource>,
    pub clock: Arc<dyn Clock>,
    /// The memory budget that all fragments are charged to.
    pub memory: MemoryBudget,
}

impl fmt::Debug for WorkerContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkerContext").field("source", &self.source).finish_non_exhaustive()
    }
}

impl Settings {
    pub(super) fn of(query: &QueryContext) -> Self {
        Self {
            tenant: query.tenant.as_str().to_owned(),
            samples_max: query.limits.samples_max,
            memory_bytes_max: query.limits.memory_bytes_max,
            time_left_ms: u64::try_from(query.time_left().as_millis()).unwrap_or(u64::MAX),
            type_and_unit_labels: query.type_and_unit_labels,
            use_start_timestamps: query.use_start_timestamps,
            counted_grid: query.counted_grid(),
            measures: query.measures,
        }
    }

    pub(super) fn context(&self, worker_context: &WorkerContext) -> Result<QueryContext> {
        let tenant = TenantId::new(&self.tenant).map_err(|error| DataFusionError::External(Box::new(error)))?;
        let limits = Limits {
            samples_max: self.samples_max,
            memory_bytes_max: self.memory_bytes_max,
            deadline: worker_context.clock.monotonic() + Duration::from_millis(self.time_left_ms),
        };
        let source = Arc::clone(&worker_context.source);
        let clock = Arc::clone(&worker_context.clock);
        let memory = Arc::new(worker_context.memory.account(MemoryKind::Part));
        let mut query = QueryContext::new(source, tenant, limits, clock, memory);
        query.type_and_unit_labels = self.type_and_unit_labels;
        query.use_start_timestamps = self.use_start_timestamps;
        if let Some(grid) = self.counted_grid {
            query.count_per_step(grid);
        }
        Ok(query)
    }
}

/// The root node of a plan fragment.
#[derive(Debug)]
pub(super) struct FragmentExec {
    input: Arc<dyn ExecutionPlan>,
    settings: Settings,
    resolution: Resolution,
    scope: Option<ReadScope>,
    pub(super) layout_epoch: u64,
    running: OnceLock<Arc<Running>>,
}

/// The state of a running fragment.
#[derive(Debug)]
struct Running {
    query: Arc<QueryContext>,
    /// The plan whose operator statistics are reported at the end, if they were requested.
    measured: Option<Arc<dyn ExecutionPlan>>,
    task: Arc<TaskContext>,
}

/// The producer's end of a fragment's output.
struct Producer {
    running: Arc<Running>,
    rows: Option<RowStream>,
    steps: usize,
    has_ended: Arc<AtomicBool>,
}

/// The consumer's end of a fragment's output. Dropping it before the end of the rows cancels the
/// fragment, because its result is no longer needed.
struct ConsumerGuard {
    running: Arc<Running>,
    records: SendableRecordBatchStream,
    has_ended: Arc<AtomicBool>,
}

impl FragmentExec {
    pub(super) fn new(
        input: Arc<dyn ExecutionPlan>,
        settings: Settings,
        resolution: Resolution,
        scope: Option<ReadScope>,
        layout_epoch: u64,
    ) -> Self {
        Self { input, settings, resolution, scope, layout_epoch, running: OnceLock::new() }
    }

    /// Returns the root of a plan that a worker has received.
    pub(super) fn of(plan: &Arc<dyn ExecutionPlan>) -> Result<&Self> {
        plan.downcast_ref::<Self>().ok_or_else(|| internal_datafusion_err!("invalid plan: its root is {}", plan.name()))
    }

    pub(super) fn resolution(&self) -> Resolution {
        self.resolution
    }

    pub(super) fn scope(&self) -> Option<&ReadScope> {
        self.scope.as_ref()
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns whether the fragment is known to read little from a view of the worker's series.
    pub(super) async fn is_small(
        &self,
        view: Arc<dyn SeriesSource>,
        worker_context: &WorkerContext,
        task: &TaskContext,
    ) -> Result<bool> {
        let running = self.running(view, worker_context, task)?;
        is_small_fragment(&self.input, &running.query).await
    }

    /// Runs the whole fragment on a view of the worker's series.
    pub(super) fn run_on(
        &self,
        view: Arc<dyn SeriesSource>,
        worker_context: &WorkerContext,
        task: &TaskContext,
    ) -> Result<SendableRecordBatchStream> {
        if self.input.output_partitioning().partition_count() != 1 {
            return internal_err!("invalid plan: a fragment has several outputs");
        }
        let running = self.running(view, worker_context, task)?;
        let input = Arc::clone(&self.input);
        let shared = Arc::clone(&running);
        let started = async move { rows(&fit_fragment(input, &shared.query).await?, 0, &shared.task, &shared.query) };
        self.with_trailer(started.try_flatten_stream().boxed(), running)
    }

    /// Ends the rows with a trailer, which also takes the place of any error.
    fn with_trailer(&self, rows: RowStream, running: Arc<Running>) -> Result<SendableRecordBatchStream> {
        let steps = steps_of(&self.schema())
            .ok_or_else(|| fail(QueryError::Internal("the plan fragment does not produce series rows".into())))?;
        let has_ended = Arc::new(AtomicBool::new(false));
        let rows = Some(rows.fuse().boxed());
        let mut producer = Producer { running: Arc::clone(&running), rows, steps, has_ended: Arc::clone(&has_ended) };

        // Produce batches on a separate task, so that the consumer stays free to notice cancellation.
        let mut made = RecordBatchReceiverStream::builder(self.schema(), BATCHES_AHEAD);
        let sender = made.tx();
        made.spawn(async move {
            while let Some(record) = producer.next().await? {
                if sender.send(Ok(record)).await.is_err() {
                    break;
                }
            }
            Ok(())
        });

        let consumer = ConsumerGuard { running, records: made.build(), has_ended };
        let records = futures::stream::try_unfold(consumer, |mut consumer| async move {
            Ok(consumer.records.try_next().await?.map(|record| (record, consumer)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), records)))
    }

    fn running(
        &self,
        view: Arc<dyn SeriesSource>,
        worker_context: &WorkerContext,
        task: &TaskContext,
    ) -> Result<Arc<Running>> {
        if let Some(running) = self.running.get() {
            return Ok(Arc::clone(running));
        }

        let mut query = self.settings.context(worker_context)?;
        query.source = view;
        query.is_fragment = true;
        query.resolution = self.resolution;
        query.layout_epoch = self.layout_epoch;
        if let Some(scope) = &self.scope {
            query.restrict(scope.clone());
        }

        let query = Arc::new(query);
        let task = Arc::new(query_task(task.session_config(), &task.runtime_env(), Arc::clone(&query)));
        let measured = self.settings.measures.then(|| Arc::clone(&self.input));
        let running = || Arc::new(Running { query, measured, task });
        Ok(Arc::clone(self.running.get_or_init(running)))
    }
}

impl Producer {
    /// Returns the next batch to send. After the last rows it returns the trailer, which reports the outcome, and then
    /// `None`.
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let Some(rows) = &mut self.rows else { return Ok(None) };
        let next = rows.try_next().await;
        if let Ok(None) = next
            && let Some(record) = self.running.query.matches.pop()
        {
            return trailer_row(self.steps, &StreamTrailer::Matches(record).to_bytes()).map(Some);
        }

        let trailer = match next {
            Ok(Some(batch)) => return Ok(Some(batch.into_record())),
            Ok(None) => self.running.success(),
            Err(error) => StreamTrailer::Failed(self.running.failure(&error)),
        };

        self.rows = None;
        self.has_ended.store(true, Ordering::Release);
        trailer_row(self.steps, &trailer.to_bytes()).map(Some)
    }
}

impl Running {
    /// Returns the trailer of a fragment that has finished, with its annotations and statistics.
    fn success(&self) -> StreamTrailer {
        let query = &self.query;
        let report = self.report();
        let reused = query.reused.get();
        let resolution_ms = query.coarsest_ms();
        let fetched = Some(query.fetch_counter.take_unreported()).filter(|it| *it != Default::default());

        if reused.total > 0 {
            return StreamTrailer::Reusing(report, resolution_ms, fetched.unwrap_or_default(), reused);
        }
        match (fetched, resolution_ms) {
            (Some(fetched), _) => StreamTrailer::Counted(report, resolution_ms, fetched),
            (None, 0) => StreamTrailer::Done(report),
            (None, _) => StreamTrailer::Downsampled(report, resolution_ms),
        }
    }

    fn report(&self) -> QueryReport {
        let mut report = self.query.report();
        if let Some(plan) = &self.measured {
            add_figures(plan, &mut report.operators);
        }
        report
    }

    fn failure(&self, error: &DataFusionError) -> Failure {
        Failure::from_error(QueryError::from_datafusion(error, self.query.limits.memory_bytes_max))
    }
}

/// Appends the statistics of a plan's operators in pre-order.
fn add_figures(plan: &Arc<dyn ExecutionPlan>, figures: &mut Vec<OperatorStats>) {
    if plan.is::<OperatorExec>() {
        figures.push(plan.metrics().map(|metrics| measured(&metrics)).unwrap_or_default());
    }
    plan.children().into_iter().for_each(|input| add_figures(input, figures));
}

impl Drop for ConsumerGuard {
    fn drop(&mut self) {
        if !self.has_ended.load(Ordering::Acquire) {
            self.running.query.cancel();
        }
    }
}

impl ExecutionPlan for FragmentExec {
    fn name(&self) -> &str {
        "FragmentExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        match (inputs.pop(), inputs.is_empty()) {
            (Some(input), true) => Ok(Arc::new(Self::new(
                input,
                self.settings.clone(),
                self.resolution,
                self.scope.clone(),
                self.layout_epoch,
            ))),
            _ => internal_err!("a plan fragment must have exactly one input"),
        }
    }

    fn execute(&self, _partition: usize, _task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        internal_err!("a fragment runs outside of a worker")
    }
}

impl DisplayAs for FragmentExec {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fragment")
    }
}
