//! Loads a configuration: reads the file and the files it references, expands variables, validates the result, and
//! resolves every relative path against the directory of its file.

use std::hash::Hasher as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_model::labels::quote;
use pharos_yaml::unseen;
use twox_hash::XxHash3_64;

use super::block::{Validate, block};
use super::environment::{self, Lookup};
use super::error::{ConfigError, in_file};
use super::operator_variables::POD_NAME;
use super::scrape::{PROTOBUF_FIRST_PROTOCOLS, ScrapeConfig};
use super::server::RetentionConfig;
use super::yaml::parse_first;
use super::{Config, PromDuration, error::Invalid, unused};
use pharos_fs::{ConfigFiles, read_text};

pub use super::yaml::parse;

/// A validated configuration, with the forms of it that the node displays.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub config: Config,
    /// All jobs, validated and with defaults filled in: first those of the main file, then those of
    /// `scrape_config_files`.
    pub scrape_configs: Vec<Arc<ScrapeConfig>>,
    /// The files that `rule_files` matched at load time, sorted within each pattern.
    pub rule_files: Vec<PathBuf>,
    /// The file as written.
    pub text: String,
    /// The hash of the main file and of the `scrape_config_files`. Equal hashes mean that the same jobs are scraped in
    /// the same way.
    pub hash: u64,
    /// The file as Prometheus prints it at `/api/v1/status/config`: defaults filled in, secrets masked.
    pub yaml: String,
    /// Warnings about settings that are accepted but have no effect, and about unset variables. Each is one sentence.
    pub warnings: Vec<String>,
}

/// The defaults that command-line flags can change.
#[derive(Clone, Debug, Default)]
pub struct Defaults {
    pub extra_scrape_metrics: bool,
    /// Whether scrapes prefer the protobuf format, unless the file specifies otherwise.
    pub protobuf_first: bool,
    /// The level of the process log, unless the file specifies one.
    pub log_level: String,
    /// The retention settings from the flags, used only in the printed configuration.
    pub retention: RetentionConfig,
    /// The out-of-order window of a file that sets none, used only in the printed configuration.
    pub out_of_order_window: Option<PromDuration>,
}

/// Loads the configuration at `path`. An error names the file and, if it has a position, the line. A failed load has no
/// side effects.
pub fn load(path: &Path, fs: &dyn ConfigFiles, environment: &Lookup<'_>) -> Result<Loaded, ConfigError> {
    load_with(path, fs, environment, Defaults::default())
}

/// Like [`load`], but with defaults that feature flags have changed.
pub fn load_with(
    path: &Path,
    fs: &dyn ConfigFiles,
    environment: &Lookup<'_>,
    defaults: Defaults,
) -> Result<Loaded, ConfigError> {
    let text = read_text(fs, path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
    let dir = path.parent().unwrap_or(Path::new(""));
    load_text(ConfigText { name: path, dir, text }, fs, environment, defaults)
}

/// The text of a configuration that has already been read.
#[derive(Clone, Debug)]
pub struct ConfigText<'a> {
    /// The name to use in error messages.
    pub name: &'a Path,
    /// The directory that relative paths are resolved against.
    pub dir: &'a Path,
    pub text: String,
}

/// Like [`load_with`], but for a configuration that is not in a file.
pub fn load_text(
    ConfigText { name, dir, text }: ConfigText<'_>,
    fs: &dyn ConfigFiles,
    environment: &Lookup<'_>,
    defaults: Defaults,
) -> Result<Loaded, ConfigError> {
    let invalid = |invalid| ConfigError::Invalid { path: name.to_owned(), invalid };
    let (config, has_more_documents) =
        parse_first::<Config>(&text).map_err(|at| ConfigError::Parse { path: name.to_owned(), at })?;

    let mut config = config.unwrap_or_default();
    config.global.extra_scrape_metrics.get_or_insert(defaults.extra_scrape_metrics);
    if defaults.protobuf_first && config.global.scrape_protocols.is_empty() {
        config.global.scrape_protocols = PROTOBUF_FIRST_PROTOCOLS.to_vec();
    }
    if config.runtime.log_level.is_empty() {
        config.runtime.log_level = defaults.log_level;
    }

    let mut warnings = Vec::new();
    warnings.extend(unseen::odd_quote(&text));
    if has_more_documents {
        warnings.push("the file has more than one YAML document: what follows the first is not read".to_owned());
    }

    expand_external_labels(&mut config, environment, &mut warnings);
    config.complete().map_err(invalid)?;
    config.set_directory(dir);

    let mut texts = XxHash3_64::with_seed(0);
    texts.write(text.as_bytes());
    let scrape_configs = all_scrape_configs(&config, fs, &mut texts)?;
    let rule_files = all_matches("rule files", &config.rule_files, fs)?;

    warnings.extend(unused::warnings(&config, &scrape_configs));
    let yaml = print(&shown(&config, defaults.retention, defaults.out_of_order_window)).map_err(invalid)?;
    Ok(Loaded { config, scrape_configs, rule_files, text, hash: texts.finish(), yaml, warnings })
}

