//! Mimir's layout of routes, with which mimirtool and Grafana manage a tenant's rules and Alertmanager. It has a
//! prefix, because Mimir's `/api/v1/alerts` is not the list of alerts that Prometheus serves there.

mod alertmanager_config;
mod rule_groups;
mod source_tenants;
mod upload;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use http::StatusCode;
use pharos_node::App;

use self::{alertmanager_config as config, rule_groups as groups};
use super::alerting_tenant::BelowMimir;
use super::{HttpState, alertmanager, api, metrics, trace};

/// Returns the routes below `/mimir`. `prometheus` has the routes of `/api/v1`.
pub(crate) fn routes(state: &HttpState, prometheus: Router<HttpState>) -> Router<HttpState> {
    Router::new()
        .route("/prometheus/config/v1/rules", get(groups::all))
        .route("/prometheus/config/v1/rules/{namespace}", get(groups::list).post(groups::set).delete(groups::clear))
        .route("/prometheus/config/v1/rules/{namespace}/{group}", get(groups::show).delete(groups::remove))
        .route("/ruler/delete_tenant_config", post(groups::remove_all))
        .route("/api/v1/alerts", get(config::show).post(config::set).delete(config::remove))
        .route("/multitenant_alertmanager/delete_tenant_config", post(config::remove))
        .route("/api/v1/status/buildinfo", get(api::status::build_info))
        .route_layer(middleware::from_fn_with_state(state.clone(), metrics::count))
        .nest("/alertmanager/api/v2", alertmanager::routes(state))
        .route_layer(middleware::from_fn(trace::request))
        .nest("/prometheus/api/v1", prometheus)
        .route_layer(middleware::from_fn_with_state(state.clone(), guard))
}

async fn guard(State(app): State<Arc<App>>, mut request: Request, next: Next) -> Response {
    if !app.flags.web_mimir_api {
        return (StatusCode::NOT_FOUND, "this API needs to be enabled with --web.enable-mimir-api\n").into_response();
    }
    request.extensions_mut().insert(BelowMimir);
    next.run(request).await
}
