//! Opens a node: its Raft groups and their stores, the object store, the read and write paths, and the maintenance
//! tasks.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_cluster::agreed_clock::{AgreedClock, ClockFile, SavedClock};
use pharos_cluster::member::Phase;
use pharos_cluster::node::{NodeDir, RaftNode};
use pharos_fs::FileSystem;
use pharos_maintenance::Admin;
use pharos_maintenance::adoption::Adopter;
use pharos_maintenance::eras::Eras;
use pharos_maintenance::open_error::OpenError;
use pharos_maintenance::restore::{self, Restore};
use pharos_maintenance::retention::{Retention, RetentionCoordinator};
use pharos_maintenance::snapshot::SnapshotDir;
use pharos_maintenance::state_backup::StateBackup;
use pharos_maintenance::store_monitor::{StoreMonitor, open_bucket};
use pharos_maintenance::tasks::{Damage, Maintenance, RaftHeadLog, merges_at_once};
use pharos_memory::MemoryBudget;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, Supervisor};
use pharos_query::QueryRuntimes;
use pharos_query::distributed::{Worker, WorkerContext};
use pharos_query::source::{Local, SeriesSource};
use pharos_replica::catalogs::{Catalogs, Fallback};
use pharos_replica::config::{CLUSTER_DIR, HEAD_DIR, NodeConfig};
use pharos_replica::host::Host;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::manifest_pointers::MetaPointers;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::shippers::Shippers;
use pharos_replica::stores::{StoreOptions, Stores};
use pharos_replica::tasks::Tasks;
use pharos_replica::{disk_cache, disk_space};
use pharos_storage::datafile::FileCache;
use pharos_storage::disk_cache::DiskCacheMetrics;
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_storage::partition;
use pharos_storage::retention::SeriesExpiry;
use pharos_storage::shipping::ShippingContext;
use pharos_write::guard::MemoryGuard;
use pharos_write::pushgateway;
use pharos_write::router::{SeriesLimits, WriteRouter, WriteRules};
use pharos_write::sources::SourceMonitor;
use pharos_write::tenant_limits::TenantLimits;
use pharos_write::tenant_usage::UsageSource;
use prometheus::Registry;
use tokio::sync::watch;

use crate::Node;
use crate::alerting::health::Gaps;
use crate::memory_budget::MemoryShares;
use crate::peers::formation::{is_empty, wait_after_catch_up};
use crate::peers::load;
use crate::peers::membership::{ClusterOpener, OpenedCluster};
use crate::read::all_partitions::ClusterPartitions;
use crate::read::partial::PartialReads;
use crate::read::peer_handlers::{serve_lookups, serve_worker};

/// A query node keeps its metadata apart, because that is deleted at each start.
const QUERY_CLUSTER_DIR: &str = "query-cluster";
const MANIFESTS_DIR: &str = "manifests";
const SNAPSHOTS_DIR: &str = "snapshots";

/// The resources that a node shares with the rest of the process.
#[derive(Clone, Debug)]
pub struct NodeContext {
    pub host: Arc<dyn Host>,
    /// The clock of the process. The node compares it with the clocks of its peers.
    pub clock: Arc<AgreedClock>,
    pub registry: Registry,
    /// Restarts the node's tasks when they fail.
    pub supervisor: Supervisor,
    pub query_runtimes: QueryRuntimes,
    /// The memory budget for the requests of this node's clients and of other nodes' clients.
    pub memory: MemoryBudget,
    pub shares: MemoryShares,
    /// Receives the progress of bootstrapping or joining a cluster.
    pub phase: watch::Sender<Phase>,
    /// The address on which the HTTP server listens.
    pub web: SocketAddr,
}

