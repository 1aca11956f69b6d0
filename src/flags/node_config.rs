//! What a node is started with. The program fills it in from its flags, whose help says more.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::record::StartTimestampMode;

/// What does not change while a node runs.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub storage_path: PathBuf,
    /// A URL; without it, a folder below the storage path.
    pub object_store: Option<String>,
    /// How long objects stay that no manifest names any more.
    pub object_delete_delay: Duration,
    /// `None` goes by the free disk.
    pub cache_bytes: Option<u64>,
    pub retention_time: Option<Duration>,
    pub retention_bytes: Option<u64>,
    pub seal_interval: Duration,
    pub downsampling: Downsampling,
    pub checkpoint_interval: Duration,
    pub series_limit: Option<u32>,
    pub start_timestamps: StartTimestampMode,
    pub partitions: u16,
    /// Missing for a node that stays alone.
    pub cluster: Option<ClusterConfig>,
    /// What a query may read from the object store, on each node.
    pub query_store_bytes_max: Option<u64>,
    /// It scrapes nothing and takes no samples.
    pub is_only_alertmanager: bool,
}

impl NodeConfig {
    /// Whether data files are in a bucket, not in a folder.
    pub fn has_bucket(&self) -> bool {
        self.object_store.as_ref().is_some_and(|url| url.contains("://") && !url.starts_with("file:"))
    }
}

/// What becomes of copies with fewer samples.
#[derive(Clone, Copy, Debug, Default)]
pub struct Downsampling {
    /// Whether compacted files get them.
    pub is_on: bool,
    /// But not under a retention by size, where they would take the place of samples: nobody has asked for them.
    pub yields_to_size: bool,
    /// See [`pharos_storage::retention::Keep::downsampled_ms`].
    pub keep_ms: [Option<i64>; RESOLUTIONS_MS.len()],
}

impl Downsampling {
    pub fn makes_copies(&self, is_size_bound: bool) -> bool {
        self.is_on && !(self.yields_to_size && is_size_bound)
    }
}

/// How a node takes part in a cluster of several. There is one as soon as it has an address for others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    pub name: String,
    /// Where it listens for other nodes.
    pub listen: String,
    /// Where they reach it, `host:port`.
    pub advertise: String,
    pub initial_nodes: Vec<String>,
    pub join: Vec<String>,
    pub zone: String,
    /// Talks without TLS to nodes on other machines.
    pub allow_plaintext: bool,
    pub tls: Option<TlsFiles>,
    /// The file with the secret that seals gossip.
    pub gossip_secret: Option<PathBuf>,
    /// Most bytes a second of all snapshots that it sends to other nodes; none is no limit.
    pub snapshot_rate: Option<NonZeroU64>,
}

/// PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
    pub ca: PathBuf,
}

impl ClusterConfig {
    /// Where the web interface is reached that listens at `web`: with the host that others know where it listens on all of this machine's.
    pub fn http(&self, web: SocketAddr) -> String {
        if !web.ip().is_unspecified() {
            return web.to_string();
        }
        let host = self.advertise.rsplit_once(':').map_or(self.advertise.as_str(), |(host, _)| host);
        format!("{host}:{}", web.port())
    }
}
