//! A transport in which all connections of one node share a link that can be made slow, starved or lossy.

use std::io;

use pharos_rpc::transport::{Io, Listener, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::*;

const PACKET_BYTES: usize = 16 << 10;
/// The size of packets on an impaired link. They are small, so that some data keeps arriving at any rate.
const SMALL_PACKET_BYTES: usize = 512;
/// TCP's first retransmission timeout. It doubles with each further loss of the same packet.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// A fault that delays each connection by itself, as TCP does when packets are dropped.
#[derive(Clone, Copy, Debug)]
pub(super) enum Impairment {
    /// The connections share this rate.
    Starved {
        bytes_per_second: u64,
    },
    Lossy {
        percent: u8,
    },
}

/// One direction of the link. Its queue is unbounded, which is the worst case for heartbeats.
#[derive(Debug, Default)]
pub(super) struct Direction {
    /// Bits per second and the one-way delay. `None` means unlimited.
    pub limit: Option<(u64, Duration)>,
    pub impairment: Option<Impairment>,
    pub bytes: u64,
    busy_until: Option<Instant>,
    packets: u64,
}

pub(super) type SharedDirection = Arc<Mutex<Direction>>;

impl Direction {
    /// Returns the time until which the impairment holds up a packet and all later ones of its connection.
    fn hold(&mut self, bytes: usize) -> Instant {
        let now = Instant::now();
        match self.impairment {
            None => now,
            Some(Impairment::Starved { bytes_per_second }) => self.transmit(bytes, bytes_per_second * 8),
            Some(Impairment::Lossy { percent }) => {
                self.packets += 1;
                let mut random = fastrand::Rng::with_seed(self.packets);
                let losses = (0..6).take_while(|_| random.u8(..100) < percent).count();
                now + RETRANSMISSION * ((1 << losses) - 1)
            }
        }
    }

    /// Returns the time at which the link has sent a packet after all earlier ones.
    fn transmit(&mut self, bytes: usize, bits_per_second: u64) -> Instant {
        let now = Instant::now();
        let takes = Duration::from_secs_f64(bytes as f64 * 8.0 / bits_per_second as f64);
        *self.busy_until.insert(self.busy_until.map_or(now, |busy| busy.max(now)) + takes)
    }

    /// Queues a packet and returns the time of its arrival.
    fn send(&mut self, bytes: usize) -> Instant {
        self.bytes += bytes as u64;
        let Some((bits_per_second, delay)) = self.limit else { return Instant::now() };
        self.transmit(bytes, bits_per_second) + delay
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
        let (from_local, to_local) = split(proxy);
        let (from_remote, to_remote) = split(remote);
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
            let is_impaired = direction.lock().impairment.is_some();
            for packet in buffer[..read].chunks(if is_impaired { SMALL_PACKET_BYTES } else { PACKET_BYTES }) {
                if is_impaired {
                    let held_until = direction.lock().hold(packet.len());
                    sleep_until(held_until).await;
                }
                let arrives = direction.lock().send(packet.len());
                if packets.send((arrives, packet.to_vec())).is_err() {
                    return;
                }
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
