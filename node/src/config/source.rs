//! The single place that decides whether the configuration comes from the cluster's document or from this node's file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_cluster::meta::Documents;
use pharos_config::{ConfigError, ConfigText, Defaults, Loaded, load_text, load_with};
use pharos_fs::Disk;
use pharos_http_client::{check_clients, check_clients_and_credentials};
use pharos_ingest::scrape::check::check_files;
use pharos_model::Clock;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::alerting::rules::{self, RuleFiles};
use crate::flags::ServerFlags;
use crate::notices::remote_write_in_dry_run;
use crate::parser_options;
use crate::self_monitoring::replaced_job_warning;
use crate::write::scraping::client_context;

/// The name of the document that holds the whole configuration for all nodes.
pub const CONFIG_DOCUMENT: &str = "prometheus.yml";

/// The origin of a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "source", rename_all = "snake_case")]
pub enum Origin {
    /// The file given by `--config.file`.
    File,
    /// The document [`CONFIG_DOCUMENT`].
    Document { version: u64 },
}

/// The source of the configuration that should be in effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source<'a> {
    pub(super) origin: Origin,
    /// The text of the document. It is empty if the origin is the file.
    text: &'a str,
}

impl<'a> Source<'a> {
    /// Selects the document if there is one, and otherwise the file. A blank document counts as removed.
    pub(super) fn of(documents: &'a Documents) -> Self {
        let current = documents.get(CONFIG_DOCUMENT).map(|document| document.current());
        match current.filter(|current| !is_blank(&current.content)) {
            Some(current) => Self { origin: Origin::Document { version: current.version }, text: &current.content },
            None => Self { origin: Origin::File, text: "" },
        }
    }

    /// Returns the name used in log messages and errors.
    pub(super) fn name(&self, flags: &ServerFlags) -> PathBuf {
        match self.origin {
            Origin::File => flags.config_file.clone(),
            Origin::Document { version } => PathBuf::from(format!("document {CONFIG_DOCUMENT} version {version}")),
        }
    }

    /// Reads the configuration and the files that it references.
    pub(super) fn read(&self, flags: &ServerFlags) -> Result<Loaded, ConfigError> {
        let name = self.name(flags);
        let mut loaded = match self.origin {
            Origin::File => load_with(&name, &Disk, &environment, defaults(flags))?,
            Origin::Document { .. } => load_document(&name, self.text.to_owned(), flags)?,
        };
        check_features(&name, &loaded, flags)?;
        loaded.warnings.extend(remote_write_in_dry_run(flags, &loaded.config).map(str::to_owned));
        loaded.warnings.extend(replaced_job_warning(flags, &loaded));
        Ok(loaded)
    }

    /// Like `read`, but also logs warnings about settings that have no effect.
    pub(super) fn load(&self, flags: &ServerFlags) -> Result<Loaded, ConfigError> {
        let loaded = self.read(flags)?;
        for warning in &loaded.warnings {
            warn!(file = %self.name(flags).display(), "{warning}");
        }
        Ok(loaded)
    }

    /// Like `load`, but also validates the HTTP client settings and the rule files, which are the only other things
    /// that can fail at startup.
    pub(super) fn load_and_check(
        &self,
        flags: &ServerFlags,
        clock: &Arc<dyn Clock>,
    ) -> Result<(Loaded, RuleFiles), String> {
        let loaded = self.load(flags).map_err(|error| error.to_string())?;
        check_clients(&loaded, &client_context(Arc::clone(clock))).map_err(|error| error.to_string())?;
        let rule_files = read_rules(&loaded, flags)?;
        Ok((loaded, rule_files))
    }
}

/// Validates a new text for the document as `pharos check config` would. Returns its warnings, or the error.
pub(super) fn check(text: &str, flags: &ServerFlags, clock: &Arc<dyn Clock>) -> Result<Vec<String>, String> {
    if is_blank(text) {
        return Ok(vec!["the document is empty: each node uses its own --config.file again".to_owned()]);
    }
    let name = PathBuf::from(format!("document {CONFIG_DOCUMENT}"));
    let mut loaded = load_document(&name, text.to_owned(), flags).map_err(|error| error.to_string())?;
    check_features(&name, &loaded, flags).map_err(|error| error.to_string())?;
    // Missing files are only warnings, because other nodes may have different files.
    loaded.warnings.extend(check_files(&loaded, &Disk).unwrap_or_else(|error| vec![error.to_string()]));
    check_clients_and_credentials(&loaded, &client_context(Arc::clone(clock))).map_err(|error| error.to_string())?;
    loaded.warnings.extend(replaced_job_warning(flags, &loaded));
    loaded.warnings.extend(read_rules(&loaded, flags)?.warnings);
    Ok(loaded.warnings)
}

fn read_rules(loaded: &Loaded, flags: &ServerFlags) -> Result<RuleFiles, String> {
    let parser = parser_options(|name| flags.feature(name));
    rules::read(loaded, flags, &parser).map_err(|error| error.to_string())
}

fn load_document(name: &Path, text: String, flags: &ServerFlags) -> Result<Loaded, ConfigError> {
    let dir = flags.config_file.parent().unwrap_or(Path::new(""));
    load_text(ConfigText { name, dir, text }, &Disk, &environment, defaults(flags))
}

/// Checks that this node has the feature flags that the configuration needs.
fn check_features(name: &Path, loaded: &Loaded, flags: &ServerFlags) -> Result<(), ConfigError> {
    let mut entries = loaded.config.remote_write.iter();
    let checked = entries.try_for_each(|entry| entry.check_features(|feature| flags.feature(feature)));
    checked.map_err(|invalid| ConfigError::Invalid { path: name.to_owned(), invalid })
}

fn is_blank(text: &str) -> bool {
    text.trim().is_empty()
}

fn environment(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn defaults(flags: &ServerFlags) -> Defaults {
    Defaults {
        extra_scrape_metrics: flags.feature("extra-scrape-metrics"),
        protobuf_first: flags.reads_starts(),
        log_level: flags.log_level.clone(),
        retention: pharos_maintenance::retention::retention_of_flags(&flags.node),
        out_of_order_window: Some(flags.out_of_order_window_default),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn documents(name: &str, content: &str) -> Documents {
        let versions = [json!({"version": 3, "at_ms": 0, "content": content})];
        serde_json::from_value(json!({name: {"versions": versions}})).unwrap()
    }

    #[test]
    fn the_document_comes_before_the_file_unless_it_is_empty() {
        assert_eq!(Source::of(&Documents::default()).origin, Origin::File);
        assert_eq!(Source::of(&documents("other.yml", "global: {}")).origin, Origin::File);
        assert_eq!(Source::of(&documents(CONFIG_DOCUMENT, " \n")).origin, Origin::File);
        let documents = documents(CONFIG_DOCUMENT, "global: {}");
        let source = Source::of(&documents);
        assert_eq!((source.origin, source.text), (Origin::Document { version: 3 }, "global: {}"));
    }
}
