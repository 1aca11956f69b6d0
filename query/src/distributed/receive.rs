//! Receives the rows of workers on the coordinator. It strips the trailer that ends each worker's stream, and counts
//! the received samples against the query's sample limit.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result, internal_err};
use datafusion::execution::memory_pool::{MemoryPool, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::TryStreamExt;
use parking_lot::Mutex;

use super::trailer::StreamTrailer;
use crate::batch::RowBatch;
use crate::error::QueryError;
use crate::error::fail;
use crate::exec::OperatorStats;
use crate::exec::context::{QueryContext, evaluations_of};
use crate::placement::{WorkerId, WorkerUnits};
use crate::wire::WireFormat;

/// The plan node that receives rows from workers. It has one output partition for each task.
#[derive(Debug)]
pub(crate) struct ReceiveExec {
    input: Arc<dyn ExecutionPlan>,
    /// The worker and the storage partitions that each task reads, in task order.
    shares: Arc<[WorkerUnits]>,
    /// The operator statistics of each task. All copies of this node share them, because the plan that is executed is a
    /// copy of the plan that was built.
    figures: Arc<Mutex<Vec<Vec<OperatorStats>>>>,
    /// The batches of each task that a bundle has brought. All copies of this node share them too.
    prefetched: Arc<[OnceLock<Arc<Prefetched>>]>,
}

/// The batches of a task, which end with its trailer. There are none if it selects nothing.
#[derive(Debug)]
pub(super) struct Prefetched {
    pub batches: Vec<RecordBatch>,
    pub _memory: MemoryReservation,
}

/// The incoming rows of one worker.
struct Received {
    records: Option<SendableRecordBatchStream>,
    worker: WorkerId,
    task: usize,
    figures: Arc<Mutex<Vec<Vec<OperatorStats>>>>,
    query: Arc<QueryContext>,
    pool: Arc<dyn MemoryPool>,
    /// The factor by which the samples read are multiplied in statistics, because a subexpression that is evaluated
    /// once may occur several times in the query.
    evaluations: u32,
}

impl ReceiveExec {
    pub(super) fn new(input: Arc<dyn ExecutionPlan>, shares: Arc<[WorkerUnits]>) -> Self {
        let figures = Arc::new(Mutex::new(vec![Vec::new(); shares.len()]));
        let prefetched = shares.iter().map(|_| OnceLock::new()).collect();
        Self { input, shares, figures, prefetched }
    }

    /// Makes a task return these batches instead of sending its fragment.
    pub(super) fn prefetch(&self, task: usize, batches: Arc<Prefetched>) {
        self.prefetched[task].get_or_init(|| batches);
    }

    /// Returns whether no task has to send its fragment.
    pub(super) fn is_prefetched(&self) -> bool {
        self.working().iter().all(|(task, _)| self.prefetched[*task].get().is_some())
    }

    /// Returns the batches of a task, or `None` if it has nothing to read.
    fn records(&self, partition: usize, task: Arc<TaskContext>) -> Result<Option<SendableRecordBatchStream>> {
        match self.prefetched[partition].get() {
            Some(prefetched) if prefetched.batches.is_empty() => Ok(None),
            Some(prefetched) => {
                let batches = prefetched.batches.clone().into_iter().map(Ok::<_, DataFusionError>);
                Ok(Some(Box::pin(RecordBatchStreamAdapter::new(self.schema(), futures::stream::iter(batches)))))
            }
            // A task that only pads the list is never sent.
            None if partition > 0 && self.shares[partition].units.is_empty() => Ok(None),
            None => self.input.execute(partition, task).map(Some),
        }
    }

    /// Returns the tasks that have partitions to read, each with its worker and those partitions. If there are none,
    /// returns the first task.
    pub(crate) fn working(&self) -> Vec<(usize, WorkerUnits)> {
        let all = || self.shares.iter().cloned().enumerate();
        let working: Vec<_> = all().filter(|(_, share)| !share.units.is_empty()).collect();
        if working.is_empty() { all().take(1).collect() } else { working }
    }

    /// Returns a task's operator statistics in pre-order. The list is empty until the task has finished, or if
    /// statistics were not requested.
    pub(crate) fn figures(&self, task: usize) -> Vec<OperatorStats> {
        self.figures.lock()[task].clone()
    }
}

impl Received {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(records) = &mut self.records {
            let Some(record) = records.try_next().await? else {
                return Err(self.lost("the response stream ended without a trailer".into()));
            };

            let batch = RowBatch::new(record)?;
            let Some(trailer) = batch.as_trailer() else {
                self.query.reserve_samples(batch.points())?;
                return Ok(Some(batch.into_record()));
            };
            let trailer = StreamTrailer::from_bytes(trailer).map_err(|error| self.lost(error.to_string()))?;
            self.apply(trailer)?;
        }
        Ok(None)
    }

    fn apply(&mut self, trailer: StreamTrailer) -> Result<()> {
        let (mut report, resolution_ms, fetched) = match trailer {
            StreamTrailer::Done(report) => (report, 0, None),
            StreamTrailer::Downsampled(report, resolution_ms) => (report, resolution_ms, None),
            StreamTrailer::Counted(report, resolution_ms, fetched) => (report, resolution_ms, Some(fetched)),
            StreamTrailer::Reusing(report, resolution_ms, fetched, reused) => {
                self.query.reused.merge(reused, self.evaluations);
                (report, resolution_ms, Some(fetched))
            }
            StreamTrailer::Failed(failure) => return Err(fail(failure.of(&self.worker))),
            StreamTrailer::Matches(record) => return self.query.matches.add(record, &self.pool),
        };

        if let Some(fetched) = fetched {
            self.query.fetch_counter.add(fetched).map_err(fail)?;
        }
        self.query.record_resolution(resolution_ms);
        let operators = std::mem::take(&mut report.operators);
        if !operators.is_empty() {
            self.figures.lock()[self.task] = operators;
        }
        self.query.merge_report(report.counting(self.evaluations));

        self.records = None;
        Ok(())
    }

    fn lost(&self, reason: String) -> DataFusionError {
        fail(QueryError::Worker { worker: self.worker.clone(), reason })
    }
}

impl ExecutionPlan for ReceiveExec {
    fn name(&self) -> &str {
        "ReceiveExec"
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
            (Some(input), true) => {
                let shares = Arc::clone(&self.shares);
                let figures = Arc::clone(&self.figures);
                let prefetched = Arc::clone(&self.prefetched);
                Ok(Arc::new(Self { input, shares, figures, prefetched }))
            }
            _ => internal_err!("a network boundary must have exactly one input"),
        }
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let query = QueryContext::of(&task)?;
        let evaluations = evaluations_of(&task);
        let pool = Arc::clone(task.memory_pool());
        let records = self.records(partition, task)?;
        let task = partition;
        let worker = self.shares[task].worker.clone();
        let figures = Arc::clone(&self.figures);
        let received = Received { records, worker, task, figures, query, pool, evaluations };
        let records = futures::stream::try_unfold(received, |mut received| async move {
            Ok(received.next().await?.map(|record| (record, received)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), records)))
    }
}

impl DisplayAs for ReceiveExec {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Receive")
    }
}
