//! `user_limits`: the limits of the request's tenant. As in Mimir, the response has no envelope.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_config::PromDuration;
use pharos_node::App;
use pharos_node::tenants::DELAY_MS_DEFAULT;
use serde_json::json;

use super::super::error::ApiError;
use super::json_response;
use crate::authorization::Authorized;

pub(super) async fn user_limits(State(app): State<Arc<App>>, authorized: Authorized) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let keys = app.node.limits().of(&tenant);
    let rates = keys.rates();
    let layout = app.node.meta().layouts_of(&tenant).map(|layouts| layouts.newest());
    let partitions: Vec<u16> = layout.iter().flat_map(|layout| layout.partitions()).map(|id| id.0).collect();

    let limits = json!({
        "series_limit": keys.series_limit.unwrap_or(0),
        "max_global_series_per_user": keys.max_global_series_per_user.unwrap_or(0),
        "max_global_series_per_metric": keys.max_global_series_per_metric.unwrap_or(0),
        "out_of_order_time_window": PromDuration(app.node.router().window_ms_of(&tenant)).to_string(),
        "ingestion_rate": rates.samples.map_or(0.0, |rate| rate.per_second),
        "ingestion_burst_size": rates.samples.map_or(0, |rate| rate.burst as u64),
        "ingestion_tenant_shard_size": keys.ingestion_tenant_shard_size.unwrap_or(0),
        "partitions": partitions,
        "request_rate": rates.requests.map_or(0.0, |rate| rate.per_second),
        "request_burst_size": rates.requests.map_or(0, |rate| rate.burst as u64),
        "max_fetched_series_per_query": keys.max_fetched_series_per_query.unwrap_or(0),
        "max_fetched_chunk_bytes_per_query": keys.max_fetched_chunk_bytes_per_query.unwrap_or(0),
        "max_query_lookback": keys.max_query_lookback.unwrap_or_default().to_string(),
        "max_label_names_per_series": keys.max_label_names_per_series.unwrap_or(0),
        "max_label_name_length": keys.max_label_name_length.unwrap_or(0),
        "max_label_value_length": keys.max_label_value_length.unwrap_or(0),
        "accept_ha_samples": keys.accepts_ha_samples(),
        "ha_max_clusters": keys.ha_settings().clusters_max,
        "source_label": keys.source_settings().map(|settings| settings.label).unwrap_or_default(),
        "max_total_query_length": keys.max_total_query_length.unwrap_or_default().to_string(),
        "max_query_expression_size_bytes": keys.max_query_expression_size_bytes.unwrap_or(0),
        "ruler_max_rules_per_rule_group": keys.ruler_max_rules_per_rule_group.unwrap_or(0),
        "ruler_max_rule_groups_per_tenant": keys.ruler_max_rule_groups_per_tenant.unwrap_or(0),
        "alertmanager_max_config_size_bytes": keys.alertmanager_max_config_size_bytes.unwrap_or(0),
        "alertmanager_max_silences_count": keys.alertmanager_max_silences_count.unwrap_or(0),
        "alertmanager_max_alerts_count": keys.alertmanager_max_alerts_count.unwrap_or(0),
        "alertmanager_max_alerts_size_bytes": keys.alerts_bytes_max(),
        "ruler_evaluation_delay_duration": PromDuration(keys.evaluation_delay_ms(DELAY_MS_DEFAULT)).to_string(),
        "ruler_min_rule_evaluation_interval": keys.rule_interval_min().to_string(),
    });
    Ok(json_response(limits.to_string()))
}
