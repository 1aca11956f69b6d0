//! One running server. This crate connects the subsystem crates, and has the features that need both the replicated
//! store and the query engine: reads across nodes, views, usage reports, built-in alerts, the alerting of tenants,
//! backtests and backfills. It knows nothing of the HTTP API.
//!
//! [`Node`] is the replicated store: the Raft groups, the replicas behind them and the connections to peers. [`App`]
//! adds the services that run on top of it: queries, scraping, rules and the Alertmanager.
//!
//! The modules below are listed from the top of the dependency order to the bottom. Work that only a partition's leader
//! may do, such as sealing, retention, scraping and rule evaluation, first checks leadership through [`pharos_replica`].

// The process: its flags, its version, and the formats of its output.
pub mod build_info;
pub mod connection_limit;
pub mod flags;
pub mod json;
pub mod log;

// Startup, configuration and shutdown.
mod cluster_status;
pub mod config;
mod inputs;
pub mod joining;
mod lifecycle;
mod load_monitor;
pub mod notices;
mod open;
mod protections;
mod readiness;
mod shutdown_deadline;
mod start;
mod start_check;
mod start_error;

// The paths through a node.
mod alerting;
mod deleted_tenants;
pub mod dropping;
mod kubernetes;
mod read;
pub mod usage;
mod write;

// The tenants that read other tenants and other clusters.
pub mod views;

// What those paths share.
mod machine;
mod memory_budget;
mod old_history;
mod owned_runtime;
mod peers;
mod process_metrics;
mod query_threads;
mod self_monitoring;
mod signals;

use std::ops::Deref;
use std::sync::Arc;

use parking_lot::RwLock;
use pharos_alerting::remote_alertmanagers::Alertmanagers;
use pharos_auth::Authenticator;
use pharos_cluster::member::Member;
use pharos_cluster::node as cluster;
use pharos_http_client::ClientContext;
use pharos_ingest::ha::Tracker;
use pharos_ingest::otlp::Settings as OtlpSettings;
use pharos_ingest::receive::{Receiver, TenantRules};
use pharos_ingest::scrape::{Ownership, OwnsAll};
use pharos_maintenance::Admin;
use pharos_maintenance::eras::Eras;
use pharos_maintenance::open_error::OpenError;
use pharos_maintenance::retention::Retention;
use pharos_maintenance::store_monitor::StoreMonitor;
use pharos_memory::MemoryBudget;
use pharos_model::{Clock, LabelSet, NodeId, Opaque, Supervisor, TenantId, TimestampMs};
use pharos_overload::Deadlines;
use pharos_promql::ParserOptions;
use pharos_query::distributed::{Channels, Placement, Worker};
use pharos_query::source::SeriesSource;
use pharos_query::{Engine, QueryError};
use pharos_remote_write::manager::RemoteWrite;
use pharos_replica::applied_version::AppliedVersion;
use pharos_replica::host::Host;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::ownership::OwnedPartitions;
use pharos_replica::peers::Handlers;
use pharos_replica::scrape_ownership::ScrapeOwnership;
use pharos_replica::tasks::Tasks;
use pharos_storage::manifest::{CommitError, Manifest};
use pharos_watch::Latest;
use pharos_write::guard::MemoryGuard;
use pharos_write::pushgateway::Pushgateway;
use pharos_write::router::WriteRouter;
use pharos_write::sources::SourceMonitor;
use pharos_write::tenant_limits::{self, TenantLimits};
use pharos_write::tenant_usage::UsageSource;
use prometheus::Registry;
use tokio_util::sync::CancellationToken;

