//! The startup configuration of a node. It is built from the flags, whose help texts have the details.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use pharos_storage::compact::MergeLimits;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::record::StartTimestampMode;

/// Maximum number of partitions of a cluster.
pub use pharos_model::schedule::PARTITIONS_MAX;

/// The directory of the Raft groups, below the storage path.
pub const CLUSTER_DIR: &str = "cluster";
/// The directory of the heads, below the storage path.
pub const HEAD_DIR: &str = "head";

/// The settings that do not change while a node runs.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub storage_path: PathBuf,
    /// The number of cores for which the node starts threads and divides its work.
    pub cores: usize,
    /// The URL of the object store. `None` means a directory in the storage path.
    pub object_store: Option<String>,
    /// How long an object is kept after no manifest references it any more.
    pub object_delete_delay: Duration,
    /// The id of the cluster whose data in the object store this one takes over.
    pub restore_from: Option<String>,
    /// Whether a restore takes the store even from a running cluster.
    pub forces_restore: bool,
    /// Whether a restore goes on although data is missing from the store.
    pub accepts_loss: bool,
    /// Whether a restore starts without a question on a terminal.
    pub is_restore_confirmed: bool,
    /// The file with the keys that encrypt the backup of documents.
    pub state_key_file: Option<PathBuf>,
    /// The longest time that a sample waits to be shipped to the object store, or `None` if the WAL is not shipped.
    pub ship_interval: Option<Duration>,
    /// The size of the disk cache. `None` derives it from the free disk space.
    pub cache_bytes: Option<u64>,
    pub retention_time: Option<Duration>,
    pub retention_bytes: Option<u64>,
    /// Whether a new store without retention settings keeps samples for 15 days. It otherwise keeps everything.
    pub has_default_retention: bool,
    /// How long a change of the retention that deletes data is announced.
    pub retention_notice: Duration,
    pub seal_interval: Duration,
    pub downsampling: Downsampling,
    /// The limits of one compaction. `None` derives them from the memory.
    pub merge_limits: Option<MergeLimits>,
    pub checkpoint_interval: Duration,
    pub series_limit: Option<u32>,
    /// Maximum number of tenants. `None` means no limit.
    pub tenants_max: Option<usize>,
    pub start_timestamps: StartTimestampMode,
    pub partitions: u16,
    /// The number of series from which a target is spread automatically. `None` turns that off.
    pub spread_target_series: Option<usize>,
    /// `None` for a standalone node.
    pub cluster: Option<ClusterConfig>,
    /// Maximum number of bytes that a query may read from the object store on each node.
    pub query_store_bytes_max: Option<u64>,
    /// Whether the node runs only the Alertmanager, and neither scrapes nor accepts samples.
    pub is_only_alertmanager: bool,
    /// How long such a node waits for its peers when it first starts. Other nodes wait without a limit.
    pub alone_after: Option<Duration>,
    /// The configuration file of such a node, which its peers compare with theirs.
    pub compared_file: Option<PathBuf>,
    /// Whether the node joins only a cluster in which a member has the same `compared_file`.
    pub joins_only_same_file: bool,
}

impl NodeConfig {
    /// Returns whether the operator asks the cluster with this ID to take over newer data of its own from the store.
    pub fn catches_up(&self, cluster_id: &str) -> bool {
        self.restore_from.as_deref() == Some(cluster_id)
    }

    pub fn is_query_node(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_query_node)
    }

    /// Returns whether data files are stored in a bucket rather than in a directory.
    pub fn has_bucket(&self) -> bool {
        self.object_store.as_ref().is_some_and(|url| url.contains("://") && !url.starts_with("file:"))
    }
}

/// The settings for downsampled files.
#[derive(Clone, Copy, Debug, Default)]
pub struct Downsampling {
    /// Whether downsampled files are created.
    pub is_on: bool,
    /// Whether size-based retention disables downsampling. This is set if the operator did not ask for downsampling,
    /// because downsampled files would displace raw samples.
    pub yields_to_size: bool,
    /// See [`pharos_storage::retention::Keep::downsampled_ms`].
    pub keep_ms: [Option<i64>; RESOLUTIONS_MS.len()],
}

impl Downsampling {
    pub fn makes_copies(&self, is_size_bound: bool) -> bool {
        self.is_on && !(self.yields_to_size && is_size_bound)
    }
}

/// The settings of a node in a multi-node cluster. They exist whenever `--cluster.listen-address` is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    pub name: String,
    /// The address on which the node listens for peers.
    pub listen: String,
    /// The `host:port` at which peers reach the node.
    pub advertise: String,
    pub initial_nodes: Vec<String>,
    pub join: Vec<String>,
    pub zone: String,
    pub is_query_node: bool,
    /// Whether connections to nodes on other machines may be unencrypted.
    pub allow_plaintext: bool,
    pub tls: Option<TlsFiles>,
    /// The file with the secret that encrypts gossip.
    pub gossip_secret: Option<PathBuf>,
    /// The total rate, in bytes per second, at which the node may send Raft snapshots. `None` means no limit.
    pub snapshot_rate: Option<NonZeroU64>,
    /// The time after which the replicas of a node that is down are rebuilt on the others. `None` means never.
    pub repair_after: Option<Duration>,
}

/// The paths of the PEM files for TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
    pub ca: PathBuf,
}

impl ClusterConfig {
    /// Returns the address at which the HTTP server listening on `web` can be reached. A wildcard host is replaced by
    /// the advertised host.
    pub fn http(&self, web: SocketAddr) -> String {
        if !web.ip().is_unspecified() {
            return web.to_string();
        }
        let host = self.advertise.rsplit_once(':').map_or(self.advertise.as_str(), |(host, _)| host);
        format!("{host}:{}", web.port())
    }
}
