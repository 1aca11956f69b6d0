//! The user-facing HTTP server: the API, the web UI, telemetry and the write endpoints.

mod abort;
mod alerting_tenant;
mod alertmanager;
mod allocator;
mod api;
mod authorization;
mod body;
mod connections;
mod cross_origin;
mod error;
mod fallback_samples;
mod federate;
mod flight_login;
mod foreign_host;
mod guarded_body;
mod head_memory;
mod json;
mod lifecycle;
mod listen;
mod local_client;
mod long_query;
mod manual;
mod metrics;
mod mimir;
mod otlp;
mod pages;
mod params;
mod paths;
mod patterns;
pub mod process;
mod profiles;
mod push_client;
mod pushgateway;
mod read_scope;
mod refusals;
mod refused_pushes;
mod remote_read;
mod request_client;
mod request_line;
mod request_origin;
mod route_table;
mod routes;
mod server;
mod startup_service;
mod state;
mod timed_writes;
mod trace;
mod unread;
mod warning_header;
pub mod web_config;
mod write;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use pharos_node::App;
use tower_http::catch_panic::CatchPanicLayer;
use tower_http::compression::{CompressionLayer, CompressionLevel};

pub use authorization::TENANT_HEADER;
pub use manual::Manual;
pub use state::HttpState;
pub use warning_header::WARNINGS_HEADER;

/// At the default level, compressing a matrix costs more than computing it. Level 1 would not shorten digits at all.
const GZIP_LEVEL: CompressionLevel = CompressionLevel::Precise(2);

/// Builds the router, with the middleware that every request passes.
pub fn router(state: HttpState) -> Router {
    let (router, permissions) = routes::all(&state).into_parts();
    router
        .fallback(not_found)
        // The first is the outermost. Each further call of `layer` would cost every request allocations.
        .layer((
            CatchPanicLayer::new(),
            middleware::from_fn_with_state(state.clone(), cors),
            CompressionLayer::new().quality(GZIP_LEVEL),
            middleware::from_fn_with_state((state.clone(), Arc::new(permissions)), authorization::authorize),
        ))
        .with_state(state)
}

/// Responds to an unknown path with the text of Go's router, which Grafana checks for.
async fn not_found(State(app): State<Arc<App>>, request: Parts) -> Response {
    let corrected = paths::corrected(&request, &app.flags.web_route_prefix, &app.flags.web_external_prefix);
    corrected.unwrap_or_else(|| (StatusCode::NOT_FOUND, "404 page not found\n").into_response())
}

/// Adds CORS headers for the origins that `--web.cors.origin` allows. Also responds to preflight requests for any path,
/// and refuses changes from foreign origins.
async fn cors(State(HttpState { app, metrics, .. }): State<HttpState>, request: Request, next: Next) -> Response {
    let policy = cross_origin::Policy {
        cors_origin: app.flags.web_cors_origin.as_ref(),
        external_url: &app.flags.web_external_url,
        route_prefix: &app.flags.web_route_prefix,
    };

    let origin = request.headers().get(header::ORIGIN).cloned();
    let mut response = if request.method() == Method::OPTIONS {
        StatusCode::NO_CONTENT.into_response()
    } else if policy.allows(&request) {
        next.run(request).await
    } else {
        metrics.cross_origin_refused.inc();
        let text = "a page of another origin may not change state: name that origin in --web.cors.origin, or set \
                    --web.external-url if it is this node's address behind a proxy\n";
        (StatusCode::FORBIDDEN, text).into_response()
    };

    if let (Some(allowed), Some(origin)) = (policy.cors_origin, origin) {
        allow_origin(allowed, &origin, response.headers_mut());
    }
    response
}

fn allow_origin(allowed: &regex::Regex, origin: &HeaderValue, headers: &mut HeaderMap) {
    let fixed = HeaderValue::from_static;
    // An intermediate cache must not serve one origin's response to another origin.
    headers.append(header::VARY, fixed("Origin"));
    if !origin.to_str().is_ok_and(|origin| allowed.is_match(origin)) {
        return;
    }

    let shown = if allowed.as_str() == "^(?:.*)$" { fixed("*") } else { origin.clone() };
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, shown);
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, fixed("Accept, Authorization, Content-Type, Origin"));
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, fixed("GET, POST, DELETE, OPTIONS"));
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, fixed("Date"));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(pattern: &str, origin: &'static str) -> Option<String> {
        let mut headers = HeaderMap::new();
        let pattern = regex::Regex::new(&format!("^(?:{pattern})$")).unwrap();
        allow_origin(&pattern, &HeaderValue::from_static(origin), &mut headers);
        assert_eq!(headers[header::VARY], "Origin");
        headers.get(header::ACCESS_CONTROL_ALLOW_ORIGIN).map(|value| value.to_str().unwrap().to_owned())
    }

    #[test]
    fn origins_are_checked_whole() {
        assert_eq!(allowed(".*", "https://a"), Some("*".into()));
        assert_eq!(allowed("https?://(a|b)", "https://a"), Some("https://a".into()));
        assert_eq!(allowed("https?://(a|b)", "https://a.evil"), None);
    }
}
