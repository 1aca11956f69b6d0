//! The parts of a server, connected: node, queries, scraping, rules, Alertmanager. Knows nothing of HTTP.

mod alertmanager;
mod applied_version;
pub mod config;
mod lifecycle;
mod lookup;
mod memory;
mod metrics;
mod open;
mod otlp;
mod query_log;
mod query_threads;
mod retention_rules;
mod rules;
mod scrape_threads;
mod scraping;
mod signals;
mod start_error;
mod tenant_limits;

use std::sync::Arc;

use parking_lot::RwLock;
use pharos_alerting::remote_alertmanagers::Alertmanagers;
use pharos_ingest::otlp::Settings as OtlpSettings;
use pharos_ingest::receive::Receiver;
use pharos_model::{Clock, LabelSet, TimestampMs};
use pharos_node::{Node, OtherStores};
use pharos_promql::ParserOptions;
use pharos_query::Engine;
use pharos_query::memory::MemoryBudget;
use pharos_remote_write::manager::RemoteWrite;
use prometheus::Registry;
use tokio_util::sync::CancellationToken;

use crate::flags::ServerFlags;
use alertmanager::OwnAlertmanager;
use applied_version::AppliedVersion;
use lookup::LookupGate;
use query_log::QueryLogs;
use query_threads::QueryThreads;
use rules::Rules;
use scraping::Scraping;

pub use config::Config;
pub use lifecycle::{run_until_stopped, stop_accepting};
pub use lookup::look_up;
pub use open::{ConfigFiles, ProcessContext, open};
pub use rules::elements;
pub use scraping::{client_context, discovery_options};
pub use signals::Signals;
pub use start_error::StartError;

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
    pub other_stores: Arc<OtherStores>,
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
