//! Gossip between nodes. Each node publishes its own state and learns that of the others, including nodes with which it
//! shares no Raft group.
//!
//! Chitchat's digests and deltas travel in datagrams that are encrypted with the cluster's secret (see `keys`,
//! `datagram` and `datagram_filter`). Gossip reports which nodes are alive and how loaded they are, for operators and
//! for choosing which node to send a request to. It makes no decisions, and the cluster works without it. Members come
//! from the cluster metadata, so the secret is the only configuration.
//!
//! Chitchat uses its own timers (tokio's) and its own random numbers, so simulated members run without gossip.

mod datagram;
mod datagram_filter;
mod gossip_state;
mod keys;
pub mod metrics;
mod peer_state;
mod renewal;
mod replay_window;
mod socket;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, spawn_chitchat};
use futures::future::join_all;
use parking_lot::{Mutex, RwLock};
use pharos_model::{Clock, NodeId};
use pharos_rpc::identity::Members;
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::{sleep, timeout};
use tracing::{debug, error, info};

use metrics::GossipMetrics;
use peer_state::{PeerStates, Process};
use socket::SealedTransport;

pub use datagram_filter::{DatagramFilter, OpenedDatagram};
use gossip_state::LoadWindow;
pub use gossip_state::{GossipState, Load, LoadCounters, Memory, NodeInfo};
pub use keys::{Keys, SECRET_BYTES_MIN, SECRETS_MAX, SecretError, Secrets};
pub use peer_state::PeerState;
pub use renewal::ReadSecrets;
pub use socket::Sealer;

/// The cluster name in chitchat's messages. It is constant, because the encryption key already binds a datagram to its
/// cluster.
const CLUSTER: &str = "pharos";
/// The heartbeat interval that the failure detector assumes for a healthy node until it has measured enough intervals.
const HEARTBEAT_INTERVAL_INITIAL: Duration = Duration::from_secs(2);
/// Phi threshold of the failure detector: a node counts as dead after this many of its usual intervals without a
/// heartbeat.
const PHI_MAX: f64 = 8.0;
/// Number of heartbeat intervals from which the failure detector estimates the usual interval.
const INTERVALS: usize = 200;
/// A longer gap between heartbeats counts as an outage and is not sampled as an interval.
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// How long a dead process is remembered; it leaves the digests after half of this time. The time is short because
/// every restart adds a process to each digest, and a digest must fit into one datagram.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(120);
/// How long chitchat would retain deleted keys. This crate never deletes a key.
const DELETED_RETENTION: Duration = Duration::from_secs(3600);
/// Delay before retrying a failed address lookup or restarting gossip after a failure.
const RETRY: Duration = Duration::from_secs(5);
/// Timeout of one DNS lookup.
const LOOKUP_MAX: Duration = Duration::from_secs(1);
/// Maximum number of silent members that are contacted at a time.
const CONTACTS_MAX: usize = 3;
/// How long the reason for a dropped datagram is reported.
const DROP_REASON_SHOWN: Duration = Duration::from_secs(60);

/// A callback that returns the node's current load counters.
pub type ReadLoad = Arc<dyn Fn() -> LoadCounters + Send + Sync>;

/// Gossip configuration of one node.
#[derive(Clone)]
pub struct GossipOptions {
    /// The listening socket, bound to the port of the node's advertised address.
    pub socket: Arc<UdpSocket>,
    pub secrets: Secrets,
    /// Reloads the secrets, which may change while the node runs.
    pub read_secrets: ReadSecrets,
    pub times: GossipTimes,
    /// Version of the binary.
    pub version: String,
    pub read_load: ReadLoad,
    pub metrics: GossipMetrics,
}

impl std::fmt::Debug for GossipOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GossipOptions").field("socket", &self.socket).finish_non_exhaustive()
    }
}

/// Intervals of the periodic gossip tasks.
#[derive(Clone, Copy, Debug)]
pub struct GossipTimes {
    /// Interval between gossip rounds, each with three live nodes. Default 1 s.
    pub round: Duration,
    /// Interval at which peer states are refreshed from chitchat. Default 500 ms.
    pub refresh: Duration,
    /// Interval at which the load is published and silent members are contacted. Default 5 s.
    pub publish: Duration,
}

impl Default for GossipTimes {
    fn default() -> Self {
        let ms = Duration::from_millis;
        Self { round: ms(1000), refresh: ms(500), publish: ms(5000) }
    }
}

/// A callback that returns the members that have not been removed, each with its address (`host:port`, or empty).
pub type ReadAddresses = Arc<dyn Fn() -> BTreeMap<NodeId, String> + Send + Sync>;

/// The local node's identity and its view of the cluster.
#[derive(Clone)]
pub struct LocalNode {
    pub node: NodeId,
    pub process: u64,
    /// The cluster's id.
    pub cluster: String,
    /// The node's advertised address, `host:port`.
    pub address: String,
    pub zone: String,
    pub members: Members,
    pub addresses: ReadAddresses,
    pub clock: Arc<dyn Clock>,
    /// Seed for the random choice of members to contact.
    pub seed: u64,
}

