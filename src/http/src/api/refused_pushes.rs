//! `status/refusals`: the newest refused pushes, each with its client and an example series.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_model::time::rfc3339_millis;
use pharos_model::{NodeId, TenantId};
use pharos_node::App;
use pharos_write::refusals::{Example, RecordedRefusal};
use serde_json::{Value, json};

use super::warned;
use crate::authorization::Reach;
use crate::error::{ApiError, ErrorType};
use crate::params::Params;

pub(super) async fn list(State(app): State<Arc<App>>, reach: Reach, params: Params) -> Result<Response, ApiError> {
    let named = params.get("tenant").filter(|name| !name.is_empty()).map(TenantId::new).transpose();
    let named = named.map_err(|error| ApiError::invalid_parameter("tenant", error.to_string()))?;
    let only = match (reach, named) {
        (Reach::AllTenants, named) => named,
        (Reach::Only(own), Some(named)) if own != named => {
            return Err(ApiError::new(ErrorType::Forbidden, format!("this request covers only the tenant {own}")));
        }
        (Reach::Only(own), _) => Some(own),
    };

    let found = app.node.usage().collect_refusals(only.as_ref()).await;
    let rows: Vec<_> = found.refusals.into_iter().map(|(node, refusal)| row(node, refusal)).collect();
    Ok(warned(&rows, &found.warnings))
}

fn row(node: NodeId, refusal: RecordedRefusal) -> Value {
    let Example { samples, series, message, client } = refusal.example;
    json!({
        "tenant": refusal.tenant,
        "reason": refusal.reason,
        "time": rfc3339_millis(refusal.at_ms),
        "node": node.to_string(),
        "samples": samples,
        "series": series,
        "message": message,
        "clientIP": client.address,
        "forwardedFor": client.forwarded_for,
        "userAgent": client.user_agent,
        "identity": client.identity,
    })
}
