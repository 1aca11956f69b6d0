//! Refuses the requests of a tenant while it is being deleted.

use axum::extract::{MatchedPath, Request};
use pharos_auth::Requirement;
use pharos_node::App;

use super::routes;
use crate::error::{ApiError, ErrorType};
use crate::tenant_header::TENANT_HEADER;

/// Returns a tenant of the request that is being deleted according to this node's metadata.
pub(super) fn suspect(app: &App, request: &Request) -> Option<String> {
    let names = request.headers().get(TENANT_HEADER)?.to_str().ok()?;
    let deletions = app.node.meta().deletions();
    let tenant = names.split('|').find(|name| deletions.is_deleting(name))?;
    let route = request.extensions().get::<MatchedPath>()?.as_str();
    let route = route.strip_prefix(&app.flags.web_route_prefix).unwrap_or(route);
    let requirement = routes::requirement(request.method(), route);
    let is_of_tenant = matches!(requirement, Requirement::Tenant(_) | Requirement::Tenants | Requirement::Scoped);
    (is_of_tenant && !route.starts_with("/compactor/")).then(|| tenant.to_owned())
}

/// Fails unless the deletion has finished meanwhile. Senders drop samples on a 403, so it must not be outdated.
pub(super) async fn confirm(app: &App, tenant: String) -> Result<(), ApiError> {
    let message = format!("tenant {tenant} is being deleted");
    match app.node.meta().read_deletions().await {
        Ok(deletions) if deletions.is_deleting(&tenant) => Err(ApiError::new(ErrorType::Forbidden, message)),
        Ok(_) => Ok(()),
        Err(_) => Err(ApiError::temporary(message)),
    }
}
