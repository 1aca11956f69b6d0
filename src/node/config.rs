//! The configuration in force: loaded at start, replaced by a reload or a new version of the document that succeeds, kept by one that
//! fails.

mod report;
mod source;

use std::sync::Arc;
use std::time::Duration;

use crate::node::{Node, RetentionRules};
use pharos_cluster::meta::Documents;
use pharos_cluster::status::NodeName;
use pharos_config::{ConfigError, Loaded};
use pharos_model::metrics;
use pharos_model::{Clock, TimestampMs};
use prometheus::{Gauge, IntGauge, Opts, Registry};
use tracing::{error, info};

use crate::flags::ServerFlags;
use crate::log;
use crate::node::App;
use crate::node::alerting::alertmanager::ALERTMANAGER_DOCUMENT;
use crate::node::alerting::alertmanager::AlertmanagerConfigError;
use crate::node::alerting::rules;
use crate::node::alerting::rules::RuleFileError;
use crate::node::alerting::rules::RuleFiles;
use crate::node::maintenance::retention_rules::RETENTION_DOCUMENT;
use crate::node::write::otlp;
use crate::node::write::scraping::Scraping;
use crate::node::write::tenant_limits::LIMITS_DOCUMENT;
use source::Source;

pub use report::{ConfigReport, Difference, config_report, differences};
pub use source::{CONFIG_DOCUMENT, Origin};

/// Reads the file of the flags, as a node does when it starts.
pub(crate) fn read_file(flags: &ServerFlags) -> Result<Loaded, ConfigError> {
    Source::of(&Documents::default()).load(flags)
}

/// Bits of a hash that its metric goes without: a float has 53.
const HASH_BITS_CUT: u32 = 16;
/// How late a sample may be where the configuration does not say.
const OUT_OF_ORDER_WINDOW_DEFAULT: Duration = Duration::from_secs(3600);

/// A configuration with what became of loading it.
#[derive(Debug)]
pub struct Config {
    pub loaded: Loaded,
    pub origin: Origin,
    /// Where the newest one is from that there was; another than `origin` if it could not be taken.
    last_attempt: Origin,
    pub last_attempt_ms: TimestampMs,
    pub loaded_ms: TimestampMs,
    pub last_reload_successful: bool,
}

