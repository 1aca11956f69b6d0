//! Mimir's routes for deleting a tenant, which it serves below `/compactor`.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use pharos_cluster::meta::MetaError;
use pharos_maintenance::tenant_deletion::TenantDeletionError;
use pharos_model::causes::with_causes;
use pharos_node::App;
use serde_json::json;

use super::super::error::ApiError;
use super::super::params::Params;
use super::admin::allowed;
use super::json_response;
use crate::authorization::Authorized;

pub(crate) async fn begin(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<StatusCode, ApiError> {
    allowed(&app)?;

    // The caller expects a narrower deletion than it would get.
    if ["match[]", "start", "end"].into_iter().any(|name| params.get(name).is_some()) {
        return Err(ApiError::bad_data(
            "this route deletes the whole tenant: use /api/v1/admin/tsdb/delete_series for match[], start and end",
        ));
    }

    match app.node.admin().delete_tenant(&authorized.tenant()?).await {
        Ok(()) => Ok(StatusCode::OK),
        Err(error @ (TenantDeletionError::Anonymous | TenantDeletionError::Meta(MetaError::Refused { .. }))) => {
            Err(ApiError::bad_data(error.to_string()))
        }
        Err(error) => Err(ApiError::temporary(with_causes(&error))),
    }
}

/// Returns the state of the tenant's newest deletion, without an envelope.
pub(crate) async fn status(State(app): State<Arc<App>>, authorized: Authorized) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let deletions = app.node.meta().read_deletions().await.map_err(|error| ApiError::temporary(with_causes(&error)))?;
    let is_finished = deletions.get(tenant.as_str()).map(|deletion| deletion.is_finished);
    let state = is_finished.map_or("active", |is_finished| if is_finished { "deleted" } else { "deleting" });
    let status = json!({"tenant_id": tenant.as_str(), "blocks_deleted": is_finished == Some(true), "state": state});
    Ok(json_response(status.to_string()))
}
