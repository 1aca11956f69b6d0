//! One node: its Raft groups, the stores behind them, the tasks that keep the stores in shape, and its part in a cluster.
//!
//! - `open_cluster` starts it alone or as a member; `stores` has the stores of its replicas, which come and go.
//! - `write_router` takes samples to their partitions.
//! - `local_partitions` reads the replicas here, up to the read index of their leaders, else the query runs once more elsewhere;
//!   `partition_locator` says which node reads which partition for a query.
//! - `peer_api` answers other nodes, `ask_members` asks them.
//! - What only a leader may do (sealing, retention, scraping, rules) asks `local_partitions` or `ownership` first.

mod active_queries;
mod alerts;
mod ask_members;
mod cluster_api;
mod config;
mod deletion;
mod disk_cache;
mod files;
mod head_stats;
mod import;
pub mod import_part;
mod index;
mod index_query;
mod load;
mod local_partitions;
mod maintenance;
mod manifest_pointers;
mod open_cluster;
mod ownership;
mod partition_locator;
mod peer_api;
mod pushed;
mod remote_read;
mod remote_write;
mod repair;
mod retention;
mod retention_preview;
mod rule_log;
mod rules;
pub mod silences;
mod snapshot;
mod state_machine;
mod stores;
mod targets;
mod write_router;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_cluster::agreed_clock::{AgreedClock, ClockFile, SavedClock};
use pharos_cluster::liveness::Liveness;
use pharos_cluster::member::{Member, MemberError, Phase};
use pharos_cluster::node::{self as cluster, DirError, NodeError};
use pharos_fs::Disk;
use pharos_gossip::SecretError;
use pharos_ingest::scrape::{Ownership, OwnsAll};
use pharos_model::{Clock, NodeId, PartitionId, Supervisor, TenantId};
use pharos_query::distributed::{Channels, Placement, Worker, WorkerContext};
use pharos_query::memory::MemoryBudget;
use pharos_query::source::{Local, SeriesSource};
use pharos_storage::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
use pharos_storage::disk_cache::DiskCacheMetrics;
use pharos_storage::manifest::Catalog;
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::{Bucket, ClaimError, ObjectMetrics, UrlError};
use pharos_storage::partition;
use pharos_storage::retention::SeriesExpiry;
use prometheus::Registry;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::warn;

pub use config::{ClusterConfig, Downsampling, NodeConfig, TlsFiles};
pub use import::{ImportRefused, ImportState};
pub use index::{IndexRequest, Newest, NewestValue};
use local_partitions::LocalPartitions;
use maintenance::{Maintenance, Tasks};
use manifest_pointers::MetaPointers;
use open_cluster::{ClusterOpener, OpenedCluster};
pub use ownership::LedShare;
use partition_locator::PartitionLocator;
use peer_api::{PeerApi, PeerApiState};
pub use pushed::PushError;
pub use remote_read::OtherStores;
pub use retention::{Retention, RetentionRules, default_retention};
use stores::{StoreOptions, Stores};
pub use targets::LocalScrapes;
use write_router::WriteRules;
pub use write_router::{SeriesLimits, WriteRouter};

/// Folders below the storage path.
const CLUSTER_DIR: &str = "cluster";
const HEAD_DIR: &str = "head";
const OBJECTS_DIR: &str = "objects";
const SNAPSHOTS_DIR: &str = "snapshots";
/// Longest wait for the groups to have their leaders: a node alone elects itself at once.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(30);
/// Longest wait at the end for commands that were already taken.
const DRAIN_MAX: Duration = Duration::from_secs(10);
/// Why the node's stores could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Member(#[from] MemberError),
    #[error(transparent)]
    ObjectStore(#[from] UrlError),
    #[error(transparent)]
    Claim(#[from] ClaimError),
    #[error(
        "the object store of this node is not the one of the other nodes: give all of them the same --object-store, a bucket or a folder \
         on a shared file system"
    )]
    OtherStore,
    #[error("cannot read {path}")]
    Path { path: String, source: std::io::Error },
    #[error("--cluster.gossip-secret-file={path}: {source}")]
    GossipSecret { path: String, source: SecretError },
    #[error("cannot listen for gossip: UDP port of --cluster.listen-address={address}: {source}")]
    Gossip { address: String, source: std::io::Error },
    #[error("cannot get random numbers: {0}")]
    Entropy(getrandom::Error),
    #[error("cannot register metrics")]
    Metrics(#[from] prometheus::Error),
}