/// Why a new configuration did not come into force. The old one still is.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    #[error(transparent)]
    Load(#[from] ConfigError),
    #[error("applying the configuration: {0}")]
    Apply(String),
    #[error("error loading rules, previous rule set restored: {0}")]
    Rules(#[from] RuleFileError),
    #[error("error loading configuration of the Alertmanager: {0}")]
    Alertmanager(#[from] AlertmanagerConfigError),
    #[error(transparent)]
    Secret(#[from] crate::node::OpenError),
}

/// `prometheus_config_*`.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    successful: Gauge,
    success_timestamp: Gauge,
    hash: Gauge,
    document_version: IntGauge,
}

impl Metrics {
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let successful = metrics::register(
            registry,
            Gauge::with_opts(Opts::new(
                "prometheus_config_last_reload_successful",
                "Whether the last configuration reload attempt was successful.",
            ))?,
        )?;
        let success_timestamp = metrics::register(
            registry,
            Gauge::with_opts(Opts::new(
                "prometheus_config_last_reload_success_timestamp_seconds",
                "Timestamp of the last successful configuration reload.",
            ))?,
        )?;
        let hash = metrics::register(
            registry,
            Gauge::with_opts(Opts::new(
                "pharos_config_hash",
                "Hash of the configuration in force: where nodes differ in it, they go by different ones.",
            ))?,
        )?;
        let document_version = metrics::gauge(
            registry,
            "pharos_config_document_version",
            "Version of the document that the configuration in force is from, 0 if it is from a file.",
        )?;
        Ok(Self { successful, success_timestamp, hash, document_version })
    }

    pub(crate) fn show(&self, config: &Config) {
        self.successful.set(f64::from(u8::from(config.last_reload_successful)));
        self.success_timestamp.set(config.loaded_ms as f64 / 1000.0);
        // A float holds no more digits without rounding.
        self.hash.set((config.loaded.hash >> HASH_BITS_CUT) as f64);
        self.document_version.set(match config.origin {
            Origin::File => 0,
            Origin::Document { version } => i64::try_from(version).unwrap_or(i64::MAX),
        });
    }
}

/// The configuration that a node starts with, with its rule files, and what it goes by besides.
pub(crate) fn first(
    flags: &ServerFlags,
    file: Loaded,
    rule_files: RuleFiles,
    node: &Node,
    clock: &Arc<dyn Clock>,
) -> (Config, RuleFiles) {
    let documents = node.meta().documents().borrow().clone();
    let wanted = Source::of(&documents);
    let from_file = |last_attempt: Origin, file: Loaded| Config {
        loaded: file,
        origin: Origin::File,
        last_attempt,
        last_attempt_ms: clock.now_ms(),
        loaded_ms: clock.now_ms(),
        last_reload_successful: last_attempt == Origin::File,
    };
    if wanted.origin == Origin::File {
        info!(filename = %flags.config_file.display(), "using the configuration of --config.file");
        node.retention().apply(&file.config);
        return (from_file(Origin::File, file), rule_files);
    }
    match wanted.load_and_check(flags, clock) {
        Ok((loaded, rule_files)) => {
            info!(filename = %wanted.name(flags).display(), "using the configuration of the cluster's document, not --config.file");
            node.retention().apply(&loaded.config);
            let config = Config {
                loaded,
                origin: wanted.origin,
                last_attempt: wanted.origin,
                last_attempt_ms: clock.now_ms(),
                loaded_ms: clock.now_ms(),
                last_reload_successful: true,
            };
            (config, rule_files)
        }
        Err(error) => {
            error!(filename = %wanted.name(flags).display(), err = %error, "the cluster's document prometheus.yml is invalid on this node: using --config.file, and deleting no data until the document is corrected");
            // No limit is applied: the file may say to keep less than the document does, and what is deleted does not come back.
            (from_file(wanted.origin, file), rule_files)
        }
    }
}

/// Tells other nodes which configuration is in force.
pub(crate) fn publish(config: &Config, node: &Node) {
    let report = config_report(config);
    node.publish_config(&report, report.short());
}

/// How late a sample may be.
pub(crate) fn out_of_order_window(loaded: &Loaded) -> Duration {
    loaded
        .config
        .storage
        .tsdb
        .as_ref()
        .and_then(|tsdb| tsdb.out_of_order_time_window)
        .map_or(OUT_OF_ORDER_WINDOW_DEFAULT, |window| window.as_std())
}

impl App {
    /// Reads the configuration again, wherever it is from, and puts it into force, or keeps the old one and says why. So with the secret of
    /// gossip.
    pub async fn reload(&self) -> Result<(), ReloadError> {
        // Held to the end: one reload at a time.
        let scraping = self.scraping.lock().await;
        let secret = self.node.reread_gossip_secret(&self.flags.node);
        if let Err(error) = &secret {
            error!(err = %error, "cannot reload --cluster.gossip-secret-file, keeping the old keys");
        }
        self.load(scraping.as_ref()).await?;
        Ok(secret?)
    }

    /// Reloads if there is something else to read than what is in force, rule files included. What cannot be read is tried each time, and
    /// logged.
    pub async fn reload_if_changed(&self) {
        let documents = self.node.meta().documents().borrow().clone();
        let found = Source::of(&documents).read(&self.flags);
        let is_in_force = |found: Loaded| {
            found.hash == self.config().loaded.hash
                && rules::read(&found, &self.flags, &self.parser_options)
                    .is_ok_and(|files| !self.rules.differ(&files.groups))
        };
        if found.is_ok_and(is_in_force) {
            return;
        }
        info!("Configuration file change detected, reloading the configuration.");
        let _ = self.reload().await;
    }

    /// Puts another version of the document into force, if there is one that was not tried yet.
    pub async fn apply_document_change(&self) {
        let scraping = self.scraping.lock().await;
        let wanted = Source::of(&self.node.meta().documents().borrow()).origin;
        if self.config().last_attempt != wanted {
            // A failure was logged; the old configuration stays.
            let _ = self.load(scraping.as_ref()).await;
        }
    }

    async fn load(&self, scraping: Option<&Scraping>) -> Result<(), ReloadError> {
        let started = self.clock.monotonic();
        let documents = self.node.meta().documents().borrow().clone();
        let source = Source::of(&documents);
        let name = source.name(&self.flags);
        info!(filename = %name.display(), "Loading configuration file");
        let outcome = match source.load(&self.flags) {
            Ok(loaded) => self.activate(loaded, source.origin, scraping).await,
            Err(error) => Err(error.into()),
        };
        match &outcome {
            Ok(()) => {
                let took = self.clock.monotonic().saturating_sub(started);
                info!(filename = %name.display(), totalDuration = ?took, "Completed loading of configuration file");
            }
            Err(error) => {
                error!(filename = %name.display(), err = %error, "Error reloading config");
                let old = self.config();
                let (loaded, last_attempt, last_attempt_ms) = (old.loaded.clone(), source.origin, self.clock.now_ms());
                self.show(Config { loaded, last_attempt, last_attempt_ms, last_reload_successful: false, ..*old });
            }
        }
        outcome
    }

    async fn activate(&self, loaded: Loaded, origin: Origin, scraping: Option<&Scraping>) -> Result<(), ReloadError> {
        let rule_files = rules::read(&loaded, &self.flags, &self.parser_options)?;
        let documents = self.node.meta().documents().borrow().clone();
        let alertmanager = self.alertmanager.read(&documents).inspect_err(|error| self.alertmanager.failed(error))?;
        let query_log = self.query_logs.open(&loaded.config.global.query_log_file);
        let query_log = query_log.map_err(|error| ReloadError::Apply(error.to_string()))?;
        let stores = self
            .remote_read_clients
            .stores
            .open(&loaded.config)
            .map_err(|error| ReloadError::Apply(error.to_string()))?;
        if let Some(scraping) = scraping {
            // Takes all or nothing, so it comes first.
            self.remote_write.apply(&loaded.config).map_err(|error| ReloadError::Apply(error.to_string()))?;
            scraping.apply(&loaded).await.map_err(ReloadError::Apply)?;
            self.alertmanagers.apply(&loaded.config).await.map_err(|error| ReloadError::Apply(error.to_string()))?;
        }
        self.remote_read_clients.stores.set(stores);
        self.query_logs.apply(&self.engine, query_log);
        self.node.router().set_out_of_order_window(out_of_order_window(&loaded));
        self.node.retention().apply(&loaded.config);
        self.engine.set_subquery_step(loaded.config.global.evaluation_interval.as_std());
        log::set_level(&loaded.config.runtime.log_level);
        self.alertmanager.set_rules(&loaded.config, &rule_files.groups);
        self.alertmanager.apply(alertmanager).map_err(|error| ReloadError::Apply(error.to_string()))?;
        self.rules.apply(rule_files, &loaded).await;
        let now = self.clock.now_ms();
        self.show(Config {
            loaded,
            origin,
            last_attempt: origin,
            last_attempt_ms: now,
            loaded_ms: now,
            last_reload_successful: true,
        });
        Ok(())
    }

    fn show(&self, config: Config) {
        let config = Arc::new(config);
        self.config_metrics.show(&config);
        *self.otlp.write() = otlp::settings(&self.flags, &config.loaded.config.otlp);
        *self.config.write() = Arc::clone(&config);
        // Last, for whoever hears of it may ask at once.
        publish(&config, &self.node);
    }

    /// What `pharos check config` finds wrong with the text of a document; else what should be said about it. Documents other than the
    /// configurations and the limits mean nothing here.
    pub fn check_document(&self, name: &str, text: &str) -> Result<Vec<String>, String> {
        match name {
            CONFIG_DOCUMENT => source::check(text, &self.flags, &self.clock),
            ALERTMANAGER_DOCUMENT => self.alertmanager.check_text(text),
            LIMITS_DOCUMENT => {
                crate::node::write::tenant_limits::read(text, self.flags.node.series_limit).map(|_| Vec::new())
            }
            RETENTION_DOCUMENT => RetentionRules::read(text, &self.parser_options).map(|_| Vec::new()),
            _ => Ok(Vec::new()),
        }
    }

    /// What nodes say of their configurations: this one, and those that can be heard.
    pub async fn config_reports(&self) -> Vec<(NodeName, ConfigReport)> {
        let own = (NodeName::from(self.node.id()), config_report(&self.config()));
        let others = self.node.peer_configs().await;
        let others = others.into_iter().map(|(node, report)| (NodeName::from(node), report));
        let mut all: Vec<_> = others.chain([own]).collect();
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        all
    }
}
