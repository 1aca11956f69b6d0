//! Enforces `auth.yml` on every request.
//!
//! Invariant: under an enforced policy, a handler of tenant data finds a tenant in `X-Scope-OrgID` in which its caller
//! has the role of the route. On a route that reads several tenants or applies matchers, it finds a `ReadScope`.

pub(crate) mod credentials;
mod deleted_tenants;
mod routes;

use std::sync::Arc;

use axum::extract::{FromRequestParts, MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::HeaderValue;
use http::request::Parts;
use pharos_auth::{Access, AuthState, Identity, Refusal, Requirement};
use pharos_model::TenantId;

use self::credentials::VerifiedToken;
use super::HttpState;
use super::error::ApiError;
use super::refusals::Refused;
use super::request_origin::ClientAddress;
use super::tenant_header::{TENANT_HEADER, tenant_of, tenants_of};

/// A request extension with the caller's identity. It exists only under an enforced policy.
#[derive(Clone, Debug)]
struct Caller(Arc<Identity>);

/// Returns the identity of a request, or `None` if no policy is enforced.
pub(crate) fn caller(request: &Parts) -> Option<&Identity> {
    request.extensions.get::<Caller>().map(|caller| &*caller.0)
}

pub(crate) async fn authorize(State(state): State<HttpState>, mut request: Request, next: Next) -> Response {
    let verified = request.extensions().get::<VerifiedToken>();
    let auth = verified.map_or_else(|| state.app.auth.state(), |token| token.state.clone());
    if !matches!(auth, AuthState::Open) {
        let (mut parts, body) = request.into_parts();
        if let Err(refusal) = admit(&state, &auth, &mut parts).await {
            let mut response = crate::refusals::response(&refusal);
            if credentials::has_login_form(&parts.headers) {
                response.headers_mut().remove(http::header::WWW_AUTHENTICATE);
            }
            return response;
        }
        request = Request::from_parts(parts, body);
    }
    let suspect = deleted_tenants::suspect(&state.app, &request);
    if let Some(tenant) = suspect
        && let Err(error) = Box::pin(deleted_tenants::confirm(&state.app, tenant)).await
    {
        return error.into_response();
    }
    next.run(request).await
}

/// Checks a request, and attaches its identity and tenant. In the mode `report`, it passes unchanged in any case.
async fn admit(
    HttpState { app, refusals, .. }: &HttpState,
    auth: &AuthState,
    request: &mut Parts,
) -> Result<(), Refusal> {
    let matched = request.extensions.get::<MatchedPath>().map(MatchedPath::as_str);
    let route = matched.map(|route| route.strip_prefix(&app.flags.web_route_prefix).unwrap_or(route));
    let requirement = match (route, auth) {
        (Some("/metrics"), AuthState::Policy(policy)) if policy.has_public_metrics => Requirement::Nothing,
        (Some(route), _) => routes::requirement(&request.method, route),
        // The response is a 404 or a redirect.
        (None, _) => Requirement::Identity,
    };
    if requirement == Requirement::Nothing {
        return Ok(());
    }
    let (now_ms, is_enforced) = (app.clock.now_ms(), auth.is_enforced());
    let refuse = |identity: &str, refusal: Refusal| {
        let client = request.extensions.get::<ClientAddress>().map(|it| it.0.ip().to_string()).unwrap_or_default();
        let route = route.unwrap_or_default();
        refusals.record(&Refused { identity, route, client, refusal: &refusal, is_enforced }, now_ms);
        if is_enforced { Err(refusal) } else { Ok(()) }
    };
    let identified = match request.extensions.get::<VerifiedToken>() {
        Some(token) => Ok(Arc::clone(&token.identity)),
        None => app.auth.identify(auth, &credentials::credentials(&request.headers, &request.extensions), now_ms).await,
    };
    let identity = match identified {
        Ok(identity) => identity,
        Err(refusal) => return refuse("", refusal),
    };
    let access = match asked_tenants(request).and_then(|asked| identity.access(requirement, asked)) {
        Ok(access) => access,
        Err(refusal) => return refuse(&identity.name, refusal),
    };
    if is_enforced {
        match access {
            Access::NoTenant => {}
            Access::Tenant(tenant) => set_tenants(request, tenant.as_str()),
            Access::Scope(scope) => {
                set_tenants(request, &scope.to_string());
                request.extensions.insert(scope);
            }
        }
        request.extensions.insert(Caller(identity));
    }
    Ok(())
}

fn set_tenants(request: &mut Parts, tenants: &str) {
    request.headers.insert(TENANT_HEADER, HeaderValue::from_str(tenants).expect("a tenant id is printable ASCII"));
}

fn asked_tenants(request: &Parts) -> Result<Vec<TenantId>, Refusal> {
    let is_asked = request.headers.get_all(TENANT_HEADER).iter().any(|value| !value.is_empty());
    let asked = if is_asked { tenants_of(&request.headers) } else { Ok(Vec::new()) };
    asked.map_err(|error| Refusal::InvalidTenant(error.message))
}

/// An extractor for the tenants whose queries a request may see and cancel.
#[derive(Debug)]
pub(crate) enum Reach {
    AllTenants,
    Only(TenantId),
}

impl Reach {
    pub(crate) fn includes(&self, tenant: &str) -> bool {
        match self {
            Self::AllTenants => true,
            Self::Only(own) => own.as_str() == tenant,
        }
    }
}

impl FromRequestParts<HttpState> for Reach {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Self, ApiError> {
        let caller = parts.extensions.get::<Caller>();
        // Without a policy, every client of a node with the admin API counts as an operator.
        if caller.map_or(state.app.flags.web_admin_api, |Caller(identity)| identity.is_operator()) {
            return Ok(Self::AllTenants);
        }
        tenant_of(&parts.headers).map(Self::Only)
    }
}

/// An extractor for the tenant whose scrape targets a request sees.
#[derive(Debug)]
pub(crate) struct TargetTenant(pub TenantId);

impl FromRequestParts<HttpState> for TargetTenant {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Self, ApiError> {
        let has_tenants = || state.app.scrape_status().has_tenants();
        if parts.extensions.get::<Caller>().is_some() || has_tenants() {
            return tenant_of(&parts.headers).map(Self);
        }
        // Without a policy and without `__tenant_id__`, all clients share the targets, whatever their header says.
        Ok(Self(TenantId::anonymous()))
    }
}
