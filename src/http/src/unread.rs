//! Aborts responses that a connected client does not read. Until it is aborted, such a response holds memory that other
//! requests wait for.
//!
//! With HTTP/1 the whole connection stalls and is closed ([`super::timed_writes`]). HTTP/2 has flow control per stream,
//! so each response is watched separately. Invariant: when the task of a response completes, the client has granted
//! flow control window for all of it.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use pharos_model::metrics;
use prometheus::{IntCounter, Registry};
use tokio::time::{Instant, sleep_until};
use tracing::warn;

/// Maximum size of a piece that is passed to hyper at once. A client counts as alive if it reads one piece within the
/// timeout. This is the largest frame size that every client accepts.
const PIECE_BYTES: usize = 16 << 10;

tokio::task_local! {
    /// The blocked state of the response that the current task sends.
    static BLOCKED_SINCE: Arc<BlockedSince>;
}

/// The timeout for clients that stop reading, and the counter of aborted responses.
#[derive(Clone, Debug)]
pub(crate) struct SendTimeout {
    pub limit: Duration,
    given_up: IntCounter,
}

impl SendTimeout {
    pub(crate) fn register(limit: Duration, registry: &Registry) -> Result<Self, prometheus::Error> {
        let given_up = metrics::counter(
            registry,
            "pharos_http_unread_answers_total",
            "Responses that were aborted because the client read nothing for --web.read-timeout.",
        )?;
        Ok(Self { limit, given_up })
    }

    /// Binds the timeout to one client's connection.
    pub(crate) fn with(self, peer: SocketAddr) -> Watch {
        Watch { send_timeout: self, peer }
    }
}

/// An executor that runs each response of one connection as its own task, subject to the send timeout.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    send_timeout: SendTimeout,
    peer: SocketAddr,
}

impl Watch {
    pub(crate) fn limit(&self) -> Duration {
        self.send_timeout.limit
    }

    pub(crate) fn give_up(&self) {
        self.send_timeout.given_up.inc();
        warn!(peer = %self.peer, after = ?self.limit(), "aborted a response because the client stopped reading (--web.read-timeout)");
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Watch {
    fn execute(&self, response: F) {
        let watch = self.clone();
        tokio::spawn(async move {
            let blocked_since = Arc::new(BlockedSince::default());
            tokio::select! {
                () = BLOCKED_SINCE.scope(blocked_since.clone(), response) => {}
                () = blocked_since.longer_than(watch.limit()) => watch.give_up(),
            }
        });
    }
}

/// The time since which a piece has been waiting for flow control window.
#[derive(Debug, Default)]
struct BlockedSince(Mutex<Option<Instant>>);

impl BlockedSince {
    async fn longer_than(&self, limit: Duration) {
        loop {
            let until = self.0.lock().unwrap_or_else(Instant::now) + limit;
            if until <= Instant::now() {
                return;
            }
            sleep_until(until).await;
        }
    }
}

/// Splits the response into pieces whose progress is watched, if it is sent by a [`Watch`].
pub(crate) fn watched(response: Response) -> Response {
    match BLOCKED_SINCE.try_with(Arc::clone) {
        Ok(blocked_since) => response.map(|body| Body::new(Pieces { body, rest: Bytes::new(), blocked_since })),
        Err(_) => response,
    }
}

struct Pieces {
    body: Body,
    rest: Bytes,
    blocked_since: Arc<BlockedSince>,
}

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        // hyper polls for the next piece only after it has sent the previous one.
        *self.blocked_since.0.lock() = None;
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.rest = data,
                    Err(other) => return Poll::Ready(Some(Ok(other))),
                },
                end => return Poll::Ready(end),
            }
        }
        *self.blocked_since.0.lock() = Some(Instant::now());
        Poll::Ready(Some(Ok(Frame::data(next_piece(&mut self.rest)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let body = self.body.size_hint();
        let rest = self.rest.len() as u64;
        let mut hint = SizeHint::new();
        hint.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}

/// Splits off the next piece. The last byte is a piece of its own: hyper takes a piece as soon as there is window for
/// part of it, so there is window for the last byte only after the client has accepted everything before it.
fn next_piece(rest: &mut Bytes) -> Bytes {
    let before_last = rest.len().saturating_sub(1).min(PIECE_BYTES);
    rest.split_to(before_last.max(1).min(rest.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_byte_is_a_piece_of_its_own() {
        let sizes = |len: usize| {
            let mut rest = Bytes::from(vec![0; len]);
            let mut sizes = vec![next_piece(&mut rest).len()];
            while !rest.is_empty() {
                sizes.push(next_piece(&mut rest).len());
            }
            sizes
        };
        assert_eq!((sizes(0), sizes(1), sizes(2)), (vec![0], vec![1], vec![1, 1]));
        assert_eq!(sizes(PIECE_BYTES + 1), [PIECE_BYTES, 1]);
        assert_eq!(sizes(2 * PIECE_BYTES), [PIECE_BYTES, PIECE_BYTES - 1, 1]);
    }
}
