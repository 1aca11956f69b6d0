//! The cluster's own Alertmanager. This module loads its configuration, which is trusted, from the document
//! `alertmanager.yml` or from this node's file. It runs only once there is a configuration.

mod metrics;
mod takeover;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_alerting::notifier::{AlertBatch, Notifier};
use pharos_alertmanager::alertmanager::{AlertLabels, Alertmanager};
use pharos_alertmanager::config::{Config, Global};
use pharos_alertmanager::send;
use pharos_alertmanager::template::Templates;
use pharos_alertmanager::untrusted::Loaded;
use pharos_cluster::meta::Documents;
use pharos_fs::{Disk, read_text};
use pharos_model::TenantId;
use pharos_model::supervisor::Need;
use pharos_rules::configured_group::ConfiguredGroup;
use prometheus::Registry;
use tracing::{error, info, warn};

use crate::Node;
use crate::alerting::host::{Host, HostContext};
use crate::alerting::instance::AlertmanagerInstance;
use crate::alerting::objects::{self, NOBODY, Routing};
use crate::flags::ServerFlags;
use crate::silences::ClusterSilences;
use metrics::Metrics;

/// The name of the document that holds the configuration for all nodes.
pub(crate) const ALERTMANAGER_DOCUMENT: &str = "alertmanager.yml";
/// The Alertmanager's directory in the storage path.
const DIR: &str = "alertmanager";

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
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    source: Source,
    /// The name and the text of each template file.
    template_files: Vec<(String, String)>,
    loaded: Loaded,
}

