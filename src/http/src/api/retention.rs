//! `status/retention`: reports the retention rules and the data that they would delete now.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_maintenance::retention::RetentionRules;
use pharos_node::App;
use serde_json::json;

use super::super::error::ApiError;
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
