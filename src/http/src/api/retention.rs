//! `status/retention`: reports the retention rules and the data that they would delete now. `admin/retention/*`
//! confirms or cancels an announced change. A local client needs no admin API for that, so that a full disk never has to
//! wait for a notice or a restart.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::request::Parts;
use pharos_maintenance::retention::{RetentionRules, Verdict};
use pharos_node::App;
use serde_json::json;

use super::super::error::ApiError;
use super::super::local_client::is_local;
use super::super::params::Params;
use super::super::patterns;
use super::admin::allowed;
use super::success;

/// Previews retention. The optional `rules` parameter is the content of a `retention.yml` that is not yet in effect.
/// This requires the admin API, because it reads the indexes of all tenants' files.
pub(crate) async fn preview(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let shared = app.clone();
    let (rules, _patterns) = patterns::parse(&app, move || {
        let rules = params.get("rules").map(|text| RetentionRules::read_new(text, &shared.parser_options)).transpose();
        rules.map_err(|error| ApiError::invalid_parameter("rules", error))
    })
    .await?;
    Ok(success(&json!({"rules": app.node.admin().retention_preview(rules.as_ref()).await?})))
}

pub(crate) async fn confirm(State(app): State<Arc<App>>, request: Parts, params: Params) -> Result<Response, ApiError> {
    resolve(&app, Verdict::Confirm, &request, &params).await
}

pub(crate) async fn cancel(State(app): State<Arc<App>>, request: Parts, params: Params) -> Result<Response, ApiError> {
    resolve(&app, Verdict::Cancel, &request, &params).await
}

/// The optional `id` parameter names the change that the operator has seen.
async fn resolve(app: &App, verdict: Verdict, request: &Parts, params: &Params) -> Result<Response, ApiError> {
    if !is_local(request) {
        allowed(app).map_err(|error| {
            let message = format!("{}, or to localhost from the node's own machine", error.message);
            ApiError { message, ..error }
        })?;
    }

    let id = params
        .get("id")
        .map(str::parse::<i64>)
        .transpose()
        .map_err(|error| ApiError::invalid_parameter("id", error))?;
    let coordinator = &app.node.admin().retention_coordinator;
    Box::pin(coordinator.resolve(verdict, id)).await?;
    Ok(success(&coordinator.report()))
}
