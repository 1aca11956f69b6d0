//! Helpers for the row streams that operators consume and produce.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::{StreamExt, TryStreamExt};

use super::RowStream;
use super::context::QueryContext;
use crate::batch::{BatchBuilder, RowBatch};
use crate::functions::ScalarArg;

/// Returns the rows of one partition of a plan. A consumer finishes with each batch before it takes the next, so a
/// batch's samples count as released once it is returned.
pub(crate) fn rows(
    plan: &Arc<dyn ExecutionPlan>,
    partition: usize,
    task: &Arc<TaskContext>,
    query: &Arc<QueryContext>,
) -> Result<RowStream> {
    let query = Arc::clone(query);
    let records = plan.execute(partition, Arc::clone(task))?;
    let batches = records.and_then(move |record| {
        let query = Arc::clone(&query);
        async move {
            query.checkpoint().await?;
            let batch = RowBatch::new(record)?;
            query.release_samples(batch.points());
            Ok(batch)
        }
    });
    Ok(batches.boxed())
}

/// Returns a stream of the non-empty batches in `list`.
pub(super) fn batches(list: Vec<RowBatch>) -> RowStream {
    futures::stream::iter(list.into_iter().filter(|batch| !batch.is_empty()).map(Ok)).boxed()
}

/// Returns a stream of the batches that a future produces all at once.
pub(super) fn once(make: impl Future<Output = Result<Vec<RowBatch>>> + Send + 'static) -> RowStream {
    futures::stream::once(make).map_ok(batches).try_flatten().boxed()
}

/// A writer that splits rows into batches.
pub(super) struct BatchWriter {
    builder: BatchBuilder,
    done: Vec<RowBatch>,
}

impl BatchWriter {
    pub(super) fn new(steps: usize) -> Self {
        Self { builder: BatchBuilder::new(steps), done: Vec::new() }
    }

    /// Returns the builder of the current batch, starting a new batch if it is full.
    pub(super) fn builder(&mut self) -> Result<&mut BatchBuilder> {
        if self.builder.is_full() {
            self.done.push(self.builder.finish()?);
        }
        Ok(&mut self.builder)
    }

    pub(super) fn finish(mut self) -> Result<Vec<RowBatch>> {
        if !self.builder.is_empty() {
            self.done.push(self.builder.finish()?);
        }
        Ok(self.done)
    }
}

/// Returns the values of a scalar at all steps, or a single value if it is constant.
pub(super) fn scalar_values(scalar: &ScalarArg) -> &[f64] {
    match scalar {
        ScalarArg::Constant(value) => std::slice::from_ref(value),
        ScalarArg::PerStep(values) => values,
    }
}
