//! The web pages: what `npm run build` makes of `ui/src`, embedded in the binary.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use twox_hash::XxHash3_64;

use crate::http::HttpState;
use crate::node::App;

/// Paths of the pages, one a line, from the table in `ui/src/pages.ts`.
const PAGES: &str = include_str!("../../ui/dist/pages.txt");
const INDEX: &str = include_str!("../../ui/dist/index.html");

/// Name, content type and content of every file below `/assets`.
const ASSETS: &[(&str, &str, &str)] = &[
    ("main.js", JAVASCRIPT, include_str!("../../ui/dist/main.js")),
    ("editor.js", JAVASCRIPT, include_str!("../../ui/dist/editor.js")),
    ("style.css", "text/css; charset=utf-8", include_str!("../../ui/dist/style.css")),
    ("icon.svg", "image/svg+xml", include_str!("../../ui/dist/icon.svg")),
    ("licenses.txt", "text/plain; charset=utf-8", include_str!("../../ui/dist/licenses.txt")),
];
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// Pages load nothing from elsewhere, and no text in them can become a script or a style.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'self'; form-action 'none'";

/// A route for each page.
pub fn routes() -> Router<HttpState> {
    PAGES.lines().fold(Router::new(), |router, name| router.route(&format!("/{name}"), get(page)))
}

/// The same document for each page: its script shows what the path names.
async fn page(State(app): State<Arc<App>>) -> impl IntoResponse {
    let title = escape(&app.flags.web_page_title);
    let base = escape(&format!("{}/", app.flags.web_external_prefix));
    let page = INDEX.replace("BASE_HREF", &base).replace("PAGE_TITLE", &title);
    ([(header::CONTENT_SECURITY_POLICY, POLICY)], Html(page))
}

/// `/` and `/graph`, with the query kept so that old links work.
pub async fn to_query_page(State(app): State<Arc<App>>, uri: http::Uri) -> Response {
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    found(&format!("{}/query{query}", app.flags.web_external_prefix))
}

/// `/alertmanager-discovery`, which Prometheus has a page of its own for.
pub async fn to_notifications_page(State(app): State<Arc<App>>) -> Response {
    found(&format!("{}/notifications", app.flags.web_external_prefix))
}

/// `/` where all routes have a prefix.
pub async fn to_prefix(State(app): State<Arc<App>>) -> Response {
    found(&format!("{}/", app.flags.web_route_prefix))
}

fn found(location: &str) -> Response {
    match HeaderValue::from_str(location) {
        Ok(location) => (StatusCode::FOUND, [(header::LOCATION, location)]).into_response(),
        Err(_) => StatusCode::BAD_REQUEST.into_response(),
    }
}

/// Where browsers look for it unasked.
pub async fn icon(headers: HeaderMap) -> Response {
    asset(Path("icon.svg".to_owned()), headers).await
}

/// A browser keeps the files, and asks each time whether they are still the same: another release has others of the same names.
pub async fn asset(Path(name): Path<String>, headers: HeaderMap) -> Response {
    let Some((_, content_type, content)) = ASSETS.iter().find(|(known, _, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    // The same where a proxy or a client took the mark for a weak tag away.
    let opaque = format!("\"{:016x}\"", XxHash3_64::oneshot(content.as_bytes()));
    let tag = format!("W/{opaque}");
    let known = headers.get(header::IF_NONE_MATCH).and_then(|tags| tags.to_str().ok());
    let is_known = known.is_some_and(|tags| tags.contains(&opaque));
    let caching: [(HeaderName, &str); 2] = [(header::ETAG, &tag), (header::CACHE_CONTROL, "no-cache")];
    match is_known {
        true => (StatusCode::NOT_MODIFIED, caching).into_response(),
        false => (caching, [(header::CONTENT_TYPE, *content_type)], *content).into_response(),
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
