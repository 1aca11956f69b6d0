//! `/-/healthy`, `/-/ready`, `/-/reload`, `/-/quit`.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use pharos_model::supervisor::{Failing, Need};

use super::startup_service::STOPPING;
use crate::node::App;

const LIFECYCLE_OFF: &str = "Lifecycle API is not enabled.";

pub async fn healthy() -> &'static str {
    "Prometheus Server is Healthy.\n"
}

/// Before the store is open, [`super::startup_service`] answers instead.
pub async fn ready(State(app): State<Arc<App>>) -> Response {
    if app.stop.is_cancelled() {
        return (StatusCode::SERVICE_UNAVAILABLE, [(STOPPING, "true")], "Service Unavailable").into_response();
    }
    if let Some(reason) = unfit(&app.node.supervisor().failing()) {
        return (StatusCode::SERVICE_UNAVAILABLE, reason).into_response();
    }
    "Prometheus Server is Ready.\n".into_response()
}

/// Links are followed by whoever looks at a page, and must not do that.
pub async fn only_post() -> (StatusCode, &'static str) {
    (StatusCode::METHOD_NOT_ALLOWED, "Only POST or PUT requests allowed")
}

/// Why the node is of no use although it runs: a task that it cannot do without keeps failing.
fn unfit(failing: &[Failing]) -> Option<String> {
    let vital = failing.iter().find(|failing| failing.need == Need::Vital)?;
    Some(format!("Service Unavailable: task {} keeps failing: {}\n", vital.task, vital.reason))
}

pub async fn reload(State(app): State<Arc<App>>) -> Response {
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

pub async fn quit(State(app): State<Arc<App>>) -> Response {
    // The Alertmanager reloads for everybody and ends for nobody.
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
