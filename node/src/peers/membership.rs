//! Opens the node as a standalone node or as a member of a cluster, depending on the flags.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::agreed_clock::AgreedClock;
use pharos_cluster::bootstrap::BootstrapFlags;
use pharos_cluster::checkpoint::CheckpointPolicy;
use pharos_cluster::controller::ControllerLimits;
use pharos_cluster::member::{Member, MemberOptions, MemberTimes, OwnConfiguration, Phase, ReadStoreProof, StoreProof};
use pharos_cluster::metrics::{ControllerMetrics, Metrics};
use pharos_cluster::node::{self as cluster, ClusterOptions, NewIds, NodeDir, NodeOptions, OpenPartition};
use pharos_cluster::proposer::ProposerOptions;
use pharos_gossip::metrics::GossipMetrics;
use pharos_gossip::{GossipOptions, GossipTimes, ReadLoad, Secrets};
use pharos_maintenance::open_error::OpenError;
use pharos_model::causes::with_causes;
use pharos_model::{NodeId, Supervisor};
use pharos_replica::config::{ClusterConfig, NodeConfig, TlsFiles};
use pharos_replica::host::Host;
use pharos_replica::stores::Stores;
use pharos_rpc::ReadTls;
use pharos_rpc::metrics::RpcMetrics;
use pharos_rpc::options::RpcOptions;
use pharos_rpc::peers::Service;
use pharos_rpc::tls::{Security, TlsOptions};
use pharos_storage::object::Bucket;
use pharos_wal::LogOptions;
use prometheus::Registry;
use tokio::sync::watch;
use tracing::warn;

use crate::peers::configuration_digest;
use crate::peers::formation::Formation;

/// Maximum time to wait for the Raft groups to have leaders. A standalone node elects itself immediately.
/// A new member also waits this long for the others to reach it. That must outlast the time for which DNS servers
/// remember that its name did not exist, which is 30 seconds in most Kubernetes clusters.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(100);
/// Maximum time to wait on shutdown for commands that were already accepted.
const DRAIN_MAX: Duration = Duration::from_secs(10);
/// Maximum time that a join request waits for the object store.
const STORE_PROOF_TIMEOUT: Duration = Duration::from_secs(5);
/// The part of a WAL record that is kept free for the framing of an entry.
const RECORD_OVERHEAD_BYTES: u64 = 64 << 10;
/// Maximum number of TCP ports that are tried in search of one whose UDP port is free too.
const PORT_ATTEMPTS_MAX: usize = 10;

/// Opens the object store without any check.
pub(crate) type OpenStore<'a> = dyn Fn() -> Result<Bucket, OpenError> + Sync + 'a;

/// The inputs for opening a node's Raft groups.
pub(crate) struct ClusterOpener<'a> {
    pub host: &'a dyn Host,
    pub config: &'a NodeConfig,
    /// The directory of the Raft groups.
    pub dir: &'a Path,
    pub stores: &'a Arc<Stores>,
    /// The handler of this crate's RPC methods.
    pub application: Arc<dyn Service>,
    /// The source of the load that the node reports.
    pub read_load: ReadLoad,
    pub open_store: &'a OpenStore<'a>,
    /// The memory for the WAL entries that all partitions keep cached.
    pub wal_cache_bytes: usize,
    /// The memory for the WAL entries that are being replayed.
    pub replay_bytes: usize,
    pub phase: watch::Sender<Phase>,
    pub web: SocketAddr,
    pub clock: Arc<AgreedClock>,
    pub registry: &'a Registry,
    pub supervisor: &'a Supervisor,
}

/// An open node, with its cluster membership if the flags configure one.
pub(crate) struct OpenedCluster {
    pub cluster: Arc<cluster::RaftNode>,
    pub member: Option<Member>,
    /// Set if the node has never served. It must be finished before the node does.
    pub formation: Option<Formation>,
}

