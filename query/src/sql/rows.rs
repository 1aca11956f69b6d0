//! The result of a statement as Arrow batches.

use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};

use super::message::decode_batch;
use super::output::Output;
use crate::error::QueryError;

/// The rows of a statement. Dropping them cancels it.
#[derive(Debug)]
pub struct SqlRows {
    pub(super) schema: SchemaRef,
    first: Option<RecordBatch>,
    output: Output,
}

impl SqlRows {
    /// Decodes the output of a statement that was started without a format.
    pub async fn new(output: Output) -> Result<Self, QueryError> {
        let mut rows = Self { schema: Schema::empty().into(), first: None, output };
        let first = rows.next().await?.ok_or_else(|| QueryError::Internal("the statement sent no batch".into()))?;
        Ok(Self { schema: first.schema(), first: Some(first), ..rows })
    }

    /// Returns the next batch. `None` means that the result is complete. Do not call it again after an error.
    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>, QueryError> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        let batch = self.output.next().await?.map(|bytes| decode_batch(&bytes));
        batch.transpose().map_err(|error| QueryError::Internal(error.to_string()))
    }
}
