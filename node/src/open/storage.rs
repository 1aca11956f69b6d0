//! Opens the Raft groups, their stores and the object store, and completes a restore or a catch-up.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_cluster::agreed_clock::{ClockFile, SavedClock};
use pharos_cluster::member::Member;
use pharos_cluster::node::NodeDir;
use pharos_fs::FileSystem;
use pharos_maintenance::adoption::Adopter;
use pharos_maintenance::open_error::OpenError;
use pharos_maintenance::restore::{self, Restore};
use pharos_maintenance::state_backup::StateBackup;
use pharos_maintenance::store_monitor::{StoreMonitor, open_bucket};
use pharos_maintenance::tasks::RaftHeadLog;
use pharos_model::Clock;
use pharos_replica::catalogs::{Catalogs, Fallback};
use pharos_replica::config::{CLUSTER_DIR, HEAD_DIR, NodeConfig};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::manifest_pointers::MetaPointers;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::shippers::Shippers;
use pharos_replica::stores::{StoreOptions, Stores};
use pharos_replica::{disk_cache, disk_space};
use pharos_storage::datafile::FileCache;
use pharos_storage::disk_cache::DiskCacheMetrics;
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::ObjectMetrics;
use pharos_storage::partition;
use pharos_storage::shipping::ShippingContext;
use pharos_write::pushgateway;

use super::NodeContext;
use crate::peers::formation::{is_empty, wait_after_catch_up};
use crate::peers::load;
use crate::peers::membership::{ClusterOpener, OpenStore, OpenedCluster};

/// A query node keeps its metadata apart, because that is deleted at each start.
const QUERY_CLUSTER_DIR: &str = "query-cluster";
const MANIFESTS_DIR: &str = "manifests";

/// The data of a node, once it has every write that was acknowledged.
pub(super) struct Storage {
    pub local: Arc<LocalPartitions>,
    /// `None` on a standalone node.
    pub member: Option<Member>,
    pub cluster_dir: PathBuf,
    pub clock_file: ClockFile,
    pub store_monitor: StoreMonitor,
    pub object_metrics: ObjectMetrics,
    pub state_backup: StateBackup,
    /// Whether this process began with a restore, or with the catch-up of an old disk.
    pub is_restored: bool,
}

impl Storage {
    pub(super) async fn open(
        config: &NodeConfig,
        context: &NodeContext,
        handlers: &Arc<Handlers>,
    ) -> Result<Self, OpenError> {
        let NodeContext { host, clock, registry, phase, .. } = context;
        let object_metrics = ObjectMetrics::register(registry)?;
        let open_store = || open_bucket(config, &**host, object_metrics.clone());
        if config.restore_from.is_some() && is_empty(&*host.files(), &config.storage_path.join(CLUSTER_DIR)) {
            Box::pin(restore::check_flags(config, &open_store()?)).await?;
        }

        let cluster_dir = cluster_dir(config, host.files())?;
        let (stores, opened) = Box::pin(open_groups(config, &cluster_dir, &open_store, context, handlers)).await?;
        let clock_file = ClockFile::new(host.files(), &cluster_dir, clock.clone());
        clock.begin(clock_file.load().or_else(|| stores.newest_ms().map(SavedClock::of_sample)));

        let cluster = &opened.cluster;
        let state_backup = StateBackup::new(config, cluster.clone(), clock.clone(), registry)?;
        let adopter = Adopter {
            cluster: cluster.clone(),
            bucket: open_store()?,
            log: Arc::new(RaftHeadLog(cluster.clone())),
            clock: clock.clone(),
            host: host.clone(),
            storage_path: config.storage_path.clone(),
            accepts_loss: config.accepts_loss,
        };

        // The flag has no effect once a restored cluster has marked its store.
        let is_restored = config.catches_up(&cluster.cluster().id)
            || (config.restore_from.is_some() && cluster.meta().store().is_none());
        Restore { config, adopter: &adopter, phase }.run().await?;
        let store_monitor = StoreMonitor::open(config, adopter, phase).await?;
        store_monitor.bucket().remove_abandoned_uploads(cluster.node_id().0, clock.now_ms());

        let local = local_partitions(config, context, &stores, &opened, &store_monitor)?;
        let member = finish_start(config, context, &local, opened).await?;
        Ok(Self { local, member, cluster_dir, clock_file, store_monitor, object_metrics, state_backup, is_restored })
    }
}

