//! Rules as one part of the server: their files, and their evaluation over the cluster's data.

mod store;

#[cfg(test)]
mod hour_tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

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
use tokio::sync::Semaphore;
use tracing::{info, warn};

use crate::flags::ServerFlags;
pub use store::{ClusterStore, elements};

/// A rule file that cannot be used, with all that is wrong with it.
#[derive(Debug, thiserror::Error)]
#[error("{}: {}", path.display(), errors.join("; "))]
pub struct RuleFileError {
    path: PathBuf,
    errors: Vec<String>,
}

/// What the rule files of a configuration say.
#[derive(Debug, Default)]
pub struct RuleFiles {
    pub groups: Vec<ConfiguredGroup>,
    /// What is passed over, one sentence each.
    pub warnings: Vec<String>,
}

/// Reads all rule files of a configuration. Fails with the first one that does not hold.
pub fn read(loaded: &Loaded, flags: &ServerFlags, parser: &ParserOptions) -> Result<RuleFiles, RuleFileError> {
    let global = &loaded.config.global;
    let folder = flags.config_file.parent().unwrap_or(Path::new(""));
    let mut paths = loaded.rule_files.clone();
    // Two patterns may find the same file.
    paths.sort();
    paths.dedup();
    let mut read = RuleFiles::default();
    for path in paths {
        let text = read_text(&Disk, &path).map_err(|error| vec![error.to_string()]);
        let checked = text.and_then(|text| read_groups(&text, UnknownKeys::Rejected, parser));
        let checked = checked.map_err(|errors| RuleFileError { path: path.clone(), errors })?;
        if checked.has_more_documents {
            let warning = "the file has more than one YAML document: what follows the first is not read";
            read.warnings.push(format!("{}: {warning}", path.display()));
        }
        // Nodes may have their files in different folders.
        let file_key = path.strip_prefix(folder).unwrap_or(&path).display().to_string();
        read.groups.extend(checked.groups.into_iter().map(|mut group| {
            group.query_offset_ms.get_or_insert(global.rule_query_offset.0);
            ConfiguredGroup {
                file: path.display().to_string(),
                file_key: file_key.clone(),
                interval_ms: group.interval_ms.unwrap_or(global.evaluation_interval.0),
                group,
            }
        }));
    }
    Ok(read)
}

/// The evaluation of rules.
#[derive(Debug)]
pub struct Rules {
    manager: Arc<RuleManager>,
    external_url: Arc<str>,
    outage: OutageOptions,
}

impl Rules {
    /// Starts without any group. `leadership` says which are this node's, `notifiers` hear of alerts, `external_url` is where users reach this
    /// node, without a slash at its end.
    pub fn new(
        store: ClusterStore,
        leadership: Arc<dyn Leadership>,
        notifiers: Vec<Arc<dyn Notifier>>,
        flags: &ServerFlags,
        external_url: Arc<str>,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let node = Arc::clone(&store.node);
        let log = Arc::new(node.rule_log(store.tenant.clone()));
        let manager = Arc::new(RuleManager::new(Ports {
            leadership,
            store: Arc::new(store),
            log: Some(log),
            notifiers,
            clock: node.clock().clone(),
            supervisor: node.supervisor().clone(),
            metrics: RuleMetrics::register(registry)?,
            permits: flags.rules_side_by_side_max.map(|max| Arc::new(Semaphore::new(max.min(Semaphore::MAX_PERMITS)))),
        }));
        node.serve_rules(Arc::clone(&manager));
        Ok(Self { manager, external_url, outage: flags.rules_outage })
    }

    pub fn manager(&self) -> &RuleManager {
        &self.manager
    }

    /// Puts the groups of a configuration into force.
    pub async fn apply(&self, RuleFiles { groups, warnings }: RuleFiles, loaded: &Loaded) {
        warnings.iter().for_each(|warning| warn!("{warning}"));
        if !loaded.config.rule_files.is_empty() {
            let rules: usize = groups.iter().map(|group| group.group.rules.len()).sum();
            info!(files = loaded.rule_files.len(), groups = groups.len(), rules, "rule files were read");
        }
        let external_labels = LabelSet::from_pairs(loaded.config.global.external_labels.iter());
        let settings = Settings { external_labels, external_url: Arc::clone(&self.external_url), outage: self.outage };
        self.manager.apply(groups, &settings).await;
    }

    /// Whether other groups are in force than these.
    pub fn differ(&self, groups: &[ConfiguredGroup]) -> bool {
        let in_force = self.manager.configured();
        in_force.len() != groups.len() || groups.iter().any(|group| !in_force.iter().any(|known| **known == *group))
    }
}
