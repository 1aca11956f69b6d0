//! Opens the node, and starts and connects all parts of the server.
//!
//! The start has phases, and each uses only those before it: [`store`], [`queries`], [`ingestion`] and [`alerting`].
//! The background work that needs the whole [`App`] starts last.

mod alerting;
mod ingestion;
mod queries;
mod store;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use parking_lot::RwLock;
use pharos_auth::{Authenticator, TokenHash, read_operator_token};
use pharos_cluster::member::Phase;
use pharos_cluster::meta::Documents;
use pharos_config::Loaded;
use pharos_ingest::scrape::target::ExternalAddress;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, Periods, TenantId};
use pharos_replica::applied_version::AppliedVersion;
use pharos_replica::host::Host;
use pharos_replica::leader_costs::CostReporter;
use pharos_replica::tasks::Tasks;
use pharos_watch::Latest;
use pharos_write::tenant_limits;
use pharos_write::tenant_usage::UsageSource;
use prometheus::Registry;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::alerting::{Alerting, AlertingInputs};
use self::ingestion::Ingestion;
use self::queries::Queries;
use self::store::OpenStore;
use crate::alerting::backtest::BacktestGate;
use crate::alerting::rules::{self, ClusterStore, RuleFiles};
use crate::alerting::{backfill, emergency, late_sources};
use crate::connection_limit::ConnectionUsage;
use crate::deleted_tenants::DeletionTasks;
use crate::flags::ServerFlags;
use crate::load_monitor::LoadMonitor;
use crate::memory_budget::MemoryWatch;
use crate::start_error::StartError;
use crate::write::{otlp, scraping};
use crate::{
    App, Node, Services, config, kubernetes, log, notices, parser_options, protections, readiness, self_monitoring,
};

/// The process state that exists before the node is open.
#[derive(Debug)]
pub struct ProcessContext {
    pub host: Arc<dyn Host>,
    pub started_ms: i64,
    pub registry: Registry,
    pub web: SocketAddr,
    pub uses_tls: bool,
    pub connections: ConnectionUsage,
    pub phase: watch::Sender<Phase>,
    pub stop: CancellationToken,
    /// Has the allocator return freed memory at once, or after its usual delay again. It may block while it returns memory.
    pub return_freed_memory_at_once: fn(bool),
    /// The times that the process will import from the data of a Prometheus.
    pub pending_history: Periods,
}

/// The contents of `--config.file`, of the rule files that it references, and of `--auth.operator-token-file`.
#[derive(Debug)]
pub struct ConfigFiles {
    pub(crate) loaded: Loaded,
    rules: RuleFiles,
    operator_token: Option<TokenHash>,
}

impl ConfigFiles {
    pub fn read(flags: &ServerFlags) -> Result<Self, StartError> {
        protections::check(flags)?;
        let loaded = config::read_file(flags)
            .map_err(|source| StartError::Config { path: flags.config_file.clone(), source })?;
        let rules = rules::read(&loaded, flags, &parser_options(|name| flags.feature(name)))?;
        let read_token = |path: &PathBuf| {
            read_operator_token(path).map_err(|reason| StartError::OperatorToken { path: path.clone(), reason })
        };
        let operator_token = flags.auth_operator_token_file.as_ref().map(read_token).transpose()?;
        Ok(Self { loaded, rules, operator_token })
    }
}

pub fn open(
    flags: ServerFlags,
    clock: Arc<dyn Clock>,
    files: ConfigFiles,
    process: ProcessContext,
) -> LocalBoxFuture<'static, Result<Arc<App>, StartError>> {
    Box::pin(start_app(flags, clock, files, process))
}