/// What a node shares with the rest of the process.
#[derive(Clone, Debug)]
pub struct NodeContext {
    /// What the process goes by; the node compares it with others.
    pub clock: Arc<AgreedClock>,
    pub registry: Registry,
    /// Starts tasks of the node again that fail.
    pub supervisor: Supervisor,
    /// Where parts of queries that other nodes ask for work.
    pub query_threads: Handle,
    /// Pays for what is held for users and for other nodes' users.
    pub memory: MemoryBudget,
    /// Told how far a start among others is.
    pub phase: watch::Sender<Phase>,
    /// Where the web interface listens.
    pub web: SocketAddr,
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    cluster: Arc<cluster::RaftNode>,
    /// Missing on a node that is alone.
    member: Option<Member>,
    local: Arc<LocalPartitions>,
    peer_api: Arc<PeerApi>,
    router: Arc<WriteRouter>,
    source: Arc<dyn SeriesSource>,
    worker: Worker,
    memory: MemoryBudget,
    locator: PartitionLocator,
    tasks: Tasks,
    supervisor: Supervisor,
    clock: Arc<dyn Clock>,
    retention: Retention,
    slice: Duration,
    snapshots: snapshot::SnapshotDir,
}

impl Node {
    /// Opens the storage path, or begins one, and takes part in the cluster if there is one. When this returns, everything that
    /// was ever acknowledged can be queried.
    pub async fn open(config: &NodeConfig, retention: Retention, context: NodeContext) -> Result<Arc<Self>, OpenError> {
        let NodeContext { clock: agreed_clock, registry, supervisor, query_threads, memory, phase, web } = context;
        let clock: Arc<dyn Clock> = agreed_clock.clone();
        let cluster_dir = config.storage_path.join(CLUSTER_DIR);
        let head_metrics = partition::Metrics::register(&registry)?;
        let stores = Arc::new(Stores::new(StoreOptions {
            root: config.storage_path.join(HEAD_DIR),
            metrics: head_metrics.clone(),
            hash_seed: random_bytes::<8>().map(u64::from_le_bytes)?,
        }));
        pushed::register_metrics(&registry, &stores)?;
        let peer_api = Arc::new(PeerApi::default());
        let opener = ClusterOpener {
            config,
            dir: &cluster_dir,
            stores: &stores,
            application: peer_api.clone(),
            read_load: load::read_load(head_metrics),
            phase,
            web,
            clock: agreed_clock.clone(),
            registry: &registry,
            supervisor: &supervisor,
        };
        let OpenedCluster { cluster, member } = opener.open().await?;
        let clock_file = ClockFile::new(Arc::new(Disk), &cluster_dir, agreed_clock.clone());
        agreed_clock.begin(clock_file.load().or_else(|| stores.newest_ms().map(SavedClock::of_sample)));
        let object_metrics = ObjectMetrics::register(&registry)?;
        let storage_metrics = StorageMetrics::register(&registry)?;
        let bucket =
            Bucket::open(&object_store_url(config)?, std::env::vars(), Arc::new(Disk), object_metrics.clone())?;
        let fresh_mark = format!("{:016x}", random_bytes::<8>().map(u64::from_le_bytes)?);
        let mark = bucket.claim(&cluster.cluster().id, &fresh_mark).await?;
        // One that takes no samples has no data files to share.
        if !config.is_only_alertmanager {
            check_object_store(&cluster, mark).await?;
        }
        bucket.remove_abandoned_uploads(cluster.node_id().0, clock.now_ms());

        let pointers = Arc::new(MetaPointers(cluster.meta().clone()));
        let catalog = |id| {
            let grace_ms = i64::try_from(config.object_delete_delay.as_millis()).unwrap_or(i64::MAX);
            Arc::new(Catalog::new(id, bucket.clone(), pointers.clone(), grace_ms))
        };
        let disk_cache = disk_cache::open(config, DiskCacheMetrics::register(&registry)?);
        let local = Arc::new(LocalPartitions {
            cluster: cluster.clone(),
            stores: stores.clone(),
            catalogs: (0..cluster.cluster().partitions).map(PartitionId).map(catalog).collect(),
            cache: Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, storage_metrics.clone()).with_disk(disk_cache)),
            metrics: storage_metrics.clone(),
            is_clustered: member.is_some(),
        });
        let source: Arc<dyn SeriesSource> = Arc::new(
            Local::new(local.clone()).with_fetched_bytes_max(config.query_store_bytes_max.unwrap_or(u64::MAX)),
        );
        let incarnation = random_bytes::<8>().map(u64::from_le_bytes)?;
        let worker_context = WorkerContext {
            source: source.clone(),
            clock: clock.clone(),
            memory: memory.clone(),
            protocol: Box::new({
                let cluster = cluster.clone();
                move || cluster.protocol()
            }),
        };
        let worker = Worker::at(worker_context, incarnation);
        peer_api.open(PeerApiState {
            local: local.clone(),
            worker: worker.clone(),
            memory: memory.clone(),
            threads: query_threads,
        });
        let (own, topology) = (cluster.node_id(), cluster.meta().topology());
        let liveness = match &member {
            Some(member) => member.liveness(),
            None => Liveness::alone(own, topology.clone()),
        };
        let locator = PartitionLocator { own, topology, liveness };
        let limits = SeriesLimits { default: config.series_limit, ..SeriesLimits::default() };
        let write_rules = WriteRules { limits, starts: config.starts };
        let router = Arc::new(WriteRouter::new(cluster.clone(), stores, clock.clone(), write_rules));
        let slice = config.seal_interval;
        let maintenance = Maintenance {
            local: local.clone(),
            metrics: storage_metrics,
            router: router.clone(),
            clock: clock.clone(),
            slice,
            retention: retention.clone(),
            downsampling: config.downsampling,
            idle: Mutex::default(),
            notice: Mutex::default(),
            clock_file,
            damage: maintenance::Damage::default(),
            expiry: SeriesExpiry::default(),
        };
        let tasks = Tasks::start(maintenance, &supervisor);
        let snapshots = snapshot::SnapshotDir::new(config.storage_path.join(SNAPSHOTS_DIR), object_metrics);
        Ok(Arc::new(Self {
            cluster,
            member,
            local,
            peer_api,
            router,
            source,
            worker,
            memory,
            locator,
            tasks,
            supervisor,
            clock,
            retention,
            slice,
            snapshots,
        }))
    }

    pub fn router(&self) -> &Arc<WriteRouter> {
        &self.router
    }

    pub fn source(&self) -> &Arc<dyn SeriesSource> {
        &self.source
    }

    /// A number that stays the node's own over restarts.
    pub fn id(&self) -> NodeId {
        self.cluster.node_id()
    }

    /// Damaged places that were found in the log when it was opened.
    pub fn corruptions(&self) -> usize {
        self.cluster.recovery().quarantined.len()
    }

    pub fn retention(&self) -> &Retention {
        &self.retention
    }

    /// Where queries of this node read what it has not itself; nothing on a node that is alone.
    pub fn workers(&self) -> Option<(Arc<dyn Placement>, Arc<dyn Channels>)> {
        self.member.as_ref()?;
        let channels = partition_locator::channels(self.id(), self.worker.clone(), self.locator.peers().clone());
        Some((Arc::new(self.locator.clone()), channels))
    }

    /// What of a tenant's work is this node's: its rule groups to evaluate, and its targets to scrape.
    pub fn led(&self, tenant: TenantId) -> Arc<LedShare> {
        Arc::new(LedShare::watch(&self.cluster, tenant, &self.supervisor))
    }

    /// Which targets this node scrapes. One that is alone asks nobody.
    pub fn ownership(&self, led: &Arc<LedShare>) -> Arc<dyn Ownership> {
        match &self.member {
            Some(_) => led.clone(),
            None => Arc::new(OwnsAll),
        }
    }

    /// The one that the cluster agrees on.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// The supervisor of this process's tasks: it knows which keep failing.
    pub fn supervisor(&self) -> &Supervisor {
        &self.supervisor
    }

    /// What all nodes of the cluster call it, for ever.
    pub fn cluster_id(&self) -> &str {
        &self.cluster.cluster().id
    }

    /// A number that all nodes of the cluster share, and keep.
    pub fn cluster_seed(&self) -> u64 {
        u128::from_str_radix(&self.cluster.cluster().id, 16).unwrap_or_default() as u64
    }

    /// Returns once the cluster has declared this node gone for ever.
    pub async fn removed(&self) {
        match &self.member {
            Some(member) => member.removed().await,
            None => std::future::pending().await,
        }
    }

    /// Returns the reason once the log or a group can no longer be written.
    pub async fn log_failed(&self) -> String {
        self.cluster.failed().await
    }

    /// Hands over what this node leads, while it still answers.
    pub async fn leave(&self) {
        if let Some(member) = &self.member {
            member.resign().await;
        }
    }

    /// Finishes what was accepted and closes the log.
    pub async fn close(&self) {
        self.tasks.stop().await;
        match &self.member {
            Some(member) => member.shutdown().await,
            None => self.cluster.shutdown().await,
        }
    }
}