/// Checks the replicas against the object store, and waits until a new or recovered cluster is ready for writes.
async fn finish_start(
    config: &NodeConfig,
    NodeContext { phase, .. }: &NodeContext,
    local: &Arc<LocalPartitions>,
    OpenedCluster { cluster, member, formation }: OpenedCluster,
) -> Result<Option<Member>, OpenError> {
    let catches_up = config.catches_up(&cluster.cluster().id);
    if config.object_store.is_some() {
        Box::pin(pharos_maintenance::shipping::refuse_old_replicas(local)).await?;
    }
    if catches_up {
        Box::pin(pharos_maintenance::misplaced::move_misplaced_samples(local, phase)).await?;
    }

    if !config.is_query_node() && !config.is_only_alertmanager {
        cluster.set_ships_wal(config.ship_interval.is_some());
    }
    if let Some(formation) = formation {
        formation.finish(&cluster, phase).await;
    }
    if let Some(member) = member.as_ref().filter(|_| catches_up) {
        Box::pin(wait_after_catch_up(member, phase)).await;
    }
    Ok(member)
}

/// Returns the directory of the Raft groups. A query node joins as a new member at each start, so that the cluster can
/// forget it at any time.
fn cluster_dir(config: &NodeConfig, files: Arc<dyn FileSystem>) -> Result<PathBuf, OpenError> {
    let of_storage_node = config.storage_path.join(CLUSTER_DIR);
    if !config.is_query_node() {
        return Ok(of_storage_node);
    }
    if !is_empty(&*files, &of_storage_node) {
        return Err(OpenError::NotQueryNode);
    }
    let dir = config.storage_path.join(QUERY_CLUSTER_DIR);
    // The lock fails if another process is using the directory.
    let _lock = NodeDir::lock(files.clone(), &dir)?;
    files.remove_dir_all(&dir).map_err(|source| OpenError::Path { path: dir.display().to_string(), source })?;
    Ok(dir)
}

/// Opens the Raft groups and the stores to which they apply their logs.
async fn open_groups(
    config: &NodeConfig,
    dir: &Path,
    open_store: &OpenStore<'_>,
    context: &NodeContext,
    handlers: &Arc<Handlers>,
) -> Result<(Arc<Stores>, OpenedCluster), OpenError> {
    let head_metrics = partition::Metrics::register(&context.registry)?;
    let stores = Arc::new(Stores::new(StoreOptions {
        files: context.host.files(),
        root: config.storage_path.join(HEAD_DIR),
        metrics: head_metrics.clone(),
        copies: context.shares.copy_budget(&context.memory, &context.registry)?,
        hash_seed: context.host.random_u64()?,
    }));

    pushgateway::register_metrics(&context.registry, &stores)?;
    disk_space::register_metrics(&context.registry, &config.storage_path)?;

    let opener = ClusterOpener {
        host: &*context.host,
        config,
        dir,
        stores: &stores,
        application: handlers.clone(),
        open_store,
        read_load: load::read_load(head_metrics, config.storage_path.clone(), context.shares.limit),
        wal_cache_bytes: context.shares.wal_cache,
        // No checkpoint is written before the WAL has been replayed, so the two can use the same share.
        replay_bytes: context.shares.head_copies,
        phase: context.phase.clone(),
        web: context.web,
        clock: context.clock.clone(),
        registry: &context.registry,
        supervisor: &context.supervisor,
    };
    let opened = opener.open().await?;
    Ok((stores, opened))
}

fn local_partitions(
    config: &NodeConfig,
    NodeContext { host, registry, shares, clock, .. }: &NodeContext,
    stores: &Arc<Stores>,
    OpenedCluster { cluster, member, .. }: &OpenedCluster,
    store_monitor: &StoreMonitor,
) -> Result<Arc<LocalPartitions>, OpenError> {
    let metrics = StorageMetrics::register(registry)?;
    let pointers = Arc::new(MetaPointers(cluster.meta().clone()));
    let grace_ms = i64::try_from(config.object_delete_delay.as_millis()).unwrap_or(i64::MAX);
    let locator = PartitionLocator::of(cluster, member.as_ref());

    let fallback = (!config.is_only_alertmanager).then(|| Fallback {
        files: host.files(),
        cache_dir: config.storage_path.join(MANIFESTS_DIR),
        peers: Arc::new(locator.clone()),
    });

    let disk_cache = disk_cache::open(config, host.files(), DiskCacheMetrics::register(registry)?);
    let shipping = ShippingContext::new(config.ship_interval, shares.shipping_buffer, clock.clone(), registry)?;

    Ok(Arc::new(LocalPartitions {
        cluster: cluster.clone(),
        locator,
        stores: stores.clone(),
        catalogs: Catalogs::new(store_monitor.bucket().clone(), pointers, grace_ms, fallback, store_monitor.process()),
        cache: Arc::new(
            FileCache::new(shares.index_cache(), metrics.clone())
                .with_pages(shares.file_cache - shares.index_cache())
                .with_disk(disk_cache),
        ),
        metrics,
        shippers: Shippers::new(shipping),
        is_clustered: member.is_some(),
    }))
}
