//! Channels to remote workers over any byte transport.
//!
//! A worker sends three kinds of streams to the coordinator, each opened by one `Request`:
//! - A *plan* stream sends one chunk to confirm that the worker has the plan. It stays open until the coordinator drops
//!   it, and the worker then discards the plan.
//! - A *task* stream carries the batches of one partition of a plan, in Arrow's IPC stream format, split into frames.
//! - A *scan* stream carries the rows of a SQL table in the same frames.
//!
//! A transport delivers the bytes in order. It may split and merge chunks, and may omit empty ones.
//!
//! An error ends a stream. A truncated stream cannot be mistaken for a complete result: see [`super::trailer`].

mod message;
#[cfg(test)]
mod released_tests;
mod rows;
mod table;

use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
use bytes::Bytes;
use datafusion::common::{DataFusionError, Result, exec_datafusion_err, exec_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion_distributed::{
    CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse, ProducerHead,
    SetPlanRequest, WorkerToCoordinatorMsg,
};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use http::HeaderMap;
use tokio::sync::oneshot;

use self::message::{PlanRequest, Request, TaskRequest};
pub(crate) use self::table::scan_on_worker;
use super::channel::{Channels, WorkerChannel};
use super::transport::{ByteStream, Transport};
use super::worker::Worker;
use crate::error::QueryError;
use crate::error::fail;
use crate::placement::WorkerId;
use crate::wire::WireFormat;

/// The response that confirms that a plan was accepted.
const ACCEPTED: &[u8] = b"1";

/// Channels to the workers that a transport can reach.
#[derive(Clone, Debug)]
pub struct Remote(pub Arc<dyn Transport>);

#[async_trait]
impl Channels for Remote {
    async fn channel(&self, worker: &WorkerId) -> Result<Box<dyn WorkerChannel>> {
        Ok(Box::new(RemoteChannel { worker: worker.clone(), transport: Arc::clone(&self.0) }))
    }

    async fn call(&self, worker: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>> {
        self.0.call(worker, request).await.map_err(to_text)
    }

    fn transport(&self) -> Option<Arc<dyn Transport>> {
        Some(Arc::clone(&self.0))
    }
}

struct RemoteChannel {
    worker: WorkerId,
    transport: Arc<dyn Transport>,
}

#[async_trait]
impl WorkerChannel for RemoteChannel {
    async fn coordinator_channel(
        &mut self,
        headers: HeaderMap,
        request: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        _metrics: ExecutionPlanMetricsSet,
        task: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        if !request.work_unit_feed_declarations.is_empty() {
            return exec_err!("plan fragments that are fed by the coordinator are not supported");
        }
        let request = Request::Plan(PlanRequest::new(&headers, request, task)?);
        let mut pieces = self.transport.stream(&self.worker, request.to_bytes()).await.map_err(to_text)?;
        pieces
            .try_next()
            .await
            .map_err(to_text)?
            .ok_or_else(|| exec_datafusion_err!("the worker did not acknowledge the plan"))?;
        // This task ends when the query finishes or is dropped, because the sender of `messages` is then dropped.
        tokio::spawn(async move {
            messages.for_each(|_| future::ready(())).await;
            drop(pieces);
        });
        Ok(stream::once(future::ready(Ok(WorkerToCoordinatorMsg::LoadInfoEos))).boxed())
    }

    async fn execute_task(
        &mut self,
        _headers: HeaderMap,
        request: ExecuteTaskRequest,
        _metrics: ExecutionPlanMetricsSet,
        _task: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        if !matches!(request.producer_head, ProducerHead::None) {
            return exec_err!("redistributing the output of a plan fragment is not supported");
        }
        let partitions = request.target_partition_start..request.target_partition_end;
        let tasks = partitions.map(|partition| Request::Task(TaskRequest::new(&request, partition)).to_bytes());
        // Each partition gets its own stream, so that it has its own backpressure.
        let stream = |request| self.transport.stream(&self.worker, request);
        let streams = future::try_join_all(tasks.map(stream)).await.map_err(to_text)?;
        Ok(streams.into_iter().map(|pieces| rows::read(pieces).boxed()).collect())
    }

    async fn get_worker_info(&mut self, _request: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        exec_err!("requesting the version of a remote worker is not supported")
    }
}

fn to_text(reason: String) -> DataFusionError {
    fail(QueryError::Internal(reason))
}

impl Worker {
    /// Handles a streaming request that a [`Transport`] has delivered. Dropping the returned stream cancels the
    /// request.
    pub async fn serve(&self, request: &[u8]) -> Result<ByteStream, String> {
        let served = match Request::from_bytes(request).map_err(|error| error.to_string())? {
            Request::Plan(request) => self.take_plan(request).await,
            Request::Task(request) => self.run_task(request).await,
            Request::Scan(request) => self.scan_table(request),
        };
        served.map_err(|error| error.to_string())
    }

    async fn take_plan(&self, request: PlanRequest) -> Result<ByteStream> {
        let (held, ended) = oneshot::channel::<()>();
        let messages = ended.into_stream().filter_map(|_| future::ready(None)).boxed();
        let (headers, request) = request.into_parts()?;
        let mut responses = self.inner.coordinator_channel(headers, request, messages).await?;
        let taken = stream::once(future::ready(Ok(Bytes::from_static(ACCEPTED))));
        let lasts = stream::once(async move {
            let _held = held;
            while responses.next().await.is_some() {}
            future::pending().await
        });
        Ok(taken.chain(lasts).boxed())
    }

    async fn run_task(&self, request: TaskRequest) -> Result<ByteStream> {
        let (streams, _) = self.inner.execute_task(request.into()).await?;
        let Some(batches) = streams.into_iter().next() else { return exec_err!("the task has no partition") };
        Ok(rows::write(batches).boxed())
    }
}
