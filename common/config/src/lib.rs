//! Types for the sections of the Prometheus configuration file. The file is parsed strictly, validated with Prometheus'
//! error messages, and printed with defaults filled in and secrets masked.
//!
//! This crate only parses and describes: other crates build scraping, discovery and HTTP clients from these types.
//! Sections that have no effect yet are still validated and retained, and [`Loaded::warnings`] lists them. Behavior
//! that all users of a section share is also here: [`relabel`] applies relabelling rules.

pub mod credentials;
pub mod load;

pub mod alerting;
pub mod discovery;
pub mod http;
mod name_validation;
pub mod remote;
pub mod remote_auth;
pub mod scrape;
pub mod scrape_protocol;
pub mod server;

pub mod label_limits;
pub mod relabel;

pub mod error;
mod one_or_many;
pub mod scalar;

pub mod block;
pub mod environment;
pub mod operator_variables;
mod shared_sections;
#[cfg(test)]
mod tests;
mod unused;
#[cfg(test)]
mod upstream_tests;
pub mod yaml;

use std::path::Path;

use alerting::AlertingConfig;
use block::{Validate, block};
use error::Invalid;
use pharos_model::labels::quote;
use remote::{RemoteReadConfig, RemoteWriteConfig};
use scrape_protocol::EscapingScheme;
use server::{OtlpConfig, RuntimeConfig, StorageConfig, TracingConfig};

pub use block::IsZero;
pub use discovery::{DiscoveryConfigs, TargetGroup};
pub use error::{ConfigError, ParseError};
pub use http::HttpClientConfig;
pub use load::{ConfigText, Defaults, Loaded, load, load_text, load_with};
pub use name_validation::NameValidation;
pub use one_or_many::OneOrMany;
pub use scalar::{ByteSize, PromDuration, RedactedUrl, Secret};
pub use scrape::{GlobalConfig, ScrapeConfig};

block! {
    /// The whole configuration file.
    pub struct Config {
        keys {
            global [always]: GlobalConfig = default_global(),
            runtime: RuntimeConfig,
            alerting: AlertingConfig,
            rule_files: Vec<String>,
            scrape_config_files: Vec<String>,
            scrape_configs: Vec<ScrapeConfig>,
            storage: StorageConfig,
            tracing: Option<TracingConfig>,
            remote_write: Vec<RemoteWriteConfig>,
            remote_read: Vec<RemoteReadConfig>,
            otlp: OtlpConfig,
        }
    }
}

/// Returns the `global` section for a file that has none. As in Prometheus, it has one more default filled in (the
/// escaping scheme) than an explicit section.
fn default_global() -> GlobalConfig {
    let escaping = Some(EscapingScheme::AllowUtf8);
    let mut global = GlobalConfig { metric_name_escaping_scheme: escaping, ..GlobalConfig::default() };
    global.check().expect("the defaults hold");
    global
}

/// Rules that span sections are checked by `Config::complete`, because their violations have no single position.
impl Validate for Config {
    fn check(&mut self) -> Result<(), Invalid> {
        // These two sections are treated as absent if they have no value.
        if self.global.is_zero() {
            self.global = default_global();
        }
        if self.runtime.is_zero() {
            self.runtime = RuntimeConfig::default();
        }
        Ok(())
    }
}

impl Config {
    /// Fills in each job's defaults from `global` and checks the rules that span sections.
    fn complete(&mut self) -> Result<(), Invalid> {
        for (what, patterns) in [("rule", &self.rule_files), ("scrape config", &self.scrape_config_files)] {
            if let Some(bad) = patterns.iter().find(|pattern| !discovery::is_path_pattern(pattern)) {
                return Err(Invalid::new(format!("invalid {what} file path {}", quote(bad))));
            }
        }

        let mut names: Vec<&str> = Vec::new();
        for job in &mut self.scrape_configs {
            job.complete(&self.global)?;
            if names.contains(&job.job_name.as_str()) {
                let name = quote(&job.job_name);
                return Err(Invalid::new(format!("found multiple scrape configs with job name {name}")));
            }
            names.push(&job.job_name);
        }

        let validation = self.global.metric_name_validation_scheme.unwrap_or(NameValidation::Utf8);
        self.alerting.validate(validation)?;
        self.remote_write.iter().try_for_each(|write| write.validate(validation))?;

        let too_many = format!("at most {} remote_write entries are supported", remote::WRITE_DESTINATIONS_MAX);
        error::refuse(self.remote_write.len() > remote::WRITE_DESTINATIONS_MAX, too_many)?;
        unique_names("write", self.remote_write.iter().map(|write| write.name.as_str()))?;
        unique_names("read", self.remote_read.iter().map(|read| read.name.as_str()))?;
        self.check_otlp_names(validation)
    }

    fn check_otlp_names(&self, validation: NameValidation) -> Result<(), Invalid> {
        use server::TranslationStrategy as S;
        match self.otlp.translation_strategy {
            Some(strategy @ (S::NoTranslation | S::NoUtf8EscapingWithSuffixes))
                if validation == NameValidation::Legacy =>
            {
                let strategy = strategy.as_str();
                Err(Invalid::new(format!(
                    "OTLP translation strategy {strategy:?} is not allowed when UTF8 is disabled"
                )))
            }
            _ => Ok(()),
        }
    }

    fn set_directory(&mut self, dir: &Path) {
        self.global.set_directory(dir);
        self.alerting.set_directory(dir);
        self.rule_files.iter_mut().chain(&mut self.scrape_config_files).for_each(|file| scalar::join_dir(dir, file));
        self.scrape_configs.iter_mut().for_each(|job| job.set_directory(dir));
        self.remote_write.iter_mut().for_each(|write| write.set_directory(dir));
        self.remote_read.iter_mut().for_each(|read| read.http.set_directory(dir));
        if let Some(tracing) = &mut self.tracing {
            tracing.set_directory(dir);
        }
    }
}

fn unique_names<'a>(what: &str, names: impl Iterator<Item = &'a str>) -> Result<(), Invalid> {
    let mut seen: Vec<&str> = Vec::new();
    for name in names.filter(|name| !name.is_empty()) {
        if seen.contains(&name) {
            return Err(Invalid::new(format!("found multiple remote {what} configs with job name {}", quote(name))));
        }
        seen.push(name);
    }
    Ok(())
}
