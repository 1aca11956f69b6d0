//! The configuration in effect. It is loaded at startup and replaced by a successful reload or a new version of the
//! document. A failed reload keeps the old configuration.

mod newer_keys;
mod of_cluster;
mod removals;
mod report;
mod source;
mod strict;
pub(crate) mod unknown_documents;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_auth::AUTH_DOCUMENT;
use pharos_cluster::meta::{Documents, RETENTION_RECORD_DOCUMENT};
use pharos_cluster::status::NodeName;
use pharos_config::{ConfigError, Loaded};
use pharos_maintenance::retention::RetentionRules;
use pharos_maintenance::retention_rules::{AWAITED_DOCUMENT, RETENTION_DOCUMENT};
use pharos_model::{Clock, TimestampMs, metrics};
use pharos_watch::Latest;
use pharos_write::tenant_limits::{self, LIMITS_DOCUMENT};
use prometheus::{Gauge, IntGauge, Opts, Registry};
use tracing::{error, info};

use crate::alerting::alertmanager::{ALERTMANAGER_DOCUMENT, AlertmanagerConfigError};
use crate::alerting::rules::{self, RuleFileError, RuleFiles, shared};
use crate::dropping::{DROP_DOCUMENT, DropDocument};
use crate::flags::ServerFlags;
use crate::views::VIEWS_DOCUMENT;
use crate::write::otlp;
use crate::write::scraping::Scraping;
use crate::{App, Node, log};
pub(crate) use of_cluster::Followed;
pub use removals::{Removal, find_removal};
pub use report::{ConfigReport, Difference, config_report, differences};
use source::Source;
pub use source::{CONFIG_DOCUMENT, Origin};
pub use strict::check_unambiguous;

/// Reads `--config.file`, as a node does at startup.
pub(crate) fn read_file(flags: &ServerFlags) -> Result<Loaded, ConfigError> {
    Source::of(&Documents::default()).load(flags)
}

/// Number of low bits that are dropped from the hash, so that it fits the 53-bit mantissa of a float.
const HASH_BITS_CUT: u32 = 16;

/// A configuration and the status of the last attempt to load one.
#[derive(Debug)]
pub struct Config {
    pub loaded: Loaded,
    pub origin: Origin,
    /// The origin of the most recent load attempt. It can differ from `origin` if that attempt failed.
    last_attempt: Origin,
    pub last_attempt_ms: TimestampMs,
    pub loaded_ms: TimestampMs,
    pub last_reload_successful: bool,
}

/// The reason why a new configuration was not applied. The old one remains in effect.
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
    Secret(#[from] pharos_maintenance::open_error::OpenError),
}

/// The `prometheus_config_*` metrics.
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
                "Hash of the configuration in effect. Nodes with different values use different configurations.",
            ))?,
        )?;
        let document_version = metrics::gauge(
            registry,
            "pharos_config_document_version",
            "Version of the document that provides the configuration in effect, or 0 if a file provides it.",
        )?;

        Ok(Self { successful, success_timestamp, hash, document_version })
    }

    pub(crate) fn show(&self, config: &Config) {
        self.successful.set(f64::from(u8::from(config.last_reload_successful)));
        self.success_timestamp.set(config.loaded_ms as f64 / 1000.0);
        // A float cannot represent more bits exactly.
        self.hash.set((config.loaded.hash >> HASH_BITS_CUT) as f64);
        self.document_version.set(match config.origin {
            Origin::File => 0,
            Origin::Document { version } => i64::try_from(version).unwrap_or(i64::MAX),
        });
    }
}

/// Selects the configuration and rule files that a node starts with, and applies their retention settings.
pub(crate) fn first(
    flags: &ServerFlags,
    file: Loaded,
    rule_files: RuleFiles,
    node: &Node,
    clock: &Arc<dyn Clock>,
) -> (Config, RuleFiles) {
    let documents = node.meta().documents().latest();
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
            // Apply no retention limit: the file may retain less than the document, and deleted data cannot be
            // recovered.
            (from_file(wanted.origin, file), rule_files)
        }
    }
}

