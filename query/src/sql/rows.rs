//! The consumer's end of a running statement.

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::annotation::{is_about_lost_file, is_about_remote_store};
use crate::error::QueryError;

/// The rows of a statement. Dropping them cancels it.
#[derive(Debug)]
pub struct SqlRows {
    pub(super) schema: SchemaRef,
    /// The threads on which rows are encoded.
    pub(super) threads: Handle,
    /// Known after the last row.
    pub(super) warnings: Vec<String>,
    first: Option<RecordBatch>,
    batches: mpsc::Receiver<RecordBatch>,
    task: JoinSet<Result<Vec<String>, QueryError>>,
}

impl SqlRows {
    /// Waits for the first batch of `task`, which must send at least one and returns the warnings.
    pub(crate) async fn start(
        batches: mpsc::Receiver<RecordBatch>,
        task: JoinSet<Result<Vec<String>, QueryError>>,
        threads: Handle,
    ) -> Result<Self, QueryError> {
        let schema = arrow::datatypes::Schema::empty().into();
        let mut rows = Self { schema, threads, warnings: Vec::new(), first: None, batches, task };
        let first = rows.next().await?.ok_or_else(|| QueryError::Internal("the statement sent no batch".into()))?;
        Ok(Self { schema: first.schema(), first: Some(first), ..rows })
    }

    /// Returns the next batch. `None` means that the result is complete. Do not call it again after an error.
    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>, QueryError> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        if !self.task.is_empty() {
            let ended = tokio::select! {
                biased;
                ended = self.task.join_next() => ended.expect("the set is not empty"),
                Some(batch) = self.batches.recv() => return Ok(Some(batch)),
            };
            self.warnings = ended.map_err(|error| QueryError::Internal(error.to_string()))??;
        }
        Ok(self.batches.try_recv().ok())
    }

    /// Like [`Self::next`], for a format that cannot carry warnings. A warning of missing samples becomes an error.
    pub(super) async fn next_without_warnings(&mut self) -> Result<Option<RecordBatch>, QueryError> {
        let batch = self.next().await?;
        match self.warnings.iter().find(|warning| is_about_lost_file(warning) || is_about_remote_store(warning)) {
            Some(lost) => Err(QueryError::Execution(format!("{lost}: exclude that time, or use the format json"))),
            None => Ok(batch),
        }
    }
}
