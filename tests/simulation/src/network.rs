//! The network between processes: byte streams with a delay, which stall while either end is isolated.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use pharos_rpc::transport::{Io, Listener, Transport};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

const LATENCY: Duration = Duration::from_millis(1);
const BUFFER_BYTES: usize = 64 << 10;

/// How a process is connected to the world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Up,
    /// It reaches the object store, but no other node.
    Isolated,
    /// It was killed. Its tasks may run on for a moment, but nothing that they do has any effect.
    Dead,
}

/// The listeners by address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network(Arc<Mutex<BTreeMap<String, Port>>>);

#[derive(Clone, Debug)]
struct Port {
    accepted: mpsc::UnboundedSender<DuplexStream>,
    link: watch::Receiver<Link>,
}

/// The transport of one process.
#[derive(Debug)]
pub(crate) struct Interface {
    pub network: Network,
    pub link: watch::Receiver<Link>,
    /// Runs the relays, which must go on when a process hangs or dies.
    pub runtime: Handle,
}

#[async_trait]
impl Transport for Interface {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Io>> {
        let port = self.network.0.lock().get(address).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
        let ends = Ends([self.link.clone(), port.link]);
        ends.clone().passable().await?;
        let (client, near) = duplex(BUFFER_BYTES);
        let (server, far) = duplex(BUFFER_BYTES);
        port.accepted.send(server).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        self.runtime.spawn(relay(near, far, ends));
        Ok(Box::new(client))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let (accepted, connections) = mpsc::unbounded_channel();
        self.network.0.lock().insert(address.to_owned(), Port { accepted, link: self.link.clone() });
        Ok(Box::new(Incoming { address: address.to_owned(), connections }))
    }
}

/// The links at the two ends of a connection.
#[derive(Clone)]
struct Ends([watch::Receiver<Link>; 2]);

impl Ends {
    /// Waits until neither end is isolated. Fails if either is dead.
    async fn passable(&mut self) -> io::Result<()> {
        for end in &mut self.0 {
            if !end.wait_for(|link| *link != Link::Isolated).await.is_ok_and(|link| *link == Link::Up) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
        }
        Ok(())
    }

    async fn closed(self) {
        let [mut one, mut other] = self.0;
        tokio::select! {
            _ = one.wait_for(|link| *link == Link::Dead) => {}
            _ = other.wait_for(|link| *link == Link::Dead) => {}
        }
    }
}

async fn relay(near: DuplexStream, far: DuplexStream, ends: Ends) {
    let (from_near, to_near) = split(near);
    let (from_far, to_far) = split(far);
    tokio::select! {
        _ = forward(from_near, to_far, ends.clone()) => {}
        _ = forward(from_far, to_near, ends.clone()) => {}
        () = ends.clone().closed() => {}
    }
}

async fn forward(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, mut ends: Ends) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut bytes).await? > 0 {
        sleep(LATENCY).await;
        ends.passable().await?;
        to.write_all(&bytes).await?;
        bytes.clear();
    }
    Ok(())
}

struct Incoming {
    address: String,
    connections: mpsc::UnboundedReceiver<DuplexStream>,
}

#[async_trait]
impl Listener for Incoming {
    fn address(&self) -> String {
        self.address.clone()
    }

    async fn accept(&mut self) -> io::Result<Box<dyn Io>> {
        // A later process may have taken the address.
        match self.connections.recv().await {
            Some(stream) => Ok(Box::new(stream)),
            None => std::future::pending().await,
        }
    }
}
