//! Builds the read path and the write path on top of a node's partitions.

use std::sync::Arc;

use pharos_maintenance::open_error::OpenError;
use pharos_model::Clock;
use pharos_model::supervisor::Need;
use pharos_query::distributed::{Worker, WorkerContext};
use pharos_query::source::{Local, SeriesSource};
use pharos_replica::config::NodeConfig;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::tasks::Tasks;
use pharos_write::guard::MemoryGuard;
use pharos_write::router::{SeriesLimits, WriteRouter, WriteRules};
use pharos_write::sources::SourceMonitor;
use pharos_write::tenant_limits::TenantLimits;
use pharos_write::tenant_usage::UsageSource;

use super::NodeContext;
use super::storage::Storage;
use crate::alerting::health::Gaps;
use crate::read::all_partitions::ClusterPartitions;
use crate::read::partial::PartialReads;

pub(super) struct ReadPath {
    pub source: Arc<dyn SeriesSource>,
    pub partial_reads: PartialReads,
    pub worker: Worker,
}

impl ReadPath {
    pub(super) fn open(
        config: &NodeConfig,
        context: &NodeContext,
        local: &Arc<LocalPartitions>,
    ) -> Result<Self, OpenError> {
        let NodeContext { memory, registry, .. } = context;
        let all = ClusterPartitions::new(
            local.clone(),
            local.locator.clone(),
            config.is_query_node(),
            memory.clone(),
            registry,
        )?;
        let partial_reads = PartialReads::new(all.clone(), registry)?;

        let fetched_bytes_max = config.query_store_bytes_max.unwrap_or(u64::MAX);
        let source = Local::new(local.clone()).with_all_partitions(Arc::new(all));
        let source: Arc<dyn SeriesSource> = Arc::new(source.with_fetched_bytes_max(fetched_bytes_max));
        let worker = worker(&source, context)?;
        Ok(Self { source, partial_reads, worker })
    }
}

/// Creates the worker that runs query fragments for this node and for others.
fn worker(source: &Arc<dyn SeriesSource>, context: &NodeContext) -> Result<Worker, OpenError> {
    let worker_context =
        WorkerContext { source: source.clone(), clock: context.clock.clone(), memory: context.memory.clone() };
    let worker = Worker::at(worker_context, context.host.random_u64()?);
    context.registry.register(worker.collector())?;
    Ok(worker)
}

/// The router of writes, and what limits and observes them.
pub(super) struct WritePath {
    pub router: Arc<WriteRouter>,
    pub guard: Arc<MemoryGuard>,
    pub limits: Arc<TenantLimits>,
    pub usage: UsageSource,
    pub sources: SourceMonitor,
    pub gaps: Arc<Gaps>,
}

impl WritePath {
    /// Also starts the tasks that exchange the limits' figures with other nodes.
    pub(super) fn open(
        config: &NodeConfig,
        context: &NodeContext,
        storage: &Storage,
        tasks: &Tasks,
    ) -> Result<Self, OpenError> {
        let NodeContext { clock, memory, shares, registry, .. } = context;
        let Storage { local, cluster_dir, .. } = storage;
        let locator = &local.locator;

        let guard =
            MemoryGuard::new(local.clone(), locator.liveness.clone(), clock.clone(), shares.heads as u64, registry)?;
        tasks.spawn("memory", Need::Optional, guard.clone(), MemoryGuard::run);

        let limits = Arc::new(TenantLimits::new(config.series_limit, clock.clone(), registry)?);
        tasks.spawn("rates", Need::Optional, (limits.clone(), locator.clone()), |(limits, peers)| limits.report(peers));
        let usage = UsageSource {
            local: local.clone(),
            limits: limits.clone(),
            rates: Arc::default(),
            refusals: Arc::default(),
            memory: memory.clone(),
            clock: clock.clone(),
        };

        let rules = WriteRules {
            limits: SeriesLimits { default: config.series_limit, ..SeriesLimits::default() },
            tenants_max: config.tenants_max,
            start_timestamps: config.start_timestamps,
            guard: Some(guard.clone()),
            rates: usage.rates.clone(),
        };
        let router = Arc::new(WriteRouter::new(local.cluster.clone(), local.stores.clone(), clock.clone(), rules));

        let sources = SourceMonitor::new(local.clone(), limits.clone(), router.clone(), clock.clone(), registry)?;
        let gaps = Arc::new(Gaps::open(local.stores.files().clone(), cluster_dir, local.stores.newest_ms()));
        let reporter = (sources.clone(), gaps.clone(), clock.clone());
        tasks.spawn("sources", Need::Optional, reporter, |(sources, gaps, clock)| {
            sources.run(move || gaps.is_in_outage(clock.now_ms()))
        });

        Ok(Self { router, guard, limits, usage, sources, gaps })
    }
}
