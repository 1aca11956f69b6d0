//! The client connection to one peer. It is opened on first use and kept open for as long as the peer is a member.

mod calls;
mod transfers;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, Stream};
use parking_lot::Mutex;
use pharos_model::NodeId;
use pharos_model::backoff::Backoff;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};
use tonic::{Request, Streaming};
use tracing::{debug, info};

use super::Shared;
use super::connect::{Channel, OpenConnection, open};
use super::executor::RunOn;
use super::identity::PeerMembership;
use super::metrics::GaugeGuard;
use super::peer_record::{ConnectionMeter, PeerRecord};
use super::status::status_text;
use super::wire::peer_client::PeerClient;
use super::wire::{Frame, Kind, put_caller};
use crate::peers::{CallError, Method};
use crate::self_wake::repolling;
use calls::{CallQueue, CallResult};

/// A client of the other node's service.
type Client = PeerClient<Channel>;

pub(super) struct PeerConnection {
    node: NodeId,
    shared: Arc<Shared>,
    record: Arc<PeerRecord>,
    state: Mutex<State>,
    /// Notified when the connection state changes.
    changed: Notify,
    /// Notified when the peer has been heard from, to skip the reconnect backoff.
    hint: Notify,
    transfers: Arc<Semaphore>,
}

struct State {
    phase: ConnectionState,
    /// Identifies the connection that may send. The sender of an older connection takes no more calls from the queue.
    generation: u64,
    calls: CallQueue,
    /// Waker of the connection's sender while it has nothing to send.
    sender: Option<Waker>,
}

enum ConnectionState {
    /// The first connection attempt is in progress. Calls wait for it.
    Connecting,
    Up(Client),
    /// Reconnecting in the background. Calls fail immediately.
    Down(String),
    /// Closed permanently.
    Closed(String),
}

impl PeerConnection {
    pub(super) fn new(node: NodeId, shared: &Arc<Shared>) -> Arc<Self> {
        let record = shared.records.get_or_new(node);
        let options = &shared.options;
        let calls = CallQueue::new(node, options.calls_max, options.queue_bytes_max, record.metrics.clone());
        Arc::new(Self {
            node,
            shared: Arc::clone(shared),
            record,
            state: Mutex::new(State { phase: ConnectionState::Connecting, generation: 0, calls, sender: None }),
            changed: Notify::new(),
            hint: Notify::new(),
            transfers: Arc::new(Semaphore::new(options.transfers_max)),
        })
    }

    /// Connects and reconnects until the peer is no longer a member or the network is closed.
    pub(super) async fn run(self: Arc<Self>) {
        let options = &self.shared.options;
        let backoff = Backoff::doubling(options.retry_min, options.retry_max);
        let mut random = fastrand::Rng::with_seed(self.shared.seed ^ self.node.0);
        let mut failures = 0_u32;
        let stop = self.shared.stop.clone();
        self.reset_after_panic();

        let reason = loop {
            let address = match (self.shared.members)(self.node) {
                PeerMembership::Member { address } => address,
                PeerMembership::Removed => break "it was removed from the cluster",
                PeerMembership::Unknown => break "no such node is known",
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => break "this node is shutting down",
                reason = self.connect(&address, &mut failures) => self.disconnect(ConnectionState::Down(reason)),
            }

            failures = failures.saturating_add(1);
            tokio::select! {
                biased;
                () = stop.cancelled() => break "this node is shutting down",
                () = self.hint.notified() => {}
                () = sleep(backoff.jittered(failures, 0.5..=1.0, random.f64())) => {}
            }
        };

        self.shared.links.lock().remove(&self.node);
        self.shared.forget_unless_member(self.node);
        self.disconnect(ConnectionState::Closed(reason.to_owned()));
    }

    /// Skips the reconnect backoff, because the peer is known to be up: it has called this node.
    pub(super) fn hint(&self) {
        self.hint.notify_one();
    }

    /// Opens one connection and runs it until it closes. Returns the reason why it failed or closed.
    async fn connect(self: &Arc<Self>, address: &str, failures: &mut u32) -> String {
        let metrics = &self.shared.metrics;
        let time_limit = self.shared.options.connect_timeout;
        let established = timeout(time_limit, self.handshake(address)).await;
        let (opened, frames) = match established.unwrap_or_else(|_| Err(format!("no connection within {time_limit:?}")))
        {
            Ok(established) => established,
            Err(reason) => {
                metrics.connects_failed.inc();
                debug!(node = %self.node, address, reason, "cannot connect to node");
                return reason;
            }
        };

        metrics.connects.inc();
        let _open = GaugeGuard::new(&metrics.connections_out);
        info!(node = %self.node, address, "connected to node");
        let began = self.shared.clock.monotonic();
        let reason = repolling(pin!(self.read_frames(opened, frames, address))).await;
        info!(node = %self.node, address, reason, "connection to node ended");

        if self.shared.clock.monotonic().saturating_sub(began) >= self.shared.options.retry_max {
            *failures = 0;
        }
        reason
    }

