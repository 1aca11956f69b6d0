//! The user-facing HTTP server: the API, the web UI, telemetry and the write endpoints.

mod alerting_tenant;
mod alertmanager;
mod api;
mod authorization;
mod body;
mod cross_origin;
mod error;
mod federate;
mod guarded_body;
mod json;
mod lifecycle;
mod listen;
mod long_query;
mod metrics;
mod mimir;
mod otlp;
mod pages;
mod params;
mod paths;
mod patterns;
pub mod process;
mod pushgateway;
mod read_scope;
mod refusals;
mod remote_read;
mod request_line;
mod request_origin;
mod server;
mod startup_service;
mod state;
pub mod tenant_header;
mod timed_writes;
mod trace;
mod unread;
pub mod web_config;
mod write;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use pharos_node::App;
use tower_http::catch_panic::CatchPanicLayer;
use tower_http::compression::{CompressionLayer, CompressionLevel};

pub use state::HttpState;

/// At the default level, compressing a matrix costs more than computing it. Level 1 would not shorten digits at all.
const GZIP_LEVEL: CompressionLevel = CompressionLevel::Precise(2);

/// Builds the router. All routes are below the route prefix, and the API is also served below Mimir's `/prometheus`.
pub fn router(state: HttpState) -> Router {
    let api = api::routes()
        .route("/write", post(write::remote_write))
        .route("/push", post(write::remote_write))
        .route("/otlp/v1/metrics", post(otlp::export))
        .route("/read", post(remote_read::read))
        .route_layer((
            middleware::from_fn_with_state(state.clone(), metrics::count),
            middleware::from_fn(trace::request),
        ));
    let mimir = mimir::routes(&state, api.clone());
    let root = Router::new().nest("/api/v1", api.clone()).nest("/prometheus/api/v1", api).merge(
        pages::routes()
            .route("/", get(pages::to_query_page))
            .route("/graph", get(pages::to_query_page))
            .route("/assets/{name}", get(pages::asset))
            .route("/favicon.svg", get(pages::icon))
            .route("/favicon.ico", get(pages::icon))
            .route("/alertmanager-discovery", get(pages::to_notifications_page))
            .route("/distributor/ha_tracker", get(api::ha_tracker::elections))
            .route("/federate", get(federate::federate))
            .route("/metrics", get(metrics::exposition))
            .route("/otlp/v1/metrics", post(otlp::export))
            .route("/compactor/delete_tenant", post(api::tenant_deletion::begin))
            .route("/compactor/delete_tenant_status", get(api::tenant_deletion::status))
            .route("/version", get(api::status::version))
            .route("/-/healthy", get(lifecycle::healthy))
            .route("/-/ready", get(lifecycle::ready))
            .route("/-/reload", get(lifecycle::only_post).post(lifecycle::reload).put(lifecycle::reload))
            .route("/-/quit", get(lifecycle::only_post).post(lifecycle::quit).put(lifecycle::quit))
            .route_layer(middleware::from_fn_with_state(state.clone(), metrics::count)),
    );
    let pushes = pushgateway::routes().route_layer(middleware::from_fn_with_state(state.clone(), metrics::count));
    let root = root.nest(pushgateway::PREFIX, pushes);
    let root = root.nest("/api/v2", alertmanager::routes(&state).route_layer(middleware::from_fn(trace::request)));
    let root = root.nest("/mimir", mimir);
    let prefix = state.app.flags.web_route_prefix.clone();
    let prefixed = if prefix.is_empty() {
        root
    } else {
        // `nest` alone does not match the prefix with a trailing slash.
        Router::new()
            .nest(&prefix, root)
            .route(&format!("{prefix}/"), get(pages::to_query_page))
            .route("/", get(pages::to_prefix))
    };
    prefixed
        // A gRPC client cannot add a prefix.
        .route("/arrow.flight.protocol.FlightService/{call}", post(api::sql::flight))
        .fallback(not_found)
        // The first is the outermost. Each further call of `layer` would cost every request allocations.
        .layer((
            CatchPanicLayer::new(),
            middleware::from_fn_with_state(state.clone(), cors),
            CompressionLayer::new().quality(GZIP_LEVEL),
            middleware::from_fn_with_state(state.clone(), authorization::authorize),
        ))
        .with_state(state)
}

/// Responds to an unknown path with the text of Go's router, which Grafana checks for.
async fn not_found(State(app): State<Arc<App>>, request: Parts) -> Response {
    let corrected = paths::corrected(&request, &app.flags.web_route_prefix, &app.flags.web_external_prefix);
    corrected.unwrap_or_else(|| (StatusCode::NOT_FOUND, "404 page not found\n").into_response())
}

/// Adds the CORS headers that Prometheus sends for allowed origins. Also responds to preflight requests for any path,
/// and refuses changes from foreign origins.
async fn cors(State(HttpState { app, metrics, .. }): State<HttpState>, request: Request, next: Next) -> Response {
    let policy = cross_origin::Policy {
        cors_origin: &app.flags.web_cors_origin,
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
    if let Some(origin) = origin {
        allow_origin(&app.flags.web_cors_origin, &origin, response.headers_mut());
    }
    response
}

fn allow_origin(allowed: &regex::Regex, origin: &HeaderValue, headers: &mut HeaderMap) {
    let fixed = HeaderValue::from_static;
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, fixed("Accept, Authorization, Content-Type, Origin"));
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, fixed("GET, POST, OPTIONS"));
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, fixed("Date"));
    // An intermediate cache must not serve one origin's response to another origin.
    headers.append(header::VARY, fixed("Origin"));
    if allowed.as_str() == "^(?:.*)$" {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, fixed("*"));
    } else if origin.to_str().is_ok_and(|origin| allowed.is_match(origin)) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
    }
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
