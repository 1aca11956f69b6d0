//! The Alertmanager API at `/api/v2`, for its clients, `amtool` and Grafana. Paths, fields and errors are those of the
//! Alertmanager, except for `silences/import`.

mod alerts;
mod body;
mod choice;
mod go_json;
mod import;
mod response;
mod silences;
mod status;
mod time;
mod unconfigured;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use http::{HeaderValue, Method, header};
use pharos_auth::Requirement::{Anonymous, Identity, Tenant};
use pharos_auth::Role::{Admin, Read, Write};
use pharos_node::App;

use crate::alerting_tenant::AlertingTenant;
use crate::route_table::{Mount, RouteTable, by_method, open_without_policy};
use crate::{HttpState, metrics};
use response::Rejection;

/// Returns the routes below `/api/v2`.
pub(crate) fn routes(state: &HttpState, mount: Mount) -> RouteTable {
    let (read, write, admin, unknown_path) = match mount {
        Mount::Root => (Anonymous(Read), Anonymous(Write), Anonymous(Admin), Identity),
        // Even the response to an unknown path shows whether the tenant has a configuration.
        Mount::Mimir => (Tenant(Read), Tenant(Write), Tenant(Admin), Tenant(Read)),
    };

    // Whoever is on call sets silences through Grafana or an ingress, as with the Alertmanager.
    let silencing = open_without_policy(by_method(read, admin));

    let routes = [
        ("/status", "GET", read.into(), get(status::status)),
        ("/receivers", "GET", read.into(), get(status::receivers)),
        ("/alerts", "GET,POST", by_method(read, write), get(alerts::alerts).post(alerts::post)),
        ("/alerts/groups", "GET", read.into(), get(alerts::groups)),
        ("/silences", "GET,POST", silencing, get(silences::silences).post(silences::post)),
        ("/silences/import", "POST", open_without_policy(admin), post(import::silences)),
        ("/silence/{id}", "DELETE,GET", silencing, get(silences::silence).delete(silences::expire)),
    ];

    let mut table = RouteTable::default();
    for (path, allowed, permission, methods) in routes {
        let methods = methods.fallback(move |method: Method| async move { response::wrong_method(&method, allowed) });
        // Clients also send paths with a trailing slash.
        table = table.route(path, permission, methods.clone()).route(&format!("{path}/"), permission, methods);
    }

    table
        .layered(|router| {
            router.route_layer(middleware::from_fn_with_state(state.clone(), metrics::alertmanager::count))
        })
        // This is a wildcard route, because below a route prefix the server's own fallback would win over a fallback
        // here.
        .route("/{*path}", unknown_path, any(response::unknown_path))
        .layered(|router| router.layer(middleware::from_fn_with_state(state.clone(), guard)))
}

/// Passes the request's Alertmanager to the handler as an extension, and marks all responses as not cacheable.
async fn guard(State(app): State<Arc<App>>, tenant: AlertingTenant, mut request: Request, next: Next) -> Response {
    let mut response = match tenant.alertmanager(&app).await {
        Ok(Some(instance)) => {
            request.extensions_mut().insert(instance);
            next.run(request).await
        }
        Ok(None) if tenant.0.is_some() => unconfigured::respond(&app, request.method(), request.uri().path()),
        Ok(None) => Rejection::not_configured().into_response(),
        Err(error) => Rejection::from(error).into_response(),
    };
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests;
