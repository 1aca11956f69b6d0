//! Per-peer bookkeeping: the time of the last contact, metrics, and the resources that the peer's requests hold on this
//! node.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use pharos_model::{Clock, NodeId};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::metrics::{PeerMetrics, RpcMetrics};
use super::transport::Io;

/// The records of all known peers.
#[derive(Debug)]
pub(super) struct PeerRecords {
    records: Mutex<BTreeMap<NodeId, Arc<PeerRecord>>>,
    metrics: RpcMetrics,
}

impl PeerRecords {
    pub(super) fn new(metrics: RpcMetrics) -> Self {
        Self { records: Mutex::default(), metrics }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<Arc<PeerRecord>> {
        self.records.lock().get(&node).cloned()
    }

    pub(super) fn get_or_new(&self, node: NodeId) -> Arc<PeerRecord> {
        let mut records = self.records.lock();
        Arc::clone(records.entry(node).or_insert_with(|| Arc::new(PeerRecord::new(self.metrics.peer(node)))))
    }

    pub(super) fn forget(&self, node: NodeId) {
        if self.records.lock().remove(&node).is_some() {
            self.metrics.forget(node);
        }
    }
}

/// The record of one peer, shared by all connections with it.
#[derive(Debug)]
pub(super) struct PeerRecord {
    pub(super) metrics: PeerMetrics,
    /// Monotonic time of the last contact in nanoseconds, plus one. Zero means never.
    last_contact_at: AtomicU64,
    /// The sent bytes that have been added to the counter of the peer's zone.
    zone_counted_bytes: AtomicU64,
    serving_calls: AtomicUsize,
    serving_bytes: AtomicUsize,
    serving_transfers: AtomicUsize,
}

impl PeerRecord {
    fn new(metrics: PeerMetrics) -> Self {
        Self {
            metrics,
            last_contact_at: AtomicU64::new(0),
            zone_counted_bytes: AtomicU64::new(0),
            serving_calls: AtomicUsize::new(0),
            serving_bytes: AtomicUsize::new(0),
            serving_transfers: AtomicUsize::new(0),
        }
    }

    /// Returns the bytes that have been sent since the last call.
    pub(super) fn take_sent_bytes(&self) -> u64 {
        let sent = self.metrics.sent_bytes.get();
        sent.saturating_sub(self.zone_counted_bytes.fetch_max(sent, Ordering::Relaxed))
    }

    pub(super) fn silence(&self, now: Duration) -> Option<Duration> {
        let last_contact_at = self.last_contact_at.load(Ordering::Relaxed).checked_sub(1)?;
        Some(now.saturating_sub(Duration::from_nanos(last_contact_at)))
    }

    /// Acquires a permit to serve a call of `bytes` bytes. Returns `None` if that would exceed `calls_max` or
    /// `bytes_max`.
    pub(super) fn begin_call(self: &Arc<Self>, bytes: usize, calls_max: usize, bytes_max: usize) -> Option<CallPermit> {
        let mut serving = CallPermit { record: Arc::clone(self), bytes: 0 };
        let calls = self.serving_calls.fetch_add(1, Ordering::Relaxed) + 1;
        self.metrics.serving_calls.inc();
        serving.hold(bytes);
        // If a limit is exceeded, dropping the permit undoes the counting.
        (calls <= calls_max && self.serving_bytes.load(Ordering::Relaxed) <= bytes_max).then_some(serving)
    }

