//! Decides whether the author of a rule group may make it read other tenants.

use http::HeaderMap;
use pharos_auth::{AuthState, Credentials, Identity, Requirement};
use pharos_model::{Feature, TenantId};

use super::upload::ConfigStore;
use crate::authorization::credentials::token;
use crate::error::{ApiError, ErrorType};

/// `author` is `None` without an enforced policy.
pub(super) fn check(store: &ConfigStore, author: Option<&Identity>, sources: &[TenantId]) -> Result<(), ApiError> {
    if sources.iter().all(|source| *source == store.tenant) {
        return Ok(());
    }
    if let Some(author) = author {
        let access = author.access(Requirement::Tenants, sources.to_vec());
        return access.map(drop).map_err(|why| ApiError::new(ErrorType::Forbidden, format!("source_tenants: {why}")));
    }
    // A proxy that sets the tenant of each request does not check the tenants in a body.
    if store.state.app.node.limits().of(&store.tenant).ruler_tenant_federation_enabled == Some(true) {
        return Ok(());
    }
    Err(ApiError::bad_data(
        "source_tenants needs an enforced auth.yml, or ruler_tenant_federation_enabled in limits.yml",
    ))
}

/// Returns the author to store with a group that has passed [`check`], so that each evaluation can check it again.
pub(super) fn author(
    store: &ConfigStore,
    caller: Option<&Identity>,
    headers: &HeaderMap,
    sources: &[TenantId],
) -> String {
    let app = &store.state.app;
    let is_needed = sources.iter().any(|source| *source != store.tenant) && app.node.supports(Feature::RuleAuthors);
    let (Some(caller), AuthState::Policy(policy)) = (caller.filter(|_| is_needed), app.auth.state()) else {
        return String::new();
    };
    let jwt = if let Some(Credentials::Jwt(jwt)) = token(headers) { Some(jwt) } else { None };
    policy.author(caller, jwt, sources)
}
