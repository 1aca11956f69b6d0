//! Reads and validates the text of `views.yml`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use pharos_cluster::tenant_ids;
use pharos_config::block::{ConfigSection, Validate};
use pharos_config::load::parse;
use pharos_config::scalar::join_dir;
use pharos_config::{HttpClientConfig, PromDuration, RedactedUrl};
use pharos_model::labels::is_legacy_label_name;
use pharos_model::{TenantId, TenantPattern};
use pharos_remote_write::CloudIdentity;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

const SOURCES_MAX: usize = 100;
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    views: BTreeMap<String, ViewConfig>,
    /// The views whose definitions a restore could not bring back. They have no sources.
    awaited: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ViewConfig {
    pub label: String,
    #[serde(default)]
    pub sources: BTreeMap<String, SourceConfig>,
    #[serde(default, deserialize_with = "patterns")]
    pub tenant_patterns: Vec<TenantPattern>,
}

fn patterns<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<TenantPattern>, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    texts.iter().map(|text| TenantPattern::new(text).map_err(D::Error::custom)).collect()
}

#[derive(Debug)]
pub(super) struct SourceConfig {
    /// A tenant of this cluster, or with `urls`, of the server there.
    pub tenant: Option<TenantId>,
    /// Alternative addresses of one store.
    pub urls: Vec<RedactedUrl>,
    /// The time that one URL has for a response.
    pub timeout: Duration,
    pub http: HttpClientConfig,
    pub cloud: Option<CloudIdentity>,
    kind: Option<SourceKind>,
}

/// Selects the parameters that a source is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum SourceKind {
    /// A server that ignores the parameters that it does not know.
    Generic,
    /// A cloud service, which may reject all but the query, the selectors and the times.
    Managed,
}

/// Relative paths are resolved against `dir`.
pub(super) fn read(text: &str, dir: &Path) -> Result<BTreeMap<TenantId, ViewConfig>, String> {
    let File { views, awaited } = parse::<File>(text).map_err(|error| error.to_string())?.unwrap_or_default();
    let names: Vec<String> = views.keys().chain(&awaited).cloned().collect();
    let mut valid = BTreeMap::new();
    for name in &awaited {
        valid.insert(view_name(name)?, ViewConfig::default());
    }
    for (name, mut view) in views {
        let tenant = view_name(&name)?;
        view.validate(&names).map_err(|problem| format!("view {name}: {problem}"))?;
        view.sources.values_mut().for_each(|source| source.set_directory(dir));
        valid.insert(tenant, view);
    }
    Ok(valid)
}

fn view_name(name: &str) -> Result<TenantId, String> {
    let tenant = tenant_ids::in_document(name)?;
    if tenant == TenantId::anonymous() {
        return Err(format!("the default tenant {name} cannot be a view"));
    }
    Ok(tenant)
}

impl ViewConfig {
    fn validate(&self, views: &[String]) -> Result<(), String> {
        // PromQL gives these labels a meaning.
        let is_plain = is_legacy_label_name(&self.label.replace('.', "_"));
        if !is_plain || self.label.starts_with("__") || self.label == "le" {
            return Err(format!("`{}` cannot be its label: use a plain name, such as `region`", self.label));
        }
        let entries = self.sources.len() + self.tenant_patterns.len();
        if !(1..=SOURCES_MAX).contains(&entries) || self.sources.contains_key("") {
            return Err(format!("it needs 1 to {SOURCES_MAX} sources, each with a name, or tenant_patterns"));
        }
        for (name, source) in &self.sources {
            source.validate(views).map_err(|problem| format!("source {name}: {problem}"))?;

            let is_other = source.local_tenant().is_none_or(|tenant| tenant.as_str() != name);
            if is_other && self.tenant_patterns.iter().any(|pattern| pattern.matches(name)) {
                return Err(format!("source {name}: tenant_patterns would give a tenant the same name"));
            }
        }
        Ok(())
    }
}

impl SourceConfig {
    pub(super) fn kind(&self) -> SourceKind {
        self.kind.unwrap_or(if self.cloud.is_some() { SourceKind::Managed } else { SourceKind::Generic })
    }

    fn set_directory(&mut self, dir: &Path) {
        self.http.set_directory(dir);
        if let Some(CloudIdentity::Google(google)) = &mut self.cloud {
            join_dir(dir, &mut google.credentials_file);
        }
    }

    pub(super) fn local_tenant(&self) -> Option<&TenantId> {
        self.tenant.as_ref().filter(|_| self.urls.is_empty())
    }

