//! `status/notifications`: who was told what of which alerts, as this node knows it.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use serde_json::json;

use super::success;
use crate::node::App;

/// `configured` is false while the cluster notifies nobody itself.
pub async fn notifications(State(app): State<Arc<App>>) -> Response {
    let alertmanager = app.alertmanager.get();
    let groups = alertmanager.map(|alertmanager| alertmanager.notifications()).unwrap_or_default();
    success(&json!({"configured": alertmanager.is_some(), "groups": groups}))
}
