//! Bounds the memory of request heads, which are the URL and the headers. One may have a megabyte, and a node admits
//! thousands of connections.
//!
//! Each connection has an allowance, and what it needs beyond that comes from a budget that all connections share. Heads
//! that exhaust the budget therefore keep out only other long heads, and take no memory from request bodies.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use pharos_model::metrics;
use prometheus::{IntCounter, Registry};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Semaphore;

/// The bytes of heads that a connection may hold without a charge.
const ALLOWANCE_BYTES: usize = 32 << 10;
/// The budget is the node's memory divided by this. Buffers and copies make a head take a few times its size.
const MEMORY_DIVISOR: usize = 32;
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0";

/// The memory that all connections share for what exceeds their allowances.
#[derive(Debug)]
pub(crate) struct HeadBudget {
    /// One permit per byte.
    free: Semaphore,
    refused: IntCounter,
}

/// The refusal of a head that does not fit into the budget.
#[derive(Debug, thiserror::Error)]
#[error("the memory for long URLs and headers is in use: retry later, or send the parameters with POST")]
pub(crate) struct HeadRefused;

impl HeadBudget {
    pub(crate) fn register(node_memory_bytes: usize, registry: &Registry) -> prometheus::Result<Arc<Self>> {
        let help = "Requests rejected because the memory for long URLs and headers was in use.";
        let refused = metrics::counter(registry, "pharos_http_long_heads_refused_total", help)?;
        Ok(Arc::new(Self { free: Semaphore::new(node_memory_bytes / MEMORY_DIVISOR), refused }))
    }

    /// Opens the account of one connection.
    pub(crate) fn account(self: &Arc<Self>) -> Arc<HeadAccount> {
        Arc::new(HeadAccount { budget: self.clone(), held: Mutex::default() })
    }
}

/// The heads of one connection.
#[derive(Debug)]
pub(crate) struct HeadAccount {
    budget: Arc<HeadBudget>,
    held: Mutex<Held>,
}

#[derive(Debug, Default)]
struct Held {
    /// The number of requests that are being served, and the size of their heads.
    requests: usize,
    request_bytes: usize,
    /// The bytes that have arrived since the last request ended.
    unparsed_bytes: usize,
    charged_bytes: usize,
}

impl Held {
    fn excess(&self, more_bytes: usize) -> usize {
        (self.request_bytes + self.unparsed_bytes + more_bytes).saturating_sub(ALLOWANCE_BYTES)
    }
}

impl HeadAccount {
    /// Charges the head of a request that has been parsed, until the result is dropped.
    pub(crate) fn admit<B>(self: &Arc<Self>, request: &http::Request<B>) -> Result<AdmittedHead, HeadRefused> {
        let url_bytes = request.uri().path_and_query().map_or(0, |url| url.as_str().len());
        let headers = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
        let bytes = url_bytes + headers.sum::<usize>();

        let mut held = self.held.lock();
        held.unparsed_bytes = 0;
        self.charge(&mut held, bytes)?;
        held.requests += 1;
        held.request_bytes += bytes;
        self.release(&mut held);
        Ok(AdmittedHead { account: self.clone(), bytes })
    }

    /// Raises the charge to what the connection holds, with `more_bytes` added.
    fn charge(&self, held: &mut Held, more_bytes: usize) -> Result<(), HeadRefused> {
        let missing = held.excess(more_bytes).saturating_sub(held.charged_bytes);
        if missing == 0 {
            return Ok(());
        }

        let Ok(permit) = self.budget.free.try_acquire_many(u32::try_from(missing).unwrap_or(u32::MAX)) else {
            self.budget.refused.inc();
            return Err(HeadRefused);
        };
        permit.forget();
        held.charged_bytes += missing;
        Ok(())
    }

    /// Lowers the charge to what the connection holds.
    fn release(&self, held: &mut Held) {
        let surplus = held.charged_bytes.saturating_sub(held.excess(0));
        self.budget.free.add_permits(surplus);
        held.charged_bytes -= surplus;
    }
}

impl Drop for HeadAccount {
    fn drop(&mut self) {
        self.budget.free.add_permits(self.held.get_mut().charged_bytes);
    }
}

