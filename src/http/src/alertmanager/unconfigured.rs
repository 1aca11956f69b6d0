//! The responses to a tenant that has no Alertmanager configuration. It can read an empty Alertmanager, because Grafana
//! does not accept a data source otherwise. Writes are refused, because nothing would store them.

use axum::response::{IntoResponse, Response};
use http::Method;
use pharos_node::App;
use serde_json::json;

use super::response::{self, Rejection};
use super::status;
use crate::alerting_tenant::PLACEHOLDER_CONFIG;

pub(super) fn respond(app: &App, method: &Method, path: &str) -> Response {
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    match path.trim_end_matches('/') {
        "/status" if is_read => {
            status::shown(app, &json!({"peers": [], "status": "disabled"}), &PLACEHOLDER_CONFIG.join("\n"))
        }
        "/alerts" | "/alerts/groups" | "/silences" if is_read => response::json(&json!([])),
        _ => Rejection::tenant_not_configured().into_response(),
    }
}
