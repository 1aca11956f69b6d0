//! The routes at the root, and the prefixes of all others.

use axum::middleware;
use axum::routing::{get, post};
use pharos_auth::Requirement::{Identity, Metrics, Nothing, Operator, Scoped, Tenant};
use pharos_auth::Role::{Admin, Read, Write};

use crate::api::{ha_tracker, sql, status, tenant_deletion};
use crate::lifecycle::{self, only_post};
use crate::route_table::{Mount, RouteTable, during_deletion, receiver};
use crate::{HttpState, alertmanager, api, federate, metrics, mimir, otlp, pages, profiles, pushgateway, trace};

/// Returns all routes of a node.
pub(crate) fn all(state: &HttpState) -> RouteTable {
    let prefix = &state.app.flags.web_route_prefix;
    let prefixed = if prefix.is_empty() {
        below_prefix(state)
    } else {
        RouteTable::default()
            .nest(prefix, below_prefix(state))
            // `nest` alone does not match the prefix with a trailing slash.
            .route(&format!("{prefix}/"), Nothing, get(pages::to_query_page))
            .route("/", Nothing, get(pages::to_prefix))
    };
    // A gRPC client cannot add a prefix.
    prefixed.route("/arrow.flight.protocol.FlightService/{call}", Scoped, post(sql::flight))
}

/// Returns the routes below the route prefix. The API is also served below Mimir's `/prometheus`.
fn below_prefix(state: &HttpState) -> RouteTable {
    let alertmanager = alertmanager::routes(state, Mount::Root);
    pages::routes()
        .route("/", Nothing, get(pages::to_query_page))
        .route("/graph", Nothing, get(pages::to_query_page))
        .route("/tenant/{tenant}", Nothing, get(pages::to_start_of_tenant))
        .route("/tenant/{tenant}/", Nothing, get(pages::to_start_of_tenant))
        .route("/tenant/{tenant}/{page}", Nothing, get(pages::to_page_of_tenant))
        .route("/assets/{name}", Nothing, get(pages::asset))
        .route("/favicon.svg", Nothing, get(pages::icon))
        .route("/favicon.ico", Nothing, get(pages::icon))
        .route("/alertmanager-discovery", Nothing, get(pages::to_notifications_page))
        .route("/distributor/ha_tracker", Tenant(Read), get(ha_tracker::elections))
        .route("/federate", Scoped, get(federate::federate))
        .route("/metrics", Metrics, get(metrics::exposition))
        .route("/otlp/v1/metrics", receiver(Tenant(Write)), post(otlp::export))
        .route("/compactor/delete_tenant", during_deletion(Tenant(Admin)), post(tenant_deletion::begin))
        .route("/compactor/delete_tenant_status", during_deletion(Tenant(Admin)), get(tenant_deletion::status))
        .route("/version", Identity, get(status::version))
        .route("/-/healthy", Nothing, get(lifecycle::healthy))
        .route("/-/ready", Nothing, get(lifecycle::ready))
        .route("/-/reload", Operator, get(only_post).post(lifecycle::reload).put(lifecycle::reload))
        .route("/-/quit", Operator, get(only_post).post(lifecycle::quit).put(lifecycle::quit))
        .route("/debug/pprof/", Operator, get(profiles::INDEX))
        .route("/debug/pprof/profile", Operator, get(profiles::cpu))
        .route("/debug/pprof/heap", Operator, get(profiles::heap))
        .nest(pushgateway::PREFIX, pushgateway::routes())
        .layered(|router| router.route_layer(middleware::from_fn_with_state(state.clone(), metrics::count)))
        .nest("/api/v1", api::routes(state, Mount::Root))
        .nest("/prometheus/api/v1", api::routes(state, Mount::Root))
        .nest("/api/v2", alertmanager.layered(|router| router.route_layer(middleware::from_fn(trace::request))))
        .nest("/mimir", mimir::routes(state))
}
