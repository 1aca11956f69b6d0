//! Parses and validates the document `auth.yml`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use chrono::DateTime;
use pharos_config::load::parse;
use pharos_model::{Matcher, TenantPattern};
use serde::Deserialize;

use super::grant_entry::GrantEntry;
use super::granted_tenants::GrantedTenants;
use super::identity::{Grant, Identity, Role, reads_all_of};
use super::oidc::{ProviderEntry, Providers};
use super::tenant_label::TenantLabel;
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
    tenant_label: Option<String>,
    fallback_tenant: Option<String>,
    max_tenants: Option<usize>,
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

            if old.tenant_label.is_some() && new.tenant_label.is_none() {
                missing.insert(format!("the tenant_label of identity {:?}", old.name));
            }
            if old.restricted.keys().any(|tenants| reads_all_of(&new.grants, tenants)) {
                missing.insert(format!("the matchers of identity {:?}", old.name));
            }
        }

        missing.into_iter().collect()
    }

    /// Returns the patterns with which anybody can get the role `read`.
    pub fn read_patterns(&self) -> impl Iterator<Item = &TenantPattern> {
        let whole = self.identities().flat_map(Identity::grants).chain(self.oidc.grants());
        let whole = whole.filter(|(role, _)| *role == Role::Read).map(|(_, tenants)| tenants);
        let all = whole.chain(self.identities().flat_map(Identity::restricted_tenants));
        all.filter_map(|tenants| if let GrantedTenants::Pattern(pattern) = tenants { Some(pattern) } else { None })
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
        let tenant_label =
            TenantLabel::read(entry.tenant_label.as_deref(), entry.fallback_tenant.as_deref(), entry.max_tenants)?;
        let identity =
            Arc::new(Identity { expires_ms, restricted, tenant_label, ..Identity::new(entry.name.clone(), grants) });
        if identity.tenant_label.as_ref().is_some_and(|label| !identity.may(Role::Write, &label.fallback)) {
            return Err("it needs the role write in its fallback_tenant".to_owned());
        }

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
) -> Result<BTreeMap<GrantedTenants, Vec<Matcher>>, String> {
    let mut restricted = BTreeMap::<GrantedTenants, _>::new();
    for entry in entries {
        let Some(matchers) = entry.parse_matchers()? else { continue };
        for grant in entry.expand()? {
            if reads_all_of(whole, &grant.tenants) {
                return Err("the matchers have no effect, because another grant reads the whole tenant".to_owned());
            }
            if restricted.keys().any(|other| other.overlap(&grant.tenants)) {
                return Err("a tenant can have only one grant with matchers".to_owned());
            }
            restricted.insert(grant.tenants, matchers.clone());
        }
    }
    Ok(restricted)
}

#[cfg(test)]
mod tests {
    use pharos_model::TenantId;

    use super::*;
    use crate::{Access, Refusal, Requirement};

    fn identity(keys: &str) -> Identity {
        let policy = Policy::read(&format!("identities: [{{name: a, user: u, {keys}}}]")).unwrap().unwrap();
        policy.identities().next().unwrap().clone()
    }

    fn tenant(name: &str) -> TenantId {
        TenantId::new(name).unwrap()
    }

    #[test]
    fn a_pattern_grants_only_its_roles_in_the_matching_tenants() {
        let both = identity("grants: [{roles: [read], tenant_patterns: ['a*']}, {roles: [write], tenants: ['b*c']}]");
        let may = |role| ["ab", "ba", "anonymous", "bxc", "b*c"].map(|name| both.may(role, &tenant(name)));
        assert_eq!(may(Role::Read), [true, false, false, false, false]);
        assert_eq!(may(Role::Write), [false, false, false, false, true]);
        assert_eq!(may(Role::Admin), [false; 5]);
        assert_eq!(both.authorize(Requirement::Tenant(Role::Read), None), Err(Refusal::AmbiguousTenant(Role::Read)));
    }

    #[test]
    fn matchers_apply_in_each_tenant_of_their_pattern() {
        let some = identity("grants: [{roles: [read], tenant_patterns: ['a*'], matchers: up}]");
        let Ok(Access::Scope(scope)) = some.access(Requirement::Scoped, vec![tenant("ab")]) else { panic!() };
        assert_eq!(scope.tenants()[0].matchers.len(), 1);
        assert_eq!(some.access(Requirement::Tenants, vec![tenant("ab")]), Err(Refusal::Restricted(tenant("ab"))));
        assert!(some.access(Requirement::Scoped, vec![tenant("b")]).is_err());
    }

    #[test]
    fn a_push_without_a_header_is_for_the_fallback_tenant() {
        let sender = identity("tenant_label: team, fallback_tenant: rest, grants: [{roles: [write], tenants: ['*']}]");
        assert_eq!(sender.authorize(Requirement::Tenant(Role::Write), None), Ok(Some(tenant("rest"))));
    }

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
            ("{name: a, user: u, tenant_label: team}", "needs a fallback_tenant"),
            ("{name: a, user: u, fallback_tenant: t}", "need a tenant_label"),
            ("{name: a, user: u, tenant_label: team, fallback_tenant: t}", "role write in its fallback_tenant"),
            ("{name: a, user: u, grants: [{roles: [read], tenant_patterns: [t]}]}", "exactly one `*`"),
            ("{name: a, user: u, grants: [{roles: [operator], tenant_patterns: ['t*']}]}", "whole cluster"),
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
            (grant("t", ", tenant_patterns: ['a*', '*b'], matchers: up"), "only one grant"),
            (grant("ab", some) + &grant("t", ", tenant_patterns: ['a*']"), "no effect"),
        ] {
            let error = read(&grants).unwrap_err();
            assert!(error.contains(expected), "{grants}: {error}");
        }
    }
}
