//! The requirement of each route. A route that is not listed requires the role `operator`.

use http::Method;

use crate::http::pages;
use crate::node::auth::Requirement::{self, Anonymous, Identity, Nothing, Operator, Tenant, TenantOrOperator};
use crate::node::auth::Role::{Admin, Read, Write};

/// Returns the requirement of a route, given its pattern without the route prefix.
pub(super) fn requirement(method: &Method, route: &str) -> Requirement {
    if let Some(route) = route.strip_prefix("/prometheus").unwrap_or(route).strip_prefix("/api/v1/") {
        return of_api(route);
    }
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    match route.trim_end_matches('/') {
        "/-/healthy" | "/-/ready" | "/pushgateway/-/healthy" | "/pushgateway/-/ready" => Nothing,
        "/assets/{name}" | "/favicon.svg" | "/favicon.ico" => Nothing,
        // A page holds no data, but refusing it makes the browser ask for credentials.
        "" | "/graph" | "/alertmanager-discovery" | "/version" | "/api/v2/{*path}" => Identity,
        page if pages::is_page(page) => Identity,
        "/federate" => Tenant(Read),
        "/otlp/v1/metrics" => Tenant(Write),
        "/pushgateway/metrics" | "/pushgateway/api/v1/metrics" => Anonymous(Read),
        "/pushgateway/metrics/{*group}" => Anonymous(Write),
        "/pushgateway/api/v1/admin/wipe" => Anonymous(Admin),
        "/api/v2/status" | "/api/v2/receivers" | "/api/v2/alerts/groups" => Anonymous(Read),
        "/api/v2/alerts" => Anonymous(if is_read { Read } else { Write }),
        "/api/v2/silences" | "/api/v2/silence/{id}" => Anonymous(if is_read { Read } else { Admin }),
        "/api/v2/silences/import" => Anonymous(Admin),
        _ => Operator,
    }
}

fn of_api(route: &str) -> Requirement {
    match route {
        "format_query" | "parse_query" | "features" | "notifications/live" => Identity,
        "status/buildinfo" | "status/walreplay" => Identity,
        "query" | "query_range" | "query_exemplars" | "explain" | "read" => Tenant(Read),
        "labels" | "label/{name}/values" | "series" | "metadata" | "user_limits" => Tenant(Read),
        "status/tsdb" | "status/tsdb/blocks" | "status/metric_usage" | "notifications" => Tenant(Read),
        "write" | "push" | "otlp/v1/metrics" | "import" => Tenant(Write),
        "admin/tsdb/delete_series" | "admin/tsdb/clean_tombstones" => Tenant(Admin),
        "status/active_queries" | "status/slow_queries" => TenantOrOperator(Read),
        "status/active_queries/cancel" => TenantOrOperator(Admin),
        "targets" | "targets/metadata" | "scrape_pools" => Tenant(Read),
        "rules" | "alerts" | "alertmanagers" | "status/notifications" => Anonymous(Read),
        _ => Operator,
    }
}
