//! `user_stats` and `status/tenants`: the usage of the request's tenant, and of all tenants against their limits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_model::TenantId;
use pharos_model::tenant::ANONYMOUS;
use pharos_node::App;
use pharos_replica::off_thread;
use pharos_watch::Latest;
use serde_json::json;

use super::super::error::ApiError;
use super::super::params::Params;
use super::{json_response, warned};
use crate::authorization::Authorized;

/// The response has Mimir's fields, and no envelope.
pub(super) async fn user_stats(State(app): State<Arc<App>>, authorized: Authorized) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let mut all = app.node.usage().collect(Some(&tenant)).await;
    if !all.has_all_series {
        return Err(ApiError::temporary("the leaders of some partitions have not reported their series: retry later"));
    }
    let usage = all.tenants.remove(tenant.as_str()).unwrap_or_default();
    let stats = json!({
        "numSeries": usage.series(),
        "ingestionRate": usage.ingestion_rate,
        "APIIngestionRate": (usage.ingestion_rate - usage.rule_rate).max(0.0),
        "RuleIngestionRate": usage.rule_rate,
    });
    Ok(json_response(stats.to_string()))
}

/// With `trend=true`, the growth of each tenant with a series limit is read from its usage series, by one query each.
pub(super) async fn list(State(app): State<Arc<App>>, params: Params) -> Response {
    let mut all = app.node.usage().collect(None).await;
    let mut trends = BTreeMap::new();
    if params.get("trend") == Some("true") {
        let tenants: Vec<TenantId> = all.tenants.keys().filter_map(|name| TenantId::new(name).ok()).collect();
        for tenant in tenants {
            let trend = Box::pin(app.series_trend(&tenant)).await;
            match trend {
                Ok(trend) => trends.extend(trend.map(|trend| (tenant, trend))),
                Err(error) => all.warnings.push(format!("no trend for tenant {tenant}: {error}")),
            }
        }
    }

    off_thread(move || {
        let configs = app.node.meta().tenant_configs().latest();
        let mut names: BTreeSet<String> = all.tenants.keys().chain(configs.tenants.keys()).cloned().collect();
        names.extend(app.node.meta().local_manifests().into_iter().map(|row| row.tenant));
        let deletions = app.node.meta().deletions();
        names.extend(deletions.iter().filter(|(_, it)| !it.is_finished).map(|(tenant, _)| tenant.to_owned()));
        let file_groups = app.rules.manager().configured().len();
        names.extend((file_groups > 0).then(|| ANONYMOUS.to_owned()));

        let row = |tenant: TenantId| {
            let usage = all.tenants.remove(tenant.as_str()).unwrap_or_default();
            let keys = app.node.limits().of(&tenant);
            let (metric, metric_series) = usage.largest_metric().unwrap_or_default();
            let (groups, groups_limit) = match tenant.as_str() {
                // Its groups come from the rule files, to which the limit on uploaded groups does not apply.
                ANONYMOUS => (file_groups, None),
                name => (
                    configs.tenants.get(name).map_or(0, |config| config.groups().count()),
                    keys.ruler_max_rule_groups_per_tenant,
                ),
            };

            json!({
                "tenant": tenant.as_str(),
                "state": if deletions.is_deleting(tenant.as_str()) { "deleting" } else { "active" },
                "series": usage.series(),
                "seriesLimit": keys.max_global_series_per_user.unwrap_or(0),
                "seriesPerDay": trends.get(&tenant),
                "largestMetric": metric,
                "largestMetricSeries": metric_series,
                "seriesPerMetricLimit": keys.max_global_series_per_metric.unwrap_or(0),
                "ingestionRate": usage.ingestion_rate,
                "ingestionRateLimit": keys.rates().samples.map_or(0.0, |rate| rate.per_second),
                "ruleGroups": groups,
                "ruleGroupsLimit": groups_limit.unwrap_or(0),
            })
        };

        let rows: Vec<_> = names.iter().filter_map(|name| TenantId::new(name).ok()).map(row).collect();
        warned(&rows, &all.warnings)
    })
    .await
}