/// Makes sure that this node's object store is that of the others: a folder that is not shared has data files that nobody else can read.
async fn check_object_store(cluster: &cluster::RaftNode, mark: String) -> Result<(), OpenError> {
    let meta = cluster.meta();
    let in_force = match meta.store() {
        Some(known) => known,
        None => match meta.mark_store(mark.clone()).await {
            Ok(in_force) => in_force,
            Err(error) => {
                // Nobody knows yet: it is said with the next start.
                warn!(
                    error = &error as &dyn std::error::Error,
                    "could not check that all nodes use the same --object-store, the next start checks again"
                );
                return Ok(());
            }
        },
    };
    if in_force == mark { Ok(()) } else { Err(OpenError::OtherStore) }
}

/// The URL of the flag, or of a folder below the storage path.
fn object_store_url(config: &NodeConfig) -> Result<String, OpenError> {
    if let Some(url) = &config.object_store {
        return Ok(url.clone());
    }
    let path = config.storage_path.join(OBJECTS_DIR);
    let absolute =
        std::path::absolute(&path).map_err(|source| OpenError::Path { path: path.display().to_string(), source })?;
    Ok(format!("file://{}", absolute.display()))
}

/// Random bytes from the system.
pub fn random_bytes<const N: usize>() -> Result<[u8; N], OpenError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(OpenError::Entropy)?;
    Ok(bytes)
}
