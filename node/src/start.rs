//! Opens the node, and starts and connects all parts of the server.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use parking_lot::RwLock;
use pharos_alerting::notifier::Notifier;
use pharos_alerting::remote_alertmanagers::Alertmanagers;
use pharos_auth::{Authenticator, TokenHash, read_operator_token};
use pharos_cluster::agreed_clock::{AgreedClock, ClockMetrics};
use pharos_cluster::member::Phase;
use pharos_config::Loaded;
use pharos_ingest::ha::Tracker;
use pharos_ingest::receive::{self, MetadataStore, Receiver, ReceiverConfig};
use pharos_ingest::scrape::ScrapeFeatures;
use pharos_ingest::scrape::target::ExternalAddress;
use pharos_maintenance::retention::Retention;
use pharos_memory::MemoryBudget;
use pharos_model::fixed_bound::FixedBound;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, Supervisor, TenantId};
use pharos_query::{Engine, EngineOptions};
use pharos_remote_read::{Metrics as RemoteReadMetrics, RemoteRead};
use pharos_remote_write::manager::{Origin, RemoteWrite};
use pharos_remote_write::{Clients, KnownMetadata, Metrics as RemoteWriteMetrics};
use pharos_replica::applied_version::AppliedVersion;
use pharos_replica::host::RealHost;
use pharos_replica::leader_costs::CostReporter;
use pharos_replica::tasks::Tasks;
use pharos_watch::Latest;
use pharos_write::ha_log::HomePartitions;
use pharos_write::remote_write::LedPartitions;
use pharos_write::tenant_limits;
use pharos_write::tenant_usage::UsageSource;
use prometheus::Registry;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::alerting::alertmanager::{Checked, OwnAlertmanager};
use crate::alerting::backfill;
use crate::alerting::backtest::BacktestGate;
use crate::alerting::budget::BudgetMonitor;
use crate::alerting::emergency;
use crate::alerting::health::HealthMonitor;
use crate::alerting::peer_handlers;
use crate::alerting::rules::{self, ClusterStore, RuleFiles, Rules};
use crate::alerting::tenants::Tenants;
use crate::connection_limit::ConnectionUsage;
use crate::deleted_tenants::DeletionTasks;
use crate::flags::ServerFlags;
use crate::kubernetes::{self, Kubernetes};
use crate::memory_budget::MemoryWatch;
use crate::query_threads::QueryThreads;
use crate::read::active_queries;
use crate::read::lookup::LookupGate;
use crate::read::query_log::QueryLogs;
use crate::start_error::StartError;
use crate::usage::Reads;
use crate::views::ClusterViews;
use crate::write::otlp;
use crate::write::scrape_threads::ScrapeThreads;
use crate::write::scraping::{self, Scraping, ScrapingContext};
use crate::write::sender_health::SenderHealth;
use crate::{
    App, LocalScrapes, MemoryShares, Node, NodeContext, RemoteReadClients, Services, cluster_move, config, log,
    notices, parser_options, process_metrics, readiness,
};

/// Maximum number of metrics per tenant for which senders may store metadata such as type and help.
const METADATA_METRICS_MAX: usize = 20_000;
/// Maximum number of waiting queries on an overloaded node, unless `--web.max-connections` is set.
const QUERY_BACKLOG_MAX: usize = 128;
/// Waiting pushes leave this many connections for running pushes, queries and probes.
const CONNECTIONS_WITHOUT_WAITING_PUSHES: usize = 1024;

/// The process state that exists before the node is open.
#[derive(Debug)]
pub struct ProcessContext {
    pub started_ms: i64,
    pub registry: Registry,
    pub web: SocketAddr,
    pub uses_tls: bool,
    pub connections: ConnectionUsage,
    pub phase: watch::Sender<Phase>,
    pub stop: CancellationToken,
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
    begun: ProcessContext,
) -> LocalBoxFuture<'static, Result<Arc<App>, StartError>> {
    Box::pin(start_parts(flags, clock, files, begun))
}

