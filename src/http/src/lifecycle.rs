//! The `/-/healthy`, `/-/ready`, `/-/reload` and `/-/quit` endpoints.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use pharos_model::supervisor::{Failing, Need};
use pharos_node::App;

use super::startup_service::STOPPING;

const LIFECYCLE_OFF: &str = "Lifecycle API is not enabled.";
const STARTING: &str = "Service Unavailable: waiting for the replicas to catch up and the rules to load\n";

/// The Alertmanager's response to both health checks.
const OK: &str = "OK";

pub(crate) async fn healthy(State(app): State<Arc<App>>) -> &'static str {
    if app.flags.node.is_only_alertmanager { OK } else { "Prometheus Server is Healthy.\n" }
}

/// Serves `/-/ready`. Until the storage is open, [`super::startup_service`] responds instead.
pub(crate) async fn ready(State(app): State<Arc<App>>) -> Response {
    if app.stop.is_cancelled() || app.node.is_stopping() {
        return (StatusCode::SERVICE_UNAVAILABLE, [(STOPPING, "true")], "Service Unavailable").into_response();
    }
    if let Some(reason) = unfit(&app.node.supervisor().failing()) {
        return (StatusCode::SERVICE_UNAVAILABLE, reason).into_response();
    }
    if let Some(reason) = app.node.replacement() {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("Service Unavailable: {reason}\n")).into_response();
    }
    if app.node.is_starting() {
        return (StatusCode::SERVICE_UNAVAILABLE, [(STOPPING, "false")], STARTING).into_response();
    }
    let text = if app.flags.node.is_only_alertmanager { OK } else { "Prometheus Server is Ready.\n" };
    text.into_response()
}

/// Rejects GET, so that following a link cannot reload or stop the server.
pub(crate) async fn only_post() -> (StatusCode, &'static str) {
    (StatusCode::METHOD_NOT_ALLOWED, "Only POST or PUT requests allowed")
}

/// Returns the reason why a running node is not ready, which is that a vital task keeps failing.
fn unfit(failing: &[Failing]) -> Option<String> {
    let vital = failing.iter().find(|failing| failing.need == Need::Vital)?;
    Some(format!("Service Unavailable: task {} keeps failing: {}\n", vital.task, vital.reason))
}

pub(crate) async fn reload(State(app): State<Arc<App>>) -> Response {
    if !app.flags.web_lifecycle {
        return (StatusCode::FORBIDDEN, LIFECYCLE_OFF).into_response();
    }
    match app.reload().await {
        Ok(()) => StatusCode::OK.into_response(),
        Err(error) => {
            (StatusCode::INTERNAL_SERVER_ERROR, format!("failed to reload config: {error}\n")).into_response()
        }
    }
}

pub(crate) async fn quit(State(app): State<Arc<App>>) -> Response {
    // The Alertmanager always allows a reload over HTTP, but never a shutdown.
    if !app.flags.web_lifecycle || app.flags.node.is_only_alertmanager {
        return (StatusCode::FORBIDDEN, LIFECYCLE_OFF).into_response();
    }
    app.stop.cancel();
    "Requesting termination... Goodbye!".into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_not_ready_while_a_vital_task_keeps_failing() {
        let failing = |task, need| Failing { task, need, reason: "no disk".to_owned() };
        assert_eq!(unfit(&[failing("gossip", Need::Optional)]), None);
        let reason = unfit(&[failing("gossip", Need::Optional), failing("elections", Need::Vital)]);
        assert_eq!(reason.as_deref(), Some("Service Unavailable: task elections keeps failing: no disk\n"));
    }
}
