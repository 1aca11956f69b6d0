//! Channels from the coordinator of a query to its workers, and the mapping of transport errors to query errors.

use std::fmt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
use bytes::Bytes;
use datafusion::common::{DataFusionError, Result, internal_err};
use datafusion::execution::TaskContext;
use datafusion_distributed::{MaybeEncoded, SetPlanRequest};
use datafusion_proto::bytes::physical_plan_to_bytes_with_extension_codec;
use futures::stream::BoxStream;

use super::bundle::{Bundle, BundleResponse};
use super::codec::PlanCodec;
use super::transport::Transport;
use crate::error::QueryError;
use crate::exec::{QueryContext, ReadId};
use crate::placement::WorkerId;
use crate::priority::Priority;
use crate::wire::wire_struct;

/// The batches that a worker sends for a fragment, of which the last is the trailer.
pub type FragmentBatches = BoxStream<'static, Result<RecordBatch>>;

/// The way to the workers: [`super::InProcess`] for local ones, or [`super::Remote`] over a transport.
#[async_trait]
pub trait Channels: fmt::Debug + Send + Sync {
    /// Runs a fragment on a worker. Dropping the stream cancels it.
    async fn run(&self, worker: &WorkerId, fragment: PlannedFragment) -> Result<FragmentBatches>;
    /// Runs the small fragments of a bundle on a worker. Dropping the future cancels them.
    async fn run_bundle(&self, worker: &WorkerId, priority: Priority, bundle: Bundle) -> Result<BundleResponse>;
    /// Sends a request other than a plan fragment to the worker's [`super::Worker::respond`] and returns the response.
    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>>;
    /// Returns the transport to workers in other processes, if there are any. Scans of SQL tables use it directly.
    fn transport(&self) -> Option<Arc<dyn Transport>> {
        None
    }
}

/// A fragment as `datafusion-distributed` has prepared it for one worker.
pub struct PlannedFragment {
    pub(super) request: SetPlanRequest,
    pub(super) task: Arc<TaskContext>,
}

/// A request to run a fragment and return its rows.
#[derive(Debug)]
pub(super) struct RunRequest {
    pub read: ReadId,
    pub plan: Bytes,
}

wire_struct!(RunRequest { read, plan });
wire_struct!(ReadId { high, low });

impl PlannedFragment {
    pub(super) fn into_request(self) -> Result<RunRequest> {
        let MaybeEncoded::Decoded(plan) = self.request.plan else {
            return internal_err!("a fragment was encoded before it reached its channel");
        };
        let plan = physical_plan_to_bytes_with_extension_codec(plan, &PlanCodec)?;
        Ok(RunRequest { read: QueryContext::of(&self.task)?.read_id(), plan })
    }
}

impl fmt::Debug for PlannedFragment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlannedFragment").field("key", &self.request.task_key).finish_non_exhaustive()
    }
}

/// Converts an error in communicating with a worker into a query error that names the worker.
pub(super) fn error_of(worker: &WorkerId, error: &DataFusionError) -> QueryError {
    let reason = match QueryError::from_datafusion(error, 0) {
        QueryError::Internal(text) => text,
        own => own.to_string(),
    };
    QueryError::Worker { worker: worker.clone(), reason }
}
