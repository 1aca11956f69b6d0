//! Connects `datafusion-distributed` to [`Channels`].
//!
//! The library sends all plans when a query starts, and requests their rows separately. This module holds each plan
//! until its rows are needed, so a fragment costs one request, and one that is never read costs none.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::common::{DataFusionError, Result, exec_err, internal_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse,
    ProducerHead, SetPlanRequest, TaskKey, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use http::HeaderMap;
use parking_lot::Mutex;
use tokio::sync::Notify;
use url::Url;

use super::channel::{Channels, FragmentBatches, PlannedFragment, error_of};
use crate::error::fail;
use crate::placement::WorkerId;

#[derive(Debug)]
pub(crate) struct Resolver(pub(crate) Arc<dyn Channels>);

#[async_trait]
impl ChannelResolver for Resolver {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        let worker = WorkerId::of_url(url).map_err(|error| DataFusionError::External(Box::new(error)))?;
        Ok(Box::new(LazyChannel { worker, channels: Arc::clone(&self.0) }))
    }
}

/// The plans of one query that have not been sent yet. They are an extension of its session.
#[derive(Default)]
pub(crate) struct HeldPlans {
    plans: Mutex<HashMap<TaskKey, SetPlanRequest>>,
    added: Notify,
}

impl HeldPlans {
    fn of(task: &TaskContext) -> Result<Arc<Self>> {
        let held = task.session_config().get_extension();
        held.ok_or_else(|| internal_datafusion_err!("a fragment belongs to a query without workers"))
    }

    /// Waits for a plan, because the library hands it over on another task.
    async fn take(&self, key: TaskKey) -> SetPlanRequest {
        loop {
            let added = self.added.notified();
            if let Some(plan) = self.plans.lock().remove(&key) {
                return plan;
            }
            added.await;
        }
    }
}

struct LazyChannel {
    worker: WorkerId,
    channels: Arc<dyn Channels>,
}

#[async_trait]
impl WorkerChannel for LazyChannel {
    async fn coordinator_channel(
        &mut self,
        _headers: HeaderMap,
        request: SetPlanRequest,
        _messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        _metrics: ExecutionPlanMetricsSet,
        task: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        let held = HeldPlans::of(task)?;
        held.plans.lock().insert(request.task_key, request);
        held.added.notify_waiters();
        Ok(stream::empty().boxed())
    }

    async fn execute_task(
        &mut self,
        _headers: HeaderMap,
        rows: ExecuteTaskRequest,
        _metrics: ExecutionPlanMetricsSet,
        task: &Arc<TaskContext>,
    ) -> Result<Vec<FragmentBatches>> {
        let request = HeldPlans::of(task)?.take(rows.task_key).await;
        let has_one_output = rows.target_partition_end == 1 && matches!(rows.producer_head, ProducerHead::None);
        if !has_one_output || !request.work_unit_feed_declarations.is_empty() {
            return exec_err!("a plan fragment must have one output, and no input from the coordinator");
        }
        // The query's own errors arrive in the trailer, so any other error comes from the worker or the transport.
        let worker = self.worker.clone();
        let lost = move |error: DataFusionError| fail(error_of(&worker, &error));
        let fragment = PlannedFragment { request, task: Arc::clone(task) };
        let batches = self.channels.run(&self.worker, fragment).await.map_err(&lost)?;
        Ok(vec![batches.map_err(lost).boxed()])
    }

    async fn get_worker_info(&mut self, _request: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        exec_err!("requesting the version of a worker is not supported")
    }
}
