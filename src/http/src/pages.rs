//! The web UI, which `npm run build` builds from `ui/src` and which is embedded in the binary.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use pharos_auth::Requirement::Nothing;
use pharos_model::TenantId;
use pharos_node::App;
use twox_hash::XxHash3_64;

use crate::long_query;
use crate::route_table::RouteTable;
use crate::state::HttpState;

/// The paths of the UI pages, one per line, generated from the table in `ui/src/pages.ts`.
const PAGES: &str = include_str!("../ui/pages.txt");
const INDEX: &str = include_str!("../ui/index.html");

/// Name, content type and content of the files of `ui/dist` below `/assets`.
const ASSETS: &[(&str, &str, &str)] = &[
    ("main.js", JAVASCRIPT, include_str!("../ui/main.js")),
    ("editor.js", JAVASCRIPT, include_str!("../ui/editor.js")),
    ("style.css", "text/css; charset=utf-8", include_str!("../ui/style.css")),
    ("icon.svg", "image/svg+xml", include_str!("../ui/icon.svg")),
    ("licenses.txt", "text/plain; charset=utf-8", include_str!("../ui/licenses.txt")),
];
/// The name of the asset that has the pages of the manual.
const MANUAL_ASSET: &str = "manual.json";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// The content security policy. The UI loads nothing from other origins, and inline scripts and styles are forbidden.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'self'; form-action 'none'";

/// Returns a route for each page.
pub(crate) fn routes() -> RouteTable {
    PAGES.lines().fold(RouteTable::default(), |table, name| table.route(&format!("/{name}"), Nothing, get(page)))
}

/// Returns whether a path below the route prefix is a page, a redirect to one, or an asset. They hold no data, and a
/// browser needs them to show the login form.
pub(super) fn is_static(path: &str) -> bool {
    let path = path.strip_prefix("/tenant/").map_or(path, |rest| rest.find('/').map_or("", |at| &rest[at..]));
    matches!(path, "" | "/" | "/graph" | "/alertmanager-discovery" | "/favicon.svg" | "/favicon.ico")
        || PAGES.lines().any(|name| path.strip_prefix('/') == Some(name))
        || path.strip_prefix("/assets/").is_some_and(|name| name == MANUAL_ASSET || find_asset(name).is_some())
}

/// Returns the content type and the content of one of the [`ASSETS`].
fn find_asset(name: &str) -> Option<(&'static str, &'static str)> {
    ASSETS.iter().find(|(known, _, _)| *known == name).map(|(_, content_type, content)| (*content_type, *content))
}

/// Serves the same HTML document for every page. Its script renders the page that the path names.
async fn page(State(app): State<Arc<App>>) -> impl IntoResponse {
    let title = escape(&app.flags.web_page_title);
    let base = escape(&format!("{}/", app.flags.web_external_prefix));
    let page = INDEX.replace("BASE_HREF", &base).replace("PAGE_TITLE", &title);
    ([(header::CONTENT_SECURITY_POLICY, POLICY)], Html(page))
}

/// Redirects `/` and `/graph` to the query page. The query string is preserved so that old links work.
pub(crate) async fn to_query_page(State(app): State<Arc<App>>, request: Parts) -> Response {
    found(&format!("{}/query{}", app.flags.web_external_prefix, long_query::suffix(&request)))
}

/// Redirects a tenant's external URL to the query page of that tenant.
pub(crate) async fn to_start_of_tenant(state: State<Arc<App>>, Path(tenant): Path<String>, request: Parts) -> Response {
    to_page_of_tenant(state, Path((tenant, "query".to_owned())), request).await
}

/// Redirects a link below a tenant's external URL to the same page with the parameter `tenant`. Templates build links by
/// appending to that URL, so only its path can carry the tenant.
pub(crate) async fn to_page_of_tenant(
    State(app): State<Arc<App>>,
    Path((tenant, page)): Path<(String, String)>,
    request: Parts,
) -> Response {
    if TenantId::new(&tenant).is_err() || !(page == "graph" || PAGES.lines().any(|name| name == page)) {
        return StatusCode::NOT_FOUND.into_response();
    }
    let others = long_query::suffix(&request).replacen('?', "&", 1);
    found(&format!("{}/{page}?tenant={tenant}{others}", app.flags.web_external_prefix))
}

/// Redirects `/alertmanager-discovery`, which is a separate page in Prometheus, to the notifications page.
pub(crate) async fn to_notifications_page(State(app): State<Arc<App>>) -> Response {
    found(&format!("{}/notifications", app.flags.web_external_prefix))
}

/// Redirects `/` to the route prefix.
pub(crate) async fn to_prefix(State(app): State<Arc<App>>) -> Response {
    found(&format!("{}/", app.flags.web_route_prefix))
}

fn found(location: &str) -> Response {
    match HeaderValue::from_str(location) {
        Ok(location) => (StatusCode::FOUND, [(header::LOCATION, location)]).into_response(),
        Err(_) => StatusCode::BAD_REQUEST.into_response(),
    }
}

/// Serves the icon at the paths that browsers request by default.
pub(crate) async fn icon(state: State<HttpState>, headers: HeaderMap) -> Response {
    asset(state, Path("icon.svg".to_owned()), headers).await
}

/// Serves an asset. Browsers cache it but revalidate it on every use, because other releases have different files with
/// the same names.
pub(crate) async fn asset(State(state): State<HttpState>, Path(name): Path<String>, headers: HeaderMap) -> Response {
    let manual = state.manual;
    let found = if name == MANUAL_ASSET { Some(("application/json", manual.json())) } else { find_asset(&name) };
    let Some((content_type, content)) = found else {
        return StatusCode::NOT_FOUND.into_response();
    };

    // Compare only the opaque part, because a proxy or client may have removed the weak tag prefix.
    let opaque = format!("\"{:016x}\"", XxHash3_64::oneshot(content.as_bytes()));
    let tag = format!("W/{opaque}");
    let known = headers.get(header::IF_NONE_MATCH).and_then(|tags| tags.to_str().ok());
    let is_known = known.is_some_and(|tags| tags.contains(&opaque));
    let caching: [(HeaderName, &str); 2] = [(header::ETAG, &tag), (header::CACHE_CONTROL, "no-cache")];
    match is_known {
        true => (StatusCode::NOT_MODIFIED, caching).into_response(),
        false => (caching, [(header::CONTENT_TYPE, content_type)], content).into_response(),
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
