//! `status/usage` reports which metrics of a tenant are read, and `status/drop` previews a version of `drop.yml`.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_node::App;
use pharos_node::dropping::DropDocument;
use pharos_node::usage::UsageRequest;

use super::super::error::ApiError;
use super::super::params::Params;
use super::super::patterns;
use super::admin::allowed;
use super::success;
use crate::authorization::Authorized;

const DAY_MS: i64 = 86_400_000;
const SINCE_MS_DEFAULT: i64 = 30 * DAY_MS;
const SINCE_MS_MAX: i64 = 3650 * DAY_MS;

pub(super) async fn report(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<Response, ApiError> {
    let since_ms = params.duration_ms("since")?.unwrap_or(SINCE_MS_DEFAULT);
    if !(1000..=SINCE_MS_MAX).contains(&since_ms) {
        return Err(ApiError::invalid_parameter("since", "must be from 1s to 10y"));
    }
    let request = UsageRequest {
        tenant: authorized.tenant()?,
        since_ms,
        by: params.get("by").map(str::to_owned),
        ignored: params.all("ignore[]").map(str::to_owned).collect(),
    };
    Ok(success(&app.usage_report(&request).await?))
}

/// The parameter `rules` is the content of the document. This requires the admin API, because it shows the rules of all
/// tenants.
pub(super) async fn preview(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let text = params.get("rules").unwrap_or_default().to_owned();
    let read = move || DropDocument::read(&text).map_err(|error| ApiError::invalid_parameter("rules", error));
    let (document, _patterns) = patterns::parse(&app, read).await?;
    Ok(success(&app.preview_drops(&document).await?))
}