async fn start_app(
    mut flags: ServerFlags,
    clock: Arc<dyn Clock>,
    files: ConfigFiles,
    process: ProcessContext,
) -> Result<Arc<App>, StartError> {
    let store = Box::pin(OpenStore::open(&mut flags, clock, &process)).await?;
    let OpenStore { node, clock, registry, .. } = &store;
    if let Some(key) = &flags.recovery_key {
        Box::pin(crate::joining::write_first_policy(node, key)).await;
    }

    self_monitoring::serve_peers(node, registry);
    if node.host.has_own_process() {
        protections::record(&flags);
    }

    let documents = node.meta().documents().latest();
    let (mut config, rule_files) = config::first(&flags, files.loaded, files.rules, node, clock);
    let limits = configure_store(node, &flags, &config.loaded, &documents);
    let address = external_address(&flags, process.web, process.uses_tls);
    add_notices(&mut flags);
    expect_history(node, process.pending_history.clone(), &config.loaded);

    let queries = Queries::start(&store, &flags, &config.loaded)?;
    let connections_max = process.connections.limit;
    let ingestion =
        Box::pin(Ingestion::start(&store, &flags, &config.loaded, address.clone(), connections_max)).await?;
    let auth = Authenticator::new(
        node.meta().documents(),
        flags.auth_required,
        files.operator_token,
        node.client_context(),
        registry,
    )?;
    let auth = Arc::new(auth);
    let rule_store = rule_store(&store, &queries, &ingestion, &auth);
    let inputs = AlertingInputs {
        store: &store,
        flags: &flags,
        documents: &documents,
        address: &address,
        queries: &queries,
        ingestion: &ingestion,
        rule_store: &rule_store,
    };
    let alerting = Box::pin(Alerting::start(inputs, &mut config.loaded, rule_files)).await?;
    let tasks = start_tasks(&store, &flags, &queries, &ingestion, &rule_store)?;

    let config_metrics = config::Metrics::register(registry)?;
    config_metrics.show(&config);
    config::publish(&config, node);

    let sweeper = ingestion.scraping.sweeper();
    let scrape_setup = ingestion.scraping.setup();
    let app = App::new(Services {
        backtests: BacktestGate::register(registry)?,
        parser_options: parser_options(|name| flags.feature(name)),
        otlp: RwLock::new(otlp::settings(&flags, &config.loaded.config.otlp)),
        auth,
        flags,
        started_ms: process.started_ms,
        stop: process.stop,
        config: RwLock::new(Arc::new(config)),
        config_metrics,
        limits,
        tasks,

        node: store.node,
        clock: store.clock,
        registry: store.registry,
        memory: store.memory,
        memory_shares: store.shares,
        _query_threads: store.query_threads,

        engine: queries.engine,
        lookups: queries.lookups,
        reads: queries.reads,
        views: queries.views,
        remote_read_clients: queries.remote_read_clients,
        query_logs: queries.logs,

        receiver: ingestion.receiver,
        ha_tracker: ingestion.ha_tracker,
        scraping: tokio::sync::Mutex::new(Some(ingestion.scraping)),
        scrapes: ingestion.scrapes,

        rules: alerting.rules,
        alertmanager: alerting.alertmanager,
        alertmanagers: alerting.alertmanagers,
        tenants: alerting.tenants,
        kubernetes: alerting.kubernetes,
        remote_write: alerting.remote_write,
    });

    kubernetes::start(&app);
    LoadMonitor::start(&app, process.connections, sweeper.options.metrics.clone())?;
    scraping::start_watching(&app, sweeper.status.clone(), sweeper.pending.clone());
    scraping::start_sweeping(&app, sweeper);
    backfill::start(&app, ingestion.led)?;
    late_sources::repair::start(&app)?;
    emergency::start(&app, rule_store, scrape_setup)?;
    crate::inputs::start(&app)?;
    self_monitoring::faults::start(&app);
    if app.node.host.has_own_process() {
        MemoryWatch::start(&app, process.return_freed_memory_at_once)?;
    }
    app.reads.start_recording(&app.tasks);
    app.reads.start_storing_usage(&app.tasks);
    Box::pin(readiness::start(&app)).await;
    Ok(app)
}

/// Applies the settings that must be in effect before the first sample arrives. Returns the version of the limits.
fn configure_store(node: &Arc<Node>, flags: &ServerFlags, loaded: &Loaded, documents: &Documents) -> AppliedVersion {
    log::set_level(&loaded.config.runtime.log_level);
    node.router().set_out_of_order_window(config::out_of_order_window(loaded, flags));
    node.router().set_stale_series_threshold(config::stale_series_threshold(loaded));

    let limits = AppliedVersion::default();
    tenant_limits::apply_new_version(&limits, documents, node.limits(), node.router(), flags.node.series_limit);
    node.follow_drop_rules();
    limits
}

