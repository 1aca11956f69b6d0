//! `status/notifications`: lists which receivers were notified of which alerts, as far as this node knows.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_node::App;
use pharos_replica::off_thread;
use serde_json::json;

use super::success;
use crate::alerting_tenant::AlertingTenant;
use crate::error::ApiError;

/// Lists the notifications by alert group. `configured` is false while the built-in Alertmanager has no configuration.
pub(super) async fn notifications(State(app): State<Arc<App>>, tenant: AlertingTenant) -> Result<Response, ApiError> {
    let instance = tenant.alertmanager(&app).await?;
    let respond = move || {
        let groups = instance.as_ref().map(|instance| instance.alertmanager.notifications()).unwrap_or_default();
        let mut data = json!({"configured": instance.is_some(), "groups": groups});
        if app.flags.alertmanager.is_dry_run {
            data["dryRun"] = true.into();
        }
        success(&data)
    };
    Ok(off_thread(respond).await)
}