use crate::flags::ServerFlags;
use alerting::alertmanager::OwnAlertmanager;
pub use alerting::instance::AlertmanagerInstance;
pub use alerting::replay::{ReplayRefused, RuleSet, known_outages};
use alerting::rules::Rules;
pub use alerting::rules::elements;
pub use alerting::{backfill, backtest, cluster_move, silences, tenants};
pub use config::Config;
pub use deleted_tenants::DeletionTasks;
use kubernetes::Kubernetes;
pub use kubernetes::KubernetesStatus;
pub use lifecycle::{run_until_stopped, stop_accepting};
pub use memory_budget::MemoryShares;
pub use old_history::HistoryReport;
pub use open::NodeContext;
pub use peers::load::process_cpu_seconds;
use query_threads::QueryThreads;
pub use read::index::{IndexRequest, Newest, NewestValue};
pub use read::label_counts::LabelCounts;
pub use read::lookup::{LookupGate, parse_patterns};
pub use read::partial::Completeness;
use read::query_log::QueryLogs;
pub use read::remote_read::RemoteReadClients;
pub use read::sql::SqlCaller;
pub use read::stored_times::{EvenTimes, StoredTimes};
use read::workers::WorkerPlacement;
pub use shutdown_deadline::enforce_shutdown_deadline;
pub use signals::{Request, Signals};
pub use start::{ConfigFiles, ProcessContext, open};
pub use start_error::StartError;
use write::scraping::Scraping;
pub use write::scraping::{client_context, discovery_options};
use write::targets::LocalScrapes;

/// A running node.
#[derive(Debug)]
pub struct Node {
    host: Arc<dyn Host>,
    cores: usize,
    cluster: Arc<cluster::RaftNode>,
    /// `None` on a standalone node.
    member: Option<Member>,
    local: Arc<LocalPartitions>,
    /// The handlers for the requests of other nodes.
    handlers: Arc<Handlers>,
    router: Arc<WriteRouter>,
    guard: Arc<MemoryGuard>,
    limits: Arc<TenantLimits>,
    sources: SourceMonitor,
    dropping: dropping::Dropping,
    old_history: old_history::OldHistory,
    usage: UsageSource,
    source: Arc<dyn SeriesSource>,
    partial_reads: read::partial::PartialReads,
    known_tenants: read::tenants::KnownTenants,
    worker: Worker,
    /// The scrapes and rule evaluations in progress.
    deadlines: Deadlines,
    gaps: Arc<alerting::health::Gaps>,
    input_differences: parking_lot::Mutex<inputs::Differences>,
    rule_document_problems: parking_lot::Mutex<Vec<String>>,
    /// The problems of the status that have lasted, if the cluster monitors itself.
    lasting_faults: parking_lot::Mutex<Vec<String>>,
    alert_budget: pharos_alerting::budget::AlertBudget,
    emergency: Arc<pharos_emergency::Exchange>,
    /// The tasks that run until the node closes.
    tasks: Tasks,
    eras: Eras,
    supervisor: Supervisor,
    clock: Arc<dyn Clock>,
    admin: Admin,
    store_monitor: StoreMonitor,
    /// Whether this process began with a restore, or with the catch-up of an old disk.
    is_restored: bool,
}

impl Node {
    pub fn router(&self) -> &Arc<WriteRouter> {
        &self.router
    }

    pub fn memory_guard(&self) -> &MemoryGuard {
        &self.guard
    }

    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    pub fn usage(&self) -> &UsageSource {
        &self.usage
    }

    pub fn pushgateway(&self) -> Pushgateway {
        Pushgateway { local: self.local.clone() }
    }

    /// Returns the tenant's current manifests of all partitions.
    pub async fn manifests(&self, tenant: &TenantId) -> Result<Vec<Arc<Manifest>>, CommitError> {
        self.local.manifests(tenant).await
    }

    /// Counts the error of a query if a limit of its tenant caused it, and returns it.
    pub fn counted(&self, error: QueryError) -> QueryError {
        if let QueryError::FetchLimit(exceeded) = &error {
            self.limits.count_refusal(exceeded.limit);
        }
        error
    }

    pub fn eras(&self) -> &Eras {
        &self.eras
    }

    pub fn limits(&self) -> &TenantLimits {
        &self.limits
    }

    /// Returns the progress of the senders of the tenants that have a `source_label`.
    pub fn sources(&self) -> &SourceMonitor {
        &self.sources
    }

    pub fn source(&self) -> &Arc<dyn SeriesSource> {
        &self.source
    }

    /// Returns the node's id, which is stable across restarts.
    pub fn id(&self) -> NodeId {
        self.cluster.node_id()
    }

