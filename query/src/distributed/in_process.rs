//! Channels to workers in this process, optionally combined with a transport to remote workers.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion_distributed::{
    CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse, MaybeEncoded,
    SetPlanRequest, WorkerToCoordinatorMsg,
};
use futures::StreamExt;
use futures::stream::BoxStream;
use http::HeaderMap;

use super::channel::{Channels, WorkerChannel};
use super::transport::Transport;
use super::worker::Worker;
use crate::error::QueryError;
use crate::error::fail;
use crate::placement::WorkerId;

/// The workers in this process: the node's own worker, or those of a test.
#[derive(Clone, Debug, Default)]
pub struct InProcess {
    workers: BTreeMap<WorkerId, Worker>,
}

impl InProcess {
    pub fn new(workers: impl IntoIterator<Item = (WorkerId, Worker)>) -> Self {
        Self { workers: workers.into_iter().collect() }
    }

    fn worker(&self, worker: &WorkerId) -> Result<Worker> {
        let unknown = || fail(QueryError::Internal("no such worker in this process".into()));
        self.workers.get(worker).cloned().ok_or_else(unknown)
    }
}

#[async_trait]
impl Channels for InProcess {
    async fn channel(&self, worker: &WorkerId) -> Result<Box<dyn WorkerChannel>> {
        Ok(Box::new(InProcessChannel { worker: self.worker(worker)? }))
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>> {
        Ok(self.worker(worker)?.respond(&request).await)
    }
}

/// Channels that reach local workers directly and all other workers through a transport.
#[derive(Clone, Debug)]
pub struct LocalAndRemote {
    pub near: InProcess,
    pub far: Arc<dyn Channels>,
}

impl LocalAndRemote {
    fn to(&self, worker: &WorkerId) -> &dyn Channels {
        if self.near.workers.contains_key(worker) { &self.near } else { &*self.far }
    }
}

#[async_trait]
impl Channels for LocalAndRemote {
    async fn channel(&self, worker: &WorkerId) -> Result<Box<dyn WorkerChannel>> {
        self.to(worker).channel(worker).await
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>> {
        self.to(worker).call(worker, request).await
    }

    fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.far.transport()
    }
}

/// A channel to a local worker. The plan is serialized as if it were sent, so that it behaves the same as on a remote
/// worker. Rows are passed without serialization.
struct InProcessChannel {
    worker: Worker,
}

#[async_trait]
impl WorkerChannel for InProcessChannel {
    async fn coordinator_channel(
        &mut self,
        headers: HeaderMap,
        request: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        _metrics: ExecutionPlanMetricsSet,
        task: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        let plan = MaybeEncoded::Encoded(request.plan.encode(task)?);
        let request = SetPlanRequest { plan, ..request };
        self.worker.inner.coordinator_channel(headers, request, messages.map(Ok).boxed()).await
    }

    async fn execute_task(
        &mut self,
        _headers: HeaderMap,
        request: ExecuteTaskRequest,
        _metrics: ExecutionPlanMetricsSet,
        _task: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        let (streams, _) = self.worker.inner.execute_task(request).await?;
        Ok(streams.into_iter().map(StreamExt::boxed).collect())
    }

    async fn get_worker_info(&mut self, _request: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        Ok(GetWorkerInfoResponse { version: self.worker.inner.version().to_owned() })
    }
}