    /// Acquires a permit to serve an upload or download. Returns `None` if `max` are already in progress.
    pub(super) fn begin_transfer(self: &Arc<Self>, max: usize) -> Option<TransferPermit> {
        let transfers = self.serving_transfers.fetch_add(1, Ordering::Relaxed) + 1;
        let slot = TransferPermit(Arc::clone(self));
        (transfers <= max).then_some(slot)
    }
}

/// The permit for one call, held until its response is sent. Released on drop.
#[derive(Debug)]
pub(super) struct CallPermit {
    record: Arc<PeerRecord>,
    bytes: usize,
}

impl CallPermit {
    /// Sets the number of bytes that the call holds in memory.
    pub(super) fn hold(&mut self, bytes: usize) {
        self.record.serving_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.record.serving_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.record.metrics.serving_bytes.add(bytes as i64 - self.bytes as i64);
        self.bytes = bytes;
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.hold(0);
        self.record.serving_calls.fetch_sub(1, Ordering::Relaxed);
        self.record.metrics.serving_calls.dec();
    }
}

/// The permit for one upload or download that is being served. Released on drop.
#[derive(Debug)]
pub(super) struct TransferPermit(Arc<PeerRecord>);

impl Drop for TransferPermit {
    fn drop(&mut self) {
        self.0.serving_transfers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Tracks when a connection last received data and, once that is known, which peer it belongs to.
#[derive(Debug)]
pub(super) struct ConnectionMeter {
    clock: Arc<dyn Clock>,
    record: OnceLock<Arc<PeerRecord>>,
    read_at: AtomicU64,
    cut: AtomicBool,
    reader: AtomicWaker,
}

/// A guard that aborts a connection on drop.
#[derive(Debug)]
pub(super) struct CutOnDrop(pub(super) Arc<ConnectionMeter>);

impl Drop for CutOnDrop {
    fn drop(&mut self) {
        self.0.cut.store(true, Ordering::SeqCst);
        self.0.reader.wake();
    }
}

impl ConnectionMeter {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let read_at = AtomicU64::new(nanos(clock.monotonic()));
        Arc::new(Self {
            clock,
            record: OnceLock::new(),
            read_at,
            cut: AtomicBool::new(false),
            reader: AtomicWaker::new(),
        })
    }

    /// Attributes the connection's further traffic to the peer of `record`. Only the first call has an effect.
    pub(super) fn belongs_to(&self, record: Arc<PeerRecord>) {
        if self.record.set(record).is_ok() {
            self.read(0);
        }
    }

    pub(super) fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(Duration::from_nanos(self.read_at.load(Ordering::Relaxed)))
    }

    fn read(&self, bytes: usize) {
        let now = nanos(self.clock.monotonic());
        self.read_at.store(now, Ordering::Relaxed);
        if let Some(record) = self.record.get() {
            record.last_contact_at.store(now + 1, Ordering::Relaxed);
            record.metrics.received_bytes.inc_by(bytes as u64);
        }
    }

    fn check_cut(&self) -> io::Result<()> {
        if self.cut.load(Ordering::SeqCst) { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
    }

    fn wrote(&self, bytes: usize) {
        if let Some(record) = self.record.get() {
            record.metrics.sent_bytes.inc_by(bytes as u64);
        }
    }
}

fn nanos(at: Duration) -> u64 {
    u64::try_from(at.as_nanos()).unwrap_or(u64::MAX - 1)
}

/// An I/O wrapper that counts the bytes read and written.
pub(super) struct MeteredIo {
    io: Box<dyn Io>,
    wire: Arc<ConnectionMeter>,
}

impl MeteredIo {
    pub(super) fn new(io: Box<dyn Io>, wire: Arc<ConnectionMeter>) -> Self {
        Self { io, wire }
    }
}

impl fmt::Debug for MeteredIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MeteredIo").field("wire", &self.wire).finish_non_exhaustive()
    }
}

impl AsyncRead for MeteredIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.wire.reader.register(cx.waker());
        self.wire.check_cut()?;
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.io).poll_read(cx, buf);
        let bytes = buf.filled().len() - before;
        if bytes > 0 {
            self.wire.read(bytes);
        }
        polled
    }
}

impl AsyncWrite for MeteredIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.wire.check_cut()?;
        let polled = Pin::new(&mut self.io).poll_write(cx, buf);
        if let Poll::Ready(Ok(bytes)) = polled {
            self.wire.wrote(bytes);
        }
        polled
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.wire.check_cut()?;
        let polled = Pin::new(&mut self.io).poll_write_vectored(cx, bufs);
        if let Poll::Ready(Ok(bytes)) = polled {
            self.wire.wrote(bytes);
        }
        polled
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.wire.check_cut()?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.wire.check_cut()?;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
