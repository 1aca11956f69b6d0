//! The transport for chitchat's messages: encrypted datagrams over UDP.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatMessage, Deserializable, Serializable};
use parking_lot::Mutex;
use pharos_model::{Clock, NodeId};
use ring::aead::LessSafeKey;
use tokio::net::UdpSocket;

use super::datagram::{self, DATAGRAM_BYTES_MAX, Header};
use super::datagram_filter::{DatagramFilter, DropReason};
use super::keys::{KeyId, Keys};
use super::metrics::GossipMetrics;

/// Maximum number of datagrams read per [`SLICE`]. Reading then pauses, and the kernel drops the excess.
const SLICE_DATAGRAMS_MAX: u32 = 1000;
const SLICE_BYTES_MAX: usize = 2 << 20;
const SLICE: Duration = Duration::from_millis(100);

/// A node's socket and the other state that survives a restart of chitchat.
pub(super) struct SealedTransport {
    pub(super) socket: Arc<UdpSocket>,
    pub(super) filter: Arc<Mutex<DatagramFilter>>,
    pub(super) sealer: Arc<Sealer>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metrics: GossipMetrics,
}

/// Encrypts the messages that this process sends.
pub struct Sealer {
    node: NodeId,
    process: u64,
    /// Counter of the next datagram. It is the nonce, so it must never be reset.
    counter: AtomicU64,
    key: Mutex<(KeyId, Arc<LessSafeKey>)>,
}

impl fmt::Debug for Sealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealer").field("node", &self.node).field("process", &self.process).finish_non_exhaustive()
    }
}

impl Sealer {
    /// Creates the sealer of a process. A process must have only one, because a second would reuse nonces.
    pub fn new(node: NodeId, process: u64, keys: &Keys) -> Self {
        let key = Mutex::new(Self::key(node, process, keys));
        Self { node, process, counter: AtomicU64::new(0), key }
    }

    fn key(node: NodeId, process: u64, keys: &Keys) -> (KeyId, Arc<LessSafeKey>) {
        let sealing = keys.sealing();
        (sealing.id, Arc::new(sealing.of_process(node, process)))
    }

    pub(super) fn replace_keys(&self, keys: &Keys) {
        *self.key.lock() = Self::key(self.node, self.process, keys);
    }

    /// Encrypts `message` into a datagram. Returns `None` if it would exceed the maximum datagram size.
    pub fn seal(&self, message: &[u8]) -> Option<Vec<u8>> {
        let (id, key) = self.key.lock().clone();
        let counter = self.counter.fetch_add(1, Ordering::Relaxed);
        let header = Header { key: id, node: self.node, process: self.process, counter };
        datagram::seal(&key, &header, message)
    }
}

#[async_trait]
impl Transport for SealedTransport {
    async fn open(&self, own: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        Ok(Box::new(SealedSocket {
            own,
            socket: Arc::clone(&self.socket),
            filter: Arc::clone(&self.filter),
            sealer: Arc::clone(&self.sealer),
            clock: Arc::clone(&self.clock),
            metrics: self.metrics.clone(),
            buffer: vec![0; DATAGRAM_BYTES_MAX + 1].into_boxed_slice(),
            slice: ReceiveBudget::default(),
        }))
    }
}

struct SealedSocket {
    /// This node's advertised address.
    own: SocketAddr,
    socket: Arc<UdpSocket>,
    filter: Arc<Mutex<DatagramFilter>>,
    sealer: Arc<Sealer>,
    clock: Arc<dyn Clock>,
    metrics: GossipMetrics,
    buffer: Box<[u8]>,
    slice: ReceiveBudget,
}

/// Counts the datagrams and bytes read in the current time slice.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReceiveBudget {
    began: Duration,
    datagrams: u32,
    bytes: usize,
}

impl ReceiveBudget {
    /// Returns how long to pause before the next read, if the budget of this slice is used up.
    pub(super) fn pause(&mut self, now: Duration) -> Option<Duration> {
        let age = now.saturating_sub(self.began);
        if age >= SLICE {
            *self = Self { began: now, ..Self::default() };
        }
        let full = self.datagrams >= SLICE_DATAGRAMS_MAX || self.bytes >= SLICE_BYTES_MAX;
        full.then(|| SLICE.saturating_sub(age))
    }

    pub(super) fn read(&mut self, bytes: usize) {
        self.datagrams += 1;
        self.bytes += bytes;
    }
}

#[async_trait]
impl Socket for SealedSocket {
    /// Sends a message. One that cannot be sent is counted and dropped, because the next round repeats its content.
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        // Chitchat treats this node's previous process as a different node, and tries to contact it at the same
        // address.
        if to == self.own {
            return Ok(());
        }
        let Some(datagram) = self.sealer.seal(&message.serialize_to_vec()) else {
            self.metrics.not_sent.with_label_values(&["too_large"]).inc();
            return Ok(());
        };
        match self.socket.send_to(&datagram, reachable(to, &self.socket)).await {
            Ok(_) => {
                self.metrics.sent_datagrams.inc();
                self.metrics.sent_bytes.inc_by(datagram.len() as u64);
            }
            Err(_) => self.metrics.not_sent.with_label_values(&["network"]).inc(),
        }
        Ok(())
    }

    /// Receives the next valid message. Cancel-safe: the receive budget is kept if the future is dropped.
    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            if let Some(pause) = self.slice.pause(self.clock.monotonic()) {
                self.metrics.pauses.inc();
                tokio::time::sleep(pause).await;
                continue;
            }

            let (bytes, from) = match self.socket.recv_from(&mut self.buffer).await {
                Ok(received) => received,
                Err(error) if is_transient(&error) => {
                    self.slice.read(0);
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            self.slice.read(bytes);

            let from = SocketAddr::new(from.ip().to_canonical(), from.port());
            let now = self.clock.monotonic();
            let mut filter = self.filter.lock();
            if let Some(opened) = filter.take(&mut self.buffer[..bytes], from, now) {
                let node = opened.node;
                match ChitchatMessage::deserialize(&mut &*opened.message) {
                    Ok(message) => return Ok((from, message)),
                    Err(_) => filter.reject(DropReason::Unreadable(node), from, now),
                }
            }
        }
    }
}

/// Returns whether the error is transient, such as an ICMP response to an earlier datagram, rather than a failure of
/// the socket.
fn is_transient(error: &io::Error) -> bool {
    use io::ErrorKind::{
        ConnectionRefused, ConnectionReset, HostUnreachable, Interrupted, NetworkUnreachable, OutOfMemory,
    };
    matches!(
        error.kind(),
        ConnectionRefused | ConnectionReset | HostUnreachable | NetworkUnreachable | Interrupted | OutOfMemory
    )
}

/// Maps an IPv4 address to IPv6 if the socket is an IPv6 socket.
fn reachable(to: SocketAddr, socket: &UdpSocket) -> SocketAddr {
    match (to.ip(), socket.local_addr()) {
        (IpAddr::V4(ip), Ok(SocketAddr::V6(_))) => SocketAddr::new(ip.to_ipv6_mapped().into(), to.port()),
        _ => to,
    }
}
