//! The configuration API of a tenant's Alertmanager. An upload is returned as it was written.

use axum::body::Body;
use axum::response::Response;
use http::StatusCode;
use pharos_cluster::meta::TenantChange;

use super::upload::{ConfigStore, PlainError, yaml};
use crate::alerting_tenant::PLACEHOLDER_CONFIG;

/// Shows a placeholder to a tenant without a configuration, because Grafana's editor would take a 404 for a failure.
pub(super) async fn show(store: ConfigStore) -> Result<Response, PlainError> {
    let placeholder =
        || format!("template_files: {{}}\nalertmanager_config: |\n  {}\n", PLACEHOLDER_CONFIG.join("\n  "));
    Ok(yaml(store.read().await?.alertmanager.as_deref().map_or_else(placeholder, str::to_owned)))
}

pub(super) async fn set(store: ConfigStore, body: Body) -> Result<StatusCode, PlainError> {
    let tenant = store.tenant.clone();
    let checked = store.parse(body, move |app, upload| {
        app.node.limits().check_alertmanager_config(&tenant, upload.len()).map_err(|error| error.to_string())?;
        app.tenants.check_alertmanager(&tenant, &upload).map(|()| upload)
    });
    store.change(TenantChange::PutAlertmanager(checked.await?.into())).await?;
    // The configuration is charged once it is applied, and the next upload must be checked against that. It is stored
    // even if this fails.
    let _ = store.state.app.tenants.alertmanager(&store.tenant).await;
    Ok(StatusCode::CREATED)
}

pub(super) async fn remove(store: ConfigStore) -> Result<(), PlainError> {
    Ok(store.change(TenantChange::DeleteAlertmanager).await?)
}
