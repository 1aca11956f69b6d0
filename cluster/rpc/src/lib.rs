//! RPC between nodes: a [`Peers`] client for calling other nodes, and a server for their calls.
//!
//! A node listens on one port and keeps one HTTP/2 connection to each node that it calls. Small calls are multiplexed
//! on one stream in each direction and batched into packets; each upload or download has its own stream
//! (`proto/peer.proto`). Every request carries the cluster, the node and the protocol versions, and is rejected unread
//! if they do not match. With TLS, the certificate must belong to that node ([`tls`]).
//!
//! I/O, time and randomness are injected as a [`transport::Transport`], a clock and a seed. Timers are tokio's.

pub mod identity;
pub mod introduction;
pub mod metrics;
pub mod options;
pub mod peers;
pub mod protocol;
pub mod self_wake;
pub mod tls;
pub mod transport;

mod certificates;
mod connect;
mod executor;
mod peer_connection;
mod probe;
mod server;

mod byte_stream;
mod peer_record;
mod rate_limiter;
mod status;
mod wire;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, NodeId, Supervisor};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::peers::{ByteStream, CallError, Method, Peers, Service};
use crate::protocol::SupportedVersions;
use certificates::Files;
use identity::{Identity, Members, PeerMembership};
use introduction::JoinHandler;
use metrics::RpcMetrics;
use options::RpcOptions;
use peer_connection::PeerConnection;
use peer_record::PeerRecords;
use rate_limiter::RateLimiter;
use tls::{ConnectionSecurity, Security, TlsError, TlsOptions};
use transport::Transport;

pub use certificates::{CertificateState, ReadTls, expiry_problem};
pub use probe::ProbeError;

/// The configuration and dependencies of a network.
pub struct NetworkOptions {
    /// The cluster's name.
    pub cluster: String,
    pub node: NodeId,
    /// This node's advertised address, `host:port`. With TLS, the node's certificate must name the host.
    pub address: String,
    pub members: Members,
    pub spoken: SupportedVersions,
    pub security: Security,
    /// Reloads the certificates of `security`. `None` if they cannot change.
    pub certificates: Option<ReadTls>,
    pub transport: Arc<dyn Transport>,
    pub clock: Arc<dyn Clock>,
    /// Seed for the jitter between connection attempts.
    pub seed: u64,
    pub options: RpcOptions,
    pub metrics: RpcMetrics,
    pub supervisor: Supervisor,
}

impl fmt::Debug for NetworkOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, node, address, .. } = self;
        f.debug_struct("NetworkOptions")
            .field("cluster", cluster)
            .field("node", node)
            .field("address", address)
            .finish_non_exhaustive()
    }
}

/// The reason why the network cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("invalid cluster RPC option: {reason}")]
    Options { reason: String },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot listen for other nodes on {address}")]
    Listen { address: String, source: std::io::Error },
}

/// The RPC client and server of one node. Dropping it closes its connections; [`Network::close`] also waits until they
/// are closed.
pub struct Network {
    shared: Arc<Shared>,
}

/// State shared by all incoming and outgoing connections.
struct Shared {
    identity: Identity,
    members: Members,
    guard: ConnectionSecurity,
    certificates: Option<Files>,
    transport: Arc<dyn Transport>,
    clock: Arc<dyn Clock>,
    seed: u64,
    options: RpcOptions,
    metrics: RpcMetrics,
    supervisor: Supervisor,
    links: Mutex<BTreeMap<NodeId, Arc<PeerConnection>>>,
    records: PeerRecords,
    /// See [`Network::set_grace`].
    grace: Mutex<Duration>,
    bucket: Option<RateLimiter>,
    tasks: TaskTracker,
    /// Links run here, because their first caller may be a query on a busy thread with a low priority.
    runtime: tokio::runtime::Handle,
    stop: CancellationToken,
}

