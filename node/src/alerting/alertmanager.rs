//! The built-in Alertmanager. This module loads its configuration, from the document `alertmanager.yml` or from this
//! node's file, and manages its lifecycle. It runs only once there is a configuration.

mod metrics;
mod takeover;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_alerting::notifier::{AlertBatch, Notifier};
use pharos_alertmanager::alertmanager::{AlertLabels, Alertmanager, Senders, Settings};
use pharos_alertmanager::config::Config;
use pharos_alertmanager::dispatch::{ActiveConfig, Options};
use pharos_alertmanager::send;
use pharos_alertmanager::template::Templates;
use pharos_cluster::meta::Documents;
use pharos_fs::{Disk, read_text};
use pharos_model::supervisor::Need;
use pharos_rules::configured_group::ConfiguredGroup;
use prometheus::Registry;
use tracing::{error, info, warn};

use crate::Node;
use crate::alerting::history::HistoryRecorder;
use crate::alerting::instance::{AlertmanagerInstance, load_silences};
use crate::flags::{AlertmanagerFlags, ServerFlags};
use crate::silences::ClusterSilences;
use crate::write::scraping::{client_context, clouds};
use metrics::Metrics;

/// The name of the document that holds the configuration for all nodes.
pub(crate) const ALERTMANAGER_DOCUMENT: &str = "alertmanager.yml";
/// The Alertmanager's directory in the storage path.
const DIR: &str = "alertmanager";
/// A configuration that notifies no receiver. It is used when the document was removed and there is no file.
const NOBODY: &str = "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n";

/// The text of a configuration and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Source {
    /// The name used in errors and log messages.
    name: String,
    /// The version of the document, or 0 for a file.
    version: u64,
    text: String,
    /// The base directory for templates and secret files.
    dir: PathBuf,
}

/// A parsed and validated configuration, with the senders for its receivers.
pub(crate) struct Checked {
    source: Source,
    config: Config,
    senders: Senders,
    templates: Arc<Templates>,
}

/// The reason why a configuration cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct AlertmanagerConfigError {
    name: String,
    reason: String,
}

#[derive(Debug)]
pub struct OwnAlertmanager {
    node: Arc<Node>,
    flags: AlertmanagerFlags,
    /// A query node sends no notifications, so it never loads a configuration.
    is_query_node: bool,
    storage_path: PathBuf,
    config_dir: PathBuf,
    external_url: Arc<str>,
    sending: send::SenderOptions,
    metrics: Metrics,
    active_config: Mutex<Option<Source>>,
    templates: Mutex<Arc<Templates>>,
    /// The version of the document that was tried last, or 0 if there is none.
    seen: Mutex<u64>,
    alert_labels: Mutex<AlertLabels>,
    silences: Arc<ClusterSilences>,
    pub(super) history: Option<HistoryRecorder>,
    rule_groups: Mutex<BTreeMap<Arc<str>, Duration>>,
    running: OnceLock<Alertmanager>,
}

impl OwnAlertmanager {
    /// Creates the Alertmanager without a configuration. `external_url` is the URL at which users reach this node,
    /// without a trailing slash.
    pub(crate) fn new(
        node: Arc<Node>,
        flags: &ServerFlags,
        external_url: Arc<str>,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let sending = send::SenderOptions {
            http: client_context(node.clock().clone()),
            metrics: send::metrics::Metrics::register(registry)?,
            clouds: clouds(),
            firewall: None,
        };
        let history = HistoryRecorder::new(node.id(), node.router().clone(), node.clock().clone(), registry)?;
        let history = flags.alertmanager.records_history.then_some(history);
        let silences = ClusterSilences::new(node.meta().clone(), node.clock().clone(), flags.alertmanager.silences);
        Ok(Self {
            node,
            flags: flags.alertmanager.clone(),
            is_query_node: flags.node.is_query_node(),
            storage_path: flags.node.storage_path.clone(),
            config_dir: flags.config_file.parent().unwrap_or(Path::new("")).to_owned(),
            external_url,
            sending,
            metrics: Metrics::register(registry)?,
            active_config: Mutex::default(),
            templates: Mutex::default(),
            seen: Mutex::default(),
            alert_labels: Mutex::default(),
            silences: Arc::new(silences.with_history(history.clone())),
            history,
            rule_groups: Mutex::default(),
            running: OnceLock::new(),
        })
    }

    /// Returns the cluster's silences, for reading and changing them.
    pub fn silences(&self) -> &ClusterSilences {
        &self.silences
    }

    /// Returns what the API works on, or `None` if there is no configuration.
    pub fn instance(&self) -> Option<AlertmanagerInstance> {
        Some(AlertmanagerInstance {
            alertmanager: self.get()?.clone(),
            silences: self.silences.clone(),
            templates: self.templates.lock().clone(),
            external_url: self.external_url.clone(),
        })
    }

