//! A transport in which all connections of one node share a link that can be made slow.

use std::io;

use pharos_rpc::transport::{Io, Listener, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::*;

const PACKET_BYTES: usize = 16 << 10;

/// One direction of the link. Its queue is unbounded, which is the worst case for heartbeats.
#[derive(Debug, Default)]
pub(super) struct Direction {
    /// Bits per second and the one-way delay. `None` means unlimited.
    pub limit: Option<(u64, Duration)>,
    pub bytes: u64,
    busy_until: Option<Instant>,
}

pub(super) type SharedDirection = Arc<Mutex<Direction>>;

impl Direction {
    /// Queues a packet and returns the time of its arrival.
    fn send(&mut self, bytes: usize) -> Instant {
        self.bytes += bytes as u64;
        let now = Instant::now();
        let Some((bits_per_second, delay)) = self.limit else { return now };
        let takes = Duration::from_secs_f64(bytes as f64 * 8.0 / bits_per_second as f64);
        let sent = self.busy_until.map_or(now, |busy| busy.max(now)) + takes;
        self.busy_until = Some(sent);
        sent + delay
    }
}

/// The link of the node at `address`.
#[derive(Clone, Debug, Default)]
pub(super) struct SlowLink {
    pub address: String,
    pub inbound: SharedDirection,
    pub outbound: SharedDirection,
}

/// The transport of the node at the address `own`.
#[derive(Debug)]
pub(super) struct LinkTransport {
    pub own: String,
    pub link: SlowLink,
    pub inner: Arc<dyn Transport>,
}

#[async_trait::async_trait]
impl Transport for LinkTransport {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Io>> {
        let remote = self.inner.connect(address).await?;
        let SlowLink { address: slow, inbound, outbound } = self.link.clone();
        let (there, back) = match (address == slow, self.own == slow) {
            (true, false) => (inbound, outbound),
            (false, true) => (outbound, inbound),
            _ => return Ok(remote),
        };
        let (local, proxy) = duplex(4 * PACKET_BYTES);
        let proxy: Box<dyn Io> = Box::new(proxy);
        let ((from_local, to_local), (from_remote, to_remote)) = (split(proxy), split(remote));
        forward(from_local, to_remote, there);
        forward(from_remote, to_local, back);
        Ok(Box::new(local))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.inner.listen(address).await
    }
}

fn forward(mut from: ReadHalf<Box<dyn Io>>, mut to: WriteHalf<Box<dyn Io>>, direction: SharedDirection) {
    let (packets, mut queue) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut buffer = vec![0; PACKET_BYTES];
        while let Ok(read @ 1..) = from.read(&mut buffer).await {
            let arrives = direction.lock().send(read);
            if packets.send((arrives, buffer[..read].to_vec())).is_err() {
                break;
            }
        }
    });
    tokio::spawn(async move {
        while let Some((arrives, packet)) = queue.recv().await {
            sleep_until(arrives).await;
            if to.write_all(&packet).await.is_err() {
                return;
            }
        }
        drop(to.shutdown().await);
    });
}
