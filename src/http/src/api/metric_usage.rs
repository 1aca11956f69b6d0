//! `status/metric_usage` lists the clients that have queried a metric, and `status/metric_rules` the rules that read it.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_node::App;
use pharos_query::engine::MetricUse;
use serde_json::json;

use super::super::error::ApiError;
use super::super::params::Params;
use super::{success, warned};
use crate::authorization::Authorized;

pub(crate) async fn list(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<Response, ApiError> {
    let metric = metric_name(&params)?;
    let gathered = app.metric_usage(&authorized.tenant()?, metric).await;
    let listed = |MetricUse { client, queries, last_ms, last_query }| json!({"clientIP": client, "queries": queries, "last": last_ms, "lastQuery": last_query});
    let listed: Vec<_> = gathered.merged.into_iter().map(listed).collect();
    Ok(warned(&listed, &gathered.warnings))
}

pub(crate) async fn rules(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    Ok(success(&app.rules_of_metric(&tenant, metric_name(&params)?).await?))
}

fn metric_name(params: &Params) -> Result<&str, ApiError> {
    params.get("metric").ok_or_else(|| ApiError::invalid_parameter("metric", "a metric name is required"))
}