impl Node {
    /// Opens or initializes the storage path, and joins the cluster if one is configured. When this returns, every
    /// write that was ever acknowledged can be queried.
    pub async fn open(config: &NodeConfig, retention: Retention, context: NodeContext) -> Result<Arc<Self>, OpenError> {
        let clock: Arc<dyn Clock> = context.clock.clone();
        let host = context.host.clone();
        let handlers = Arc::new(Handlers::default());
        pharos_maintenance::import::serve_probes(&handlers);
        let object_metrics = ObjectMetrics::register(&context.registry)?;
        if config.restore_from.is_some() && is_empty(&*host.files(), &config.storage_path.join(CLUSTER_DIR)) {
            Box::pin(restore::check_flags(config, &open_bucket(config, &*host, object_metrics.clone())?)).await?;
        }
        let cluster_dir = cluster_dir(config, host.files())?;
        let (stores, opened) = Box::pin(open_groups(config, &cluster_dir, &context, &handlers)).await?;
        let clock_file = ClockFile::new(host.files(), &cluster_dir, context.clock.clone());
        context.clock.begin(clock_file.load().or_else(|| stores.newest_ms().map(SavedClock::of_sample)));

        let state_backup = StateBackup::new(config, opened.cluster.clone(), clock.clone(), &context.registry)?;
        let adopter = Adopter {
            cluster: opened.cluster.clone(),
            bucket: open_bucket(config, &*host, object_metrics.clone())?,
            log: Arc::new(RaftHeadLog(opened.cluster.clone())),
            clock: clock.clone(),
            host: host.clone(),
            storage_path: config.storage_path.clone(),
            accepts_loss: config.accepts_loss,
        };
        // The flag has no effect once a restored cluster has marked its store.
        let is_restored = config.catches_up(&opened.cluster.cluster().id)
            || (config.restore_from.is_some() && opened.cluster.meta().store().is_none());
        Box::pin(Restore { config, adopter: &adopter, phase: &context.phase }.run()).await?;
        let store_monitor = Box::pin(StoreMonitor::open(config, adopter, &context.phase)).await?;
        let bucket = store_monitor.bucket().clone();
        bucket.remove_abandoned_uploads(opened.cluster.node_id().0, clock.now_ms());
        let local = local_partitions(config, &context, &stores, &opened, &bucket)?;
        if config.object_store.is_some() {
            Box::pin(pharos_maintenance::shipping::refuse_old_replicas(&local)).await?;
        }
        if config.catches_up(&opened.cluster.cluster().id) {
            Box::pin(pharos_maintenance::misplaced::move_misplaced_samples(&local, &context.phase)).await?;
        }
        let OpenedCluster { cluster, member, formation } = opened;
        if !config.is_query_node() && !config.is_only_alertmanager {
            cluster.set_ships_wal(config.ship_interval.is_some());
        }
        if let Some(formation) = formation {
            formation.finish(&cluster, &context.phase).await;
        }
        if let Some(member) = member.as_ref().filter(|_| config.catches_up(&cluster.cluster().id)) {
            Box::pin(wait_after_catch_up(member, &context.phase)).await;
        }

        let fetched_bytes_max = config.query_store_bytes_max.unwrap_or(u64::MAX);
        let locator = local.locator.clone();
        let all = ClusterPartitions::new(
            local.clone(),
            locator.clone(),
            config.is_query_node(),
            context.memory.clone(),
            &context.registry,
        )?;
        let partial_reads = PartialReads::new(all.clone(), &context.registry)?;
        let source = Local::new(local.clone()).with_all_partitions(Arc::new(all));
        let source: Arc<dyn SeriesSource> = Arc::new(source.with_fetched_bytes_max(fetched_bytes_max));
        let worker = worker(&source, &cluster, &context)?;
        let NodeContext { supervisor, query_runtimes, memory, shares, registry, .. } = context;
        let guard =
            MemoryGuard::new(local.clone(), locator.liveness.clone(), clock.clone(), shares.heads as u64, &registry)?;
        let tasks = Tasks::new(supervisor.clone());
        tasks.spawn("memory", Need::Optional, guard.clone(), MemoryGuard::run);
        let limits = Arc::new(TenantLimits::new(config.series_limit, clock.clone(), &registry)?);
        tasks.spawn("rates", Need::Optional, (limits.clone(), locator.clone()), |(limits, peers)| limits.report(peers));
        let usage = UsageSource {
            local: local.clone(),
            limits: limits.clone(),
            rates: Arc::default(),
            refusals: Arc::default(),
            memory: memory.clone(),
            clock: clock.clone(),
        };
        pharos_replica::serve_peers(&handlers, &local);
        pharos_write::serve_peers(&handlers, &guard, &usage);
        pharos_maintenance::serve_peers(&handlers, &local);
        serve_lookups(&handlers, &local, &memory);
        serve_worker(&handlers, &worker, query_runtimes);

        let write_rules = WriteRules {
            limits: SeriesLimits { default: config.series_limit, ..SeriesLimits::default() },
            tenants_max: config.tenants_max,
            start_timestamps: config.start_timestamps,
            guard: Some(guard.clone()),
            rates: usage.rates.clone(),
        };
        let router = Arc::new(WriteRouter::new(cluster.clone(), stores, clock.clone(), write_rules));
        let sources = SourceMonitor::new(local.clone(), limits.clone(), router.clone(), clock.clone(), &registry)?;
        let gaps = Arc::new(Gaps::open(local.stores.files().clone(), &cluster_dir, local.stores.newest_ms()));
        let reporter = (sources.clone(), gaps.clone(), clock.clone());
        tasks.spawn("sources", Need::Optional, reporter, |(sources, gaps, clock)| {
            sources.run(move || gaps.is_in_outage(clock.now_ms()))
        });
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let merges_at_once = merges_at_once(cores, shares.limit as u64);
        let maintenance = Maintenance {
            local: local.clone(),
            peers: local.is_clustered.then(|| locator.liveness.clone()),
            metrics: local.metrics.clone(),
            router: router.clone(),
            clock: clock.clone(),
            seal_interval: config.seal_interval,
            retention: retention.clone(),
            downsampling: config.downsampling,
            merges_at_once,
            merge_limits: config.merge_limits.unwrap_or_else(|| shares.merge_limits(merges_at_once)),
            merge_memory: shares.compaction_budget(&memory, &registry)?,
            idle: Mutex::default(),
            clock_file,
            damage: Damage::default(),
            expiry: SeriesExpiry::default(),
        };
        let retention_coordinator = RetentionCoordinator::new(config, retention.clone(), local.clone(), clock.clone());
        if !config.is_query_node() {
            tasks.spawn("retention", Need::Optional, retention_coordinator.clone(), RetentionCoordinator::run);
        }
        maintenance.start(&tasks);
        store_monitor.start(&tasks, local.clone());
        let eras = Eras {
            local: local.clone(),
            liveness: locator.liveness.clone(),
            guard: guard.clone(),
            clock: clock.clone(),
            block_ms: config.seal_interval.as_millis() as i64,
            spread_target_series: config.spread_target_series,
            backed_up: state_backup.backed_up_era(),
        };
        if !config.is_only_alertmanager {
            tasks.spawn("state-backup", Need::Optional, (state_backup.clone(), bucket), |(backup, to)| backup.run(to));
            tasks.spawn("eras", Need::Optional, eras.clone(), Eras::run);
        }
        let admin = Admin {
            local: local.clone(),
            router: router.clone(),
            clock: clock.clone(),
            memory: memory.clone(),
            retention,
            retention_coordinator,
            seal_interval: config.seal_interval,
            snapshots: SnapshotDir::new(
                host.clone(),
                config.storage_path.join(SNAPSHOTS_DIR),
                object_metrics,
                state_backup,
            ),
        };
        Ok(Arc::new(Self {
            host,
            eras,
            admin,
            guard,
            limits,
            sources,
            usage,
            tasks,
            store_monitor,
            is_restored,
            dropping: crate::dropping::Dropping::default(),
            deadlines: pharos_overload::Deadlines::default(),
            gaps,
            emergency: crate::alerting::emergency::open_exchange(local.clone(), clock.clone(), &handlers),
            input_differences: Mutex::default(),
            alert_budget: crate::alerting::budget::open(&shares, cluster.clone(), local.locator.clone()),
            cluster,
            member,
            local,
            handlers,
            router,
            source,
            partial_reads,
            worker,
            supervisor,
            clock,
        }))
    }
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
    bucket: &Bucket,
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
        catalogs: Catalogs::new(bucket.clone(), pointers, grace_ms, fallback),
        cache: Arc::new(
            FileCache::new(shares.index_cache(), metrics.clone())
                .with_pages(shares.file_cache - shares.index_cache())
                .with_disk(disk_cache),
        ),
        metrics,
        shippers: Shippers::new(shipping, cluster.clone()),
        is_clustered: member.is_some(),
    }))
}

/// Creates the worker that runs query fragments for this node and for others.
fn worker(source: &Arc<dyn SeriesSource>, cluster: &Arc<RaftNode>, context: &NodeContext) -> Result<Worker, OpenError> {
    let cluster = cluster.clone();
    let worker_context = WorkerContext {
        source: source.clone(),
        clock: context.clock.clone(),
        memory: context.memory.clone(),
        protocol: Box::new(move || cluster.protocol()),
    };
    let worker = Worker::at(worker_context, context.host.random_u64()?);
    context.registry.register(worker.collector())?;
    Ok(worker)
}