    fn validate(&self, views: &[String]) -> Result<(), &'static str> {
        let Some(tenant) = self.local_tenant() else {
            let is_http = |url: &RedactedUrl| matches!(url.expose().scheme(), "http" | "https");
            if self.urls.is_empty() || !self.urls.iter().all(is_http) {
                return Err("it needs a `tenant`, or `urls` that begin with http:// or https://");
            }
            if self.urls.iter().any(|url| url.expose().path().trim_end_matches('/').ends_with("/api/v1")) {
                return Err("leave out /api/v1 at the end of its `urls`");
            }
            return if self.timeout.is_zero() { Err("`timeout` must be positive") } else { Ok(()) };
        };
        if views.iter().any(|view| view == tenant.as_str()) {
            return Err("its tenant is a view: list the sources of that view instead");
        }
        if self.http != HttpClientConfig::default()
            || self.timeout != TIMEOUT_DEFAULT
            || self.kind.is_some()
            || self.cloud.is_some()
        {
            return Err("`timeout`, `kind`, credentials and the settings of the HTTP client need `urls`");
        }
        Ok(())
    }
}

/// The keys of the HTTP client are inline, as in `remote_read`.
impl<'de> Deserialize<'de> for SourceConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_struct("source", &[], SourceVisitor)
    }
}

struct SourceVisitor;

impl<'de> Visitor<'de> for SourceVisitor {
    type Value = SourceConfig;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<SourceConfig, M::Error> {
        let http = HttpClientConfig::default();
        let mut source =
            SourceConfig { tenant: None, urls: Vec::new(), timeout: TIMEOUT_DEFAULT, http, cloud: None, kind: None };
        let mut clouds = Vec::new();

        while let Some(key) = map.next_key::<String>()? {
            match key.as_str() {
                "tenant" => {
                    let name = map.next_value::<String>()?;
                    source.tenant = Some(tenant_ids::in_document(&name).map_err(M::Error::custom)?);
                }
                "urls" => source.urls = map.next_value()?,
                "timeout" => source.timeout = map.next_value::<PromDuration>()?.as_std(),
                "kind" => source.kind = Some(map.next_value()?),
                "sigv4" => clouds.push(CloudIdentity::Aws(map.next_value()?)),
                "azuread" => clouds.push(CloudIdentity::Azure(map.next_value()?)),
                "google_iam" => clouds.push(CloudIdentity::Google(map.next_value()?)),
                other => {
                    if !source.http.set(other, &mut map)? {
                        return Err(M::Error::unknown_field(other, &[]));
                    }
                }
            }
        }

        source.http.check().map_err(M::Error::custom)?;
        let http = &source.http;
        let has_credentials = http.basic_auth.is_some() || http.authorization.is_some() || http.oauth2.is_some();
        if clouds.len() + usize::from(has_credentials) > 1 {
            return Err(M::Error::custom(
                "at most one of basic_auth, authorization, oauth2, sigv4, azuread or google_iam must be configured",
            ));
        }

        Ok(SourceConfig { cloud: clouds.pop(), ..source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_source(source: &str) -> Result<BTreeMap<TenantId, ViewConfig>, String> {
        read(&format!("views: {{global: {{label: region, sources: {{eu: {source}}}}}}}"), Path::new("/etc"))
    }

    #[test]
    fn a_source_has_the_keys_of_an_http_client() {
        let views = with_source("{urls: ['https://a:1'], timeout: 5s, authorization: {credentials_file: t}}").unwrap();
        let source = &views.values().next().unwrap().sources["eu"];
        assert_eq!((source.local_tenant(), source.timeout), (None, Duration::from_secs(5)));
        assert_eq!(source.http.authorization.as_ref().unwrap().credentials_file, "/etc/t");
        assert!(with_source("{tenant: anonymous}").is_ok() && read("", Path::new("")).unwrap().is_empty());
    }

    #[test]
    fn mistakes_are_refused() {
        for source in [
            "{}",
            "{tenant: global}",
            "{urls: ['eu:9090']}",
            "{urls: ['http://a/api/v1/']}",
            "{url: 'http://a'}",
            "{tenant: a, timeout: 1s}",
            "{tenant: a, kind: managed}",
            "{urls: ['http://a'], kind: other}",
            "{urls: ['http://a'], google_iam: {}, basic_auth: {username: u}}",
        ] {
            assert!(with_source(source).is_err(), "{source}");
        }
        for view in [
            "anonymous: {label: region, sources: {eu: {tenant: a}}}",
            "global: {label: __name__, sources: {eu: {tenant: a}}}",
            "global: {label: region, sources: {}}",
            "global: {label: region, tenant_patterns: [team]}",
            "global: {label: region, tenant_patterns: ['e*'], sources: {eu: {tenant: a}}}",
        ] {
            assert!(read(&format!("views: {{{view}}}"), Path::new("")).is_err(), "{view}");
        }
    }
}
