//! Parallel evaluation of one selection on several threads (lanes). This helps if one partition has far more data than
//! the others, or if there are fewer partitions than cores.
//!
//! A single reader reads the selection batch by batch. Runs of series that each yield about one batch of rows are
//! evaluated in parallel, and their rows are emitted in series order. Downstream operators therefore see the same input
//! as without parallelism, and sums are bit-identical.

use std::ops::Range;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::runtime::SpawnedTask;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::{Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::evaluate::Evaluator;
use crate::batch::{BATCH_BYTES, RowBatch};
use crate::exec::context::QueryContext;
use crate::exec::input::batches;
use crate::exec::operator_context::OperatorContext;
use crate::exec::select::Selected;
use crate::exec::{RowStream, inline};
use crate::plan::PlanEstimate;
use crate::source::SeriesBatch;

/// Minimum number of samples for a selection to be evaluated in parallel. It amounts to milliseconds of work, compared
/// with tens of microseconds of dispatch overhead.
const SAMPLES_MIN: u64 = 1 << 18;
/// Minimum number of series for a selection's samples to be estimated. For fewer series, the estimate would cost as
/// much as evaluating some of them.
const SERIES_MIN: usize = 256;

/// Returns whether a selection is large enough to be evaluated in parallel.
pub(super) async fn should_parallelize(selected: &mut Selected) -> bool {
    if selected.series_count() < SERIES_MIN {
        return false;
    }
    // The estimate reads the chunks of series whose lengths are not known yet.
    inline::leave().await;
    selected.estimate().samples >= SAMPLES_MIN
}

/// A range of series that is evaluated as one unit of parallel work. Several such ranges share one batch.
struct SeriesRun {
    batch: Arc<SharedBatch>,
    series: Range<usize>,
}

/// A batch and its memory reservation, held until all of its series have been evaluated.
struct SharedBatch {
    batch: Box<dyn SeriesBatch>,
    _memory: MemoryReservation,
}

/// The rows for one range of series, and their memory reservation, which is held until the rows are emitted.
struct EvaluatedRun {
    rows: Vec<RowBatch>,
    _memory: MemoryReservation,
}

/// Returns the rows of the selected series, evaluated concurrently with one task per evaluator.
pub(super) fn rows(selected: Selected, evaluators: Vec<Evaluator>, call: &OperatorContext) -> RowStream {
    let parallel = evaluators.len();
    let free = Arc::new(Mutex::new(evaluators));
    let call = call.clone();
    let runs = runs(selected, call.clone());

    let made = runs.map(move |run| {
        let free = Arc::clone(&free);
        let call = call.clone();
        async move {
            let run = run?;
            let mut evaluator = free.lock().pop().expect("no more runs are under way than there are lanes");
            // Evaluate this range of series on its own task, which is aborted if this future is dropped.
            let (evaluator, made) = SpawnedTask::spawn(async move {
                let made = call.timed(|| make(&mut evaluator, &run, &call));
                (evaluator, made)
            })
            .join_unwind()
            .await
            .map_err(|error| datafusion::common::DataFusionError::ExecutionJoin(Box::new(error)))?;
            free.lock().push(evaluator);
            made
        }
    });

    made.buffered(parallel).map_ok(|made| batches(made.rows)).try_flatten().boxed()
}

fn make(evaluator: &mut Evaluator, run: &SeriesRun, call: &OperatorContext) -> Result<EvaluatedRun> {
    let memory = QueryContext::reserve(&call.task, "scan");
    let mut rows = Vec::new();
    let mut next = run.series.start;
    while next < run.series.end {
        next = evaluator.evaluate(&*run.batch.batch, next..run.series.end)?;
        if !evaluator.is_empty() {
            let batch = evaluator.finish()?;
            memory.try_grow(batch.bytes())?;
            rows.push(batch);
        }
    }
    Ok(EvaluatedRun { rows, _memory: memory })
}

/// Splits the selected series into ranges that each yield about one batch of rows.
fn runs(selected: Selected, call: OperatorContext) -> impl Stream<Item = Result<SeriesRun>> {
    let at_once = (BATCH_BYTES as u64 / PlanEstimate::full(1, call.grid.n).bytes).max(1) as usize;
    let reader = Reader { selected, call, at_once, rest: None };
    futures::stream::try_unfold(reader, |mut reader| async move { Ok(reader.next().await?.map(|run| (run, reader))) })
}

struct Reader {
    selected: Selected,
    call: OperatorContext,
    /// The number of series in each unit of parallel work.
    at_once: usize,
    /// The remaining series of the most recently read batch.
    rest: Option<SeriesRun>,
}

impl Reader {
    async fn next(&mut self) -> Result<Option<SeriesRun>> {
        if self.rest.is_none() {
            self.call.query.checkpoint().await?;
            let Some((batch, memory)) = self.selected.next_batch_with_reservation(&self.call).await? else {
                return Ok(None);
            };
            let series = 0..batch.len();
            self.rest = Some(SeriesRun { batch: Arc::new(SharedBatch { batch, _memory: memory }), series });
        }
        Ok(self.rest.take().map(|SeriesRun { batch, series }| {
            let end = series.end.min(series.start + self.at_once);
            if end < series.end {
                self.rest = Some(SeriesRun { batch: Arc::clone(&batch), series: end..series.end });
            }
            SeriesRun { batch, series: series.start..end }
        }))
    }
}
