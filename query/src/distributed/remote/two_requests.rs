//! Runs a fragment as the protocol versions before 9 do.
//!
//! - A *plan* stream sends one chunk to confirm that the worker has the plan. It stays open until the coordinator drops
//!   it, and the worker then discards the plan.
//! - A *task* stream carries the batches of one partition of that plan.

use bytes::Bytes;
use datafusion::common::{Result, exec_err};
use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use tokio::sync::oneshot;

use super::message::{PlanRequest, Request, TaskRequest};
use crate::batch::frames::{self, Framing};
use crate::distributed::channel::{FragmentBatches, PlannedFragment};
use crate::distributed::transport::{ByteStream, Transport, transport_error};
use crate::distributed::worker::Worker;
use crate::placement::WorkerId;
use crate::priority::Priority;
use crate::wire::WireFormat;

/// The response that confirms that a plan was accepted.
const ACCEPTED: &[u8] = b"1";

pub(super) async fn run(
    transport: &dyn Transport,
    worker: &WorkerId,
    priority: Priority,
    fragment: PlannedFragment,
) -> Result<FragmentBatches> {
    let task = Request::Task(TaskRequest::new(fragment.request.task_key));
    let plan = Request::Plan(PlanRequest::new(&fragment.headers, fragment.request, &fragment.task)?);
    let mut plan_stream = transport.stream(worker, priority, plan.to_bytes()).await.map_err(transport_error)?;
    if plan_stream.try_next().await.map_err(transport_error)?.is_none() {
        return exec_err!("the worker did not acknowledge the plan");
    }
    let pieces = transport.stream(worker, priority, task.to_bytes()).await.map_err(transport_error)?;
    let batches = frames::read(pieces, Framing::Plain).inspect(move |_| {
        let _kept_open = &plan_stream;
    });
    Ok(batches.boxed())
}

impl Worker {
    pub(super) async fn take_plan(&self, request: PlanRequest) -> Result<ByteStream> {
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

    pub(super) async fn run_task(&self, request: TaskRequest) -> Result<ByteStream> {
        let (streams, _) = self.inner.execute_task(request.into()).await?;
        let Some(batches) = streams.into_iter().next() else { return exec_err!("the task has no partition") };
        Ok(frames::write(batches, Framing::Plain).boxed())
    }
}
