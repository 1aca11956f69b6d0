//! An entry of `grants` in `auth.yml`.

use pharos_cluster::tenant_ids;
use pharos_model::scope::TENANT_LABEL;
use pharos_model::{Matcher, TenantPattern};
use pharos_promql::{ParserOptions, parse_metric_selector};
use serde::{Deserialize, Deserializer};

use super::granted_tenants::GrantedTenants;
use super::identity::{Grant, Role};

/// Stands for every tenant in a grant.
const ALL_TENANTS: &str = "*";

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct GrantEntry {
    pub roles: Vec<Role>,
    pub tenants: Vec<String>,
    pub tenant_patterns: Vec<String>,
    /// A series selector.
    #[serde(deserialize_with = "present")]
    pub matchers: Option<String>,
}

/// Reads a key without a value as empty instead of absent, so that it cannot grant more than intended.
pub(super) fn present<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Ok(Some(Option::<T>::deserialize(deserializer)?.unwrap_or_default()))
}

impl GrantEntry {
    pub(super) fn parse_matchers(&self) -> Result<Option<Vec<Matcher>>, String> {
        let Some(selector) = &self.matchers else { return Ok(None) };
        if self.roles != [Role::Read] {
            return Err("a grant with matchers can have only the role read".to_owned());
        }
        let matchers = parse_metric_selector(selector, &ParserOptions::default());
        let matchers = matchers.map_err(|error| format!("matchers must be a series selector: {error}"))?;
        if matchers.is_empty() || matchers.iter().any(|matcher| matcher.name == TENANT_LABEL) {
            return Err(format!("matchers needs at least one matcher, and none on {TENANT_LABEL}"));
        }
        Ok(Some(matchers))
    }

    pub(super) fn has_tenants(&self) -> bool {
        !self.tenants.is_empty() || !self.tenant_patterns.is_empty()
    }

    pub(super) fn expand(&self) -> Result<Vec<Grant>, String> {
        if self.roles == [Role::Operator] && !self.has_tenants() {
            return Ok(vec![Grant { role: Role::Operator, tenants: GrantedTenants::All }]);
        }
        if self.roles.contains(&Role::Operator) {
            return Err("the role operator covers the whole cluster, so it needs its own grant without tenants".into());
        }
        if self.roles.is_empty() || !self.has_tenants() {
            return Err("a grant needs roles and tenants".to_owned());
        }

        let named = self.tenants.iter().map(|name| match name.as_str() {
            ALL_TENANTS => Ok(GrantedTenants::All),
            id => {
                tenant_ids::in_document(id).map(GrantedTenants::One).map_err(|error| format!("tenant {id:?}: {error}"))
            }
        });
        let pattern =
            |text: &String| TenantPattern::new(text).map(GrantedTenants::Pattern).map_err(|it| it.to_string());

        let mut grants = Vec::new();
        for tenants in named.chain(self.tenant_patterns.iter().map(pattern)) {
            let tenants = tenants?;
            grants.extend(self.roles.iter().map(|role| Grant { role: *role, tenants: tenants.clone() }));
        }
        Ok(grants)
    }
}