/// Logs the notices of this start and adds them to the warnings.
fn add_notices(flags: &mut ServerFlags) {
    let dry_run = flags.alertmanager.is_dry_run.then(|| notices::DRY_RUN.to_owned());
    for notice in dry_run.into_iter().chain(notices::storage_on_nfs(&flags.node.storage_path)) {
        tracing::warn!("{notice}");
        flags.warnings.push(notice);
    }
}

fn expect_history(node: &Node, pending: Periods, loaded: &Loaded) {
    let global = &loaded.config.global;
    let interval = global.scrape_interval.as_std().max(global.evaluation_interval.as_std());
    node.old_history.expect(pending, node.clock().now_ms(), interval.as_millis() as i64);
}

/// Returns what the rules of the tenant `anonymous` read and write. The other users of rules derive theirs from it.
fn rule_store(store: &OpenStore, queries: &Queries, ingestion: &Ingestion, auth: &Arc<Authenticator>) -> ClusterStore {
    ClusterStore {
        engine: queries.engine.clone(),
        node: store.node.clone(),
        receiver: ingestion.receiver.clone(),
        tenant: TenantId::anonymous(),
        memory: store.memory.clone(),
        sources: None,
        auth: Some(Arc::clone(auth)),
        source_access: None,
        shared_scans: None,
        origin: None,
        parsed: Arc::default(),
        group: None,
        alert_account: None,
        costs: Arc::default(),
        group_cost: None,
        outage_reads: None,
    }
}

/// Starts the tasks that forget deleted tenants, and those that report on partitions and tenants.
fn start_tasks(
    store: &OpenStore,
    flags: &ServerFlags,
    queries: &Queries,
    ingestion: &Ingestion,
    rule_store: &ClusterStore,
) -> Result<Tasks, StartError> {
    let OpenStore { node, registry, .. } = store;
    let tasks = Tasks::new(node.supervisor().clone());

    let deletions = DeletionTasks {
        node: node.clone(),
        engine: queries.engine.clone(),
        metadata: ingestion.receiver.metadata().clone(),
        delete_delay: flags.node.object_delete_delay,
    };
    deletions.start(&tasks, registry)?;

    let costs = CostReporter {
        cluster: node.cluster.clone(),
        led: ingestion.led.clone(),
        scrapes: ingestion.scraping.status(),
        rules: rule_store.costs.clone(),
        gauge: CostReporter::gauge()?,
    };
    registry.register(Box::new(costs.gauge.clone()))?;
    tasks.spawn("leader-costs", Need::Optional, costs, CostReporter::run);

    node.usage.rates.metrics.register(registry)?;
    tasks.spawn("tenant-metrics", Need::Optional, node.usage.clone(), UsageSource::export);
    Ok(tasks)
}

/// Returns the address at which users reach this node: the external URL, or else the host name and the first listen
/// port. `web` is the address of the first listener.
fn external_address(flags: &ServerFlags, web: SocketAddr, uses_tls: bool) -> ExternalAddress {
    let first = flags.listen_addresses.first().map_or("", String::as_str);
    let listen_port = first.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(0);
    match flags.web_external_url.split_once("://") {
        Some((scheme, rest)) => ExternalAddress {
            scheme: scheme.to_owned(),
            host: rest.split('/').next().unwrap_or_default().to_owned(),
            listen_port,
        },
        None => {
            // The host name does not lead to a node that listens only on loopback.
            let name = if flags.listen_addresses.len() == 1 && web.ip() == Ipv4Addr::LOCALHOST {
                "localhost".to_owned()
            } else {
                rustix::system::uname().nodename().to_string_lossy().into_owned()
            };
            let scheme = if uses_tls { "https" } else { "http" };
            ExternalAddress { scheme: scheme.into(), host: format!("{name}:{listen_port}"), listen_port }
        }
    }
}