    pub(super) fn sender_options(&self) -> &send::SenderOptions {
        &self.sending
    }

    /// Returns the settings that the flags give to every Alertmanager of this node.
    pub(super) fn settings(&self) -> Settings {
        let options = Options {
            settle_timeout: self.flags.settle_timeout,
            retention_ms: self.flags.silences.retention_ms,
            alerts: self.flags.alerts,
            external_url: self.external_url.clone(),
        };
        let metrics = self.sending.metrics.clone();
        Settings {
            options,
            metrics,
            gc_interval: self.flags.alerts_gc_interval,
            start_delay: self.flags.start_delay,
            observer: self.history.clone().map(|history| Arc::new(history) as _),
        }
    }

    /// Returns the running Alertmanager, or `None` if there is no configuration.
    pub fn get(&self) -> Option<&Alertmanager> {
        self.running.get()
    }

    /// Reads and validates the configuration that should be in effect, if there is one.
    pub(crate) fn read(&self, documents: &Documents) -> Result<Option<Checked>, AlertmanagerConfigError> {
        self.source(documents)?.map(|source| self.check(source)).transpose()
    }

    fn source(&self, documents: &Documents) -> Result<Option<Source>, AlertmanagerConfigError> {
        if self.is_query_node {
            return Ok(None);
        }
        let current = documents.get(ALERTMANAGER_DOCUMENT).map(|document| document.current());
        if let Some(current) = current.filter(|current| !current.content.trim().is_empty()) {
            let name = format!("document {ALERTMANAGER_DOCUMENT} version {}", current.version);
            let (version, text) = (current.version, current.content.clone());
            return Ok(Some(Source { name, version, text, dir: self.dir() }));
        }
        let Some(file) = &self.flags.config_file else {
            // If the Alertmanager is already running, its document was removed.
            let (name, dir) = ("no configuration".to_owned(), PathBuf::new());
            return Ok(self.running.get().map(|_| Source { name, version: u64::MAX, text: NOBODY.to_owned(), dir }));
        };
        let name = file.display().to_string();
        let dir = file.parent().unwrap_or(Path::new("")).to_owned();
        match read_text(&Disk, file) {
            Ok(text) => Ok(Some(Source { name, version: 0, text, dir })),
            Err(error) => Err(AlertmanagerConfigError { name, reason: error.to_string() }),
        }
    }

    fn check(&self, source: Source) -> Result<Checked, AlertmanagerConfigError> {
        let failed = |reason| AlertmanagerConfigError { name: source.name.clone(), reason };
        let config = Config::parse(&source.text, &source.dir, self.flags.grammar);
        let mut config = config.map_err(|error| failed(error.to_string()))?;
        config.warnings.extend(config.unreadable_files(&Disk));
        config.warnings.iter().for_each(|warning| warn!(file = source.name, "{warning}"));
        let templates = Arc::new(Templates::read(&Disk, &config.templates).map_err(&failed)?);
        let senders = send::senders(&config, &templates, &self.sending).map_err(&failed)?;
        Ok(Checked { source, config, senders, templates })
    }