impl ClusterOpener<'_> {
    /// Opens the node. In a multi-node cluster this waits for the peers without a timeout.
    pub(crate) async fn open(self) -> Result<OpenedCluster, OpenError> {
        let open: OpenPartition = self.stores.opener();
        let Some(of_cluster) = &self.config.cluster else {
            let dir = NodeDir::lock(self.host.files(), self.dir)?;
            let cluster = Arc::new(cluster::RaftNode::open(dir, self.node_options()?, open).await?);
            // A node that is only an Alertmanager still sends notifications without its peers.
            let has_peers = cluster.meta_group().status().all_voters().iter().any(|node| *node != cluster.node_id());
            if has_peers && !self.config.is_only_alertmanager {
                cluster.shutdown().await;
                return Err(OpenError::NotStandalone);
            }
            return Ok(OpenedCluster { cluster, member: None, formation: None });
        };

        let of_cluster = &with_free_port(of_cluster)?;
        let options = self.member_options(of_cluster)?;

        // A node that is only an Alertmanager stores no samples, and must work without the peers that it lists.
        let initial_nodes = if self.config.is_only_alertmanager { 1 } else { of_cluster.initial_nodes.len() };
        let formation = Formation::begin(self.host.files(), self.dir, initial_nodes);
        let member = Member::start(self.host.files(), self.dir, open, options).await?;
        if let Some(formation) = &formation {
            formation.wait(member.node(), &self.phase).await;
        }
        Ok(OpenedCluster { cluster: Arc::clone(member.node()), member: Some(member), formation })
    }

    fn node_options(&self) -> Result<NodeOptions, OpenError> {
        let wal = self.host.wal_options();
        let entry_bytes_max = wal.record_bytes_max.saturating_sub(RECORD_OVERHEAD_BYTES) as usize;
        let peer_wait = self.config.alone_after.filter(|_| self.config.cluster.is_some()).unwrap_or_default();

        Ok(NodeOptions {
            partitions: self.config.partitions,
            fresh: NewIds {
                node: NodeId(self.host.random_u64()?),
                cluster: u128::from(self.host.random_u64()?) << 64 | u128::from(self.host.random_u64()?),
            },
            log: LogOptions { cache_bytes_max: self.wal_cache_bytes as u64 / u64::from(self.config.partitions), ..wal },
            proposer: ProposerOptions { entry_bytes_max, ..ProposerOptions::default() },
            checkpoints: CheckpointPolicy {
                age_max: self.config.checkpoint_interval,
                replay_bytes_max: self.replay_bytes,
                replay_cores: self.config.cores,
                ..CheckpointPolicy::default()
            },
            leader_wait_max: LEADER_WAIT_MAX,
            drain_max: DRAIN_MAX,
            cluster: ClusterOptions {
                remove: self.stores.remover(),
                is_starting: true,
                migration_wait_max: self.config.is_only_alertmanager.then_some(peer_wait),
                ..ClusterOptions::alone()
            },
            clock: Arc::clone(&self.clock) as _,
            metrics: Metrics::register(self.registry)?,
            supervisor: self.supervisor.clone(),
        })
    }

    fn member_options(&self, of_cluster: &ClusterConfig) -> Result<MemberOptions, OpenError> {
        let seed = self.host.random_u64()?;
        let configuration = self.config.compared_file.clone().map(|file| {
            Arc::new(OwnConfiguration::new(configuration_digest::reader(file), self.config.joins_only_same_file))
        });

        Ok(MemberOptions {
            flags: BootstrapFlags {
                name: of_cluster.name.clone(),
                address: of_cluster.advertise.clone(),
                initial_nodes: of_cluster.initial_nodes.clone(),
                join: of_cluster.join.clone(),
                process: self.host.random_u64()?,
            },
            listen: of_cluster.listen.clone(),
            http: of_cluster.http(self.web),
            zone: of_cluster.zone.clone(),
            is_query_node: of_cluster.is_query_node,
            node: self.node_options()?,
            clock: Arc::clone(&self.clock),
            limits: ControllerLimits { repair_after: of_cluster.repair_after, ..ControllerLimits::default() },
            times: MemberTimes { alone_after: self.config.alone_after, ..MemberTimes::default() },
            security: security(of_cluster)?,
            certificates: of_cluster.tls.clone().map(reader),
            transport: self.host.transport(),
            rpc: RpcOptions { upload_bytes_per_second: of_cluster.snapshot_rate, ..RpcOptions::default() },
            rpc_metrics: RpcMetrics::register(self.registry)?,
            metrics: ControllerMetrics::register(self.registry)?,
            gossip: self.gossip(of_cluster)?,
            embedder: Arc::clone(&self.application),
            read_store_proof: store_proof_reader((self.open_store)()?.for_health_checks()),
            configuration,
            seed,
            start_phase: self.phase.clone(),
        })
    }

    fn gossip(&self, of_cluster: &ClusterConfig) -> Result<Option<GossipOptions>, OpenError> {
        let secrets = gossip_secrets(of_cluster)?;
        let again = of_cluster.clone();
        if of_cluster.gossip_secret.is_none() && of_cluster.allow_plaintext {
            warn!(
                "gossip between nodes is not encrypted: anyone who can reach the port can read and forge it. Set the same --cluster.gossip-secret-file on all nodes"
            );
        }

        let socket = self
            .host
            .bind_gossip(&of_cluster.listen)
            .map_err(|source| OpenError::Gossip { address: of_cluster.listen.clone(), source })?;
        let Some(socket) = socket else { return Ok(None) };

        Ok(Some(GossipOptions {
            socket: Arc::new(socket),
            secrets,
            read_secrets: Arc::new(move || {
                gossip_secrets(&again).map_err(|error| match error {
                    OpenError::Path { path, source } => format!("{path}: {source}"),
                    error => error.to_string(),
                })
            }),
            times: GossipTimes::default(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            read_load: Arc::clone(&self.read_load),
            metrics: GossipMetrics::register(self.registry)?,
        }))
    }
}

