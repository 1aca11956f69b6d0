//! Answers of which a client takes nothing, though it is there. Until one is given up it holds memory that others wait for.
//!
//! Over HTTP/1 the connection stands still and ends ([`super::timed_writes`]). Over HTTP/2 the client says how much it takes of each answer, so
//! each is watched by itself. Invariant: once an answer's task has ended, the client has made room for all of it.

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

/// Largest piece that is handed over at once: a client lives if it takes one within the limit. The largest frame that every client takes.
const PIECE_BYTES: usize = 16 << 10;

tokio::task_local! {
    /// Of the answer that the current task sends.
    static BLOCKED_SINCE: Arc<BlockedSince>;
}

/// When a client that takes nothing is given up, and what counts that.
#[derive(Clone, Debug)]
pub struct SendTimeout {
    pub limit: Duration,
    given_up: IntCounter,
}

impl SendTimeout {
    pub fn register(limit: Duration, registry: &Registry) -> Result<Self, prometheus::Error> {
        let given_up = metrics::counter(
            registry,
            "pharos_http_unread_answers_total",
            "Answers that were given up because the client read nothing of them for --web.read-timeout.",
        )?;
        Ok(Self { limit, given_up })
    }

    /// The same of one client's connection.
    pub fn with(self, peer: SocketAddr) -> Watch {
        Watch { send_timeout: self, peer }
    }
}

/// Runs the answers of one connection, each as a task of its own.
#[derive(Clone, Debug)]
pub struct Watch {
    send_timeout: SendTimeout,
    peer: SocketAddr,
}

impl Watch {
    pub fn limit(&self) -> Duration {
        self.send_timeout.limit
    }

    pub fn give_up(&self) {
        self.send_timeout.given_up.inc();
        warn!(peer = %self.peer, after = ?self.limit(), "gave up an answer: the client reads nothing of it (--web.read-timeout)");
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Watch {
    fn execute(&self, answer: F) {
        let watch = self.clone();
        tokio::spawn(async move {
            let blocked_since = Arc::new(BlockedSince::default());
            tokio::select! {
                () = BLOCKED_SINCE.scope(blocked_since.clone(), answer) => {}
                () = blocked_since.longer_than(watch.limit()) => watch.give_up(),
            }
        });
    }
}

/// Since when a piece waits for the client to make room.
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

/// The response in pieces that are watched, if it is sent by a [`Watch`].
pub fn watched(response: Response) -> Response {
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
        // Who asks for more has got rid of what it had.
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
        let (body, rest) = (self.body.size_hint(), self.rest.len() as u64);
        let mut hint = SizeHint::new();
        hint.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}

/// The last byte comes by itself: a piece is handed over as soon as there is room for a part of it, so that there is room for this one only
/// when the client took all before it.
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