    /// Connects, opens the exchange stream and waits for the peer to accept it.
    async fn handshake(self: &Arc<Self>, address: &str) -> Result<(OpenConnection, Streaming<Frame>), String> {
        let caller = self.shared.identity.caller(self.node).ok_or("this node is in no cluster yet")?;
        let mut opened = open(&self.shared, address, RunOn::ConnectionTask).await?;
        let mut client = self.client(opened.channel.clone());
        let mut request = Request::new(self.next_sender());
        put_caller(&caller, request.metadata_mut());
        let frames = tokio::select! {
            biased;
            reason = &mut opened.driver => return Err(reason),
            response = client.exchange(request) => response.map_err(|status| status_text(&status))?.into_inner(),
        };
        opened.executor.run_next_on(RunOn::OwnTask);
        opened.wire.belongs_to(Arc::clone(&self.record));
        self.enter_up(client);
        Ok((opened, frames))
    }

    fn client(&self, channel: Channel) -> Client {
        let bytes_max = self.shared.options.message_bytes_max();
        PeerClient::new(channel).max_decoding_message_size(bytes_max).max_encoding_message_size(bytes_max)
    }

    /// Delivers responses to their callers until the connection closes. Returns the reason why it closed.
    async fn read_frames(&self, mut opened: OpenConnection, mut frames: Streaming<Frame>, address: &str) -> String {
        let mut tick = pharos_tick::ticks(self.shared.options.ping_every / 2);
        loop {
            tokio::select! {
                biased;
                reason = &mut opened.driver => return reason,
                _ = tick.tick() => {
                    if let Err(reason) = self.check(&opened.wire, address) {
                        return reason;
                    }
                }
                frame = frames.message() => {
                    let mut next = Some(frame);
                    // Handle all frames that have already arrived before polling the connection again.
                    while let Some(frame) = next {
                        match frame {
                            Ok(Some(frame)) => self.handle_frame(frame),
                            Ok(None) => return "the peer closed the call stream".to_owned(),
                            Err(status) => return status_text(&status),
                        }
                        next = frames.message().now_or_never();
                    }
                }
            }
        }
    }

    fn handle_frame(&self, frame: Frame) {
        let node = self.node;
        let words = |body: Bytes| String::from_utf8_lossy(&body).into_owned();
        let response = match frame.kind() {
            Kind::Answer => Ok(frame.body),
            Kind::Rejection => Err(CallError::Rejected { reason: words(frame.body) }),
            Kind::ResourceExhausted => Err(CallError::Unreachable { node, reason: words(frame.body) }),
            // A pong only proves that the peer is alive, and its arrival has already been recorded.
            Kind::Pong => return,
            // Only clients send these kinds.
            Kind::Call | Kind::Cancel | Kind::Ping => return,
        };
        self.state.lock().calls.complete(frame.id, response);
    }

    /// Checks whether the connection should stay open, and pings the peer if it has been silent.
    fn check(&self, wire: &ConnectionMeter, address: &str) -> Result<(), String> {
        match (self.shared.members)(self.node) {
            PeerMembership::Member { address: now } if now == address => {}
            PeerMembership::Member { address: now } => return Err(format!("it moved from {address} to {now}")),
            PeerMembership::Removed => return Err("it was removed from the cluster".to_owned()),
            PeerMembership::Unknown => return Err("no such node is known any more".to_owned()),
        }

        let options = &self.shared.options;
        let silence = wire.silence(self.shared.clock.monotonic());
        if silence > options.silence_max + *self.shared.grace.lock() {
            return Err(format!("no contact for {silence:?}"));
        }

        // This is a little more than the time between checks, so that heartbeats at every other check need no ping.
        if silence >= options.ping_every * 5 / 8 {
            let mut state = self.state.lock();
            state.calls.ping();
            wake(state.sender.take());
        }
        Ok(())
    }

