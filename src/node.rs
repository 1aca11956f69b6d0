//! The wiring layer: connects the subsystem crates into one running server. It knows nothing of HTTP.
//!
//! [`Node`] is the replicated store: the Raft groups, the replicas behind them and the connections to peers. [`App`]
//! adds the services that run on top of it: queries, scraping, rules and the Alertmanager.
//!
//! The modules below are listed from the top of the dependency order to the bottom. Work that only a partition's leader
//! may do, such as sealing, retention, scraping and rule evaluation, first checks leadership through [`replicas`].

// Startup, configuration and shutdown.
mod cluster_status;
pub mod config;
mod lifecycle;
mod open;
mod peer_api;
mod start;
mod start_error;

// The paths through a node.
mod alerting;
mod maintenance;
mod read;
mod write;

// What those paths share.
mod applied_version;
mod disk_space;
mod open_error;
mod peers;
mod process_metrics;
mod replicas;
mod signals;

use std::sync::Arc;
use std::time::Duration;

pub use alerting::silences;
pub use open_error::OpenError;
use pharos_cluster::member::Member;
use pharos_cluster::node as cluster;
use pharos_ingest::scrape::{Ownership, OwnsAll};
use pharos_model::{Clock, NodeId, Supervisor, TenantId};
use pharos_query::distributed::{Channels, Placement, Worker};
use pharos_query::memory::MemoryBudget;
use pharos_query::source::SeriesSource;
pub use write::import_part;

pub use maintenance::retention::{Retention, RetentionRules, default_retention};
use maintenance::tasks::Tasks;
pub use open::NodeContext;
use peer_api::PeerApi;
use peers::partition_locator::PartitionLocator;
pub use read::index::{IndexRequest, Newest, NewestValue};
pub use read::remote_read::RemoteReadClients;
use replicas::local_partitions::LocalPartitions;
pub use replicas::ownership::OwnedPartitions;
pub use write::import::{ImportRefused, ImportState};
pub use write::pushgateway::PushError;
pub use write::router::{SeriesLimits, WriteRouter};
pub use write::targets::LocalScrapes;

use parking_lot::RwLock;
use pharos_alerting::remote_alertmanagers::Alertmanagers;
use pharos_ingest::otlp::Settings as OtlpSettings;
use pharos_ingest::receive::Receiver;
use pharos_model::{LabelSet, TimestampMs};
use pharos_promql::ParserOptions;
use pharos_query::Engine;
use pharos_remote_write::manager::RemoteWrite;
use prometheus::Registry;
use tokio_util::sync::CancellationToken;

use crate::flags::ServerFlags;
use alerting::alertmanager::OwnAlertmanager;
use alerting::rules::Rules;
use applied_version::AppliedVersion;
use read::lookup::LookupGate;
use read::query_log::QueryLogs;
use read::query_threads::QueryThreads;
use write::scraping::Scraping;

pub use alerting::rules::elements;
pub use config::Config;
pub use lifecycle::{run_until_stopped, stop_accepting};
pub use read::lookup::look_up;
pub use signals::Signals;
pub use start::{ConfigFiles, ProcessContext, open};
pub use start_error::StartError;
pub use write::scraping::{client_context, discovery_options};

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
    snapshots: maintenance::snapshot::SnapshotDir,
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
        let channels = peers::partition_locator::channels(self.id(), self.worker.clone(), self.locator.peers().clone());
        Some((Arc::new(self.locator.clone()), channels))
    }

    /// What of a tenant's work is this node's: its rule groups to evaluate, and its targets to scrape.
    pub fn led(&self, tenant: TenantId) -> Arc<OwnedPartitions> {
        Arc::new(OwnedPartitions::watch(&self.cluster, tenant, &self.supervisor))
    }

    /// Which targets this node scrapes. One that is alone asks nobody.
    pub fn ownership(&self, led: &Arc<OwnedPartitions>) -> Arc<dyn Ownership> {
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

/// Everything a request may need. Made once the node is open; lives as long as the process.
#[derive(Debug)]
pub struct App {
    pub flags: ServerFlags,
    pub clock: Arc<dyn Clock>,
    pub registry: Registry,
    pub parser_options: ParserOptions,
    pub node: Arc<Node>,
    pub engine: Arc<Engine>,
    /// Pays for what is held for users.
    pub memory: MemoryBudget,
    lookups: LookupGate,
    _query_threads: QueryThreads,
    pub receiver: Arc<Receiver>,
    pub rules: Rules,
    /// Elsewhere.
    pub alertmanagers: Alertmanagers,
    pub alertmanager: Arc<OwnAlertmanager>,
    /// Other stores that queries read too.
    pub remote_read_clients: Arc<RemoteReadClients>,
    /// Other stores that get what this one takes.
    pub remote_write: RemoteWrite,
    pub started_ms: TimestampMs,
    /// Cancelled when the node is to end. It answers a while longer.
    pub stop: CancellationToken,
    /// `None` once the node ends.
    scraping: tokio::sync::Mutex<Option<Scraping>>,
    config: RwLock<Arc<Config>>,
    /// Of the configuration in force.
    otlp: RwLock<Arc<OtlpSettings>>,
    config_metrics: config::Metrics,
    query_logs: QueryLogs,
    limits: AppliedVersion,
    retention_rules: AppliedVersion,
}

impl App {
    /// The configuration in force.
    pub fn config(&self) -> Arc<Config> {
        self.config.read().clone()
    }

    /// How OpenTelemetry's metrics become series, by the configuration in force.
    pub fn otlp_settings(&self) -> Arc<OtlpSettings> {
        self.otlp.read().clone()
    }

    /// Labels that are added to what leaves this node.
    pub fn external_labels(&self) -> LabelSet {
        LabelSet::from_pairs(self.config().loaded.config.global.external_labels.iter())
    }
}

/// Which parts of PromQL there are, by the names of features.
pub fn parser_options(has_feature: impl Fn(&str) -> bool) -> ParserOptions {
    ParserOptions {
        experimental_functions: has_feature("promql-experimental-functions"),
        // Part of the language since 3.14.
        duration_expressions: true,
        extended_range_selectors: true,
        binop_fill_modifiers: has_feature("promql-binop-fill-modifiers"),
    }
}
