//! Channels from the coordinator of a query to its workers, and the mapping of transport errors to query errors.

use std::fmt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
pub use datafusion_distributed::WorkerChannel;
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse,
    SetPlanRequest, WorkerToCoordinatorMsg,
};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use http::HeaderMap;
use url::Url;

use super::transport::Transport;
use crate::error::QueryError;
use crate::error::fail;
use crate::placement::WorkerId;

/// A source of channels to workers: [`super::InProcess`] for local workers, or a transport for remote ones.
#[async_trait]
pub trait Channels: fmt::Debug + Send + Sync {
    /// Returns a channel to a worker. It is called once per request, so the implementation is responsible for reusing
    /// connections.
    async fn channel(&self, worker: &WorkerId) -> Result<Box<dyn WorkerChannel>>;
    /// Sends a request other than a plan fragment to the worker's [`super::Worker::respond`] and returns the response.
    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>>;

    /// Returns the transport to workers in other processes, if there are any. Scans of SQL tables use it directly.
    fn transport(&self) -> Option<Arc<dyn Transport>> {
        None
    }
}

/// A channel resolver that attributes every channel error to the worker. The query's own errors arrive in stream
/// trailers ([`super::trailer`]), so any other error comes from the worker or the transport.
#[derive(Debug)]
pub(crate) struct WithWorkerName(pub(crate) Arc<dyn Channels>);

#[async_trait]
impl ChannelResolver for WithWorkerName {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        let worker = WorkerId::of_url(url).map_err(|error| DataFusionError::External(Box::new(error)))?;
        let inner = self.0.channel(&worker).await.map_err(lost(&worker))?;
        Ok(Box::new(NamedChannel { worker, inner }))
    }
}

fn lost(worker: &WorkerId) -> impl Fn(DataFusionError) -> DataFusionError + Send + 'static {
    let worker = worker.clone();
    move |error| fail(error_of(&worker, &error))
}

/// Converts an error in communicating with a worker into a query error that names the worker.
pub(super) fn error_of(worker: &WorkerId, error: &DataFusionError) -> QueryError {
    let reason = match QueryError::from_datafusion(error, 0) {
        QueryError::Internal(text) => text,
        own => own.to_string(),
    };
    QueryError::from_worker(worker.clone(), reason)
}

struct NamedChannel {
    worker: WorkerId,
    inner: Box<dyn WorkerChannel>,
}

#[async_trait]
impl WorkerChannel for NamedChannel {
    async fn coordinator_channel(
        &mut self,
        headers: HeaderMap,
        request: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        metrics: ExecutionPlanMetricsSet,
        task: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        let responses = self.inner.coordinator_channel(headers, request, messages, metrics, task).await;
        Ok(responses.map_err(lost(&self.worker))?.map_err(lost(&self.worker)).boxed())
    }

    async fn execute_task(
        &mut self,
        headers: HeaderMap,
        request: ExecuteTaskRequest,
        metrics: ExecutionPlanMetricsSet,
        task: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        let streams = self.inner.execute_task(headers, request, metrics, task).await.map_err(lost(&self.worker))?;
        Ok(streams.into_iter().map(|stream| stream.map_err(lost(&self.worker)).boxed()).collect())
    }

    async fn get_worker_info(&mut self, request: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        self.inner.get_worker_info(request).await.map_err(lost(&self.worker))
    }
}