fn store_proof_reader(bucket: Bucket) -> ReadStoreProof {
    Arc::new(move || {
        let bucket = bucket.clone();
        Box::pin(async move {
            match tokio::time::timeout(STORE_PROOF_TIMEOUT, bucket.read_claim()).await {
                Ok(Ok(Some(claim))) => StoreProof::Mark(claim.mark),
                Ok(Ok(None)) => StoreProof::Unclaimed,
                Ok(Err(error)) => StoreProof::Unreadable(with_causes(&error)),
                Err(_) => StoreProof::Unreadable(format!("no response within {STORE_PROOF_TIMEOUT:?}")),
            }
        })
    })
}

/// Replaces the port 0 by one that is free for both TCP and UDP, because other nodes are told the port before it is
/// bound.
fn with_free_port(of_cluster: &ClusterConfig) -> Result<ClusterConfig, OpenError> {
    let Some(host) = of_cluster.listen.strip_suffix(":0") else { return Ok(of_cluster.clone()) };
    let try_port = || {
        let tcp = std::net::TcpListener::bind(&of_cluster.listen)?;
        std::net::UdpSocket::bind(tcp.local_addr()?)?.local_addr()
    };
    let bound = (1..PORT_ATTEMPTS_MAX).fold(try_port(), |bound, _| bound.or_else(|_| try_port()));
    let port = bound.map_err(|source| OpenError::Gossip { address: of_cluster.listen.clone(), source })?.port();
    let with_port =
        |address: &String| address.strip_suffix(":0").map_or(address.clone(), |host| format!("{host}:{port}"));
    Ok(ClusterConfig {
        listen: format!("{host}:{port}"),
        advertise: with_port(&of_cluster.advertise),
        initial_nodes: of_cluster.initial_nodes.iter().map(with_port).collect(),
        ..of_cluster.clone()
    })
}

/// Reads the secrets that encrypt gossip. Returns no secrets if no file is configured.
pub(crate) fn gossip_secrets(of_cluster: &ClusterConfig) -> Result<Secrets, OpenError> {
    let Some(file) = &of_cluster.gossip_secret else { return Ok(Secrets::none()) };
    let path = || file.display().to_string();
    let text = std::fs::read_to_string(file).map_err(|source| OpenError::Path { path: path(), source })?;
    Secrets::parse(&text).map_err(|source| OpenError::GossipSecret { path: path(), source })
}

fn security(of_cluster: &ClusterConfig) -> Result<Security, OpenError> {
    match &of_cluster.tls {
        Some(files) => {
            let read = read_tls(files);
            Ok(Security::Mutual(read.map_err(|(path, source)| OpenError::Path { path, source })?))
        }
        None if of_cluster.allow_plaintext => Ok(Security::Plain),
        None => Ok(Security::PlainOnLoopback),
    }
}

/// Reads the TLS files. The error includes the path of the file that cannot be read.
fn read_tls(files: &TlsFiles) -> Result<TlsOptions, (String, io::Error)> {
    let read = |path: &PathBuf| std::fs::read(path).map_err(|error| (path.display().to_string(), error));
    Ok(TlsOptions { cert: read(&files.cert)?, key: read(&files.key)?, ca: read(&files.ca)? })
}

/// Returns a function that rereads the TLS files, so that certificates can be renewed at run time.
fn reader(files: TlsFiles) -> ReadTls {
    Arc::new(move || read_tls(&files).map_err(|(path, error)| format!("{path}: {error}")))
}
