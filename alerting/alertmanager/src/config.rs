//! The `alertmanager.yml` configuration: which receivers are notified of alerts, how alerts are grouped, how often
//! notifications are sent, and when they are muted.
//!
//! [`Config::parse`] resolves the whole file. It fills in missing settings from `global` or the defaults, checks that
//! referenced names exist, and compiles matchers, so the result needs no further validation. It opens no files.
//! [`Config::unreadable_files`] checks the files that the configuration refers to.

mod block;
mod digest;
mod file;
mod files;
mod item;
mod print;
mod scalar;
mod value;

mod global;
mod host_port;
mod http;
mod inhibit;
mod interval;
mod matchers;
mod receiver;
mod retired;
mod route;
mod tracing;

use std::collections::BTreeMap;
use std::path::Path;

use crate::matcher::Grammar;
use file::RawConfig;
use pharos_yaml::decode::{Dialect, UnknownKeys, decode};
use print::{ToYamlValue, YamlValue};

pub use digest::file_digest;
pub(crate) use files::FREE_FORM_KEYS;
pub use global::Global;
pub use host_port::HostPort;
pub use inhibit::InhibitRule;
pub use interval::TimeInterval;
pub use receiver::*;
pub use route::{GroupBy, Route};
pub use scalar::{GoDuration, SecretUrl, TemplateUrl, Url};
pub use tracing::Tracing;
pub use value::Value;

/// A parsed and validated `alertmanager.yml`.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    pub global: Global,
    /// The root route, which matches every alert.
    pub route: Route,
    pub inhibit_rules: Vec<InhibitRule>,
    pub receivers: Vec<Receiver>,
    /// A digest of the settings of each receiver, by name. The receivers of a part have none.
    pub receiver_digests: BTreeMap<String, u64>,
    /// Glob patterns of template files.
    pub templates: Vec<String>,
    /// Time intervals by name. A name is active if any of its entries matches, so a name without entries is never
    /// active.
    pub time_intervals: BTreeMap<String, Vec<TimeInterval>>,
    pub tracing: Option<Tracing>,
    /// Warnings for the operator about the file.
    pub warnings: Vec<String>,
}

/// An error in the file, with its line number. The wording follows the Alertmanager's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(String);

impl Config {
    /// Parses a configuration. Relative paths in it are resolved against `dir`, the directory of the file.
    pub fn parse(text: &str, dir: &Path, grammar: Grammar) -> Result<Self, ConfigError> {
        let mut config = Self::read(text, dir, grammar, None)?;
        config.receiver_digests = digest::of_receivers(text, &config.receivers).map_err(ConfigError)?;
        Ok(config)
    }

    /// Parses a part that will be added to another configuration, whose `global` section replaces its own.
    pub fn parse_part(text: &str, global: Global, grammar: Grammar) -> Result<Self, ConfigError> {
        Self::read(text, Path::new(""), grammar, Some(global))
    }

    fn read(text: &str, dir: &Path, grammar: Grammar, global: Option<Global>) -> Result<Self, ConfigError> {
        let (mut written, has_more): (RawConfig, bool) =
            decode(text, Dialect::V2, UnknownKeys::Rejected).map_err(ConfigError)?;
        written.global = global.or(written.global);
        let mut config = written.complete(dir, grammar).map_err(|((line, _), message)| {
            ConfigError(if line == 0 { message } else { format!("line {line}: {message}") })
        })?;
        if has_more {
            config
                .warnings
                .push("the file has more than one YAML document: what follows the first is not read".to_owned());
        }
        Ok(config)
    }

    /// Returns the size of the configuration as YAML, with its URLs at their full length.
    pub(crate) fn yaml_bytes(&self) -> usize {
        self.to_yaml_value().to_yaml().len()
    }

    /// Formats the configuration as YAML, with defaults filled in. Secrets and the credentials in URLs are masked.
    pub fn to_yaml(&self) -> String {
        let mut value = self.to_yaml_value();
        value.redact_urls("");
        value.to_yaml()
    }
}

impl ToYamlValue for Config {
    fn to_yaml_value(&self) -> YamlValue {
        let intervals = self.time_intervals.iter().map(|(name, entries)| {
            YamlValue::Map(vec![
                ("name".to_owned(), name.to_yaml_value()),
                ("time_intervals".to_owned(), entries.to_yaml_value()),
            ])
        });

        let mut keys = vec![("global", self.global.to_yaml_value()), ("route", self.route.to_yaml_value())];
        let mut list = |key, value: YamlValue| {
            if !matches!(&value, YamlValue::List(items) if items.is_empty()) {
                keys.push((key, value));
            }
        };
        list("inhibit_rules", self.inhibit_rules.to_yaml_value());
        list("receivers", self.receivers.to_yaml_value());
        list("time_intervals", YamlValue::List(intervals.collect()));

        keys.push(("templates", self.templates.to_yaml_value()));
        keys.extend(self.tracing.as_ref().map(|tracing| ("tracing", tracing.to_yaml_value())));
        YamlValue::Map(keys.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    }

    fn is_zero(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod upstream_tests;
