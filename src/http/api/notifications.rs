//! `status/notifications`: lists which receivers were notified of which alerts, as far as this node knows.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use serde_json::json;

use super::success;
use crate::node::App;

/// Lists the notifications by alert group. `configured` is false while the built-in Alertmanager has no configuration.
pub async fn notifications(State(app): State<Arc<App>>) -> Response {
    let alertmanager = app.alertmanager.get();
    let groups = alertmanager.map(|alertmanager| alertmanager.notifications()).unwrap_or_default();
    success(&json!({"configured": alertmanager.is_some(), "groups": groups}))
}
