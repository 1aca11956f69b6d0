//! The context in which an operator runs: its plan node, its query, and the rows and scalars of its inputs.

use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::TryStreamExt;
use pharos_promql::Span;
use tokio::sync::OnceCell;

use super::RowStream;
use super::context::QueryContext;
use super::input::rows;
use super::operator_metrics::Counters;
use super::stage::Stage;
use crate::annotation::Annotation;
use crate::functions::{FunctionAnnotations, Grid, ScalarArg};
use crate::placement::WorkerUnits;
use crate::plan::{Op, Param};
use crate::source::{Projection, ResolutionRead};
use crate::warning::Warning;

/// An operator's view of its plan node.
#[derive(Clone, Debug)]
pub(super) struct OperatorContext {
    pub op: Arc<Op>,
    pub stage: Stage,
    pub grid: Grid,
    pub span: Span,
    pub share: Option<WorkerUnits>,
    /// The labels that the consumer of the rows needs.
    pub projection: Projection,
    pub partition: usize,
    pub partitions: usize,
    pub query: Arc<QueryContext>,
    pub task: Arc<TaskContext>,
    pub scalars: Arc<SharedScalars>,
    /// The counters for data read from the source. Only leaves have them.
    pub read: Option<Counters>,
    /// The counters for the node's output.
    pub given: Counters,
    /// The factor by which this operator's sample counts are multiplied in statistics, because it may stand for several
    /// occurrences of a subexpression.
    pub evaluations: u32,
    pub inputs: Vec<Arc<dyn ExecutionPlan>>,
}

impl OperatorContext {
    /// Records the resolution that was read, and adds a warning if raw samples were needed but are past retention.
    pub(super) fn record_resolution(&self, read: ResolutionRead, may_downsample: bool) {
        self.query.record_resolution(read.coarsest_ms);
        if read.is_past_raw {
            let warning = if may_downsample { Warning::downsampled(read.coarsest_ms) } else { Warning::expired() };
            self.query.annotations.warn(warning.in_promql(), self.span);
        }
    }

    /// Returns the rows of an input: the current partition of the first input, or all rows of any other input.
    pub(super) fn rows(&self, input: usize) -> Result<RowStream> {
        let plan = &self.inputs[input];
        let partition = if input == 0 { self.partition } else { 0 };
        rows(plan, partition, &self.task, &self.query)
    }

    /// Adds annotations at the operator's own span.
    pub(super) fn add_annotations(&self, annotations: FunctionAnnotations) {
        self.add_annotations_at(annotations, self.span);
    }

    pub(super) fn add_annotations_at(&self, annotations: FunctionAnnotations, span: Span) {
        annotations.into_vec().into_iter().for_each(|note| self.query.annotations.add(Annotation { note, span }));
    }

    /// Counts samples that a selector read.
    pub(super) fn count_read(&self, samples: u64) {
        self.query.count_read(samples * u64::from(self.evaluations));
    }

    /// Counts the samples that a selector read at each step.
    pub(super) fn count_read_at(&self, reads: impl Iterator<Item = (usize, u64)>) {
        let evaluations = u64::from(self.evaluations);
        self.query.count_read_at(&self.grid, reads.map(|(step, samples)| (step, samples * evaluations)));
    }

    /// Counts the part of the samples that was [reused](super::reuse).
    pub(super) fn count_reused(&self, samples: u64) {
        self.query.reused.add(samples * u64::from(self.evaluations));
    }

    pub(super) fn count_reused_at(&self, reused: impl Iterator<Item = (usize, u64)>) {
        let evaluations = u64::from(self.evaluations);
        self.query.count_reused_at(&self.grid, reused.map(|(step, samples)| (step, samples * evaluations)));
    }

    /// Runs work outside of polling the node's stream, and adds its duration to the node's busy time.
    pub(super) fn timed<T>(&self, work: impl FnOnce() -> T) -> T {
        let started = self.query.clock().monotonic();
        let done = work();
        self.given.add_time(self.query.clock().monotonic().saturating_sub(started));
        done
    }

    pub(super) fn input_plan(&self, input: usize) -> &Arc<dyn ExecutionPlan> {
        &self.inputs[input]
    }

    pub(super) async fn params(&self, params: &[Param]) -> Result<Vec<ScalarArg>> {
        let mut values = Vec::with_capacity(params.len());
        for param in params {
            values.push(self.param(*param).await?);
        }
        Ok(values)
    }

    pub(super) async fn param(&self, param: Param) -> Result<ScalarArg> {
        match param {
            Param::Constant(value) => Ok(ScalarArg::Constant(value.0)),
            Param::Input(input) => {
                let cell = &self.scalars.cells[input];
                let values = cell.get_or_init(|| async { self.scalar_row(input).await.map_err(Arc::new) }).await;
                match values {
                    Ok(values) => Ok(ScalarArg::PerStep(Arc::clone(values))),
                    Err(error) => Err(DataFusionError::Shared(Arc::clone(error))),
                }
            }
        }
    }

    /// Returns the values of the single row of a scalar input.
    async fn scalar_row(&self, input: usize) -> Result<Arc<[f64]>> {
        let mut stream = rows(self.input_plan(input), 0, &self.task, &self.query)?;
        let mut values: Option<Arc<[f64]>> = None;
        while let Some(batch) = stream.try_next().await? {
            if let Some(row) = batch.rows().next() {
                values = Some(Arc::from(row.values));
            }
        }
        Ok(values.expect("a scalar has one row with a value at each step"))
    }
}

/// A scalar's value at each step, or the error from evaluating it.
type ScalarRow = Result<Arc<[f64]>, Arc<DataFusionError>>;

/// The scalar inputs of a node. The first partition that needs a scalar evaluates it for all partitions.
#[derive(Debug)]
pub(crate) struct SharedScalars {
    /// One cell per input. Errors are cached too.
    cells: Vec<OnceCell<ScalarRow>>,
}

impl SharedScalars {
    pub(crate) fn new(inputs: usize) -> Self {
        Self { cells: (0..inputs).map(|_| OnceCell::new()).collect() }
    }
}
