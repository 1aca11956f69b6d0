//! Decides whether an identity may make a request, and for which tenant.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use pharos_model::{Matcher, ReadScope, TenantId, TenantScope, TimestampMs};
use serde::Deserialize;

use super::granted_tenants::GrantedTenants;
use super::tenant_label::TenantLabel;

/// A set of routes. No role implies another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Read,
    Write,
    Admin,
    Operator,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
            Self::Operator => "operator",
        })
    }
}

/// What a route requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    Nothing,
    /// Valid credentials, whatever their grants are.
    Identity,
    /// A role in the tenant of the request.
    Tenant(Role),
    /// The role `read` in each of the tenants of the request.
    Tenants,
    /// Like `Tenants`, but a grant with matchers is enough. The route's handler must apply them.
    Scoped,
    /// A role in the tenant `anonymous`, which is the only one that the route serves.
    Anonymous(Role),
    /// A role in the tenant of the request, or the role `operator`, which reaches all tenants on this route.
    TenantOrOperator(Role),
    /// The role `operator`, unless the policy makes the node's own metrics public.
    Metrics,
    Operator,
}

/// What an allowed request is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    NoTenant,
    Tenant(TenantId),
    Scope(ReadScope),
}

/// The reason why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("this request needs a token, a password or a client certificate")]
    NoCredentials,
    #[error("this route needs the operator token, unless the client connects to localhost without a proxy")]
    NoOperatorToken,
    #[error("auth.yml has no identity with these credentials")]
    UnknownCredentials,
    /// The credentials are authentic, so their identity is known.
    #[error("the credentials of the identity {} have expired: renew them, or extend their expiry in auth.yml", .0.name)]
    Expired(Arc<Identity>),
    #[error("the JWT is refused because {0}")]
    InvalidJwt(&'static str),
    #[error("this request needs the role {role} in the tenant {tenant}")]
    NoGrant { role: Role, tenant: TenantId },
    #[error("this request needs the role {0}")]
    NoRole(Role),
    #[error("this identity may read only some series of the tenant {0}, and this request cannot be limited to them")]
    Restricted(TenantId),
    /// A role is missing, and the notes say which claims of the JWT gave nothing.
    #[error("{refusal}; {notes}")]
    UnusedClaims { refusal: Box<Self>, notes: String },
    #[error("this route serves only the tenant anonymous")]
    OnlyAnonymous,
    #[error("this identity has the role {0} in several tenants: select one with the X-Scope-OrgID header")]
    AmbiguousTenant(Role),
    #[error("{0}")]
    InvalidTenant(String),
    #[error("this node cannot check credentials, because it is starting or has no valid auth.yml")]
    NoPolicy,
    #[error("this node does not have the signing key of the JWT, and cannot fetch it now")]
    NoSigningKey,
}

/// One role in some tenants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Grant {
    pub role: Role,
    pub tenants: GrantedTenants,
}

/// Returns whether one of the grants reads all series of these tenants.
pub(super) fn reads_all_of(grants: &BTreeSet<Grant>, tenants: &GrantedTenants) -> bool {
    grants.iter().any(|grant| grant.role == Role::Read && grant.tenants.cover(tenants))
}

/// A person or program, and what it may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub name: String,
    pub(super) expires_ms: Option<TimestampMs>,
    pub(super) grants: BTreeSet<Grant>,
    /// The read grants that have matchers, by tenant. They are kept apart, so that no other check mistakes one for the
    /// role `read`.
    pub(super) restricted: BTreeMap<GrantedTenants, Vec<Matcher>>,
    pub tenant_label: Option<TenantLabel>,
    /// Why parts of a JWT granted nothing.
    pub(super) notes: Vec<String>,
}

impl Identity {
    /// Returns an identity that has only the role `operator`.
    pub(super) fn operator(name: &str) -> Self {
        Self::new(name.to_owned(), BTreeSet::from([Grant { role: Role::Operator, tenants: GrantedTenants::All }]))
    }

    pub(super) fn new(name: String, grants: BTreeSet<Grant>) -> Self {
        Self { name, expires_ms: None, grants, restricted: BTreeMap::new(), tenant_label: None, notes: Vec::new() }
    }

    /// Returns each role with the tenants in which it applies.
    pub fn grants(&self) -> impl Iterator<Item = (Role, &GrantedTenants)> {
        self.grants.iter().map(|grant| (grant.role, &grant.tenants))
    }

    /// Returns the tenants of the read grants that have matchers, which [`Self::grants`] omits.
    pub fn restricted_tenants(&self) -> impl Iterator<Item = &GrantedTenants> {
        self.restricted.keys()
    }

