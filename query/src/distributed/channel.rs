//! How the coordinator of a query reaches its workers, and what becomes of an error on the way.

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

use crate::error::QueryError;
use crate::error::fail;
use crate::placement::WorkerId;

/// Where channels to workers come from: [`super::InProcess`] for those here, a transport for those elsewhere.
#[async_trait]
pub trait Channels: fmt::Debug + Send + Sync {
    /// A channel to a worker. Asked for once for each request: connections are kept by whoever makes them.
    async fn channel(&self, worker: &WorkerId) -> Result<Box<dyn WorkerChannel>>;
    /// Asks a worker something beside the parts of plans: brings the bytes to its [`super::Worker::answer`], and back what that returns.
    async fn ask(&self, worker: &WorkerId, question: Vec<u8>) -> Result<Vec<u8>>;
}

/// Puts the worker's name on whatever goes wrong between here and there: a query's own errors come in the trailers of its
/// streams ([`super::trailer`]), so that all others are the worker's, or the way's.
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

/// An error on the way to a worker and back, as the worker's.
pub(super) fn error_of(worker: &WorkerId, error: &DataFusionError) -> QueryError {
    let reason = match QueryError::from_datafusion(error, 0) {
        QueryError::Internal(text) => text,
        own => own.to_string(),
    };
    QueryError::Worker { worker: worker.clone(), reason }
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
        let answers = self.inner.coordinator_channel(headers, request, messages, metrics, task).await;
        Ok(answers.map_err(lost(&self.worker))?.map_err(lost(&self.worker)).boxed())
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
