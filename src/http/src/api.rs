//! The `/api/v1` routes, with one module for each family of endpoints.

mod active_queries;
pub(crate) mod admin;
mod alert_history;
mod backfills;
mod backtest;
pub(crate) mod blocks;
mod cardinality;
mod cells;
pub(crate) mod cluster;
pub(crate) mod documents;
mod eras;
pub(crate) mod explain;
pub(crate) mod features;
pub(crate) mod ha_tracker;
mod identity;
pub(crate) mod import;
mod join;
mod kubernetes;
mod matchers;
pub(crate) mod metric_usage;
mod notifications;
mod partial;
pub(crate) mod query;
pub(crate) mod refused_pushes;
mod relabel_steps;
mod restart;
pub(crate) mod retention;
pub(crate) mod rules;
pub(crate) mod self_metrics;
pub(crate) mod series;
mod shipping;
mod sources;
pub(crate) mod sql;
pub(crate) mod status;
pub(crate) mod store;
pub(crate) mod targets;
pub(crate) mod tenant_deletion;
mod tenant_usage;
pub(crate) mod tenants;
mod usage;
mod user_limits;

use axum::body::Body;
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use http::{HeaderValue, header};
use pharos_auth::Requirement::{Anonymous, Identity, Nothing, Operator, Scoped, Tenant, TenantOrOperator, Tenants};
use pharos_auth::Role::{Admin, Read, Write};
use pharos_query::Warning;

use super::json;
use crate::route_table::{Mount, RouteTable, by_method, open_without_policy, receiver};
use crate::{HttpState, metrics, otlp, remote_read, trace, write};

