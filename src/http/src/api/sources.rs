//! `sources`: the progress of the senders of the request's tenant.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_ingest::ha::{Source, SourceState};
use pharos_model::time::rfc3339_millis;
use pharos_node::App;
use serde_json::json;

use super::{success, warned};
use crate::authorization::Authorized;
use crate::error::{ApiError, ErrorType};
use crate::params::Params;

pub(super) async fn list(State(app): State<Arc<App>>, authorized: Authorized) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let label = app.node.limits().source_settings(&tenant).map(|settings| settings.label).unwrap_or_default();
    let sources = app.node.sources().read(&tenant).await.map_err(unavailable)?;

    let now_ms = app.clock.now_ms();
    let row = |(name, source, state): (&str, &Source, SourceState)| {
        json!({
            "name": name,
            "state": state.name(),
            "newestSample": rfc3339_millis(source.progress_ms.max(0)),
            "lagSeconds": now_ms.saturating_sub(source.progress_ms).max(0) as f64 / 1000.0,
        })
    };
    let data = json!({
        "label": label,
        "sources": sources.iter().map(row).collect::<Vec<_>>(),
        "unrepairedFrom": sources.unrepaired_from_ms().map(rfc3339_millis),
    });

    let full = format!(
        "some values of the label {label} are not tracked, because there are too many: raise max_sources in limits.yml, \
         or choose a source_label that only the senders set"
    );
    Ok(warned(&data, sources.is_full().then_some(full).as_slice()))
}

pub(super) async fn forget(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let name = params.get("name").ok_or_else(|| ApiError::invalid_parameter("name", "must name a source"))?;
    if !app.node.sources().read(&tenant).await.map_err(unavailable)?.by_name.contains_key(name) {
        return Err(ApiError::new(ErrorType::NotFound, format!("the tenant {tenant} has no source {name:.256}")));
    }

    app.node.sources().forget(&tenant, name).await.map_err(unavailable)?;
    Ok(success(&json!({"name": name})))
}

fn unavailable(error: impl ToString) -> ApiError {
    ApiError::new(ErrorType::Unavailable, error.to_string())
}
