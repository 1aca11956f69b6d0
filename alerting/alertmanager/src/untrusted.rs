//! Loads the configuration that a tenant has uploaded.
//!
//! Safety does not rest on the list of forbidden keys, which gives clear errors. The senders get an empty file system,
//! no proxies and no cloud credentials, and they connect through a firewall.

mod memory;
mod restrictions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use pharos_fs::InMemory;
use pharos_http_client::ClientContext;
use pharos_http_client::firewall::Firewall;
use pharos_model::{TenantId, regex};
use pharos_yaml::check_expansion;
use pharos_yaml::decode::{Dialect, UnknownKeys, decode, section};

use crate::config::{Config, Value};
use crate::matcher::Grammar;
use crate::send::{SenderOptions, Senders, senders};
use crate::template::Templates;
pub use restrictions::check_sns;

/// Maximum size of an upload, and of the configuration in it, once YAML aliases are replaced.
const EXPANDED_BYTES_MAX: usize = 1 << 20;
/// Maximum size of the compiled regular expressions of a configuration.
const PATTERN_BYTES_MAX: usize = 32 << 20;
/// Maximum number of template files, and of patterns that select them.
const TEMPLATES_MAX: usize = 100;

section! {
    /// The format of Mimir's configuration API.
    struct Upload as "alertmanager.UserConfig" {
        "template_files" template_files: BTreeMap<String, String>,
        "alertmanager_config" alertmanager_config: String,
    }
}

#[derive(Clone, Debug)]
pub struct Loaded {
    pub config: Config,
    pub templates: Arc<Templates>,
    pub senders: Senders,
    /// An estimate of the memory that an Alertmanager with this configuration takes, or 0 if it is trusted.
    pub bytes: usize,
}

/// Returns the size of each template file of an upload that [`load`] has accepted. The sizes are checked only when a
/// configuration is uploaded, and not when a stored one is loaded.
pub fn template_sizes(upload: &str) -> Result<Vec<usize>, String> {
    let (Upload { template_files, .. }, _) = decode(upload, Dialect::V3, UnknownKeys::Rejected)?;
    Ok(template_files.values().map(String::len).collect())
}

/// Parses and validates an upload. Of the node's options, the senders get only the clock and the metrics.
pub fn load(
    tenant: &TenantId,
    upload: &str,
    grammar: Grammar,
    node: &SenderOptions,
    firewall: Firewall,
) -> Result<Loaded, String> {
    check_expansion(upload, EXPANDED_BYTES_MAX)?;
    let (Upload { template_files, alertmanager_config: text }, _) = decode(upload, Dialect::V3, UnknownKeys::Rejected)?;
    check_expansion(&text, EXPANDED_BYTES_MAX)?;
    check_settings(&text)?;

    let parsed = regex::with_budget(PATTERN_BYTES_MAX, || Config::parse(&text, Path::new(""), grammar));
    let (config, pattern_bytes) = parsed.map_err(|error| error.to_string())?;
    let config = config.map_err(|error| error.to_string())?;
    let bytes = upload.len() + pattern_bytes + memory::of_config(&config) + memory::of_templates(&template_files);
    check_sns(&config)?;

    let templates = Arc::new(templates(template_files, &config.templates)?.untrusted(tenant.clone()));
    let options = sender_options(node, firewall);
    Ok(Loaded { senders: senders(&config, &templates, &options)?, config, templates, bytes })
}

/// Rejects the text of a configuration if it uses files or proxies, or has too many routes or integrations.
pub fn check_settings(text: &str) -> Result<(), String> {
    let (unresolved, _) = decode::<Value>(text, Dialect::V2, UnknownKeys::Rejected)?;
    restrictions::check(&unresolved)
}

/// Returns the options for the senders of an untrusted configuration.
pub fn sender_options(node: &SenderOptions, firewall: Firewall) -> SenderOptions {
    SenderOptions {
        http: ClientContext { fs: Arc::new(InMemory::default()), proxies: Default::default(), ..node.http.clone() },
        metrics: node.metrics.clone(),
        clouds: Default::default(),
        firewall: Some(firewall),
    }
}

/// Parses all uploaded files, whether or not a pattern names them.
fn templates(files: BTreeMap<String, String>, patterns: &[String]) -> Result<Templates, String> {
    if files.len().max(patterns.len()) > TEMPLATES_MAX {
        return Err(format!("there are more than {TEMPLATES_MAX} template files"));
    }
    if let Some(path) = files.keys().chain(patterns).find(|name| name.contains('/')) {
        return Err(format!("template {path:?} is a path: use the plain name of an entry of template_files"));
    }
    Templates::new(&Vec::from_iter(files))
}
