//! Serves the calls of one caller on one connection. The response stream reads requests only when it is polled, which
//! applies backpressure to a caller that does not read its responses.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::{BoxFuture, CatchUnwind};
use futures::{FutureExt, Stream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, unconstrained};
use tonic::{Status, Streaming};
use tracing::error;

use super::ServerState;
use super::caller::AuthenticatedCaller;
use crate::peer_record::CallPermit;
use crate::peers::{CallError, Method};
use crate::status::truncated;
use crate::wire::{Frame, Kind};

/// Maximum number of frames handled in one poll. The stream then yields, so that other tasks run and ready responses
/// are sent.
const FRAMES_AT_ONCE: usize = 128;

type Work = CatchUnwind<AssertUnwindSafe<BoxFuture<'static, Result<Bytes, CallError>>>>;
type Outcome = std::thread::Result<Result<Bytes, CallError>>;

/// A response, with the permit that its call holds until the response is sent.
type CompletedCall = (Frame, CallPermit);

pub(super) struct Exchange {
    state: Arc<ServerState>,
    from: AuthenticatedCaller,
    frames: Streaming<Frame>,
    /// The request stream has ended. Outstanding responses are still sent.
    ended: bool,
    running: BTreeMap<u64, AbortHandle>,
    /// Responses of completed tasks. The channel is bounded in effect by the limit on concurrent calls.
    responses: mpsc::UnboundedReceiver<CompletedCall>,
    response_sender: mpsc::UnboundedSender<CompletedCall>,
}

impl Exchange {
    pub(super) fn new(state: &Arc<ServerState>, from: AuthenticatedCaller, frames: Streaming<Frame>) -> Self {
        let (response_sender, responses) = mpsc::unbounded_channel();
        Self {
            state: Arc::clone(state),
            from,
            frames,
            ended: false,
            running: BTreeMap::new(),
            responses,
            response_sender,
        }
    }

    /// Handles a frame. Returns the response if one is ready immediately.
    fn take(&mut self, frame: Frame, cx: &mut Context<'_>) -> Option<Frame> {
        match frame.kind() {
            Kind::Call => self.begin(frame, cx),
            Kind::Cancel => {
                if let Some(running) = self.running.remove(&frame.id) {
                    running.abort();
                }
                None
            }
            Kind::Ping => Some(Frame::new(Kind::Pong, frame.id, Bytes::new())),
            // Only servers send these kinds.
            Kind::Answer | Kind::Rejection | Kind::ResourceExhausted | Kind::Pong => None,
        }
    }

    /// Starts a call and polls it once, so that calls start in the order in which they arrived. A call that is not
    /// complete after that poll is spawned as a task.
    fn begin(&mut self, frame: Frame, cx: &mut Context<'_>) -> Option<Frame> {
        let shared = &self.state.shared;
        let id = frame.id;
        let options = &shared.options;
        let Ok(method) = u16::try_from(frame.method).map(Method) else {
            return Some(Frame::new(
                Kind::ResourceExhausted,
                id,
                Bytes::from_static(b"method numbers are below 65536"),
            ));
        };

        let calls_max = options.serving_calls_max;
        let bytes_max = options.serving_bytes_max;
        let Some(mut serving) = self.from.record.begin_call(frame.body.len(), calls_max, bytes_max) else {
            shared.metrics.rejected.with_label_values(&["busy"]).inc();
            let reason =
                format!("too many calls from this caller at once: the limit is {calls_max} calls or {bytes_max} bytes");
            return Some(Frame::new(Kind::ResourceExhausted, id, reason.into()));
        };

        shared.metrics.served_calls.count(method);
        let service = Arc::clone(&self.state.service);
        let node = self.from.node;
        let body = frame.body;
        let work: BoxFuture<'static, _> = Box::pin(async move { service.call(node, method, body).await });
        let mut work: Work = AssertUnwindSafe(work).catch_unwind();
        // If the task had used up tokio's budget, the call would stop at its first await, and a later one could pass it.
        if let Poll::Ready(outcome) = unconstrained(&mut work).poll_unpin(cx) {
            return Some(build_response(id, outcome, options.body_bytes_max));
        }

        let responses = self.response_sender.clone();
        let bytes_max = options.body_bytes_max;
        let task = shared.tasks.spawn(async move {
            let frame = build_response(id, work.await, bytes_max);
            serving.hold(frame.body.len());
            // The receiver is gone if the connection has closed.
            let _ = responses.send((frame, serving));
        });
        self.running.insert(id, task.abort_handle());
        None
    }
}

/// Builds the response frame for a call. A panic in the service becomes a rejection.
fn build_response(id: u64, outcome: Outcome, bytes_max: usize) -> Frame {
    let outcome = outcome.unwrap_or_else(|_| {
        error!("a call of another node panicked");
        Err(CallError::Rejected { reason: "the call panicked, see the log of the node that was called".to_owned() })
    });
    match outcome {
        Ok(body) if body.len() > bytes_max => {
            let reason = format!("the response of {} bytes exceeds the limit of {bytes_max} bytes", body.len());
            Frame::new(Kind::Rejection, id, reason.into())
        }
        Ok(body) => Frame::new(Kind::Answer, id, body),
        Err(error) => Frame::new(Kind::Rejection, id, truncated(error.to_string()).into()),
    }
}

impl Stream for Exchange {
    type Item = Result<Frame, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if let Poll::Ready(Some((frame, _serving))) = this.responses.poll_recv(cx) {
            this.running.remove(&frame.id);
            return Poll::Ready(Some(Ok(frame)));
        }

        for _ in 0..FRAMES_AT_ONCE {
            if this.ended {
                return if this.running.is_empty() { Poll::Ready(None) } else { Poll::Pending };
            }
            match Pin::new(&mut this.frames).poll_next(cx) {
                Poll::Ready(Some(Ok(frame))) => {
                    if let Some(response) = this.take(frame, cx) {
                        return Poll::Ready(Some(Ok(response)));
                    }
                }
                Poll::Ready(Some(Err(_))) => return Poll::Ready(None),
                Poll::Ready(None) => this.ended = true,
                Poll::Pending => return Poll::Pending,
            }
        }

        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        for running in self.running.values() {
            running.abort();
        }
    }
}