/// Returns the configuration as Prometheus displays it, with the node's defaults for storage filled in.
fn shown(config: &Config, retention: RetentionConfig, out_of_order_window: Option<PromDuration>) -> Config {
    let mut shown = config.clone();
    let tsdb = shown.storage.tsdb.get_or_insert_default();
    tsdb.retention.get_or_insert(retention);
    tsdb.out_of_order_time_window = tsdb.out_of_order_time_window.or(out_of_order_window);
    tsdb.outofordertimewindow = tsdb.out_of_order_time_window.unwrap_or_default().0;
    crate::credentials::mask(&mut shown);
    shown
}

/// Prints a configuration or one of its sections as Prometheus does, with lists at the same indentation as their key.
pub fn print(config: &impl serde::Serialize) -> Result<String, Invalid> {
    let options = serde_saphyr::ser_options! { compact_list_indent: true, folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(config, options).map_err(|e| Invalid::new(format!("print configuration: {e}")))
}

fn expand_external_labels(config: &mut Config, environment: &Lookup<'_>, warnings: &mut Vec<String>) {
    for (label, value) in &mut config.global.external_labels {
        if value == POD_NAME {
            warnings.push(format!("external label {} is omitted, because a cluster has no {POD_NAME}", quote(label)));
            value.clear();
        }
        *value = environment::expand(value, environment, |name| {
            warnings.push(format!("environment variable {} in external_labels is empty", quote(name)));
        });
    }
    config.global.external_labels.retain(|_, value| !value.is_empty());
}

block! {
    /// A file listed in `scrape_config_files`.
    pub struct ScrapeConfigFile {
        keys { scrape_configs: Vec<ScrapeConfig>, }
    }
}

impl Validate for ScrapeConfigFile {}

fn all_scrape_configs(
    config: &Config,
    fs: &dyn ConfigFiles,
    texts: &mut XxHash3_64,
) -> Result<Vec<Arc<ScrapeConfig>>, ConfigError> {
    let mut jobs: Vec<Arc<ScrapeConfig>> = config.scrape_configs.iter().cloned().map(Arc::new).collect();
    let mut origins = vec!["main config file".to_owned(); jobs.len()];

    for path in all_matches("scrape config files", &config.scrape_config_files, fs)? {
        let text = read_text(fs, &path).map_err(|source| ConfigError::Read { path: path.clone(), source })?;
        // Hash the length too, so that the same lines split differently across files give a different hash.
        texts.write(&(text.len() as u64).to_le_bytes());
        texts.write(text.as_bytes());

        let file: Option<ScrapeConfigFile> =
            parse(&text).map_err(|at| ConfigError::Parse { path: path.clone(), at })?;
        for mut job in file.unwrap_or_default().scrape_configs {
            let invalid = |e: Invalid| ConfigError::Invalid { path: path.clone(), invalid: in_file(&path, e) };
            job.complete(&config.global).map_err(invalid)?;
            if let Some(first) = jobs.iter().position(|other| other.job_name == job.job_name) {
                let name = quote(&job.job_name);
                let text =
                    format!("found multiple scrape configs with job name {name}, first found in {}", origins[first]);
                return Err(invalid(Invalid::new(text)));
            }

            job.set_directory(path.parent().unwrap_or(Path::new("")));
            jobs.push(Arc::new(job));
            origins.push(quote(&path.to_string_lossy()));
        }
    }
    Ok(jobs)
}

fn all_matches(what: &'static str, patterns: &[String], fs: &dyn ConfigFiles) -> Result<Vec<PathBuf>, ConfigError> {
    let mut paths = Vec::new();
    for pattern in patterns {
        let found = fs.glob(pattern).map_err(|source| ConfigError::Glob { what, pattern: pattern.clone(), source })?;
        paths.extend(found);
    }
    Ok(paths)
}
