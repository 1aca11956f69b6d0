//! Refuses the requests of a tenant while it is being deleted.

use pharos_auth::Requirement;
use pharos_node::App;

use super::authorized::Authorized;
use crate::error::{ApiError, ErrorType};

/// Returns a tenant of the request that is being deleted according to this node's metadata.
pub(super) fn suspect(app: &App, requirement: Requirement, authorized: &Authorized) -> Option<String> {
    if !matches!(requirement, Requirement::Tenant(_) | Requirement::Tenants | Requirement::Scoped) {
        return None;
    }
    authorized.find_tenant(|name| app.node.meta().deletions().is_deleting(name))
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
