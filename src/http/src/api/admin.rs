//! `admin/tsdb/*`: deletes series and takes snapshots. All routes below `admin` require `--web.enable-admin-api`.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use pharos_node::App;
use pharos_storage::deletion::DeleteError;
use serde_json::json;

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::super::patterns::parse_params;
use super::{success, warned};
use crate::authorization::Authorized;

/// Checks that the admin API is enabled, with the error message of Prometheus.
fn enabled(app: &App) -> Result<(), ApiError> {
    if app.flags.web_admin_api { Ok(()) } else { Err(ApiError::new(ErrorType::Unavailable, "admin APIs disabled")) }
}

/// Checks that the admin API is enabled, for routes that Prometheus does not have. The error names the flag to set.
pub(super) fn allowed(app: &App) -> Result<(), ApiError> {
    enabled(app).map_err(|error| {
        let message = format!("{}: send the request to a node that runs with --web.enable-admin-api", error.message);
        ApiError { message, ..error }
    })
}

pub(crate) async fn delete_series(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<Response, ApiError> {
    enabled(&app)?;

    let (matcher_sets, _patterns) = parse_params(&app, &params, |app, params| {
        params.matcher_sets(&app.parser_options).map_err(|error| ApiError::invalid_parameter("match[]", error))
    })
    .await?;
    if matcher_sets.is_empty() {
        return Err(ApiError::bad_data("no match[] parameter provided"));
    }

    let range = params.range()?;
    let tenant = authorized.tenant()?;
    for matchers in &matcher_sets {
        app.node.admin().delete_series(&tenant, matchers, range).await.map_err(delete_error)?;
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn delete_error(error: DeleteError) -> ApiError {
    match error {
        DeleteError::Matchers(refused) => ApiError::bad_data(refused.to_string()),
        // The deletion is idempotent, so the client can retry after a partial failure.
        DeleteError::Head(error) => ApiError::temporary(error.to_string()),
        DeleteError::Files(error) => error.into(),
    }
}

/// Reports how many data files still contain deleted samples. Deleted samples are hidden immediately, and the files are
/// rewritten in the background.
pub(crate) async fn clean_tombstones(
    State(app): State<Arc<App>>,
    authorized: Authorized,
) -> Result<Response, ApiError> {
    enabled(&app)?;
    let manifests = app.node.manifests(&authorized.tenant()?).await?;
    match manifests.iter().map(|manifest| manifest.files_with_deleted()).sum::<usize>() {
        0 => Ok(StatusCode::NO_CONTENT.into_response()),
        left => {
            let warning = format!(
                "deleted samples are hidden, but {left} data files may still contain them until they are rewritten in the background: repeat the request to check progress"
            );
            Ok(warned(&json!({}), &[warning]))
        }
    }
}

pub(crate) async fn snapshot(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    enabled(&app)?;
    let skip_head = params.flag("skip_head")?;
    let name = app
        .node
        .admin()
        .snapshot(skip_head)
        .await
        .map_err(|error| ApiError::new(ErrorType::Internal, error.to_string()))?;
    Ok(success(&json!({"name": name})))
}
