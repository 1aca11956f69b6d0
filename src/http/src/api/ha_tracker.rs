//! `/distributor/ha_tracker`: the elected server of each HA pair of the request's tenant. The response has no envelope.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_model::time::rfc3339_millis;
use pharos_node::App;
use serde_json::json;

use super::json_response;
use crate::authorization::Authorized;
use crate::error::{ApiError, ErrorType};

pub(crate) async fn elections(State(app): State<Arc<App>>, authorized: Authorized) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let is_enabled = app.node.limits().of(&tenant).accepts_ha_samples();
    let pairs = if is_enabled { app.ha_tracker.pairs(&tenant).await } else { Ok(BTreeMap::new()) };
    let pairs = pairs.map_err(|error| ApiError::new(ErrorType::Unavailable, error.to_string()))?;
    let elected = pairs.into_iter().map(|(cluster, pair)| {
        json!({
            "userID": tenant.as_str(),
            "cluster": cluster,
            "replica": pair.current.replica,
            "electedAt": rfc3339_millis(pair.elected_ms),
            "renewedAt": rfc3339_millis(pair.renewed_ms),
            "ownsUntil": rfc3339_millis(pair.current.until_ms.max(0)),
        })
    });
    let elected: Vec<_> = elected.collect();
    Ok(json_response(json!({"elected": elected, "now": rfc3339_millis(app.clock.now_ms())}).to_string()))
}
