//! One node: its Raft groups, the stores behind them, the tasks that keep the stores in shape, and its part in a cluster.
//!
//! - `open` starts it, `open_cluster` its groups: alone or as a member; `stores` has the stores of its replicas, which come and go.
//! - `write_router` takes samples to their partitions.
//! - `local_partitions` reads the replicas here, up to the read index of their leaders, else the query runs once more elsewhere;
//!   `partition_locator` says which node reads which partition for a query.
//! - `peer_api` answers other nodes, `peer_client` and `ask_members` ask them.
//! - What only a leader may do (sealing, retention, scraping, rules) asks `local_partitions` or `ownership` first.

mod active_queries;
mod alerts;
mod ask_members;
mod cluster_api;
mod config;
mod deletion;
mod disk_cache;
mod disk_space;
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
mod open;
mod open_cluster;
mod ownership;
mod partition_locator;
mod peer_api;
mod peer_client;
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

use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::member::{Member, MemberError};
use pharos_cluster::node::{self as cluster, DirError, NodeError};
use pharos_gossip::SecretError;
use pharos_ingest::scrape::{Ownership, OwnsAll};
use pharos_model::{Clock, NodeId, Supervisor, TenantId};
use pharos_query::distributed::{Channels, Placement, Worker};
use pharos_query::memory::MemoryBudget;
use pharos_query::source::SeriesSource;
use pharos_storage::object::{ClaimError, UrlError};

pub use config::{ClusterConfig, Downsampling, NodeConfig, TlsFiles};
pub use import::{ImportRefused, ImportState};
pub use index::{IndexRequest, Newest, NewestValue};
use local_partitions::LocalPartitions;
use maintenance::Tasks;
pub use open::NodeContext;
pub use ownership::LedShare;
use partition_locator::PartitionLocator;
use peer_api::PeerApi;
pub use pushed::PushError;
pub use remote_read::OtherStores;
pub use retention::{Retention, RetentionRules, default_retention};
pub use targets::LocalScrapes;
pub use write_router::{SeriesLimits, WriteRouter};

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
    seal_interval: Duration,
    snapshots: snapshot::SnapshotDir,
}

impl Node {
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

/// Random bytes from the system.
pub fn random_bytes<const N: usize>() -> Result<[u8; N], OpenError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(OpenError::Entropy)?;
    Ok(bytes)
}