    /// Returns the number of corrupt regions that were found when the WAL was opened.
    pub fn corruptions(&self) -> usize {
        self.cluster.recovery().quarantined.len()
    }

    pub fn retention(&self) -> &Retention {
        &self.admin.retention
    }

    /// Returns the placement and channels that queries use to reach other nodes, or `None` on a standalone node.
    pub fn workers(&self) -> Option<(Arc<dyn Placement>, Arc<dyn Channels>)> {
        self.member.as_ref()?;
        let channels = read::workers::channels(self.id(), self.worker.clone(), self.local.locator.peers().clone());
        Some((Arc::new(WorkerPlacement(self.local.locator.clone())), channels))
    }

    /// Returns a view of the partitions that this node leads. They determine which of the tenant's rule groups it
    /// evaluates and which targets it scrapes.
    pub fn led(&self, tenant: TenantId) -> Arc<OwnedPartitions> {
        Arc::new(OwnedPartitions::watch(&self.cluster, tenant, self.is_restored, self.clock.clone(), &self.supervisor))
    }

    /// Returns the filter for the targets that this node scrapes. A standalone node scrapes all of them.
    pub fn ownership(&self, led: &Arc<OwnedPartitions>) -> Arc<dyn Ownership> {
        match &self.member {
            Some(_) => Arc::new(ScrapeOwnership { led: led.clone(), local: self.local.clone() }),
            None => Arc::new(OwnsAll),
        }
    }

    /// Returns the clock that follows the cluster's agreed time.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Returns the context of this node's HTTP clients.
    fn client_context(&self) -> ClientContext {
        ClientContext { servers: self.host.http_servers(), ..client_context(self.clock.clone()) }
    }

    /// Returns the supervisor of this process's tasks, which tracks the tasks that keep failing.
    pub fn supervisor(&self) -> &Supervisor {
        &self.supervisor
    }

    /// Returns the cluster's id, which is the same on all nodes and never changes.
    pub fn cluster_id(&self) -> &str {
        &self.cluster.cluster().id
    }

    /// Returns a seed that is the same on all nodes and never changes.
    pub fn cluster_seed(&self) -> u64 {
        u128::from_str_radix(&self.cluster.cluster().id, 16).unwrap_or_default() as u64
    }

    /// Waits until the cluster has permanently removed this node.
    pub async fn removed(&self) {
        match &self.member {
            Some(member) => member.removed().await,
            None => std::future::pending().await,
        }
    }

    /// Waits until the WAL or a Raft group can no longer be written, and returns the reason.
    pub async fn log_failed(&self) -> String {
        self.cluster.failed().await
    }

    /// Waits until the object store turns out to be newer than the metadata, and returns the error.
    pub async fn store_is_newer(&self) -> OpenError {
        self.store_monitor.refusal().await
    }

    /// Returns the explanation if another cluster has taken over the object store.
    pub fn replacement(&self) -> Option<String> {
        self.store_monitor.replacement()
    }

    /// Returns whether the node still waits for its replicas to catch up or for its rules to load.
    pub fn is_starting(&self) -> bool {
        self.cluster.is_starting()
    }

    /// Makes the other nodes count this one as down, although it still serves requests.
    pub fn set_stopping(&self) {
        self.cluster.set_shutting_down();
    }

    pub fn is_stopping(&self) -> bool {
        self.cluster.is_leaving()
    }

    /// Transfers this node's leaderships while it still serves requests.
    pub async fn leave(&self) {
        if let Some(member) = &self.member {
            member.resign().await;
        }
    }

    /// Finishes the work that was accepted and closes the WAL.
    pub async fn close(&self) {
        self.tasks.shutdown().await;
        match &self.member {
            Some(member) => member.shutdown().await,
            None => self.cluster.shutdown().await,
        }
        self.handlers.clear();
    }
}

/// All state that a request may need. It is created once the node is open and lives as long as the process.
#[derive(Debug)]
pub struct App(Opaque<Services>);