impl std::fmt::Debug for LocalNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { node, address, .. } = self;
        f.debug_struct("LocalNode").field("node", node).field("address", address).finish_non_exhaustive()
    }
}

/// The gossip service of one node.
pub struct Gossip {
    local_node: LocalNode,
    options: GossipOptions,
    filter: Arc<Mutex<DatagramFilter>>,
    sealer: Arc<Sealer>,
    peer_states: RwLock<PeerStates>,
    published: Mutex<GossipState>,
    /// The result of the last attempt to read the secrets.
    read: Mutex<Result<Secrets, String>>,
}

impl std::fmt::Debug for Gossip {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gossip").field("options", &self.options).finish_non_exhaustive()
    }
}

/// Mutable state of one chitchat instance.
struct GossipRun {
    random: fastrand::Rng,
    load: LoadWindow,
    published_at: Option<Duration>,
}

impl Gossip {
    /// Creates the service. Nothing is sent before [`Gossip::run`] is called.
    pub fn new(local_node: LocalNode, options: GossipOptions) -> Self {
        let keys = Keys::new(&options.secrets, &local_node.cluster);
        let sealer = Arc::new(Sealer::new(local_node.node, local_node.process, &keys));
        let filter =
            DatagramFilter::new(local_node.node, keys, Arc::clone(&local_node.members), options.metrics.clone());

        let info = NodeInfo {
            address: local_node.address.clone(),
            zone: local_node.zone.clone(),
            version: options.version.clone(),
            process: format!("{:016x}", local_node.process),
        };
        let published = GossipState { info: Some(info), ..GossipState::default() };

        Self {
            local_node,
            read: Mutex::new(Ok(options.secrets.clone())),
            options,
            filter: Arc::new(Mutex::new(filter)),
            sealer,
            peer_states: RwLock::default(),
            published: Mutex::new(published),
        }
    }

    /// Returns whether the failure detector considers `node` alive.
    pub fn is_alive(&self, node: NodeId) -> bool {
        self.peer_states.read().get(node).is_some_and(|peer_state| peer_state.alive)
    }

    /// Returns the last known state of a member. For the local node, returns the state that it publishes.
    pub fn peer_state(&self, node: NodeId) -> Option<PeerState> {
        if node == self.local_node.node {
            let last_contact_at = self.local_node.clock.monotonic();
            return Some(PeerState { alive: true, last_contact_at, published: self.published.lock().clone() });
        }
        self.peer_states.read().get(node).cloned()
    }

    /// Returns why a datagram that claimed to come from `node` was dropped within the last minute, with advice for the
    /// operator.
    pub fn rejected(&self, node: NodeId) -> Option<String> {
        let now = self.local_node.clock.monotonic();
        self.filter.lock().rejected(node, now, DROP_REASON_SHOWN).map(|drop_reason| drop_reason.to_string())
    }

    /// Sets the identifier of this node's configuration that is published to the other nodes.
    pub fn publish_config(&self, config: String) {
        self.published.lock().config = Some(config);
    }

    /// Replaces the secrets. The first is used to encrypt; all are accepted for decryption.
    pub fn replace_secrets(&self, secrets: &Secrets) {
        let keys = Keys::new(secrets, &self.local_node.cluster);
        self.sealer.replace_keys(&keys);
        self.filter.lock().replace_keys(keys);
    }

    /// Runs gossip until the future is dropped. `leads` returns the number of partitions that the node leads.
    pub async fn run(self: Arc<Self>, leads: impl Fn() -> u64 + Send + Sync) {
        let mut random = fastrand::Rng::with_seed(self.local_node.seed);
        loop {
            let own = self.own_address().await;
            let seed = random.u64(..);
            if let Err(error) = self.gossip(own, &leads, fastrand::Rng::with_seed(seed)).await {
                // Not fatal: nothing depends on gossip, and it recovers after a restart.
                error!(
                    error = format!("{error:#}"),
                    "gossip failed, it restarts in 5 s. Reads and writes are not affected"
                );
                self.options.metrics.restarts.inc();
            }
            sleep(RETRY).await;
        }
    }

    /// Resolves this node's advertised address, retrying until it succeeds.
    async fn own_address(&self) -> SocketAddr {
        let mut is_logged = false;
        loop {
            let address = &self.local_node.address;
            match self.look_up(address).await {
                Some(found) => return found,
                None if is_logged => {}
                None => {
                    info!(
                        address,
                        "cannot resolve this node's own address (--cluster.advertise-address), retrying: gossip starts once DNS has it"
                    );
                    is_logged = true;
                }
            }
            sleep(RETRY).await;
        }
    }

