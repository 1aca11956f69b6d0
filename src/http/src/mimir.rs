//! Mimir's layout of routes, with which mimirtool and Grafana manage a tenant's rules and Alertmanager. It has a
//! prefix, because Mimir's `/api/v1/alerts` is not the list of alerts that Prometheus serves there.

mod alertmanager_config;
mod rule_groups;
mod rule_routes;
mod source_tenants;
mod upload;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use http::StatusCode;
use pharos_auth::Requirement::{Identity, Tenant};
use pharos_auth::Role::{Admin, Write};
use pharos_node::App;

use self::{alertmanager_config as config, rule_groups as groups};
use super::alerting_tenant::BelowMimir;
use super::route_table::{Mount, RouteTable, receiver};
use super::{HttpState, alertmanager, api, metrics, trace, write};

/// Returns the routes below `/mimir`.
pub(crate) fn routes(state: &HttpState) -> RouteTable {
    RouteTable::default()
        .nest("/prometheus/config/v1", rule_routes::routes())
        // These are the prefixes of Cortex, which cortextool uses.
        .nest("/api/v1", rule_routes::routes())
        .nest("/api/prom", rule_routes::routes())
        .route("/ruler/delete_tenant_config", Tenant(Admin), post(groups::remove_all))
        // Reading the Alertmanager configuration needs the role `admin` too, because it holds secrets.
        .route("/api/v1/alerts", Tenant(Admin), get(config::show).post(config::set).delete(config::remove))
        .route("/multitenant_alertmanager/delete_tenant_config", Tenant(Admin), post(config::remove))
        // Grafana derives this path for its recording rules from the URL of the data source.
        .route("/api/v1/push", receiver(Tenant(Write)), post(write::remote_write))
        .route("/api/v1/status/buildinfo", Identity, get(api::status::build_info))
        .route("/alertmanager/api/v1/status/buildinfo", Identity, get(api::status::build_info))
        .layered(|router| router.route_layer(middleware::from_fn_with_state(state.clone(), metrics::count)))
        .nest("/alertmanager/api/v2", alertmanager::routes(state, Mount::Mimir))
        .layered(|router| router.route_layer(middleware::from_fn(trace::request)))
        .nest("/prometheus/api/v1", api::routes(state, Mount::Mimir))
        .layered(|router| router.route_layer(middleware::from_fn_with_state(state.clone(), guard)))
}

async fn guard(State(app): State<Arc<App>>, mut request: Request, next: Next) -> Response {
    if !app.flags.web_mimir_api {
        return (StatusCode::NOT_FOUND, "this API needs to be enabled with --web.enable-mimir-api\n").into_response();
    }
    request.extensions_mut().insert(BelowMimir);
    next.run(request).await
}