/// The fields of an [`App`], which dereferences to them.
#[derive(Debug)]
pub struct Services {
    pub flags: ServerFlags,
    pub clock: Arc<dyn Clock>,
    pub registry: Registry,
    pub parser_options: ParserOptions,
    pub node: Arc<Node>,
    pub auth: Arc<Authenticator>,
    pub engine: Arc<Engine>,
    /// The memory budget that queries, lookups and their responses are charged to.
    pub memory: MemoryBudget,
    pub memory_shares: MemoryShares,
    pub lookups: Arc<LookupGate>,
    pub reads: Arc<usage::Reads>,
    _query_threads: QueryThreads,
    pub receiver: Arc<Receiver>,
    pub ha_tracker: Arc<Tracker>,
    pub rules: Rules,
    backtests: backtest::BacktestGate,
    /// The external Alertmanagers.
    pub alertmanagers: Alertmanagers,
    pub alertmanager: Arc<OwnAlertmanager>,
    /// The rules and Alertmanagers of the tenants other than `anonymous`.
    pub tenants: tenants::Tenants,
    kubernetes: Kubernetes,
    /// The tasks that end as soon as the shutdown begins.
    tasks: Tasks,
    /// The remote read endpoints that queries also read from.
    pub remote_read_clients: Arc<RemoteReadClients>,
    pub views: Arc<views::ClusterViews>,
    /// The senders that forward ingested samples to remote write endpoints.
    pub remote_write: RemoteWrite,
    pub started_ms: TimestampMs,
    /// Cancelled when shutdown begins. The node keeps serving requests for a while afterwards.
    pub stop: CancellationToken,
    /// `None` once the node is shutting down.
    scraping: tokio::sync::Mutex<Option<Scraping>>,
    scrapes: Arc<LocalScrapes>,
    config: RwLock<Arc<Config>>,
    /// The OTLP settings of the current configuration.
    otlp: RwLock<Arc<OtlpSettings>>,
    config_metrics: config::Metrics,
    query_logs: QueryLogs,
    limits: AppliedVersion,
}

impl Deref for App {
    type Target = Services;

    fn deref(&self) -> &Services {
        &self.0
    }
}

impl App {
    fn new(services: Services) -> Arc<Self> {
        Arc::new(Self(Opaque::new(services)))
    }

    /// Returns the configuration in effect.
    pub fn config(&self) -> Arc<Config> {
        self.config.read().clone()
    }

    /// Returns the current settings for converting OTLP metrics to series.
    pub fn otlp_settings(&self, tenant: &TenantId) -> Arc<OtlpSettings> {
        let shared = OtlpSettings::clone(&self.otlp.read());
        let keys = self.node.limits.of(tenant);
        Arc::new(shared.overridden(|config| keys.override_otlp(config), keys.otel_native_delta_ingestion))
    }

    /// Returns the rules for a remote write or OTLP request.
    pub fn tenant_rules(&self, tenant: &TenantId) -> TenantRules {
        let drops = self.node.drop_rules().of(tenant);
        let sources = self.node.sources.rules(tenant);
        TenantRules { drops, sources, ..self.node.limits.receiver_rules(tenant, &self.ha_tracker) }
    }

    /// Applies the newest version of the limits, unless it has already been tried.
    pub(crate) fn follow_limits(&self) {
        let documents = self.node.meta().documents().latest();
        tenant_limits::apply_new_version(
            &self.limits,
            &documents,
            &self.node.limits,
            &self.node.router,
            self.flags.node.series_limit,
        );
    }

    /// Returns the external labels, which are added to data that leaves this node.
    pub fn external_labels(&self) -> LabelSet {
        LabelSet::from_pairs(self.config().loaded.config.global.external_labels.iter())
    }
}

/// Returns the PromQL parser options for the enabled features.
pub fn parser_options(has_feature: impl Fn(&str) -> bool) -> ParserOptions {
    ParserOptions {
        experimental_functions: has_feature("promql-experimental-functions"),
        // Always enabled since Prometheus 3.14.
        duration_expressions: true,
        extended_range_selectors: true,
        binop_fill_modifiers: has_feature("promql-binop-fill-modifiers"),
        type_and_unit_labels: has_feature("type-and-unit-labels"),
        auto_recording_metadata: has_feature("auto-recording-metadata"),
    }
}
