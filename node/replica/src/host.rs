//! The machine that a node runs on.

use std::sync::Arc;
use std::{fmt, io};

use pharos_fs::{Disk, FileSystem};
use pharos_http_client::SimulatedServers;
use pharos_rpc::transport::{Tcp, Transport};
use pharos_storage::object::{Bucket, ObjectMetrics, UrlError};
use pharos_wal::LogOptions;
use tokio::net::UdpSocket;

/// Everything outside the process that a node touches, other than the clock and the operator's files. It is either [`RealHost`] or a
/// machine of the simulation in `tests/simulation`.
pub trait Host: fmt::Debug + Send + Sync {
    /// Returns the file system of the storage path.
    fn files(&self) -> Arc<dyn FileSystem>;
    /// Returns the sizes of WAL files that suit this file system.
    fn wal_options(&self) -> LogOptions;
    fn open_bucket(&self, url: &str, metrics: ObjectMetrics) -> Result<Bucket, UrlError>;
    /// Returns the transport to other nodes.
    fn transport(&self) -> Arc<dyn Transport>;
    /// Binds the socket for gossip. Returns `None` if the host has no UDP.
    fn bind_gossip(&self, address: &str) -> io::Result<Option<UdpSocket>>;
    fn random_u64(&self) -> Result<u64, getrandom::Error>;

    /// Returns what answers the node's HTTP requests in place of the network.
    fn http_servers(&self) -> Option<Arc<dyn SimulatedServers>> {
        None
    }

    /// Returns whether the node has a process of its own. Otherwise it runs all tasks on the current runtime, and does
    /// not measure the memory of the process.
    fn has_own_process(&self) -> bool {
        true
    }

    /// Returns whether a restore, a catch-up or a recovery closes the heads for the time of the data files that it
    /// takes over. The simulation turns that off to show that no sample depends on it.
    fn closes_adopted_blocks(&self) -> bool {
        true
    }
}

/// The real disk, network and object stores.
#[derive(Clone, Copy, Debug)]
pub struct RealHost;

impl Host for RealHost {
    fn files(&self) -> Arc<dyn FileSystem> {
        Arc::new(Disk)
    }

    fn wal_options(&self) -> LogOptions {
        LogOptions::default()
    }

    fn open_bucket(&self, url: &str, metrics: ObjectMetrics) -> Result<Bucket, UrlError> {
        Bucket::open(url, std::env::vars(), self.files(), metrics)
    }

    fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(Tcp)
    }

    fn bind_gossip(&self, address: &str) -> io::Result<Option<UdpSocket>> {
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket).map(Some)
    }

    fn random_u64(&self) -> Result<u64, getrandom::Error> {
        getrandom::u64()
    }
}
