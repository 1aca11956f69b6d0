//! Loads the server's rule files and evaluates the rules over the cluster's data.

mod outage_reads;
pub(crate) mod shared;
mod source_access;
mod store;

#[cfg(test)]
mod hour_tests;

use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_alerting::notifier::Notifier;
use pharos_config::Loaded;
use pharos_fs::{Disk, read_text};
use pharos_model::LabelSet;
use pharos_promql::ParserOptions;
use pharos_rules::check::{UnknownKeys, read_groups};
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::manager::{Leadership, Ports, RuleManager, Settings};
use pharos_rules::metrics::RuleMetrics;
use pharos_rules::restore::OutageOptions;
use prometheus::Registry;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tracing::{info, warn};

use crate::flags::ServerFlags;
pub(crate) use outage_reads::OutageReads;
pub(crate) use store::ClusterStore;
pub use store::elements;

/// An invalid rule file, with all of its errors.
#[derive(Debug, thiserror::Error)]
#[error("{}: {}", path.display(), errors.join("; "))]
pub struct RuleFileError {
    path: PathBuf,
    errors: Vec<String>,
}

/// The contents of a configuration's rule files.
#[derive(Debug, Default)]
pub struct RuleFiles {
    pub groups: Vec<ConfiguredGroup>,
    /// One warning for each piece of content that is skipped.
    pub warnings: Vec<String>,
}

/// Reads all rule files of a configuration. Fails at the first invalid file.
pub(crate) fn read(loaded: &Loaded, flags: &ServerFlags, parser: &ParserOptions) -> Result<RuleFiles, RuleFileError> {
    let global = &loaded.config.global;
    let folder = flags.config_file.parent().unwrap_or(Path::new(""));
    let mut paths = loaded.rule_files.clone();
    // Two patterns may match the same file.
    paths.sort();
    paths.dedup();

    let mut read = RuleFiles::default();
    for path in paths {
        let text = read_text(&Disk, &path).map_err(|error| vec![error.to_string()]);
        let checked = text.and_then(|text| read_groups(&text, UnknownKeys::Rejected, parser));
        let checked = checked.map_err(|errors| RuleFileError { path: path.clone(), errors })?;
        if checked.has_more_documents {
            let warning = "the file has more than one YAML document: only the first is read";
            read.warnings.push(format!("{}: {warning}", path.display()));
        }

        // Use a relative path as the key, because nodes may have their files in different directories.
        let file_key = path.strip_prefix(folder).unwrap_or(&path).display().to_string();
        read.groups.extend(checked.groups.into_iter().map(|group| ConfiguredGroup {
            file: path.display().to_string(),
            ..shared::configured(group, &file_key, global)
        }));
    }
    Ok(read)
}

/// The rule evaluation service.
#[derive(Debug)]
pub struct Rules {
    manager: Arc<RuleManager>,
    /// The groups in effect that come from rule files.
    files: Mutex<Vec<ConfiguredGroup>>,
    pub(super) external_url: Arc<str>,
    outage: OutageOptions,
    metrics: RuleMetrics,
    threads: Handle,
}

impl Rules {
    /// Creates the service without any groups. `leadership` decides which groups this node evaluates, and `notifiers`
    /// receive the alerts. `external_url` is the URL at which users reach this node, without a trailing slash.
    pub fn new(
        store: ClusterStore,
        leadership: Arc<dyn Leadership>,
        notifiers: Vec<Arc<dyn Notifier>>,
        flags: &ServerFlags,
        external_url: Arc<str>,
        threads: Handle,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let node = Arc::clone(&store.node);
        let log = Arc::new(node.rule_log(store.tenant.clone()));
        let metrics = RuleMetrics::register(registry)?;

        let manager = Arc::new(RuleManager::new(Ports {
            leadership,
            store: Arc::new(store),
            log: Some(log),
            notifiers,
            clock: node.clock().clone(),
            supervisor: node.supervisor().clone(),
            metrics: metrics.clone(),
            permits: flags.rules_side_by_side_max.map(|max| Arc::new(Semaphore::new(max.min(Semaphore::MAX_PERMITS)))),
        }));

        node.serve_rules(Arc::clone(&manager));
        Ok(Self { manager, files: Mutex::default(), external_url, outage: flags.rules_outage, metrics, threads })
    }

    pub(crate) fn metrics(&self) -> &RuleMetrics {
        &self.metrics
    }

    pub fn manager(&self) -> &Arc<RuleManager> {
        &self.manager
    }

    /// Keeps the rule files of a configuration, and applies `all` groups, which include theirs.
    pub async fn apply(&self, RuleFiles { groups, warnings }: RuleFiles, all: Vec<ConfiguredGroup>, loaded: &Loaded) {
        warnings.iter().for_each(|warning| warn!("{warning}"));
        if !loaded.config.rule_files.is_empty() {
            let rules: usize = groups.iter().map(|group| group.group.rules.len()).sum();
            info!(files = loaded.rule_files.len(), groups = groups.len(), rules, "loaded rule files");
        }
        *self.files.lock() = groups;
        self.apply_groups(all, loaded).await;
    }

    /// Returns the groups of the rule files in effect, followed by `of_objects`.
    pub(crate) fn with_files(&self, of_objects: &[ConfiguredGroup]) -> Vec<ConfiguredGroup> {
        self.files.lock().iter().chain(of_objects).cloned().collect()
    }

    pub(crate) async fn apply_groups(&self, groups: Vec<ConfiguredGroup>, loaded: &Loaded) {
        let external_labels = LabelSet::from_pairs(loaded.config.global.external_labels.iter());
        let settings = Settings { external_labels, external_url: Arc::clone(&self.external_url), outage: self.outage };
        let mut applying = pin!(self.manager.apply(groups, &settings));
        // The manager spawns its groups on the runtime that has been entered.
        poll_fn(|context| {
            let _entered = self.threads.enter();
            applying.as_mut().poll(context)
        })
        .await;
    }

    /// Returns whether `groups` differ from those of the rule files in effect.
    pub fn differ(&self, groups: &[ConfiguredGroup]) -> bool {
        *self.files.lock() != groups
    }
}
