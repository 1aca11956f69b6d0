//! Streams of rows: those that operators take in, and those that they make.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::{StreamExt, TryStreamExt};

use super::RowStream;
use super::context::QueryContext;
use crate::batch::{BatchBuilder, RowBatch};
use crate::functions::ScalarArg;

/// Rows of one partition of a plan. Whoever takes a batch is done with it before the next: its samples count as
/// released.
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

/// Streams what a builder has made.
pub(super) fn batches(list: Vec<RowBatch>) -> RowStream {
    futures::stream::iter(list.into_iter().filter(|batch| !batch.is_empty()).map(Ok)).boxed()
}

/// A stream whose batches a future makes all at once.
pub(super) fn once(make: impl Future<Output = Result<Vec<RowBatch>>> + Send + 'static) -> RowStream {
    futures::stream::once(make).map_ok(batches).try_flatten().boxed()
}

/// Cuts rows into batches.
pub(super) struct BatchWriter {
    builder: BatchBuilder,
    done: Vec<RowBatch>,
}

impl BatchWriter {
    pub(super) fn new(steps: usize) -> Self {
        Self { builder: BatchBuilder::new(steps), done: Vec::new() }
    }

    /// The builder of the batch under way.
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

/// All values that a scalar takes; one when it is constant.
pub(super) fn scalar_values(scalar: &ScalarArg) -> &[f64] {
    match scalar {
        ScalarArg::Constant(value) => std::slice::from_ref(value),
        ScalarArg::PerStep(values) => values,
    }
}