/// The head of a request that is being served.
#[derive(Debug)]
pub(crate) struct AdmittedHead {
    account: Arc<HeadAccount>,
    bytes: usize,
}

impl AdmittedHead {
    /// Returns whether the head exceeds the allowance. An HTTP/1 connection keeps a buffer of its size until it closes.
    pub(crate) fn is_long(&self) -> bool {
        self.bytes > ALLOWANCE_BYTES
    }
}

impl Drop for AdmittedHead {
    fn drop(&mut self) {
        let mut held = self.account.held.lock();
        held.requests -= 1;
        held.request_bytes -= self.bytes;
        self.account.release(&mut held);
    }
}

/// A stream that charges the unfinished head of an HTTP/1 request, and fails if that does not fit.
pub(crate) struct ChargedReads<S> {
    stream: S,
    account: Arc<HeadAccount>,
    /// The first bytes of the connection. The frames of HTTP/2 are not charged, because its heads are short.
    start: Vec<u8>,
}

impl<S> ChargedReads<S> {
    pub(crate) fn new(stream: S, account: Arc<HeadAccount>) -> Self {
        Self { stream, account, start: Vec::new() }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ChargedReads<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, read: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, account, start } = self.get_mut();
        // A read can include a body. Only if no request has begun before the next read was all of it a head.
        account.charge(&mut account.held.lock(), 0).map_err(io::Error::other)?;

        let before = read.filled().len();
        ready!(Pin::new(stream).poll_read(context, read))?;
        let fresh = &read.filled()[before..];
        let missing = HTTP2_PREFACE.len() - start.len();
        start.extend_from_slice(&fresh[..fresh.len().min(missing)]);

        let mut held = account.held.lock();
        if held.requests == 0 && start.as_slice() != HTTP2_PREFACE {
            held.unparsed_bytes += fresh.len();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ChargedReads<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, copy, repeat, sink};

    use super::*;

    const BUDGET_BYTES: usize = 100 << 10;

    fn budget() -> Arc<HeadBudget> {
        HeadBudget::register(BUDGET_BYTES * MEMORY_DIVISOR, &Registry::new()).unwrap()
    }

    fn request(header_bytes: usize) -> http::Request<()> {
        http::Request::get("/").header("a", "a".repeat(header_bytes)).body(()).unwrap()
    }

    /// Returns whether a connection can read `start` and `bytes` more bytes.
    async fn reads(account: &Arc<HeadAccount>, start: &[u8], bytes: usize) -> bool {
        let mut stream = ChargedReads::new(start.chain(repeat(b'a').take(bytes as u64)), account.clone());
        copy(&mut stream, &mut sink()).await.is_ok()
    }

    #[tokio::test]
    async fn unfinished_heads_keep_out_only_other_long_heads() {
        let budget = budget();
        let first = budget.account();
        assert!(reads(&first, b"", ALLOWANCE_BYTES + BUDGET_BYTES).await);
        assert!(!reads(&budget.account(), b"", ALLOWANCE_BYTES + 1).await);
        assert!(budget.account().admit(&request(ALLOWANCE_BYTES)).is_err());
        assert!(budget.account().admit(&request(1000)).is_ok());
        assert_eq!(budget.refused.get(), 2);

        drop(first);
        assert_eq!(budget.free.available_permits(), BUDGET_BYTES);
    }

    #[tokio::test]
    async fn bodies_and_the_frames_of_http2_are_not_charged() {
        let budget = budget();
        let account = budget.account();
        let _head = account.admit(&request(1000)).unwrap();
        assert!(reads(&account, b"", 10 * BUDGET_BYTES).await);
        assert!(reads(&budget.account(), HTTP2_PREFACE, 10 * BUDGET_BYTES).await);
    }

    #[test]
    fn the_requests_of_a_connection_share_its_allowance_until_they_end() {
        let budget = budget();
        let account = budget.account();
        let heads: Vec<_> = (0..10).filter_map(|_| account.admit(&request(30 << 10)).ok()).collect();
        assert_eq!(heads.len(), 4);

        drop(heads);
        assert_eq!(budget.free.available_permits(), BUDGET_BYTES);
    }
}
