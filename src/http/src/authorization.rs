//! Enforces `auth.yml` on every request. While no policy is enforced, an operator token restricts the admin routes.
//!
//! Invariant: handlers learn their tenants only from [`Authorized`]. Under an enforced policy, it yields only tenants in
//! which the caller has the role that the route's row requires.

mod authorized;
pub(crate) mod credentials;
mod deleted_tenants;
mod ignored_tenant;
mod tenant_header;

use std::sync::Arc;

use axum::extract::{FromRequestParts, MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use pharos_auth::{AuthState, Authenticator, Identity, Refusal, Requirement, Role};
use pharos_model::TenantId;

pub(crate) use self::authorized::Authorized;
use self::credentials::VerifiedToken;
pub use self::tenant_header::TENANT_HEADER;
use self::tenant_header::TenantHeader;
use super::connections::ClientAddress;
use super::error::{ApiError, ErrorType};
use super::local_client::is_local;
use super::refusals::Refused;
use super::route_table::{Permission, Permissions};
use super::{HttpState, foreign_host};

/// The header that every scrape sends.
const SCRAPE_HEADER: &str = "x-prometheus-scrape-timeout-seconds";

/// Refuses a request, or attaches [`Authorized`] to it.
pub(crate) async fn authorize(
    State((state, permissions)): State<(HttpState, Arc<Permissions>)>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let permission = permissions.of(matched_route(&parts));
    let requirement = permission.requirement(&parts.method);

    let flags = &state.app.flags;
    if state.is_loopback_only
        && let Some(reason) = foreign_host::refusal(&parts, &flags.web_external_url, &flags.listen_addresses)
    {
        return misdirected(requirement, ErrorType::Forbidden, reason);
    }

    let authorized = match admit(&state, permission, &parts).await {
        Ok(authorized) => authorized,
        // The sender keeps its samples until its credentials are renewed.
        Err(refusal @ Refusal::Expired(_)) if permission.receives_samples => {
            return ApiError::temporary(refusal.to_string()).into_response();
        }
        Err(refusal) => {
            let mut response = crate::refusals::response(&refusal);
            if credentials::has_login_form(&parts.headers) {
                response.headers_mut().remove(http::header::WWW_AUTHENTICATE);
            }
            return response;
        }
    };

    if let Some(reason) = ignored_tenant::refusal(&parts, requirement, &authorized, flags) {
        return misdirected(requirement, ErrorType::BadData, reason);
    }
    if !permission.serves_deleted_tenants
        && let Some(tenant) = deleted_tenants::suspect(&state.app, requirement, &authorized)
        && let Err(error) = Box::pin(deleted_tenants::confirm(&state.app, tenant)).await
    {
        return error.into_response();
    }
    if matches!(requirement, Requirement::Tenant(Role::Write | Role::Admin))
        && let Some(view) = authorized.find_tenant(|name| state.app.views.contains(name))
    {
        return ApiError::bad_data(format!("tenant {view} is a view, which is read-only")).into_response();
    }

    parts.extensions.insert(authorized);
    next.run(Request::from_parts(parts, body)).await
}

/// Refuses a request with a wrong header. A push gets 503, because its sender would drop the samples after a 4xx status.
fn misdirected(requirement: Requirement, kind: ErrorType, reason: String) -> Response {
    let is_push = matches!(requirement, Requirement::Tenant(Role::Write) | Requirement::Anonymous(Role::Write));
    if is_push { ApiError::temporary(reason) } else { ApiError::new(kind, reason) }.into_response()
}

/// Checks a request against the policy. In the mode `report`, it passes as if there were no policy.
async fn admit(
    HttpState { app, refusals, refused_pushes, .. }: &HttpState,
    permission: Permission,
    request: &Parts,
) -> Result<Authorized, Refusal> {
    let requirement = permission.requirement(&request.method);
    let verified = request.extensions.get::<VerifiedToken>();
    let auth = verified.map_or_else(|| app.auth.state(), |token| token.state.clone());
    let header = TenantHeader::of(&request.headers);
    let is_enforced = auth.is_enforced();
    let refuse = |known: Option<&Identity>, refusal: Refusal, is_enforced: bool| {
        let known = if let Refusal::Expired(expired) = &refusal { Some(&**expired) } else { known };
        if let Some(known) = known.filter(|_| is_enforced && permission.receives_samples) {
            let requested = header.tenant().unwrap_or_else(|_| TenantId::anonymous());
            refused_pushes.record(app, request, requested, known, &refusal);
        }

        let identity = known.map_or("", |known| known.name.as_str());
        let client = request.extensions.get::<ClientAddress>().map(|it| it.0.ip().to_string()).unwrap_or_default();
        let route = matched_route(request).unwrap_or_default();
        let route = route.strip_prefix(&app.flags.web_route_prefix).unwrap_or(route);
        refusals.record(&Refused { identity, route, client, refusal: &refusal, is_enforced }, app.clock.now_ms());
        if is_enforced { Err(refusal) } else { Ok(Authorized::by_header(header.clone())) }
    };

    // An expired token replaces no password, not even on a route that the policy leaves open.
    let verified = match verified.map(|token| token.identity.clone()).transpose() {
        Ok(verified) => verified,
        Err(refusal) => return refuse(None, refusal, true),
    };
    if !is_enforced && permission.is_admin_route(&request.method) && !may_administer(&app.auth, request) {
        return refuse(None, Refusal::NoOperatorToken, true);
    }
    if matches!(auth, AuthState::Open) || auth.is_public(requirement) {
        return Ok(if is_enforced { Authorized::public() } else { Authorized::by_header(header) });
    }

    let credentials = || credentials::credentials(&request.headers, &request.extensions);
    let identified = match verified {
        Some(identity) => Ok(identity),
        None => app.auth.identify(&auth, &credentials(), app.clock.now_ms()).await,
    };
    let identity = match identified {
        Ok(identity) => identity,
        Err(refusal) => return refuse(None, refusal, is_enforced),
    };

    let requested = header.requested().map_err(|error| Refusal::InvalidTenant(error.message));
    match requested.and_then(|requested| identity.access(requirement, requested)) {
        Ok(access) if is_enforced => Ok(Authorized::by_grant(identity, access)),
        Ok(_) => Ok(Authorized::by_header(header)),
        Err(refusal) => refuse(Some(&*identity), refusal, is_enforced),
    }
}

/// Returns whether a request may use the admin routes of a node that enforces no policy.
fn may_administer(auth: &Authenticator, request: &Parts) -> bool {
    // Any target can redirect the node's own scrape to localhost.
    let is_scrape = request.headers.contains_key(SCRAPE_HEADER);
    !auth.has_operator_token()
        || (is_local(request) && !is_scrape)
        || credentials::token(&request.headers).is_some_and(|token| auth.operator(&token).is_some())
}

fn matched_route(request: &Parts) -> Option<&str> {
    request.extensions.get::<MatchedPath>().map(MatchedPath::as_str)
}

/// An extractor for the tenants whose queries and Kubernetes objects a request may see.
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
        let authorized = Authorized::from_request_parts(parts, state).await?;
        // Without a policy, every client of a node with the admin API counts as an operator.
        let is_trusted = !authorized.is_enforced() && state.app.flags.web_admin_api;
        if is_trusted || authorized.caller().is_some_and(Identity::is_operator) {
            return Ok(Self::AllTenants);
        }
        authorized.tenant().map(Self::Only)
    }
}

/// An extractor for the tenant whose scrape targets a request sees.
#[derive(Debug)]
pub(crate) struct TargetTenant(pub TenantId);

impl FromRequestParts<HttpState> for TargetTenant {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Self, ApiError> {
        let authorized = Authorized::from_request_parts(parts, state).await?;
        let has_tenants = || state.app.scrape_status().has_tenants();
        if authorized.is_enforced() || has_tenants() {
            return authorized.tenant().map(Self);
        }
        // Without a policy and without `__tenant_id__`, all clients share the targets, whatever their header says.
        Ok(Self(TenantId::anonymous()))
    }
}