    /// Resolves `address`, preferring the address family of the socket.
    async fn look_up(&self, address: &str) -> Option<SocketAddr> {
        let found: Vec<SocketAddr> = timeout(LOOKUP_MAX, lookup_host(address)).await.ok()?.ok()?.collect();
        let same = self.options.socket.local_addr().ok()?.is_ipv4();
        found.iter().find(|found| found.is_ipv4() == same).or(found.first()).copied()
    }

    async fn gossip(
        &self,
        own: SocketAddr,
        leads: &(impl Fn() -> u64 + Send + Sync),
        random: fastrand::Rng,
    ) -> anyhow::Result<()> {
        let transport = SealedTransport {
            socket: Arc::clone(&self.options.socket),
            filter: Arc::clone(&self.filter),
            sealer: Arc::clone(&self.sealer),
            clock: Arc::clone(&self.local_node.clock),
            metrics: self.options.metrics.clone(),
        };
        let handle = spawn_chitchat(self.config(own), Vec::new(), &transport).await?;
        let ended = handle.termination_watcher();
        tokio::pin!(ended);

        let mut round = GossipRun { random, load: LoadWindow::default(), published_at: None };
        let mut looks = pharos_tick::ticks(self.options.times.refresh);
        loop {
            tokio::select! {
                _ = looks.tick() => self.refresh(&handle, &mut round, leads).await?,
                ended = &mut ended => return ended,
            }
        }
    }

    fn config(&self, own: SocketAddr) -> ChitchatConfig {
        // The generation increases with every start unless the clock goes back, so the state of an earlier process is
        // not mistaken for this one's.
        let generation = u64::try_from(self.local_node.clock.now_ms()).unwrap_or_default();
        ChitchatConfig {
            chitchat_id: ChitchatId::new(peer_state::name_of(self.local_node.node), generation, own),
            cluster_id: CLUSTER.to_owned(),
            gossip_interval: self.options.times.round,
            listen_addr: own,
            // There are no static seeds, because membership changes. `contact_unseen` contacts the members instead.
            seed_nodes: Vec::new(),
            failure_detector_config: FailureDetectorConfig {
                phi_threshold: PHI_MAX,
                sampling_window_size: INTERVALS,
                max_interval: INTERVAL_MAX,
                initial_interval: HEARTBEAT_INTERVAL_INITIAL,
                dead_node_grace_period: FORGOTTEN_AFTER,
            },
            marked_for_deletion_grace_period: DELETED_RETENTION,
            catchup_callback: None,
            extra_liveness_predicate: None,
        }
    }

    async fn refresh(
        &self,
        handle: &ChitchatHandle,
        round: &mut GossipRun,
        leads: &(impl Fn() -> u64 + Send + Sync),
    ) -> anyhow::Result<()> {
        let now = self.local_node.clock.monotonic();
        let addresses = (self.local_node.addresses)();
        handle.with_chitchat(|chitchat| self.update_peers(chitchat, &addresses, now)).await;

        if round.published_at.is_some_and(|at| now.saturating_sub(at) < self.options.times.publish) {
            return Ok(());
        }
        round.published_at = Some(now);
        let counters = (self.options.read_load)();
        let load = round.load.record(counters, now, leads());

        let keys = {
            let mut published = self.published.lock();
            published.load = Some(load);
            published.keys()
        };
        let publish =
            |chitchat: &mut Chitchat| keys.iter().for_each(|(key, value)| chitchat.self_node_state().set(key, value));
        handle.with_chitchat(publish).await;

        self.filter.lock().keep_members();
        self.contact_unseen(handle, &addresses, &mut round.random).await
    }

    fn update_peers(&self, chitchat: &Chitchat, addresses: &BTreeMap<NodeId, String>, now: Duration) {
        // Chitchat may still hold the state of an earlier process of this node.
        let own = self.local_node.node;
        let is_member = |node: NodeId| node != own && addresses.contains_key(&node);
        let mut peer_states = self.peer_states.write();
        peer_states.update(Process::of(chitchat), is_member, now);
        self.options.metrics.nodes_alive.set(i64::try_from(peer_states.alive()).unwrap_or(i64::MAX));
    }

    /// Contacts a few of the members that are not known to be alive. Chitchat may not know them yet, or may know them
    /// under an old address.
    async fn contact_unseen(
        &self,
        handle: &ChitchatHandle,
        addresses: &BTreeMap<NodeId, String>,
        random: &mut fastrand::Rng,
    ) -> anyhow::Result<()> {
        let silent = addresses
            .iter()
            .filter(|(node, address)| **node != self.local_node.node && !address.is_empty() && !self.is_alive(**node))
            .map(|(_, address)| address.as_str());
        let called = random.choose_multiple(silent, CONTACTS_MAX);
        let found = join_all(called.iter().map(|address| self.look_up(address))).await;

        for (address, found) in called.into_iter().zip(found) {
            match found {
                Some(found) => handle.gossip(found)?,
                None => debug!(address, "cannot resolve the address of a member, no gossip with it"),
            }
        }
        Ok(())
    }
}
