//! `user_limits`: the limits of the request's tenant. As in Mimir, the response has no envelope.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::HeaderMap;
use serde_json::json;

use super::super::error::ApiError;
use super::json_response;
use crate::http::tenant_header::tenant_of;
use crate::node::App;

pub async fn user_limits(State(app): State<Arc<App>>, headers: HeaderMap) -> Result<Response, ApiError> {
    let keys = app.node.limits().of(&tenant_of(&headers)?);
    let rates = keys.rates();
    let limits = json!({
        "series_limit": keys.series_limit.unwrap_or(0),
        "ingestion_rate": rates.samples.map_or(0.0, |rate| rate.per_second),
        "ingestion_burst_size": rates.samples.map_or(0, |rate| rate.burst as u64),
        "request_rate": rates.requests.map_or(0.0, |rate| rate.per_second),
        "request_burst_size": rates.requests.map_or(0, |rate| rate.burst as u64),
        "max_total_query_length": keys.max_total_query_length.unwrap_or_default().to_string(),
        "max_query_expression_size_bytes": keys.max_query_expression_size_bytes.unwrap_or(0),
    });
    Ok(json_response(limits.to_string()))
}