/// Returns the configuration of the cluster's document, if a starting node would use it.
pub(crate) fn of_document(flags: &ServerFlags, documents: &Documents, clock: &Arc<dyn Clock>) -> Option<Loaded> {
    let wanted = Some(Source::of(documents)).filter(|wanted| wanted.origin != Origin::File)?;
    wanted.load_and_check(flags, clock).ok().map(|(loaded, _)| loaded)
}

/// Reports the configuration in effect to the other nodes.
pub(crate) fn publish(config: &Config, node: &Node) {
    node.publish_config(&config_report(config));
}

pub(crate) fn stale_series_threshold(loaded: &Loaded) -> f64 {
    loaded.config.storage.tsdb.as_ref().map_or(0.0, |tsdb| tsdb.stale_series_compaction_threshold)
}

/// Returns the out-of-order window of a configuration.
pub(crate) fn out_of_order_window(loaded: &Loaded, flags: &ServerFlags) -> Duration {
    loaded
        .config
        .storage
        .tsdb
        .as_ref()
        .and_then(|tsdb| tsdb.out_of_order_time_window)
        .unwrap_or(flags.out_of_order_window_default)
        .as_std()
}

impl App {
    /// Reloads the gossip secret, and the configuration from the document or the file. Whichever fails to load keeps
    /// its old value, and the error is returned.
    pub async fn reload(&self) -> Result<(), ReloadError> {
        // The lock is held until the end, so that only one reload runs at a time.
        let scraping = self.scraping.lock().await;
        let secret = self.node.reread_gossip_secret(&self.flags.node);
        if let Err(error) = &secret {
            error!(err = %error, "cannot reload --cluster.gossip-secret-file, keeping the old keys");
        }
        self.load(scraping.as_ref()).await?;
        Ok(secret?)
    }

