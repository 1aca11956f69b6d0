//! The simulated network as the transport of [`pharos_rpc`].

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use turmoil::net::{TcpListener, TcpStream};

use pharos_rpc::transport::{Io, Listener, Transport};

pub(super) const PORT: u16 = 9000;

/// The transport of one host.
#[derive(Debug)]
pub(super) struct Wire {
    /// Whether the host's certificate has expired. Existing connections stay open, and new ones fail.
    pub(super) has_expired: Arc<AtomicBool>,
}

#[async_trait]
impl Transport for Wire {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Io>> {
        let stream = TcpStream::connect(address).await?;
        if self.has_expired.load(Ordering::SeqCst) {
            return Err(io::Error::other("certificate expired"));
        }
        Ok(Box::new(stream))
    }

    /// Listens on the fixed port, because a host has only one address.
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
        Ok(Box::new(SimListener { listener, address: address.to_owned(), has_expired: Arc::clone(&self.has_expired) }))
    }
}

struct SimListener {
    listener: TcpListener,
    address: String,
    has_expired: Arc<AtomicBool>,
}

#[async_trait]
impl Listener for SimListener {
    fn address(&self) -> String {
        self.address.clone()
    }

    async fn accept(&mut self) -> io::Result<Box<dyn Io>> {
        loop {
            let (stream, _) = self.listener.accept().await?;
            if !self.has_expired.load(Ordering::SeqCst) {
                return Ok(Box::new(stream));
            }
        }
    }
}
