//! `status/drop`: previews a version of `drop.yml`.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_node::App;
use pharos_node::dropping::DropDocument;

use super::super::error::ApiError;
use super::super::params::Params;
use super::super::patterns;
use super::admin::allowed;
use super::success;

/// The parameter `rules` is the content of the document. This requires the admin API, because it shows the rules of all
/// tenants.
pub(super) async fn preview(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let text = params.get("rules").unwrap_or_default().to_owned();
    let read = move || DropDocument::read(&text).map_err(|error| ApiError::invalid_parameter("rules", error));
    let (document, _patterns) = patterns::parse(&app, read).await?;
    Ok(success(&app.preview_drops(&document).await?))
}
