//! The `status` and `receivers` endpoints.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use pharos_alertmanager::alertmanager::View;
use pharos_alertmanager::api;
use pharos_model::NodeId;
use pharos_node::{AlertmanagerInstance, App, build_info};
use pharos_watch::Latest;
use serde_json::{Value, json};

use super::super::params::UrlParams;
use super::super::patterns::parse_params;
use super::choice;
use super::response::{self, Rejection};
use crate::alerting_tenant::AlertingTenant;

pub(super) async fn status(
    State(app): State<Arc<App>>,
    Extension(instance): Extension<AlertmanagerInstance>,
    tenant: AlertingTenant,
) -> Result<Response, Rejection> {
    let alertmanager = &instance.alertmanager;
    let (config, cluster) =
        alertmanager.inspect(|view| (view.dispatcher.active_config().clone(), cluster(&app, &view, &tenant)));
    Ok(shown(&app, &cluster, &config.config.to_yaml()))
}

pub(super) fn shown(app: &App, cluster: &Value, config: &str) -> Response {
    response::json(&json!({
        "cluster": cluster,
        "config": {"original": config},
        "uptime": api::shown(app.started_ms),
        "versionInfo": {
            "branch": build_info::BRANCH,
            "buildDate": "",
            "buildUser": "",
            "goVersion": "",
            "revision": build_info::REVISION,
            "version": build_info::ALERTMANAGER_VERSION,
        },
    }))
}

/// Returns the cluster status with the live nodes. A node that does not listen for others lists no peers, like an
/// Alertmanager without clustering.
fn cluster(app: &App, view: &View<'_>, tenant: &AlertingTenant) -> Value {
    if app.flags.node.cluster.is_none() {
        return json!({"peers": [], "status": "disabled"});
    }
    let topology = app.node.meta().topology().latest();
    let own = app.node.id();
    let is_alive = |id: NodeId| id == own || view.ctx.alive_peers.contains(&id.0);
    // Tenants are not shown the addresses of the nodes.
    let members = topology.storage_members().filter(|member| tenant.0.is_none() && is_alive(member.spec.id));
    let peers: Vec<Value> =
        members.map(|member| json!({"address": member.spec.peer, "name": member.spec.id.to_string()})).collect();
    let status = if view.dispatcher.has_settled(view.ctx) { "ready" } else { "settling" };
    json!({"name": own.to_string(), "peers": peers, "status": status})
}

pub(super) async fn receivers(
    State(app): State<Arc<App>>,
    Extension(instance): Extension<AlertmanagerInstance>,
    UrlParams(params): UrlParams,
) -> Result<Response, Rejection> {
    let alertmanager = &instance.alertmanager;
    let (matchers, _patterns) =
        parse_params(&app, &params, |app, params| choice::of_receivers(params, app.flags.alertmanager.grammar)).await?;
    let active_config = alertmanager.inspect(|view| view.dispatcher.active_config().clone());
    Ok(response::json(&api::receivers(&active_config.config, &matchers)))
}