async fn start_parts(
    mut flags: ServerFlags,
    clock: Arc<dyn Clock>,
    files: ConfigFiles,
    begun: ProcessContext,
) -> Result<Arc<App>, StartError> {
    let registry = begun.registry;
    process_metrics::register(&registry)?;
    let agreed_clock = Arc::new(AgreedClock::new(clock, ClockMetrics::register(&registry)?));
    let clock: Arc<dyn Clock> = agreed_clock.clone();
    let config_metrics = config::Metrics::register(&registry)?;
    let retention = Retention::new(&flags.node);
    retention.register(&registry)?;
    FixedBound::register(&registry)?;
    let query_threads = QueryThreads::start().map_err(StartError::Threads)?;
    let runtimes = query_threads.runtimes();
    let shares = MemoryShares::of(&flags);
    shares.publish(&registry)?;
    let budget = MemoryBudget::new(shares.queries);
    registry.register(Box::new(budget.metrics().clone()))?;
    let lookups = Arc::new(LookupGate::new(&flags, budget.clone(), &registry)?);
    let context = NodeContext {
        host: Arc::new(RealHost),
        clock: agreed_clock,
        registry: registry.clone(),
        supervisor: Supervisor::register(&registry, clock.clone(), tokio::time::sleep)?,
        query_runtimes: runtimes.clone(),
        memory: budget.clone(),
        shares,
        phase: begun.phase,
        web: begun.web,
    };
    cluster_move::resume(&mut flags.node).map_err(StartError::Move)?;
    let node = Box::pin(Node::open(&flags.node, retention, context)).await?;
    node.cluster.set_alerts_dry_run(flags.alertmanager.is_dry_run);
    let limits = AppliedVersion::default();
    let documents = node.meta().documents().latest();
    let (mut config, rule_files) = config::first(&flags, files.loaded, files.rules, &node, &clock);
    let loaded = &config.loaded;
    log::set_level(&loaded.config.runtime.log_level);
    node.router().set_out_of_order_window(config::out_of_order_window(loaded));
    node.router().set_stale_series_threshold(config::stale_series_threshold(loaded));
    tenant_limits::apply_new_version(&limits, &documents, node.limits(), node.router(), flags.node.series_limit);
    node.follow_drop_rules();
    let reads = Arc::new(Reads::new(node.clone(), lookups.clone(), &flags, &registry)?);

    let config_dir = flags.config_file.parent().map(PathBuf::from).unwrap_or_default();
    let views = ClusterViews::new(node.clone(), config_dir, scraping::client_context(clock.clone()), &registry)?;
    views.follow();
    let views = Arc::new(views);
    let stores = RemoteRead::new(scraping::client_context(clock.clone()), RemoteReadMetrics::register(&registry)?);
    stores.set(stores.open(&loaded.config)?);
    let remote_read_clients = Arc::new(RemoteReadClients { stores, node: node.clone(), clock: clock.clone() });
    let engine = engine(&flags, loaded, &budget, &node, &clock)?
        .with_observer(reads.clone())
        .with_runtimes(runtimes)
        .with_views(views.clone())
        .with_remote_stores(remote_read_clients.clone());
    registry.register(Box::new(engine.metrics().clone()))?;
    let metadata_labels = flags.feature("type-and-unit-labels");
    let receiver = Receiver::new(
        ReceiverConfig {
            metadata_labels,
            cache_bytes_max: shares.series_cache_max(),
            requests_waiting_max: begun.connections.limit.saturating_sub(CONNECTIONS_WITHOUT_WAITING_PUSHES),
            ..ReceiverConfig::new(u128::from_le_bytes(pharos_maintenance::open_error::random_bytes()?))
        },
        node.router().clone(),
        Arc::new(MetadataStore::new(METADATA_METRICS_MAX)),
        clock.clone(),
        receive::Metrics::register(&registry)?,
    );
    let ha_tracker = Arc::new(Tracker::new(Arc::new(HomePartitions(node.cluster.clone())), clock.clone(), &registry)?);
    let led = node.led(TenantId::anonymous());
    let context = ScrapingContext {
        ownership: node.ownership(&led),
        seed: node.cluster_seed(),
        secret: u128::from_le_bytes(pharos_maintenance::open_error::random_bytes()?),
        features: ScrapeFeatures {
            start_timestamps: flags.reads_starts(),
            type_and_unit_labels: metadata_labels,
            openmetrics2: flags.feature("openmetrics2"),
        },
        drop_rules: node.drop_rules().clone(),
        bodies_bytes_max: shares.scrape_bodies,
        query_memory: budget.clone(),
        threads: ScrapeThreads::start().map_err(|error| StartError::Scrape(error.to_string()))?,
    };
    let scraping = Scraping::start(node.router().clone(), clock.clone(), context, &registry)?;
    scraping.apply(loaded, &[]).await.map_err(StartError::Scrape)?;
    let external = external_address(&flags, begun.uses_tls);
    let engine = Arc::new(engine);
    let query_logs = QueryLogs::register(clock.clone(), &registry)?;
    query_logs.apply(&engine, query_logs.open(&loaded.config.global.query_log_file).map_err(StartError::QueryLog)?);
    active_queries::serve_peers(&node.handlers, &engine);
    let (tenant, memory) = (TenantId::anonymous(), budget.clone());
    let store = ClusterStore {
        engine: engine.clone(),
        node: node.clone(),
        receiver: receiver.clone(),
        tenant,
        memory,
        sources: None,
        shared_scans: None,
        origin: None,
        parsed: Arc::default(),
        alert_account: None,
        costs: Arc::default(),
        group_cost: None,
        outage_reads: None,
    };
    let (finding, supervisor) = (scraping.alertmanager_discovery(), node.supervisor().clone());
    let alertmanagers = Alertmanagers::start(flags.notifications, finding, supervisor, &registry)?;
    let external_url: Arc<str> = format!("{}://{}{}", external.scheme, external.host, flags.web_external_prefix).into();
    let prometheus_data = notices::prometheus_data(&flags.node.storage_path, &notices::own_url(&flags, &external));
    let dry_run = flags.alertmanager.is_dry_run.then(|| notices::DRY_RUN.to_owned());
    for notice in prometheus_data.clone().into_iter().chain(dry_run) {
        tracing::warn!("{notice}");
        flags.warnings.push(notice);
    }
    let alertmanager = Arc::new(OwnAlertmanager::new(node.clone(), &flags, external_url.clone(), &registry)?);
    alertmanager.take_over_silences().await;
    cluster_move::finish(&alertmanager, &flags.node).await.map_err(StartError::Move)?;
    let first = alertmanager.read_first(&documents)?;
    // Alerting starts with the objects, because it would otherwise take their alerts for resolved.
    let inputs = kubernetes::inputs(loaded, first.as_ref().and_then(Checked::global), &node);
    let kubernetes = Box::pin(Kubernetes::open(&flags, &node, inputs, &scraping, &registry)).await?;
    let objects = kubernetes.applied();
    objects.add_external_labels(&mut config.loaded);
    let (loaded, own_objects) = (&config.loaded, objects.of_anonymous());
    if !objects.jobs.is_empty() {
        objects.note_failed_jobs(&scraping.apply_jobs(loaded, &objects.jobs).await);
    }
    alertmanagers.apply(&loaded.config).await.map_err(|error| StartError::Alertmanagers(error.to_string()))?;
    alertmanager.set_rules(&loaded.config, rule_files.groups.iter().chain(&own_objects.groups));
    alertmanager.set_routings(own_objects.routings.clone());
    alertmanager.apply(first).map_err(StartError::NotificationLog)?;
    peer_handlers::serve_own(&node.handlers, &alertmanager);
    let scrapes = Arc::new(LocalScrapes { status: scraping.status(), external, metadata: receiver.metadata().clone() });
    scrapes.serve_peers(&node.handlers);
    let known = scrapes.clone();
    let metadata = KnownMetadata::new(move || {
        let families = known.families(&TenantId::anonymous(), None).into_iter();
        families.map(|family| (family.name, family.metadata)).collect()
    });
    let cluster = http::HeaderValue::from_str(node.cluster_id()).expect("a cluster's id is a hexadecimal number");
    let remote_write = RemoteWrite::start(
        Arc::new(LedPartitions::new(node.local.clone())),
        Clients { context: scraping::client_context(clock.clone()), clouds: scraping::clouds() },
        node.supervisor().clone(),
        RemoteWriteMetrics::register(&registry)?,
        Origin { cluster, tenant: TenantId::anonymous(), metadata },
    );
    remote_write.apply(&loaded.config)?;
    let notifiers: Vec<Arc<dyn Notifier>> = vec![alertmanagers.notifier(), alertmanager.clone()];
    let threads = query_threads.rule_groups();
    let rules = Rules::new(store.clone(), led.clone(), notifiers, &flags, external_url.clone(), threads, &registry)?;
    rules.apply(rule_files, &own_objects.groups, loaded).await;
    let tenants =
        Tenants::start(store.clone(), led.clone(), &rules, &alertmanager, objects.alerting.clone(), &flags, &registry)?;
    peer_handlers::serve_tenants(&node.handlers, &tenants);
    let health_monitor = HealthMonitor {
        node: node.clone(),
        rules: rules.manager().clone(),
        alertmanager: alertmanager.clone(),
        tenants: tenants.clone(),
        views: views.clone(),
        external_alertmanagers: alertmanagers.notifier(),
        external_url,
        has_rules: !flags.node.is_only_alertmanager && !flags.node.is_query_node(),
    };
    health_monitor.start(&registry)?;
    let (own, queries) = (alertmanager.clone(), budget.clone());
    BudgetMonitor { node: node.clone(), alertmanager: own, tenants: tenants.clone(), queries, shares }
        .start(&registry)?;
    let deletions = DeletionTasks {
        node: node.clone(),
        engine: engine.clone(),
        metadata: receiver.metadata().clone(),
        delete_delay: flags.node.object_delete_delay,
    };
    let tasks = Tasks::new(node.supervisor().clone());
    deletions.start(&tasks, &registry)?;
    let costs = CostReporter {
        cluster: node.cluster.clone(),
        led: led.clone(),
        scrapes: scraping.status(),
        rules: store.costs.clone(),
        gauge: CostReporter::gauge()?,
    };
    registry.register(Box::new(costs.gauge.clone()))?;
    tasks.spawn("leader-costs", Need::Optional, costs, CostReporter::run);
    let sender_health = SenderHealth {
        cluster: node.cluster.clone(),
        connections: begun.connections,
        receiver: receiver.clone(),
        queries: budget.clone(),
        cache_share_bytes: shares.series_cache,
    };
    tasks.spawn("sender-health", Need::Optional, sender_health, SenderHealth::run);
    node.usage.rates.metrics.register(&registry)?;
    tasks.spawn("tenant-metrics", Need::Optional, node.usage.clone(), UsageSource::export);
    let sweeper = scraping.sweeper();
    config_metrics.show(&config);
    config::publish(&config, &node);
    let scrape_setup = scraping.setup();
    let app = App::new(Services {
        backtests: BacktestGate::register(&registry)?,
        parser_options: parser_options(|name| flags.feature(name)),
        auth: Arc::new(Authenticator::new(
            node.meta().documents(),
            flags.auth_required,
            files.operator_token,
            scraping::client_context(clock.clone()),
            &registry,
        )?),
        otlp: RwLock::new(otlp::settings(&flags, &config.loaded.config.otlp)),
        flags,
        prometheus_data,
        clock,
        registry,
        node,
        engine,
        memory: budget,
        memory_shares: shares,
        lookups,
        reads,
        _query_threads: query_threads,
        receiver,
        ha_tracker,
        rules,
        alertmanagers,
        alertmanager,
        tenants,
        kubernetes,
        tasks,
        remote_read_clients,
        views,
        remote_write,
        scraping: tokio::sync::Mutex::new(Some(scraping)),
        started_ms: begun.started_ms,
        stop: begun.stop,
        config: RwLock::new(Arc::new(config)),
        scrapes,
        config_metrics,
        query_logs,
        limits,
    });
    kubernetes::start(&app);
    scraping::start_reporting_hindrances(&app, sweeper.options.metrics.clone());
    scraping::start_sweeping(&app, sweeper);
    backfill::start(&app, led)?;
    emergency::start(&app, store, scrape_setup)?;
    crate::inputs::start(&app)?;
    MemoryWatch::start(&app)?;
    app.reads.start_recording(&app.tasks);
    Box::pin(readiness::start(&app)).await;
    Ok(app)
}

