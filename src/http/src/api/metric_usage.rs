//! `status/metric_usage`: lists the clients that have queried a metric.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_node::App;
use pharos_query::engine::MetricUse;
use serde_json::json;

use super::super::error::ApiError;
use super::super::params::Params;
use super::warned;
use crate::authorization::Authorized;

pub(crate) async fn list(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<Response, ApiError> {
    let metric = params.get("metric").filter(|metric| !metric.is_empty());
    let metric = metric.ok_or_else(|| ApiError::invalid_parameter("metric", "a metric name is required"))?;
    let gathered = app.metric_usage(&authorized.tenant()?, metric).await;
    let listed = |MetricUse { client, queries, last_ms, last_query }| json!({"clientIP": client, "queries": queries, "last": last_ms, "lastQuery": last_query});
    let listed: Vec<_> = gathered.merged.into_iter().map(listed).collect();
    Ok(warned(&listed, &gathered.warnings))
}