impl Network {
    /// Creates the network without connecting or listening.
    pub fn new(setup: NetworkOptions) -> Result<Self, StartError> {
        setup.options.validate().map_err(|reason| StartError::Options { reason })?;
        let guard = ConnectionSecurity::new(&setup.security)?;
        let certificates = match setup.security {
            Security::Mutual(in_use) => setup.certificates.map(|read| Files::new(read, in_use)),
            Security::PlainOnLoopback | Security::Plain => None,
        };

        let identity = Identity {
            cluster: setup.cluster,
            node: setup.node,
            address: setup.address,
            cluster_id: OnceLock::new(),
            spoken: setup.spoken,
        };

        let shared = Shared {
            identity,
            members: setup.members,
            guard,
            certificates,
            transport: setup.transport,
            clock: setup.clock,
            seed: setup.seed,
            bucket: setup.options.upload_bytes_per_second.map(RateLimiter::new),
            options: setup.options,
            links: Mutex::default(),
            records: PeerRecords::new(setup.metrics.clone()),
            grace: Mutex::default(),
            metrics: setup.metrics,
            supervisor: setup.supervisor,
            tasks: TaskTracker::new(),
            runtime: tokio::runtime::Handle::current(),
            stop: CancellationToken::new(),
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Serves other nodes on `address` (`host:port`) until the network is closed. Returns the bound address. Before
    /// [`Network::set_cluster_id`] is called, only `join_handler` receives requests.
    ///
    /// The calls of one node start in the order in which it made them, and each runs up to its first wait before the
    /// next one starts. A service must therefore move long computations to another thread immediately.
    pub async fn serve(
        &self,
        address: &str,
        service: Arc<dyn Service>,
        join_handler: Arc<dyn JoinHandler>,
    ) -> Result<String, StartError> {
        let shared = &self.shared;
        shared.guard.check_address(address)?;
        let listener = shared.transport.listen(address).await;
        let listener = listener.map_err(|source| StartError::Listen { address: address.to_owned(), source })?;
        let bound = listener.address();

        let serving = Arc::clone(shared);
        let listener = Arc::new(tokio::sync::Mutex::new(listener));
        shared.tasks.spawn(shared.supervisor.run("peer-listener", Need::Vital, move || {
            server::serve(Arc::clone(&serving), Arc::clone(&listener), Arc::clone(&service), Arc::clone(&join_handler))
        }));

        if shared.certificates.is_some() {
            let looking = Arc::clone(shared);
            let watch = move || Files::watch(Arc::clone(&looking));
            shared.tasks.spawn(shared.supervisor.run("certificates", Need::Optional, watch));
        }
        Ok(bound)
    }

    /// Records that this node belongs to the cluster with the given id (32 hexadecimal digits).
    ///
    /// # Panics
    /// If the node already belongs to a different cluster.
    pub fn set_cluster_id(&self, cluster_id: &str) {
        let entered = self.shared.identity.cluster_id.get_or_init(|| cluster_id.to_owned());
        assert_eq!(entered, cluster_id, "a node stays in the cluster that it entered");
        for link in self.shared.links.lock().values() {
            link.hint();
        }
    }

    /// Sets the part of every silence that does not count, because this node is short of CPU and reads its messages late.
    pub fn set_grace(&self, grace: Duration) {
        *self.shared.grace.lock() = grace;
    }

    /// Adds the bytes that have been sent to `node` since the last call to the counter of its zone.
    pub fn count_zone_bytes(&self, node: NodeId, zone: &str, is_cross_zone: bool) {
        if let Some(record) = self.shared.records.get(node) {
            let labels = [zone, if is_cross_zone { "true" } else { "false" }];
            self.shared.metrics.zone_sent_bytes.with_label_values(&labels).inc_by(record.take_sent_bytes());
        }
    }

    /// Replaces the certificate and the certificate authorities for new connections. Open connections are not affected.
    pub fn replace_tls(&self, options: &TlsOptions) -> Result<(), TlsError> {
        self.shared.guard.replace(options, &self.shared.identity.address)
    }

    /// Cancels all calls, closes all connections and waits for all tasks of the network to finish. A call that a
    /// service is handling is cancelled only when it reaches an await point.
    pub async fn close(&self) {
        self.shared.stop.cancel();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.shared.stop.cancel();
        self.shared.tasks.close();
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("identity", &self.shared.identity).finish_non_exhaustive()
    }
}

impl Shared {
    /// Returns the connection to `to`, starting it if necessary.
    fn link(self: &Arc<Self>, to: NodeId) -> Result<Arc<PeerConnection>, CallError> {
        let unreachable = |reason: &str| CallError::Unreachable { node: to, reason: reason.to_owned() };
        let mut links = self.links.lock();
        let entry = match links.entry(to) {
            Entry::Occupied(link) => return Ok(Arc::clone(link.get())),
            Entry::Vacant(entry) => entry,
        };

        if self.stop.is_cancelled() {
            return Err(unreachable("this node is shutting down"));
        }
        match (self.members)(to) {
            PeerMembership::Member { .. } => {}
            PeerMembership::Removed => return Err(unreachable("it was removed from the cluster")),
            PeerMembership::Unknown => return Err(unreachable("no such node is known")),
        }

        let link = Arc::clone(entry.insert(PeerConnection::new(to, self)));
        let running = Arc::clone(&link);
        let task = self.supervisor.run("peer-link", Need::Optional, move || Arc::clone(&running).run());
        self.tasks.spawn_on(task, &self.runtime);
        Ok(link)
    }

    /// Skips the reconnect backoff for `node`, which has just been heard from.
    fn reconnect_now(&self, node: NodeId) {
        if let Some(link) = self.links.lock().get(&node) {
            link.hint();
        }
    }

    /// Deletes the record of `node` after a connection has closed, unless it is still a member or has an outgoing
    /// connection.
    fn forget_unless_member(&self, node: NodeId) {
        let linked = self.links.lock().contains_key(&node);
        if !linked && !matches!((self.members)(node), PeerMembership::Member { .. }) {
            self.records.forget(node);
        }
    }

    fn check_size(&self, to: NodeId, what: &str, bytes: &Bytes) -> Result<(), CallError> {
        let max = self.options.body_bytes_max;
        if bytes.len() <= max {
            return Ok(());
        }
        let reason = format!("a {what} of {} bytes exceeds the limit of {max} bytes", bytes.len());
        Err(CallError::Unreachable { node: to, reason })
    }
}

#[async_trait]
impl Peers for Network {
    async fn call(&self, to: NodeId, method: Method, body: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        self.shared.check_size(to, "call", &body)?;
        self.shared.link(to)?.call(method, body, timeout).await
    }

    async fn upload(&self, to: NodeId, method: Method, header: Bytes, pieces: ByteStream) -> Result<Bytes, CallError> {
        self.shared.check_size(to, "header", &header)?;
        self.shared.link(to)?.upload(method, header, pieces).await
    }

    async fn download(&self, to: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        self.shared.check_size(to, "header", &header)?;
        self.shared.link(to)?.download(method, header).await
    }

    fn keep_alive(&self, node: NodeId) {
        // This fails for a node that is not known yet. A later call connects to it.
        let _ = self.shared.link(node);
    }

    fn since_last_message(&self, node: NodeId) -> Option<Duration> {
        let silence = self.shared.records.get(node)?.silence(self.shared.clock.monotonic())?;
        Some(silence.saturating_sub(*self.shared.grace.lock()))
    }
}
