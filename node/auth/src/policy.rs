//! Parses and validates the document `auth.yml`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use chrono::DateTime;
use pharos_config::load::parse;
use pharos_model::{Matcher, TenantId};
use serde::Deserialize;

use super::grant_entry::GrantEntry;
use super::identity::{Grant, Identity, Role};
use super::oidc::{ProviderEntry, Providers};
use super::token::TokenHash;

/// What happens to a request that the policy does not allow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    #[default]
    Enforce,
    /// The request is served, counted and logged.
    Report,
}

/// A valid `auth.yml`.
#[derive(Debug, Default)]
pub struct Policy {
    pub mode: Mode,
    /// Whether `/metrics` needs no credentials.
    pub has_public_metrics: bool,
    pub(super) by_token: HashMap<TokenHash, Arc<Identity>>,
    pub(super) by_user: HashMap<String, Arc<Identity>>,
    pub(super) by_certificate: HashMap<String, Arc<Identity>>,
    pub(super) oidc: Providers,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Document {
    mode: Mode,
    public_metrics: bool,
    identities: Vec<IdentityEntry>,
    oidc: Vec<ProviderEntry>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct IdentityEntry {
    name: String,
    token_sha256: Option<String>,
    user: Option<String>,
    certificate_san: Option<String>,
    expires: Option<String>,
    grants: Vec<GrantEntry>,
}

impl Policy {
    /// Parses the document. A blank one is withdrawn, and yields `None`.
    pub fn read(text: &str) -> Result<Option<Self>, String> {
        if text.trim().is_empty() {
            return Ok(None);
        }
        // Commenting out the last identity must not open the cluster.
        let document: Document = parse(text).map_err(|error| error.to_string())?.unwrap_or_default();
        let mut policy = Self { mode: document.mode, has_public_metrics: document.public_metrics, ..Self::default() };
        let mut names = BTreeSet::new();
        for entry in &document.identities {
            if entry.name.is_empty() || !names.insert(&entry.name) {
                return Err(format!("identity {:?}: each identity needs a name of its own", entry.name));
            }
            policy.add(entry).map_err(|reason| format!("identity {:?}: {reason}", entry.name))?;
        }
        document.oidc.into_iter().try_for_each(|entry| policy.oidc.add(entry))?;
        Ok(Some(policy))
    }

    pub fn identities(&self) -> impl Iterator<Item = &Identity> {
        self.by_token.values().chain(self.by_user.values()).chain(self.by_certificate.values()).map(Arc::as_ref)
    }

    /// Describes what this policy restricts and `new` does not. Added identities and grants are not included.
    pub fn protections_missing_in(&self, new: Option<&Self>) -> Vec<String> {
        let Some(new) = new else { return vec!["all authorization".to_owned()] };
        let mut missing = BTreeSet::new();
        if (self.mode, new.mode) == (Mode::Enforce, Mode::Report) {
            missing.insert("the enforcement of all authorization".to_owned());
        }

        let by_name: HashMap<&str, &Identity> = new.identities().map(|it| (it.name.as_str(), it)).collect();
        for (old, new) in self.identities().filter_map(|old| Some((old, *by_name.get(old.name.as_str())?))) {
            if old.expires_ms.is_some() && new.expires_ms.is_none() {
                missing.insert(format!("the expiry of identity {:?}", old.name));
            }

            let reads_all = |tenant: &Option<TenantId>| {
                [tenant.clone(), None]
                    .into_iter()
                    .any(|tenant| new.grants.contains(&Grant { role: Role::Read, tenant }))
            };
            if old.restricted.keys().any(reads_all) {
                missing.insert(format!("the matchers of identity {:?}", old.name));
            }
        }

        missing.into_iter().collect()
    }

    /// Returns what is valid but probably grants more than intended.
    pub fn warnings(&self) -> Vec<String> {
        self.oidc.warnings()
    }

    fn add(&mut self, entry: &IdentityEntry) -> Result<(), String> {
        let expires = entry.expires.as_deref().map(DateTime::parse_from_rfc3339).transpose();
        let expires = expires.map_err(|_| "expires must be a time such as 2030-01-01T00:00:00Z")?;

        let mut grants = BTreeSet::new();
        for grant in entry.grants.iter().filter(|grant| grant.matchers.is_none()) {
            grants.extend(grant.expand()?);
        }
        let restricted = restricted_grants(&entry.grants, &grants)?;

        let expires_ms = expires.map(|time| time.timestamp_millis());
        let identity =
            Arc::new(Identity { name: entry.name.clone(), expires_ms, grants, restricted, notes: Vec::new() });

        let other = match (&entry.token_sha256, &entry.user, &entry.certificate_san) {
            (Some(hex), None, None) => {
                let hash = TokenHash::parse(hex).ok_or("token_sha256 must be 64 hexadecimal digits, not the token")?;
                self.by_token.insert(hash, identity)
            }
            (None, Some(user), None) => self.by_user.insert(user.clone(), identity),
            (None, None, Some(name)) => self.by_certificate.insert(name.clone(), identity),
            _ => return Err("set exactly one of token_sha256, user and certificate_san".to_owned()),
        };
        other.map_or(Ok(()), |other| Err(format!("identity {:?} has the same credentials", other.name)))
    }
}

/// Returns the matchers of an identity by tenant. `whole` has its grants without matchers.
fn restricted_grants(
    entries: &[GrantEntry],
    whole: &BTreeSet<Grant>,
) -> Result<BTreeMap<Option<TenantId>, Vec<Matcher>>, String> {
    let mut restricted = BTreeMap::new();
    for entry in entries {
        let Some(matchers) = entry.parse_matchers()? else { continue };
        for grant in entry.expand()? {
            if whole.contains(&grant) || whole.contains(&Grant { role: Role::Read, tenant: None }) {
                return Err("the matchers have no effect, because another grant reads the whole tenant".to_owned());
            }
            let is_repeated = restricted.insert(grant.tenant, matchers.clone()).is_some();
            if is_repeated || (restricted.len() > 1 && restricted.contains_key(&None)) {
                return Err("a tenant can have only one grant with matchers".to_owned());
            }
        }
    }
    Ok(restricted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blank_document_turns_authorization_off() {
        assert!(Policy::read(" \n").unwrap().is_none());
        let commented = Policy::read("# identities: []\n").unwrap().unwrap();
        assert_eq!((commented.mode, commented.identities().count()), (Mode::Enforce, 0));
    }

    #[test]
    fn a_mistake_is_rejected_with_its_reason() {
        for (identities, expected) in [
            ("{user: u}", "needs a name"),
            ("{name: a, user: u}, {name: a, user: v}", "a name of its own"),
            ("{name: a, user: u}, {name: b, user: u}", "identity \"b\": identity \"a\" has the same credentials"),
            ("{name: a}", "exactly one of"),
            ("{name: a, token_sha256: pharos_secret}", "64 hexadecimal digits"),
            ("{name: a, token: secret}", "token"),
            ("{name: a, user: u, expires: tomorrow}", "expires must be"),
            ("{name: a, user: u, grants: [{roles: [read]}]}", "needs roles and tenants"),
            ("{name: a, user: u, grants: [{roles: [root], tenants: [t]}]}", "root"),
            ("{name: a, user: u, grants: [{roles: [operator], tenants: [t]}]}", "whole cluster"),
            ("{name: a, user: u, grants: [{roles: [read], tenants: ['team-*']}]}", "tenant \"team-*\""),
        ] {
            let error = Policy::read(&format!("identities: [{identities}]")).unwrap_err();
            assert!(error.contains(expected), "{identities}: {error}");
        }
    }

    #[test]
    fn matchers_that_would_not_restrict_as_written_are_rejected() {
        let read = |grants: &str| Policy::read(&format!("identities: [{{name: a, user: u, grants: [{grants}]}}]"));
        let grant = |tenant: &str, rest: &str| format!("{{roles: [read], tenants: ['{tenant}']{rest}}},");
        let some = ", matchers: up";
        assert!(read(&(grant("*", some) + &grant("t", ""))).is_ok());
        for (grants, expected) in [
            (grant("t", ", matchers: null"), "must be a series selector"),
            (grant("t", ", matchers: 'sum(up)'"), "must be a series selector"),
            (grant("t", ", matchers: '{}'"), "at least one matcher"),
            (grant("t", r#", matchers: '{__tenant_id__!="u"}'"#), "none on __tenant_id__"),
            (grant("t", some).replace("read", "read, write"), "only the role read"),
            (grant("t", some) + &grant("*", ""), "no effect"),
            (grant("t", some) + &grant("t", some), "only one grant"),
            (grant("t", some) + &grant("*", some), "only one grant"),
        ] {
            let error = read(&grants).unwrap_err();
            assert!(error.contains(expected), "{grants}: {error}");
        }
    }
}
