//! The second phase of the start: builds the query engine, and connects it to views, remote stores and the query log.

use std::path::PathBuf;
use std::sync::Arc;

use pharos_config::Loaded;
use pharos_query::{Engine, EngineOptions};
use pharos_remote_read::{Metrics as RemoteReadMetrics, RemoteRead};

use super::store::OpenStore;
use crate::flags::ServerFlags;
use crate::read::active_queries;
use crate::read::lookup::LookupGate;
use crate::read::query_log::QueryLogs;
use crate::start_error::StartError;
use crate::usage::Reads;
use crate::views::ClusterViews;
use crate::{RemoteReadClients, parser_options};

/// Maximum number of waiting queries on an overloaded node, unless `--web.max-connections` is set.
const QUERY_BACKLOG_MAX: usize = 128;

/// The services that read series.
pub(super) struct Queries {
    pub(super) engine: Arc<Engine>,
    pub(super) lookups: Arc<LookupGate>,
    pub(super) reads: Arc<Reads>,
    pub(super) views: Arc<ClusterViews>,
    pub(super) remote_read_clients: Arc<RemoteReadClients>,
    pub(super) logs: QueryLogs,
}

impl Queries {
    pub(super) fn start(store: &OpenStore, flags: &ServerFlags, loaded: &Loaded) -> Result<Self, StartError> {
        let OpenStore { node, clock, registry, .. } = store;
        let lookups = Arc::new(LookupGate::new(flags, store.memory.clone(), registry)?);
        let reads = Arc::new(Reads::new(node.clone(), lookups.clone(), flags, registry)?);

        let config_dir = flags.config_file.parent().map(PathBuf::from).unwrap_or_default();
        let views = ClusterViews::new(node.clone(), config_dir, node.client_context(), registry)?;
        views.follow();
        let views = Arc::new(views);

        let stores = RemoteRead::new(node.client_context(), RemoteReadMetrics::register(registry)?);
        stores.set(stores.open(&loaded.config)?);
        let remote_read_clients = Arc::new(RemoteReadClients { stores, node: node.clone(), clock: clock.clone() });

        let engine = engine(store, flags, loaded)?
            .with_observer(reads.clone())
            .with_runtimes(store.query_threads.runtimes())
            .with_views(views.clone())
            .with_remote_stores(remote_read_clients.clone());
        let engine = Arc::new(engine);
        registry.register(Box::new(engine.metrics().clone()))?;
        active_queries::serve_peers(&node.handlers, &engine);

        let logs = QueryLogs::register(clock.clone(), registry)?;
        logs.apply(&engine, logs.open(&loaded.config.global.query_log_file).map_err(StartError::QueryLog)?);

        Ok(Self { engine, lookups, reads, views, remote_read_clients, logs })
    }
}

fn engine(store: &OpenStore, flags: &ServerFlags, loaded: &Loaded) -> Result<Engine, StartError> {
    let OpenStore { node, clock, memory, .. } = store;
    let options = EngineOptions {
        timeout: flags.query_timeout,
        max_concurrency: flags.query_concurrency_max,
        max_queued_per_tenant: flags.query_queued_per_tenant_max,
        demotes_busy_tenants: flags.query_demotes_busy_tenants,
        // A waiting query holds a connection, and pushes and probes need the rest.
        max_backlog: flags.web_connections_max.map_or(QUERY_BACKLOG_MAX, |connections| connections.div_ceil(4)),
        max_samples: flags.query_samples_max,
        memory_limit: flags.query_memory_bytes_max,
        results_cache_bytes: flags.query_results_cache_bytes,
        lookback: flags.query_lookback,
        memory: memory.clone(),
        parser: parser_options(|name| flags.feature(name)),
        delayed_name_removal: flags.feature("promql-delayed-name-removal"),
        type_and_unit_labels: flags.feature("type-and-unit-labels"),
        use_start_timestamps: flags.feature("use-start-timestamps"),
        histograms_as_classic: flags.feature("promql-native-histograms-as-classic"),
        subquery_step: loaded.config.global.evaluation_interval.as_std(),
        parallelism: flags.node.cores,
        ..EngineOptions::default()
    };

    let engine = Engine::new(node.source().clone(), options, clock.clone()).map_err(StartError::Engine)?;
    match node.workers() {
        Some((placement, channels)) => engine.with_workers(placement, channels).map_err(StartError::Engine),
        None => Ok(engine),
    }
}
