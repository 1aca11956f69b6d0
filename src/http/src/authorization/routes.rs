//! The requirement of each route. A route that is not listed requires the role `operator`.
//!
//! Only a route whose handler reads through the `Scope` extractor may be `Scoped`. All others refuse grants with matchers.

use http::Method;
use pharos_auth::Requirement::{
    self, Anonymous, Identity, Nothing, Operator, Scoped, Tenant, TenantOrOperator, Tenants,
};
use pharos_auth::Role::{Admin, Read, Write};

use crate::pages;

/// Returns the requirement of a route, given its pattern without the route prefix.
pub(super) fn requirement(method: &Method, route: &str) -> Requirement {
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    if let Some(route) = route.strip_prefix("/mimir/") {
        return of_mimir(method, route, is_read);
    }
    if let Some(route) = route.strip_prefix("/prometheus").unwrap_or(route).strip_prefix("/api/v1/") {
        return of_api(route, is_read);
    }
    match route.trim_end_matches('/') {
        "/-/healthy" | "/-/ready" | "/pushgateway/-/healthy" | "/pushgateway/-/ready" => Nothing,
        "/assets/{name}" => Nothing,
        path if pages::is_static(path) => Nothing,
        "/version" | "/api/v2/{*path}" => Identity,
        "/federate" => Scoped,
        // This route is outside of the prefix, whose removal may have shortened it.
        flight if flight.ends_with("FlightService/{call}") => Scoped,
        "/distributor/ha_tracker" => Tenant(Read),
        "/compactor/delete_tenant" | "/compactor/delete_tenant_status" => Tenant(Admin),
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

fn of_mimir(method: &Method, route: &str, is_read: bool) -> Requirement {
    if let Some(route) = route.strip_prefix("alertmanager") {
        return match requirement(method, route) {
            Anonymous(role) => Tenant(role),
            // Even the response to an unknown path shows whether the tenant has a configuration.
            Identity => Tenant(Read),
            other => other,
        };
    }
    match (route, route.strip_prefix("prometheus/api/v1/")) {
        (_, Some("rules" | "alerts")) => Tenants,
        (_, Some("status/notifications")) => Tenant(Read),
        (_, Some(route)) => of_api(route, is_read),
        ("api/v1/status/buildinfo", _) => Identity,
        // Reading the Alertmanager configuration needs this role too, because it holds secrets.
        ("api/v1/alerts", _) => Tenant(Admin),
        ("ruler/delete_tenant_config" | "multitenant_alertmanager/delete_tenant_config", _) => Tenant(Admin),
        _ if route.starts_with("prometheus/config/v1/rules") => Tenant(if is_read { Read } else { Admin }),
        _ => Operator,
    }
}

fn of_api(route: &str, is_read: bool) -> Requirement {
    match route {
        "format_query" | "parse_query" | "features" | "notifications/live" => Identity,
        "status/buildinfo" | "status/identity" | "status/walreplay" => Identity,
        "query" | "query_range" | "query_exemplars" | "explain" | "sql" | "read" => Scoped,
        "labels" | "label/{name}/values" | "series" | "alert_history" => Scoped,
        "cardinality/label_names" | "cardinality/label_values" | "cardinality/active_series" => Scoped,
        "metadata" => Tenants,
        "user_limits" => Tenant(Read),
        "user_stats" | "status/tsdb" | "status/tsdb/blocks" | "status/metric_usage" | "notifications" => Tenant(Read),
        "write" | "push" | "otlp/v1/metrics" | "import" => Tenant(Write),
        "rules/backtest" => Tenant(Read),
        "rules/backfills" | "rules/backfills/{id}" => Tenant(if is_read { Read } else { Admin }),
        "admin/tsdb/delete_series" | "admin/tsdb/clean_tombstones" => Tenant(Admin),
        "status/active_queries" | "status/slow_queries" => TenantOrOperator(Read),
        "status/active_queries/cancel" => TenantOrOperator(Admin),
        "targets" | "targets/metadata" | "scrape_pools" => Tenant(Read),
        "rules" | "alerts" | "alertmanagers" | "status/notifications" => Anonymous(Read),
        _ => Operator,
    }
}