    pub fn is_operator(&self) -> bool {
        self.grants.contains(&Grant { role: Role::Operator, tenants: GrantedTenants::All })
    }

    /// Returns whether this identity has the role for all series of the tenant.
    pub fn may(&self, role: Role, tenant: &TenantId) -> bool {
        // The order of the set puts the named tenants of a role first, and they may be thousands.
        let others = self.grants.range(..=Grant { role, tenants: GrantedTenants::All }).rev();
        let mut wide = others.take_while(|grant| grant.role == role && grant.tenants.id().is_none());
        wide.any(|grant| grant.tenants.include(tenant)) || self.names(role, tenant)
    }

    /// Returns whether a grant of the role has the ID of the tenant, and not only a pattern or `*`.
    pub fn names(&self, role: Role, tenant: &TenantId) -> bool {
        self.grants.contains(&Grant { role, tenants: GrantedTenants::One(tenant.clone()) })
    }

    pub(super) fn has_expired(&self, now_ms: TimestampMs) -> bool {
        self.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms)
    }

    /// Returns the tenant that sees a refused push of this identity. It is the requested one only if the identity may write
    /// there, so that nobody can leave text in the refusals of another team.
    pub fn tenant_of_refused_push(&self, requested: TenantId) -> TenantId {
        if self.may(Role::Write, &requested) {
            return requested;
        }
        if let Some(label) = &self.tenant_label {
            return label.fallback.clone();
        }
        let own = self.grants.iter().filter_map(|grant| Some((grant.role != Role::Write, grant.tenants.id()?)));
        own.min().map_or_else(TenantId::anonymous, |(_, tenant)| tenant.clone())
    }

    /// Checks a request whose header names the tenants `requested`, which are sorted and distinct.
    pub fn access(&self, requirement: Requirement, requested: Vec<TenantId>) -> Result<Access, Refusal> {
        self.decide(requirement, requested).map_err(|refusal| match refusal {
            Refusal::NoGrant { .. } | Refusal::NoRole(_) if !self.notes.is_empty() => {
                Refusal::UnusedClaims { refusal: Box::new(refusal), notes: self.notes.join("; ") }
            }
            refusal => refusal,
        })
    }

    fn decide(&self, requirement: Requirement, mut requested: Vec<TenantId>) -> Result<Access, Refusal> {
        if matches!(requirement, Requirement::Tenants | Requirement::Scoped) {
            return self.scope(requirement, requested).map(Access::Scope);
        }
        match self.authorize(requirement, requested.pop())? {
            None => Ok(Access::NoTenant),
            Some(tenant) if requested.is_empty() => Ok(Access::Tenant(tenant)),
            Some(_) => Err(Refusal::InvalidTenant("X-Scope-OrgID: this route serves one tenant at a time".to_owned())),
        }
    }

    fn scope(&self, requirement: Requirement, mut requested: Vec<TenantId>) -> Result<ReadScope, Refusal> {
        if requested.is_empty() {
            requested.push(self.default_tenant(Role::Read)?);
        }
        let part = |tenant: TenantId| match self.matchers(Role::Read, &tenant) {
            Some(matchers) if requirement == Requirement::Scoped => {
                Ok(TenantScope { tenant, matchers: matchers.to_vec() })
            }
            _ => self.check(Role::Read, tenant).map(TenantScope::from),
        };
        let parts = requested.into_iter().map(part).collect::<Result<_, _>>()?;
        Ok(ReadScope::new(parts).expect("the tenants have been validated"))
    }

    /// Checks a request whose header names the tenant `requested`, if any. Returns the tenant that the request is for.
    pub fn authorize(
        &self,
        requirement: Requirement,
        requested: Option<TenantId>,
    ) -> Result<Option<TenantId>, Refusal> {
        let (role, tenant) = match requirement {
            Requirement::Nothing | Requirement::Identity => return Ok(None),
            Requirement::Operator | Requirement::Metrics | Requirement::TenantOrOperator(_) if self.is_operator() => {
                return Ok(None);
            }
            Requirement::Operator | Requirement::Metrics => return Err(Refusal::NoRole(Role::Operator)),
            Requirement::Anonymous(_)
                if requested.as_ref().is_some_and(|requested| *requested != TenantId::anonymous()) =>
            {
                return Err(Refusal::OnlyAnonymous);
            }
            Requirement::Anonymous(role) => (role, TenantId::anonymous()),
            Requirement::Tenants | Requirement::Scoped => {
                return self.authorize(Requirement::Tenant(Role::Read), requested);
            }
            Requirement::Tenant(role) | Requirement::TenantOrOperator(role) => {
                (role, requested.map_or_else(|| self.default_tenant(role), Ok)?)
            }
        };

        self.check(role, tenant).map(Some)
    }

    /// Returns the tenant if this identity has the role for all of its series.
    fn check(&self, role: Role, tenant: TenantId) -> Result<TenantId, Refusal> {
        if self.may(role, &tenant) {
            Ok(tenant)
        } else if self.matchers(role, &tenant).is_some() {
            Err(Refusal::Restricted(tenant))
        } else {
            Err(Refusal::NoGrant { role, tenant })
        }
    }

    /// Returns the enforced matchers, if this identity has the role for only some series of the tenant.
    fn matchers(&self, role: Role, tenant: &TenantId) -> Option<&[Matcher]> {
        let (_, matchers) = self.restricted.iter().find(|(tenants, _)| tenants.include(tenant))?;
        (role == Role::Read && !self.may(role, tenant)).then_some(matchers.as_slice())
    }

    /// Returns the tenant of a request without a header: `anonymous` if it is granted, and otherwise the only one that is.
    fn default_tenant(&self, role: Role) -> Result<TenantId, Refusal> {
        if let Some(label) = self.tenant_label.as_ref().filter(|_| role == Role::Write) {
            return Ok(label.fallback.clone());
        }

        let anonymous = TenantId::anonymous();
        if self.may(role, &anonymous) || self.matchers(role, &anonymous).is_some() {
            return Ok(anonymous);
        }
        let whole = self.grants.iter().filter(|grant| grant.role == role).map(|grant| &grant.tenants);
        let mut granted = whole.chain(self.restricted.keys().filter(|_| role == Role::Read));
        match (granted.next(), granted.next()) {
            (Some(GrantedTenants::One(only)), None) => Ok(only.clone()),
            (Some(_), _) => Err(Refusal::AmbiguousTenant(role)),
            (None, _) => Err(Refusal::NoRole(role)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(name: &str) -> Option<TenantId> {
        (!name.is_empty()).then(|| TenantId::new(name).unwrap())
    }

    fn identity(grants: &[(Role, &str)]) -> Identity {
        let tenants = |name: &str| tenant(name).map_or(GrantedTenants::All, GrantedTenants::One);
        let grants = grants.iter().map(|(role, name)| Grant { role: *role, tenants: tenants(name) }).collect();
        Identity::new("test".to_owned(), grants)
    }

    #[test]
    fn a_request_without_a_header_is_for_anonymous_or_for_the_only_tenant() {
        let read = |grants: &[(Role, &str)]| identity(grants).authorize(Requirement::Tenant(Role::Read), None);
        assert_eq!(read(&[(Role::Read, "a"), (Role::Write, "b")]), Ok(tenant("a")));
        assert_eq!(read(&[(Role::Read, "a"), (Role::Read, "anonymous")]), Ok(tenant("anonymous")));
        assert_eq!(read(&[(Role::Read, "")]), Ok(tenant("anonymous")));
        assert_eq!(read(&[(Role::Read, "a"), (Role::Read, "b")]), Err(Refusal::AmbiguousTenant(Role::Read)));
        assert_eq!(read(&[(Role::Admin, "a"), (Role::Operator, "")]), Err(Refusal::NoRole(Role::Read)));
    }

    #[test]
    fn a_role_holds_only_in_its_own_tenant() {
        let both = identity(&[(Role::Read, "a"), (Role::Write, "b")]);
        let may = |role, name| both.authorize(Requirement::Tenant(role), tenant(name)).is_ok();
        assert!(may(Role::Read, "a") && may(Role::Write, "b"));
        assert!(!may(Role::Read, "b") && !may(Role::Write, "a") && !may(Role::Admin, "a"));
    }

    #[test]
    fn a_refused_push_is_shown_only_in_a_tenant_of_its_identity() {
        let shown = |grants: &[(Role, &str)]| identity(grants).tenant_of_refused_push(tenant("c").unwrap()).to_string();
        assert_eq!(shown(&[(Role::Write, "b"), (Role::Write, "c")]), "c");
        assert_eq!(shown(&[(Role::Write, "")]), "c");
        assert_eq!(shown(&[(Role::Read, "a"), (Role::Write, "b")]), "b");
        assert_eq!(shown(&[(Role::Read, "a")]), "a");
        assert_eq!(shown(&[(Role::Operator, "")]), "anonymous");
    }

    #[test]
    fn a_route_of_anonymous_refuses_the_header_of_another_tenant() {
        let all = identity(&[(Role::Write, "")]);
        let push = |name| all.authorize(Requirement::Anonymous(Role::Write), tenant(name));
        assert_eq!(push(""), Ok(tenant("anonymous")));
        assert_eq!(push("a"), Err(Refusal::OnlyAnonymous));
    }
}
