//! Rows buffered by an operator, which count against the query's memory and sample limits.

use std::sync::Arc;

use datafusion::common::Result;
use futures::TryStreamExt;

use super::context::QueryContext;
use super::operator_context::OperatorContext;
use crate::batch::{RowBatch, RowBuffer};

/// All rows of an input, for operators that need their entire input before they can start.
pub(super) struct CollectedRows {
    pub rows: RowBuffer,
    query: Arc<QueryContext>,
}

impl CollectedRows {
    pub(super) async fn from_input(call: &OperatorContext, input: usize) -> Result<Self> {
        let mut stream = call.rows(input)?;
        let mut gathered = Self::new(call);
        while let Some(batch) = stream.try_next().await? {
            gathered.push(batch)?;
        }
        Ok(gathered)
    }

    /// Creates an empty collection.
    pub(super) fn new(call: &OperatorContext) -> Self {
        Self { rows: RowBuffer::new(QueryContext::reserve(&call.task, "rows")), query: Arc::clone(&call.query) }
    }

    pub(super) fn push(&mut self, batch: RowBatch) -> Result<()> {
        let points = batch.points();
        self.rows.push(batch)?;
        self.query.reserve_samples(points)
    }

    /// Replaces all buffered rows with `rows`.
    pub(super) fn replace(&mut self, rows: Vec<RowBatch>) -> Result<()> {
        while let Some(batch) = self.rows.pop() {
            self.query.release_samples(batch.points());
        }
        rows.into_iter().try_for_each(|batch| self.push(batch))
    }
}

impl Drop for CollectedRows {
    fn drop(&mut self) {
        self.query.release_samples(self.rows.points());
    }
}
