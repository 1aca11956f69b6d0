//! Gives the groups of an uploaded file the slots of the loaded groups that they stand for.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::Arc;

use pharos_model::TenantId;
use pharos_model::tenant::ANONYMOUS;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::replay::ReplayError;
use pharos_rules::uploaded_file::{self, UploadedFile};

use super::error::ReplayRefused;
use crate::alerting::tenants::{INTERVAL_MS_DEFAULT, namespace_file};
use crate::{App, parse_patterns};

/// Maximum size of a rule file, which a backfill stores in one Raft entry.
const RULES_BYTES_MAX: usize = 256 << 10;
const FILE_NAME_BYTES_MAX: usize = 512;
/// Maximum size of the compiled regular expressions of a file.
const PATTERN_BYTES_MAX: usize = 32 << 20;

/// The groups of one file.
#[derive(Debug, Default)]
pub struct RuleSet {
    pub groups: Vec<Arc<ConfiguredGroup>>,
    /// The names of the groups that the cluster does not evaluate.
    pub not_loaded: Vec<String>,
}

impl RuleSet {
    /// Returns the loaded groups of a file or namespace.
    pub async fn loaded(app: &App, tenant: &TenantId, file: &str) -> Result<Self, ReplayRefused> {
        let mut groups = loaded_groups(app, tenant).await?;
        let key = file_key(tenant, file);
        groups.retain(|group| group.file == key || group.file_key == key);
        Ok(Self { groups, not_loaded: Vec::new() })
    }

    /// Parses a rule file with the name `file`.
    pub async fn uploaded(app: &App, tenant: &TenantId, file: &str, text: Arc<str>) -> Result<Self, ReplayRefused> {
        let UploadedFile { namespace, groups } = parse(app, text).await.map_err(ReplayRefused::Invalid)?;
        if file.len().max(namespace.as_ref().map_or(0, String::len)) > FILE_NAME_BYTES_MAX {
            return Err(ReplayRefused::Invalid(format!("a file's name can have at most {FILE_NAME_BYTES_MAX} bytes")));
        }

        let config = app.config();
        let global = &config.loaded.config.global;
        let (key, interval_ms, offset_ms) = if tenant.as_str() == ANONYMOUS {
            (file.to_owned(), global.evaluation_interval.0, Some(global.rule_query_offset.0))
        } else {
            // As in mimirtool, the namespace defaults to the file's name without its extension.
            let stem = file.trim_end_matches(".yml").trim_end_matches(".yaml");
            (namespace_file(tenant, namespace.as_deref().unwrap_or(stem)), INTERVAL_MS_DEFAULT, None)
        };

        let loaded = loaded_groups(app, tenant).await?;
        let mut set = Self::default();
        for mut group in groups {
            let files: Vec<&str> =
                loaded.iter().filter(|it| it.group.name == group.name).map(|it| &*it.file_key).collect();
            let found = loaded_file(&files, &key);
            set.not_loaded.extend(found.is_none().then(|| group.name.clone()));

            let file_key = found.unwrap_or(&key).to_owned();
            let interval_ms = group.interval_ms.unwrap_or(interval_ms);
            let offset_ms = offset_ms.unwrap_or_else(|| app.tenants.delay_ms(tenant, &file_key, &group.name));
            group.query_offset_ms.get_or_insert(offset_ms);
            set.groups.push(Arc::new(ConfiguredGroup { file: file.to_owned(), file_key, group, interval_ms }));
        }
        Ok(set)
    }
}

pub(crate) async fn parse(app: &App, text: Arc<str>) -> Result<UploadedFile, String> {
    if text.len() > RULES_BYTES_MAX {
        return Err(format!("the rule file has {} bytes, the limit is {RULES_BYTES_MAX}: split it", text.len()));
    }
    let parser = app.parser_options;
    let parsed = parse_patterns(app, PATTERN_BYTES_MAX, move || uploaded_file::read(&text, &parser)).await;
    parsed.map_err(|error| error.to_string())?.0
}

pub(crate) async fn loaded_groups(app: &App, tenant: &TenantId) -> Result<Vec<Arc<ConfiguredGroup>>, ReplayError> {
    if tenant.as_str() == ANONYMOUS {
        return Ok(app.rules.manager().configured());
    }
    app.tenants.configured_groups(tenant).await.map_err(ReplayError::Unavailable)
}

fn file_key(tenant: &TenantId, file: &str) -> String {
    if tenant.as_str() == ANONYMOUS { file.to_owned() } else { namespace_file(tenant, file) }
}

/// Returns which of the `files` that have a group is meant by `key`. A client rarely knows the path on the server.
fn loaded_file<'a>(files: &[&'a str], key: &str) -> Option<&'a str> {
    fn base_name(path: &str) -> Option<&OsStr> {
        Path::new(path).file_name()
    }
    let only = |fits: &dyn Fn(&str) -> bool| {
        let mut fitting = files.iter().copied().filter(|file| fits(file));
        fitting.next().filter(|_| fitting.next().is_none())
    };
    only(&|file| file == key).or_else(|| only(&|file| base_name(file) == base_name(key))).or_else(|| only(&|_| true))
}

#[cfg(test)]
mod tests {
    use super::loaded_file;

    #[test]
    fn a_group_stands_for_a_loaded_one_unless_that_is_ambiguous() {
        let files = ["a/x.yml", "b/x.yml", "b/y.yml"];
        assert_eq!(loaded_file(&files, "b/x.yml"), Some("b/x.yml"));
        assert_eq!(loaded_file(&files, "y.yml"), Some("b/y.yml"));
        assert_eq!(loaded_file(&files, "x.yml"), None);
        assert_eq!(loaded_file(&files[..1], "new.yml"), Some("a/x.yml"));
    }
}