    /// Sends a call and waits for the response. Dropping the future removes the call from the queue, or cancels it on
    /// the peer if it was already sent.
    pub(super) async fn call(&self, method: Method, body: Bytes, time_limit: Duration) -> CallResult {
        let failures = &self.shared.metrics.failures;
        let (mut call, mut receiver) = self.begin_call(method, body)?;
        self.shared.metrics.sent_calls.count(method);

        let response = match timeout(time_limit, &mut receiver).await {
            Ok(response) => response,
            Err(_) => match call.give_up() {
                Some(sent) => {
                    failures.timed_out.inc();
                    return Err(self.timeout_error(sent, time_limit));
                }
                None => receiver.await,
            },
        };
        call.underway = false;

        // Not expected: the oneshot sender is always used before it is dropped.
        let response = response.unwrap_or_else(|_| {
            Err(CallError::NoResponse { node: self.node, reason: "the connection was closed".to_owned() })
        });
        response.inspect_err(|error| failures.count(error))
    }

    fn timeout_error(&self, sent: bool, time_limit: Duration) -> CallError {
        let node = self.node;
        if sent {
            CallError::NoResponse { node, reason: format!("no answer within {time_limit:?}") }
        } else {
            CallError::Unreachable { node, reason: format!("the call could not be sent within {time_limit:?}") }
        }
    }

    fn begin_call(
        &self,
        method: Method,
        body: Bytes,
    ) -> Result<(PendingCall<'_>, tokio::sync::oneshot::Receiver<CallResult>), CallError> {
        let failures = &self.shared.metrics.failures;
        let mut state = self.state.lock();
        let unreachable = |reason: String| CallError::Unreachable { node: self.node, reason };
        if let ConnectionState::Down(reason) | ConnectionState::Closed(reason) = &state.phase {
            failures.unreachable.inc();
            return Err(unreachable(reason.clone()));
        }

        let (id, receiver) = state.calls.push(method, body).map_err(|full| {
            failures.queue_full.inc();
            unreachable(full.to_string())
        })?;

        let sender = state.sender.take();
        drop(state);
        wake(sender);
        Ok((PendingCall { link: self, id, underway: true }, receiver))
    }

    /// Creates the sender for a new connection and invalidates all earlier senders.
    fn next_sender(self: &Arc<Self>) -> Sender {
        let mut state = self.state.lock();
        state.generation += 1;
        wake(state.sender.take());
        Sender { link: Arc::clone(self), generation: state.generation }
    }

    fn enter_up(&self, client: Client) {
        let mut state = self.state.lock();
        state.phase = ConnectionState::Up(client);
        wake(state.sender.take());
        drop(state);
        self.changed.notify_waiters();
    }

    /// Resets the state if the task is restarting after a panic, so that waiting callers learn that the connection is
    /// down.
    fn reset_after_panic(&self) {
        if !matches!(self.state.lock().phase, ConnectionState::Connecting) {
            self.disconnect(ConnectionState::Down("the connection task failed".to_owned()));
        }
    }

    /// Enters a disconnected state, fails all pending calls and wakes the tasks that are waiting for a connection.
    fn disconnect(&self, phase: ConnectionState) {
        let mut state = self.state.lock();
        if let ConnectionState::Down(reason) | ConnectionState::Closed(reason) = &phase {
            state.calls.fail_all(reason);
        }
        state.phase = phase;
        state.generation += 1;
        wake(state.sender.take());
        drop(state);
        self.changed.notify_waiters();
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// A call whose caller is waiting for the response. Dropping it cancels the call.
struct PendingCall<'a> {
    link: &'a PeerConnection,
    id: u64,
    underway: bool,
}

impl PendingCall<'_> {
    /// Cancels the call. Returns whether it had been sent, or `None` if it has already completed.
    fn give_up(&mut self) -> Option<bool> {
        self.underway = false;
        let mut state = self.link.state.lock();
        let sent = state.calls.cancel(self.id)?;
        if sent {
            wake(state.sender.take());
        }
        Some(sent)
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if self.underway && self.give_up().is_some() {
            self.link.shared.metrics.failures.given_up.inc();
        }
    }
}

/// The stream of outgoing frames of a connection's exchange. All queued frames are batched into one packet.
struct Sender {
    link: Arc<PeerConnection>,
    generation: u64,
}

impl Stream for Sender {
    type Item = Frame;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Frame>> {
        let mut state = self.link.state.lock();
        if state.generation != self.generation {
            return Poll::Ready(None);
        }
        // Nothing is sent before the peer has accepted the exchange.
        if matches!(state.phase, ConnectionState::Up(_))
            && let Some(frame) = state.calls.next_frame()
        {
            return Poll::Ready(Some(frame));
        }
        state.sender = Some(cx.waker().clone());
        Poll::Pending
    }
}