impl Checked {
    /// Returns the global settings, unless the configuration only stands in for one that was removed.
    pub(crate) fn global(&self) -> Option<Global> {
        (self.source.version != u64::MAX).then(|| self.loaded.config.global.clone())
    }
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
    pub(super) host: Host,
    /// A query node sends no notifications, so it never loads a configuration.
    pub(super) is_query_node: bool,
    config_dir: PathBuf,
    metrics: Metrics,
    /// The version of the document that was tried last, or 0 if there is none.
    seen: Mutex<u64>,
    alert_labels: Mutex<AlertLabels>,
    /// The configuration in effect, and what Kubernetes objects add to it.
    parts: Mutex<(Option<Checked>, Vec<Routing>)>,
    silences: Arc<ClusterSilences>,
    rule_groups: Mutex<BTreeMap<Arc<str>, Duration>>,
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
        let host = Host::new(Arc::new(HostContext::new(node, flags, external_url, registry)?), None);
        Ok(Self {
            is_query_node: flags.node.is_query_node(),
            config_dir: flags.config_file.parent().unwrap_or(Path::new("")).to_owned(),
            metrics: Metrics::register(registry)?,
            seen: Mutex::default(),
            alert_labels: Mutex::default(),
            parts: Mutex::default(),
            silences: host.silences(flags.alertmanager.silences),
            rule_groups: Mutex::default(),
            host,
        })
    }

    /// Returns the cluster's silences, for reading and changing them.
    pub fn silences(&self) -> &ClusterSilences {
        &self.silences
    }

    /// Returns what the API works on, or `None` if there is no configuration.
    pub fn instance(&self) -> Option<AlertmanagerInstance> {
        self.host.instance()
    }

    /// Returns the running Alertmanager, or `None` if there is no configuration.
    pub fn get(&self) -> Option<Alertmanager> {
        self.instance().map(|instance| instance.alertmanager)
    }

    /// Returns the text of the configuration in effect and its template files, unless it was removed.
    pub(crate) fn loaded_texts(&self) -> Option<(String, Vec<(String, String)>)> {
        let parts = self.parts.lock();
        let checked = parts.0.as_ref().filter(|checked| checked.source.version != u64::MAX)?;
        Some((checked.source.text.clone(), checked.template_files.clone()))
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
            let version = current.version;
            let text = current.content.clone();
            return Ok(Some(Source { name, version, text, dir: self.dir() }));
        }

        let Some(file) = &self.host.context.flags.config_file else {
            // If the Alertmanager is already running, its document was removed.
            let name = "no configuration".to_owned();
            let dir = PathBuf::new();
            return Ok(self.get().map(|_| Source { name, version: u64::MAX, text: NOBODY.to_owned(), dir }));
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
        let config = Config::parse(&source.text, &source.dir, self.host.context.flags.grammar);
        let mut config = config.map_err(|error| failed(error.to_string()))?;
        config.warnings.extend(config.unreadable_files(&Disk));
        config.warnings.iter().for_each(|warning| warn!(file = source.name, "{warning}"));
        let template_files = Templates::read_files(&Disk, &config.templates).map_err(&failed)?;
        let templates = Arc::new(Templates::new(&template_files).map_err(&failed)?);
        let senders = send::senders(&config, &templates, &self.host.context.sending).map_err(&failed)?;
        Ok(Checked { source, template_files, loaded: Loaded { config, templates, senders, bytes: 0 } })
    }

    /// Validates the text of a document. Returns its warnings, or the error.
    pub(crate) fn check_text(&self, text: &str) -> Result<Vec<String>, String> {
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }
        let source =
            Source { name: ALERTMANAGER_DOCUMENT.to_owned(), version: 0, text: text.to_owned(), dir: self.dir() };
        let config = self.check(source).map_err(|error| error.reason)?.loaded.config;
        let of_what_fires = self.get().map(|alertmanager| alertmanager.warnings_for(&config));
        Ok(config.warnings.into_iter().chain(of_what_fires.into_iter().flatten()).collect())
    }

    /// Returns the base directory for files that a document references.
    fn dir(&self) -> PathBuf {
        self.host.context.flags.config_file.as_deref().and_then(Path::parent).unwrap_or(&self.config_dir).to_owned()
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

    /// Fails if [`Self::read_first`] would.
    pub(crate) fn check_first(&self, documents: &Documents) -> Result<(), AlertmanagerConfigError> {
        self.read(documents).or_else(|_| self.read(&Documents::default())).map(drop)
    }

    /// Applies a configuration. `None` means that there never was one, and changes nothing.
    pub(crate) fn apply(&self, checked: Option<Checked>) -> std::io::Result<()> {
        let Some(checked) = checked else { return Ok(()) };
        let mut parts = self.parts.lock();
        self.apply_merged(&checked, &parts.1)?;
        self.metrics.loaded(&checked.source.text, self.host.context.node.clock().now_ms());
        info!(file = checked.source.name, "Completed loading of configuration file of the Alertmanager");
        parts.0 = Some(checked);
        Ok(())
    }

    /// Replaces what Kubernetes objects add to the configuration.
    pub(crate) fn set_routings(&self, routings: Vec<Routing>) {
        let mut parts = self.parts.lock();
        if let Some(Err(error)) = parts.0.as_ref().map(|base| self.apply_merged(base, &routings)) {
            self.failed(&error);
        }
        parts.1 = routings;
    }

    /// Returns the global settings of the configuration, if there is one.
    pub(crate) fn global(&self) -> Option<Global> {
        self.parts.lock().0.as_ref()?.global()
    }

    fn apply_merged(&self, base: &Checked, routings: &[Routing]) -> std::io::Result<()> {
        let HostContext { node, storage_path, sending, .. } = &*self.host.context;
        let mut loaded = base.loaded.clone();
        let dir = storage_path.join(DIR);
        objects::merge(routings, &mut loaded, sending, &node.limits().of(&TenantId::anonymous()).firewall());
        self.host.apply(loaded, base.source.version, self.silences.clone(), &dir, |instance| self.connect(instance))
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

    /// Connects a new Alertmanager to the rules, the silences and the metrics.
    fn connect(&self, instance: &AlertmanagerInstance) {
        let node = &self.host.context.node;
        let alertmanager = &instance.alertmanager;
        alertmanager.set_alert_labels(self.alert_labels.lock().clone());
        alertmanager.set_rule_groups(&self.rule_groups.lock());
        self.take_over_log(alertmanager);
        node.tasks.spawn("alertmanager-silences", Need::Optional, (node.clone(), instance.clone()), follow_silences);
        self.metrics.watch(alertmanager);
    }

    /// Passes the settings of `prometheus.yml` that concern the cluster's own alerts to the Alertmanager.
    pub(crate) fn set_rules<'a>(
        &self,
        config: &pharos_config::Config,
        groups: impl Iterator<Item = &'a ConfiguredGroup>,
    ) {
        let interval = |group: &ConfiguredGroup| Duration::from_millis(group.interval_ms as u64);
        let groups: BTreeMap<_, _> = groups.map(|group| (group.key(), interval(group))).collect();
        let alert_labels = AlertLabels::new(config);
        if let Some(alertmanager) = self.get() {
            alertmanager.set_alert_labels(alert_labels.clone());
            alertmanager.set_rule_groups(&groups);
        }
        (*self.alert_labels.lock(), *self.rule_groups.lock()) = (alert_labels, groups);
    }

    /// Completes the notifications in flight. This is called after rule evaluation has stopped.
    pub(crate) async fn finish(&self) {
        self.host.finish().await;
    }

    /// Stores the last events of the alert history of all tenants.
    pub(crate) async fn finish_history(&self) {
        if let Some(history) = &self.host.context.history {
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
async fn follow_silences((node, instance): (Arc<Node>, AlertmanagerInstance)) {
    let mut texts = node.meta().silences();
    loop {
        texts.mark_unchanged();
        instance.clone().reload_silences().await;
        if texts.changed().await.is_err() {
            return;
        }
    }
}
