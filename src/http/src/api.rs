//! The `/api/v1` routes, with one module for each family of endpoints.

mod active_queries;
pub(crate) mod admin;
mod alert_history;
mod backfills;
mod backtest;
pub(crate) mod blocks;
mod cardinality;
pub(crate) mod cluster;
pub(crate) mod documents;
mod eras;
pub(crate) mod explain;
pub(crate) mod features;
pub(crate) mod ha_tracker;
mod identity;
pub(crate) mod import;
pub(crate) mod metric_usage;
mod notifications;
pub(crate) mod query;
pub(crate) mod relabel_steps;
mod restart;
pub(crate) mod retention;
pub(crate) mod rules;
pub(crate) mod self_metrics;
pub(crate) mod series;
mod shipping;
pub(crate) mod sql;
pub(crate) mod status;
pub(crate) mod store;
pub(crate) mod targets;
pub(crate) mod tenant_deletion;
mod tenant_usage;
pub(crate) mod tenants;
mod user_limits;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use http::{HeaderValue, header};

use super::json;
use crate::HttpState;

/// Returns the routes below `/api/v1`.
pub(crate) fn routes() -> Router<HttpState> {
    Router::new()
        .route("/query", get(query::instant).post(query::instant))
        .route("/query_range", get(query::range).post(query::range))
        .route("/explain", get(explain::explain).post(explain::explain))
        .route("/query_exemplars", get(query::exemplars).post(query::exemplars))
        .route("/sql", get(sql::run).post(sql::run))
        .route("/format_query", get(query::format).post(query::format))
        .route("/parse_query", get(query::parse).post(query::parse))
        .route("/labels", get(series::labels).post(series::labels))
        .route("/label/{name}/values", get(series::label_values))
        .route("/series", get(series::series).post(series::series))
        .route("/cardinality/label_names", get(cardinality::label_names).post(cardinality::label_names))
        .route("/cardinality/label_values", get(cardinality::label_values).post(cardinality::label_values))
        .route("/cardinality/active_series", get(cardinality::active_series).post(cardinality::active_series))
        .route("/metadata", get(targets::metadata))
        .route("/targets", get(targets::targets))
        .route("/targets/metadata", get(targets::target_metadata))
        .route("/targets/relabel_steps", get(relabel_steps::relabel_steps))
        .route("/scrape_pools", get(targets::scrape_pools))
        .route("/scrape_pools/config", get(relabel_steps::pool_config))
        .route("/rules", get(rules::rules))
        .route("/rules/backtest", post(backtest::run))
        .route("/rules/backfills", get(backfills::list).post(backfills::create))
        .route("/rules/backfills/{id}", get(backfills::show).delete(backfills::cancel))
        .route("/alerts", get(rules::alerts).fallback(rules::alerts_are_read_only))
        .route("/alertmanagers", get(rules::alertmanagers))
        .route("/status/notifications", get(notifications::notifications))
        .route("/status/config", get(status::config))
        .route("/status/identity", get(identity::identity))
        .route("/status/flags", get(status::flags))
        .route("/status/warnings", get(status::warnings))
        .route("/status/runtimeinfo", get(status::runtime_info))
        .route("/status/buildinfo", get(status::build_info))
        .route("/status/tsdb", get(status::tsdb))
        .route("/status/tsdb/blocks", get(blocks::blocks))
        .route("/status/shipping", get(shipping::status))
        .route("/status/retention", get(retention::preview).post(retention::preview))
        .route("/status/active_queries", get(active_queries::list))
        .route("/status/active_queries/cancel", post(active_queries::cancel).put(active_queries::cancel))
        .route("/status/slow_queries", get(active_queries::slow))
        .route("/status/metric_usage", get(metric_usage::list))
        .route("/status/self_metrics", get(self_metrics::self_metrics))
        .route("/status/walreplay", get(status::wal_replay))
        .route("/alert_history", get(alert_history::alert_history))
        .route("/user_limits", get(user_limits::user_limits))
        .route("/user_stats", get(tenant_usage::user_stats))
        .route("/status/tenants", get(tenant_usage::list))
        .route("/features", get(features::features))
        .route("/notifications", get(status::notifications))
        .route("/notifications/live", get(status::live_notifications))
        .route("/config/documents", get(documents::list))
        .route("/config/documents/{name}", get(documents::get).put(documents::put))
        .route("/config/documents/{name}/diff", get(documents::difference))
        .route("/config/documents/{name}/rollback", post(documents::roll_back))
        .route("/status/cluster", get(cluster::status))
        .route("/import", get(import::state).post(import::part))
        .route("/admin/cluster/drain", post(cluster::drain).put(cluster::drain))
        .route("/admin/cluster/undrain", post(cluster::undrain).put(cluster::undrain))
        .route("/admin/cluster/remove", post(cluster::remove).put(cluster::remove))
        .route("/admin/cluster/grow", post(eras::grow).put(eras::grow))
        .route("/admin/cluster/spread", post(eras::spread).put(eras::spread))
        .route("/admin/cluster/unspread", post(eras::unspread).put(eras::unspread))
        .route("/admin/cluster/restart_partitions", post(restart::partitions).put(restart::partitions))
        .route("/admin/store/check", get(store::check))
        .route("/admin/store/repair", post(store::repair).put(store::repair))
        .route("/admin/tsdb/delete_series", post(admin::delete_series).put(admin::delete_series))
        .route("/admin/tsdb/clean_tombstones", post(admin::clean_tombstones).put(admin::clean_tombstones))
        .route("/admin/tsdb/snapshot", post(admin::snapshot).put(admin::snapshot))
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
pub(crate) fn truncate(len: usize, limit: Option<usize>, cut: impl FnOnce(usize)) -> Vec<String> {
    match limit {
        Some(limit) if len > limit => {
            cut(limit);
            vec!["results truncated due to limit".into()]
        }
        _ => Vec::new(),
    }
}
