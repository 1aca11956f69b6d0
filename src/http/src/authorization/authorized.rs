//! The result of authorization, which is the only way for a handler to learn the tenants of its request.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use http::request::Parts;
use pharos_auth::{Access, Identity};
use pharos_model::{ReadScope, TenantId};

use super::tenant_header::TenantHeader;
use crate::error::{ApiError, ErrorType};

/// The name of an identity may come from the claims of a token, whose length has no useful bound.
const AUTHOR_CHARS_MAX: usize = 256;

/// An extractor for the caller and the tenants of a request that has passed authorization.
#[derive(Clone, Debug)]
pub(crate) struct Authorized(Basis);

#[derive(Clone, Debug)]
enum Basis {
    /// No policy is enforced, so the header is trusted. It is validated only if the handler needs a tenant.
    Header(TenantHeader),
    /// A policy is enforced, and the route requires no credentials.
    Public,
    Grant(Arc<Identity>, Access),
}

impl Authorized {
    pub(super) fn by_header(header: TenantHeader) -> Self {
        Self(Basis::Header(header))
    }

    pub(super) fn public() -> Self {
        Self(Basis::Public)
    }

    pub(super) fn by_grant(identity: Arc<Identity>, access: Access) -> Self {
        Self(Basis::Grant(identity, access))
    }

    pub(crate) fn is_enforced(&self) -> bool {
        !matches!(self.0, Basis::Header(_))
    }

    /// Returns the identity of the caller, or `None` if no policy is enforced or the route is public.
    pub(crate) fn caller(&self) -> Option<&Identity> {
        match &self.0 {
            Basis::Grant(identity, _) => Some(identity),
            Basis::Header(_) | Basis::Public => None,
        }
    }

    pub(crate) fn into_caller(self) -> Option<Arc<Identity>> {
        if let Basis::Grant(identity, _) = self.0 { Some(identity) } else { None }
    }

    /// Returns the name under which the changes of the caller are recorded, if it has been verified.
    pub(crate) fn author(&self) -> Option<String> {
        self.caller().map(|identity| identity.name.chars().take(AUTHOR_CHARS_MAX).collect())
    }

    /// Returns the tenant of a request to a route that serves one tenant at a time.
    pub(crate) fn tenant(&self) -> Result<TenantId, ApiError> {
        match &self.0 {
            Basis::Header(header) => header.tenant(),
            Basis::Grant(_, Access::Tenant(tenant)) => Ok(tenant.clone()),
            Basis::Grant(..) | Basis::Public => Err(undeclared("a tenant")),
        }
    }

    /// Returns the tenants of a request to a route that reads several, with their enforced matchers. Handlers use the
    /// extractor `Scope`, which adds the tenants' limits.
    pub(crate) fn scope(&self) -> Result<ReadScope, ApiError> {
        match &self.0 {
            Basis::Header(header) => {
                let tenants = header.tenants()?.into_iter().map(Into::into).collect();
                Ok(ReadScope::new(tenants).expect("the header has been validated"))
            }
            Basis::Grant(_, Access::Scope(scope)) => Ok(scope.clone()),
            Basis::Grant(..) | Basis::Public => Err(undeclared("a read scope")),
        }
    }

    /// Returns the name of the first tenant of the request for which `matches` is true.
    pub(super) fn find_tenant(&self, matches: impl Fn(&str) -> bool) -> Option<String> {
        match &self.0 {
            Basis::Header(header) => header.names().find(|name| matches(name)),
            Basis::Grant(_, Access::Tenant(tenant)) => Some(tenant.as_str()).filter(|name| matches(name)),
            Basis::Grant(_, Access::Scope(scope)) => {
                scope.tenants().iter().map(|part| part.tenant.as_str()).find(|name| matches(name))
            }
            Basis::Grant(_, Access::NoTenant) | Basis::Public => None,
        }
        .map(str::to_owned)
    }
}

/// The error for a handler that needs more than its row in the route table requires.
fn undeclared(needed: &str) -> ApiError {
    ApiError::new(ErrorType::Internal, format!("this route needs {needed}, but was not authorized for one"))
}

impl<S: Sync> FromRequestParts<S> for Authorized {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let authorized = parts.extensions.get::<Self>().cloned();
        authorized.ok_or_else(|| ApiError::new(ErrorType::Internal, "this request has not been authorized"))
    }
}

#[cfg(test)]
mod tests {
    use pharos_auth::Policy;

    use super::*;

    #[test]
    fn a_handler_gets_only_the_kind_of_access_that_its_route_required() {
        let policy = Policy::read("identities: [{name: a, user: u, grants: [{roles: [operator]}]}]").unwrap().unwrap();
        let identity = Arc::new(policy.identities().next().unwrap().clone());
        let granted = |access| Authorized::by_grant(Arc::clone(&identity), access);
        let tenant = TenantId::new("a").unwrap();
        let scope = ReadScope::of(tenant.clone());
        for (authorized, expected_tenant, expected_scope) in [
            (Authorized::public(), None, None),
            (granted(Access::NoTenant), None, None),
            (granted(Access::Tenant(tenant.clone())), Some(tenant), None),
            // A bare tenant would lose the matchers of the scope.
            (granted(Access::Scope(scope.clone())), None, Some(scope)),
        ] {
            assert_eq!((authorized.tenant().ok(), authorized.scope().ok()), (expected_tenant, expected_scope));
        }
    }
}
