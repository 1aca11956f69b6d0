//! `admin/store/*`: checks and repairs the data files of all tenants.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_model::TenantId;
use pharos_node::App;
use pharos_storage::inspect::CheckDepth;
use serde_json::json;

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::admin::allowed;
use super::success;

/// Checks all data files. With `deep`, also reads all their data.
pub(crate) async fn check(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let depth = if params.flag("deep")? { CheckDepth::Data } else { CheckDepth::Index };
    Ok(success(&app.node.admin().check_files(depth).await?))
}

/// Repairs the file identified by `tenant`, `partition` and `key`, as reported by a check.
pub(crate) async fn repair(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let given = |name: &str| {
        params.get(name).ok_or_else(|| {
            ApiError::bad_data(format!("no {name} parameter provided: use the value from the result of a check"))
        })
    };
    let tenant = TenantId::new(given("tenant")?).map_err(|error| ApiError::invalid_parameter("tenant", error))?;
    let partition = given("partition")?.parse::<u16>();
    let partition = partition.map_err(|error| ApiError::invalid_parameter("partition", error))?;
    let done = app.node.admin().repair_file(&tenant, partition, given("key")?).await;
    let done = done.map_err(|reason| ApiError::new(ErrorType::Unavailable, reason))?;
    Ok(success(&json!({"done": done})))
}