    /// Reloads if the configuration or its rule files differ from those in effect. An unreadable configuration is
    /// retried and logged on every call.
    pub async fn reload_if_changed(&self) {
        let documents = self.node.meta().documents().latest();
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

    /// Applies the newest version of the document, unless it has already been tried.
    pub async fn apply_document_change(&self) {
        let scraping = self.scraping.lock().await;
        let wanted = Source::of(&self.node.meta().documents().latest()).origin;
        if self.config().last_attempt != wanted {
            // `load` logs a failure and keeps the old configuration.
            let _ = self.load(scraping.as_ref()).await;
        }
    }

    fn load<'a>(&'a self, scraping: Option<&'a Scraping>) -> BoxFuture<'a, Result<(), ReloadError>> {
        Box::pin(async move {
            let started = self.clock.monotonic();
            let documents = self.node.meta().documents().latest();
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
                    let loaded = old.loaded.clone();
                    let last_attempt = source.origin;
                    let last_attempt_ms = self.clock.now_ms();
                    self.show(Config { loaded, last_attempt, last_attempt_ms, last_reload_successful: false, ..*old });
                }
            }
            outcome
        })
    }

    async fn activate(
        &self,
        mut loaded: Loaded,
        origin: Origin,
        scraping: Option<&Scraping>,
    ) -> Result<(), ReloadError> {
        let objects = self.kubernetes.applied();
        let own = objects.of_anonymous();
        objects.add_external_labels(&mut loaded);

        let rule_files = rules::read(&loaded, &self.flags, &self.parser_options)?;
        let documents = self.node.meta().documents().latest();
        let alertmanager = self.alertmanager.read(&documents).inspect_err(|error| self.alertmanager.failed(error))?;
        let query_log = self.query_logs.open(&loaded.config.global.query_log_file);
        let query_log = query_log.map_err(|error| ReloadError::Apply(error.to_string()))?;
        let stores = self
            .remote_read_clients
            .stores
            .open(&loaded.config)
            .map_err(|error| ReloadError::Apply(error.to_string()))?;

        if let Some(scraping) = scraping {
            // This is applied first, because it is all-or-nothing.
            self.remote_write.apply(&loaded.config).map_err(|error| ReloadError::Apply(error.to_string()))?;
            scraping.apply(&loaded, &objects.jobs).await.map_err(ReloadError::Apply)?;
            self.alertmanagers.apply(&loaded.config).await.map_err(|error| ReloadError::Apply(error.to_string()))?;
        }

        self.remote_read_clients.stores.set(stores);
        self.query_logs.apply(&self.engine, query_log);
        self.node.router().set_out_of_order_window(out_of_order_window(&loaded, &self.flags));
        self.node.router().set_stale_series_threshold(stale_series_threshold(&loaded));
        self.node.retention().apply(&loaded.config);
        self.engine.set_subquery_step(loaded.config.global.evaluation_interval.as_std());
        log::set_level(&loaded.config.runtime.log_level);

        let groups = [&rule_files.groups[..], &own.groups[..]].concat();
        let groups = shared::with_shared(groups, &self.node, &self.flags, &loaded);
        self.alertmanager.set_rules(&loaded.config, groups.iter());
        self.alertmanager.apply(alertmanager).map_err(|error| ReloadError::Apply(error.to_string()))?;
        self.rules.apply(rule_files, groups, &loaded).await;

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
        // Publish last, because a client that sees the report may query this node immediately.
        publish(&config, &self.node);
    }

    /// Validates the text of a document as `pharos check config` would. Returns its warnings, or the error.
    pub fn check_document(&self, name: &str, text: &str) -> Result<Vec<String>, String> {
        if [LIMITS_DOCUMENT, RETENTION_DOCUMENT, AUTH_DOCUMENT].contains(&name) {
            check_unambiguous(text)?;
        }
        newer_keys::check(name, text, |feature| self.node.cluster.supports(feature))?;
        self.views.check_grants(name, text)?;

        match name {
            DROP_DOCUMENT => check_unambiguous(text).and_then(|()| DropDocument::read(text)).map(|_| Vec::new()),
            CONFIG_DOCUMENT => source::check(text, &self.flags, &self.clock),
            ALERTMANAGER_DOCUMENT => self.alertmanager.check_text(text),
            LIMITS_DOCUMENT => tenant_limits::Limits::read(text, None).map(|_| Vec::new()),
            RETENTION_DOCUMENT => RetentionRules::read_new(text, &self.parser_options).map(|_| Vec::new()),
            AUTH_DOCUMENT => self.auth.check(text, self.clock.now_ms()),
            VIEWS_DOCUMENT => check_unambiguous(text).and_then(|()| self.views.check(text)).map(|()| Vec::new()),
            RETENTION_RECORD_DOCUMENT => Err("only nodes write it: use `pharos cluster retention`".to_owned()),
            AWAITED_DOCUMENT => Err("only a restore writes it: push the documents that it lists".to_owned()),
            _ if shared::is_rule_document(name) => {
                shared::check_document(&self.node, text, &self.parser_options).map(|()| Vec::new())
            }
            _ => unknown_documents::check(&self.node.meta().documents().latest(), name, text).map(|()| Vec::new()),
        }
    }

    /// Returns the configuration reports of this node and of all reachable peers.
    pub fn config_reports(&self) -> BoxFuture<'_, Vec<(NodeName, ConfigReport)>> {
        Box::pin(async move {
            let own = (NodeName::from(self.node.id()), config_report(&self.config()));
            let others = self.node.peer_configs().await;
            let others = others.into_iter().map(|(node, report)| (NodeName::from(node), report));
            let mut all: Vec<_> = others.chain([own]).collect();
            all.sort_by(|(one, _), (other, _)| one.cmp(other));
            all
        })
    }
}