/// Returns the address at which users reach this node: the external URL, or else the host name and the first listen
/// port.
fn external_address(flags: &ServerFlags, uses_tls: bool) -> ExternalAddress {
    let first = flags.listen_addresses.first().map_or("", String::as_str);
    let listen_port = first.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(0);
    match flags.web_external_url.split_once("://") {
        Some((scheme, rest)) => ExternalAddress {
            scheme: scheme.to_owned(),
            host: rest.split('/').next().unwrap_or_default().to_owned(),
            listen_port,
        },
        None => {
            let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
            let scheme = if uses_tls { "https" } else { "http" };
            ExternalAddress { scheme: scheme.into(), host: format!("{name}:{listen_port}"), listen_port }
        }
    }
}

fn engine(
    flags: &ServerFlags,
    loaded: &Loaded,
    memory: &MemoryBudget,
    node: &Node,
    clock: &Arc<dyn Clock>,
) -> Result<Engine, StartError> {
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
        subquery_step: loaded.config.global.evaluation_interval.as_std(),
        ..EngineOptions::default()
    };
    let engine = Engine::new(node.source().clone(), options, clock.clone()).map_err(StartError::Engine)?;
    match node.workers() {
        Some((placement, channels)) => engine.with_workers(placement, channels).map_err(StartError::Engine),
        None => Ok(engine),
    }
}