/// Returns the routes below `/api/v1`.
pub(crate) fn routes(state: &HttpState, mount: Mount) -> RouteTable {
    let read_or_admin = by_method(Tenant(Read), Tenant(Admin));
    let overview = open_without_policy(Operator);
    let (read_rules, read_notifications) = match mount {
        Mount::Root => (Anonymous(Read), Anonymous(Read)),
        Mount::Mimir => (Tenants, Tenant(Read)),
    };
    let count = middleware::from_fn_with_state(state.clone(), metrics::count);

    RouteTable::default()
        .route("/query", Scoped, get(query::instant).post(query::instant))
        .route("/query_range", Scoped, get(query::range).post(query::range))
        .route("/explain", Scoped, get(explain::explain).post(explain::explain))
        .route("/query_exemplars", Scoped, get(query::exemplars).post(query::exemplars))
        .route("/sql", Scoped, get(sql::run).post(sql::run))
        .route("/read", Scoped, post(remote_read::read))
        .route("/write", receiver(Tenant(Write)), post(write::remote_write))
        .route("/push", receiver(Tenant(Write)), post(write::remote_write))
        .route("/otlp/v1/metrics", receiver(Tenant(Write)), post(otlp::export))
        .route("/format_query", Identity, get(query::format).post(query::format))
        .route("/parse_query", Identity, get(query::parse).post(query::parse))
        .route("/parse_matchers", Identity, get(matchers::parse).post(matchers::parse))
        .route("/labels", Scoped, get(series::labels).post(series::labels))
        .route("/label/{name}/values", Scoped, get(series::label_values))
        .route("/series", Scoped, get(series::series).post(series::series))
        .route("/cardinality/label_names", Scoped, get(cardinality::label_names).post(cardinality::label_names))
        .route("/cardinality/label_values", Scoped, get(cardinality::label_values).post(cardinality::label_values))
        .route("/cardinality/active_series", Scoped, get(cardinality::active_series).post(cardinality::active_series))
        .route("/metadata", Tenants, get(targets::metadata))
        .route("/targets", Tenant(Read), get(targets::targets))
        .route("/targets/metadata", Tenant(Read), get(targets::target_metadata))
        .route("/targets/relabel_steps", overview, get(relabel_steps::relabel_steps))
        .route("/sources", Tenant(Read), get(sources::list))
        .route("/sources/forget", Tenant(Admin), post(sources::forget))
        .route("/scrape_pools", Tenant(Read), get(targets::scrape_pools))
        .route("/scrape_pools/config", overview, get(relabel_steps::pool_config))
        .route("/rules", read_rules, get(rules::rules))
        .route("/rules/backtest", Tenant(Read), post(backtest::run))
        .route("/rules/backfills", read_or_admin, get(backfills::list).post(backfills::create))
        .route("/rules/backfills/replace", Tenant(Admin), post(backfills::replace))
        .route("/rules/backfills/{id}", read_or_admin, get(backfills::show).delete(backfills::cancel))
        .route("/alerts", read_rules, get(rules::alerts).fallback(rules::alerts_are_read_only))
        .route("/alertmanagers", Anonymous(Read), get(rules::alertmanagers))
        .route("/status/notifications", read_notifications, get(notifications::notifications))
        .route("/status/config", overview, get(status::config))
        .route("/status/identity", Identity, get(identity::identity))
        .route("/status/flags", overview, get(status::flags))
        .route("/status/warnings", overview, get(status::warnings))
        .route("/status/runtimeinfo", overview, get(status::runtime_info))
        .route("/status/buildinfo", Identity, get(status::build_info))
        .route("/status/tsdb", Tenant(Read), get(status::tsdb))
        .route("/status/tsdb/blocks", Tenant(Read), get(blocks::blocks))
        .route("/status/shipping", overview, get(shipping::status))
        .route("/status/drop", Operator, post(usage::preview))
        .route("/status/retention", Operator, get(retention::preview).post(retention::preview))
        .route("/status/active_queries", TenantOrOperator(Read), get(active_queries::list))
        .route(
            "/status/active_queries/cancel",
            TenantOrOperator(Admin),
            post(active_queries::cancel).put(active_queries::cancel),
        )
        .route("/status/slow_queries", TenantOrOperator(Read), get(active_queries::slow))
        .route("/status/kubernetes", TenantOrOperator(Read), get(kubernetes::status))
        .route("/status/metric_usage", Tenant(Read), get(metric_usage::list))
        .route("/status/metric_rules", Tenant(Read), get(metric_usage::rules))
        .route("/status/usage", Tenant(Read), get(usage::report).post(usage::report))
        .route("/status/self_metrics", overview, get(self_metrics::self_metrics))
        .route("/status/walreplay", Identity, get(status::wal_replay))
        .route("/alert_history", Scoped, get(alert_history::alert_history))
        .route("/user_limits", Tenant(Read), get(user_limits::user_limits))
        .route("/user_stats", Tenant(Read), get(tenant_usage::user_stats))
        .route("/status/tenants", overview, get(tenant_usage::list))
        .route("/status/refusals", TenantOrOperator(Read), get(refused_pushes::list))
        .route("/features", Identity, get(features::features))
        .route("/notifications", Tenant(Read), get(status::notifications))
        .route("/notifications/live", Identity, get(status::live_notifications))
        .route("/config/documents", overview, get(documents::list))
        .route("/config/documents/{name}", Operator, get(documents::get).put(documents::put))
        .route("/config/documents/{name}/diff", Operator, get(documents::difference))
        .route("/config/documents/{name}/rollback", Operator, post(documents::roll_back))
        .route("/status/cluster", overview, get(cluster::status))
        .route("/cluster/stop_lease", Operator, post(cluster::stop_lease))
        .route("/cluster/join", Nothing, post(join::join))
        .route("/admin/cluster/join_token", Operator, post(join::token))
        .route("/import", Tenant(Write), get(import::state).post(import::part))
        .route("/import/stored", Tenant(Read), post(import::stored))
        .route("/admin/cluster/drain", Operator, post(cluster::drain).put(cluster::drain))
        .route("/admin/cluster/undrain", Operator, post(cluster::undrain).put(cluster::undrain))
        .route("/admin/cluster/remove", Operator, post(cluster::remove).put(cluster::remove))
        .route("/admin/cluster/use_cells", Operator, post(cells::use_cells).put(cells::use_cells))
        .route("/admin/cluster/grow", Operator, post(eras::grow).put(eras::grow))
        .route("/admin/cluster/spread", Operator, post(eras::spread).put(eras::spread))
        .route("/admin/cluster/unspread", Operator, post(eras::unspread).put(eras::unspread))
        .route("/admin/cluster/cancel_change", Operator, post(eras::cancel).put(eras::cancel))
        .route("/admin/cluster/restart_partitions", Operator, post(restart::partitions).put(restart::partitions))
        .route("/admin/retention/confirm", Operator, post(retention::confirm).put(retention::confirm))
        .route("/admin/retention/cancel", Operator, post(retention::cancel).put(retention::cancel))
        .route("/admin/store/check", Operator, get(store::check))
        .route("/admin/store/repair", Operator, post(store::repair).put(store::repair))
        .route("/admin/tsdb/delete_series", Tenant(Admin), post(admin::delete_series).put(admin::delete_series))
        .route(
            "/admin/tsdb/clean_tombstones",
            Tenant(Admin),
            post(admin::clean_tombstones).put(admin::clean_tombstones),
        )
        .route("/admin/tsdb/snapshot", Operator, post(admin::snapshot).put(admin::snapshot))
        .layered(|router| router.route_layer((count, middleware::from_fn(trace::request))))
}

/// Wraps `data` in a success response.
pub(crate) fn success(data: &impl serde::Serialize) -> Response {
    json_response(json::data_body(data, &[], &[]))
}

/// Like [`success`], but with warnings.
pub(crate) fn warned(data: &impl serde::Serialize, warnings: &[String]) -> Response {
    json_response(json::data_body(data, warnings, &[]))
}

pub(crate) fn json_response(body: impl Into<Body>) -> Response {
    let mut response = body.into().into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Calls `cut` if a list of `len` entries exceeds `limit`, and returns the warning for the truncation.
pub(crate) fn truncate(len: usize, limit: Option<usize>, cut: impl FnOnce(usize)) -> Vec<Warning> {
    match limit {
        Some(limit) if len > limit => {
            cut(limit);
            vec![Warning::truncated()]
        }
        _ => Vec::new(),
    }
}
