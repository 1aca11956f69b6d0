//! `admin/tsdb/*`: deleting series and taking snapshots. What is below `admin` needs `--web.enable-admin-api`.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use pharos_storage::deletion::DeleteError;
use serde_json::json;

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::{success, tenant_of, warned};
use crate::node::App;

/// Worded as in Prometheus.
fn enabled(app: &App) -> Result<(), ApiError> {
    if app.flags.web_admin_api { Ok(()) } else { Err(ApiError::new(ErrorType::Unavailable, "admin APIs disabled")) }
}

/// The same for what Prometheus does not have; says what to do.
pub(super) fn allowed(app: &App) -> Result<(), ApiError> {
    enabled(app).map_err(|error| {
        let message = format!("{}: a node that is started with --web.enable-admin-api can be asked", error.message);
        ApiError { message, ..error }
    })
}

pub async fn delete_series(
    State(app): State<Arc<App>>,
    headers: HeaderMap,
    params: Params,
) -> Result<Response, ApiError> {
    enabled(&app)?;
    let matcher_sets =
        params.matcher_sets(&app.parser_options).map_err(|error| ApiError::invalid_parameter("match[]", error))?;
    if matcher_sets.is_empty() {
        return Err(ApiError::bad_data("no match[] parameter provided"));
    }
    let range = params.range()?;
    let tenant = tenant_of(&headers)?;
    for matchers in &matcher_sets {
        app.node.delete_series(&tenant, matchers, range).await.map_err(delete_error)?;
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn delete_error(error: DeleteError) -> ApiError {
    match error {
        DeleteError::Matchers(refused) => ApiError::bad_data(refused.to_string()),
        // What was done before that may be done again.
        DeleteError::Head(error) => ApiError::temporary(error.to_string()),
        DeleteError::Files(error) => error.into(),
    }
}

/// Deleted samples are hidden at once. Data files that have them are written anew in the background: this says how many are left.
pub async fn clean_tombstones(State(app): State<Arc<App>>, headers: HeaderMap) -> Result<Response, ApiError> {
    enabled(&app)?;
    let manifests = app.node.manifests(&tenant_of(&headers)?).await?;
    match manifests.iter().map(|manifest| manifest.files_with_deleted()).sum::<usize>() {
        0 => Ok(StatusCode::NO_CONTENT.into_response()),
        left => {
            let warning = format!(
                "deleted samples are hidden, but {left} data files may have them until they are written anew in the background: ask again"
            );
            Ok(warned(&json!({}), &[warning]))
        }
    }
}

pub async fn snapshot(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    enabled(&app)?;
    let skip_head = params.flag("skip_head")?;
    let name =
        app.node.snapshot(skip_head).await.map_err(|error| ApiError::new(ErrorType::Internal, error.to_string()))?;
    Ok(success(&json!({"name": name})))
}