    /// Validates the text of a document. Returns its warnings, or the error.
    pub(crate) fn check_text(&self, text: &str) -> Result<Vec<String>, String> {
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }
        let source =
            Source { name: ALERTMANAGER_DOCUMENT.to_owned(), version: 0, text: text.to_owned(), dir: self.dir() };
        let checked = self.check(source).map_err(|error| error.reason)?;
        let of_what_fires = self.get().map(|alertmanager| alertmanager.warnings_for(&checked.config));
        Ok(checked.config.warnings.into_iter().chain(of_what_fires.into_iter().flatten()).collect())
    }

    /// Returns the base directory for files that a document references.
    fn dir(&self) -> PathBuf {
        self.flags.config_file.as_deref().and_then(Path::parent).unwrap_or(&self.config_dir).to_owned()
    }

    /// Reads the configuration at startup. If the document is invalid, this node's own file is used instead.
    pub(crate) fn read_first(&self, documents: &Documents) -> Result<Option<Checked>, AlertmanagerConfigError> {
        *self.seen.lock() = version_of(documents);
        match self.read(documents) {
            Err(error) if version_of(documents) > 0 => {
                self.failed(&error);
                self.read(&Documents::default())
            }
            read => read,
        }
    }

    /// Applies a configuration. `None` means that there never was one, and changes nothing.
    pub(crate) fn apply(&self, checked: Option<Checked>) -> std::io::Result<()> {
        let Some(Checked { source, config, senders, templates }) = checked else { return Ok(()) };
        let version = source.version;
        match self.running.get() {
            Some(running) => running.apply(config, version, senders),
            None => self.start(ActiveConfig::new(config, version), senders)?,
        }
        self.metrics.loaded(&source.text, self.node.clock().now_ms());
        info!(file = source.name, "Completed loading of configuration file of the Alertmanager");
        (*self.active_config.lock(), *self.templates.lock()) = (Some(source), templates);
        Ok(())
    }

    /// Applies the newest version of the document, unless it has already been tried.
    pub(crate) fn follow(&self, documents: &Documents) {
        let version = version_of(documents);
        if std::mem::replace(&mut *self.seen.lock(), version) != version {
            self.reload(documents);
        }
    }

    /// Reloads the configuration. If the new one is invalid, logs the error and keeps the old one.
    fn reload(&self, documents: &Documents) {
        let outcome = self.read(documents).map_err(|error| error.to_string());
        let outcome = outcome.and_then(|checked| self.apply(checked).map_err(|error| error.to_string()));
        if let Err(error) = outcome {
            self.failed(&error);
        }
    }

    pub(crate) fn failed(&self, error: &dyn std::fmt::Display) {
        self.metrics.successful.set(0.0);
        error!(err = %error, "Loading configuration file of the Alertmanager failed");
    }

    fn start(&self, active_config: Arc<ActiveConfig>, senders: Senders) -> std::io::Result<()> {
        let (clock, peers) = (self.node.clock().clone(), self.node.alertmanager_peers(None));
        let settings = self.settings();
        let dir = self.storage_path.join(DIR);
        let alertmanager = Alertmanager::open(self.node.id().0, &dir, settings, active_config, senders, peers, clock)?;
        alertmanager.set_alert_labels(self.alert_labels.lock().clone());
        alertmanager.set_rule_groups(&self.rule_groups.lock());
        self.take_over_log(&alertmanager);
        // Load the silences before the first flush, which would otherwise send notifications for silenced alerts.
        let current = self.silences.read(Clone::clone);
        alertmanager.change_silences(|silences| *silences = current);
        self.node.tasks.spawn("alertmanager-dispatch", Need::Optional, alertmanager.clone(), Alertmanager::run);
        let state = (self.node.clone(), alertmanager.clone(), self.silences.clone());
        self.node.tasks.spawn("alertmanager-silences", Need::Optional, state, |(node, alertmanager, silences)| {
            follow_silences(node, alertmanager, silences)
        });
        self.metrics.watch(&alertmanager);
        assert!(self.running.set(alertmanager).is_ok(), "configurations are applied one after the other");
        Ok(())
    }

    /// Passes the settings of `prometheus.yml` that concern the cluster's own alerts to the Alertmanager.
    pub(crate) fn set_rules(&self, config: &pharos_config::Config, groups: &[ConfiguredGroup]) {
        let interval = |group: &ConfiguredGroup| Duration::from_millis(group.interval_ms as u64);
        let groups: BTreeMap<_, _> = groups.iter().map(|group| (group.key(), interval(group))).collect();
        let alert_labels = AlertLabels::new(config);
        if let Some(alertmanager) = self.get() {
            alertmanager.set_alert_labels(alert_labels.clone());
            alertmanager.set_rule_groups(&groups);
        }
        (*self.alert_labels.lock(), *self.rule_groups.lock()) = (alert_labels, groups);
    }

    /// Completes the notifications in flight. This is called after rule evaluation has stopped.
    pub(crate) async fn finish(&self) {
        if let Some(alertmanager) = self.get() {
            alertmanager.finish().await;
        }
    }

    /// Stores the last events of the alert history of all tenants.
    pub(crate) async fn finish_history(&self) {
        if let Some(history) = &self.history {
            history.finish().await;
        }
    }
}

/// Returns the version of the configuration document, or 0 if there is none.
fn version_of(documents: &Documents) -> u64 {
    documents.get(ALERTMANAGER_DOCUMENT).map_or(0, |document| document.current().version)
}

impl Notifier for OwnAlertmanager {
    fn notify(&self, batch: Arc<AlertBatch>) {
        if let Some(alertmanager) = self.get() {
            alertmanager.notify(batch);
        }
    }
}

/// Passes each change of the silences to the dispatcher.
async fn follow_silences(node: Arc<Node>, alertmanager: Alertmanager, silences: Arc<ClusterSilences>) {
    let mut texts = node.meta().silences();
    loop {
        texts.mark_unchanged();
        load_silences(&alertmanager, silences.clone(), node.clock().now_ms()).await;
        if texts.changed().await.is_err() {
            return;
        }
    }
}
