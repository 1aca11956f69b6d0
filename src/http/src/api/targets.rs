//! The `targets`, `targets/metadata`, `scrape_pools` and `metadata` endpoints.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_config::credentials::shown_label;
use pharos_ingest::scrape::target_report::{Family, PoolSnapshots, TargetFilter, TargetMetadata, TargetSnapshot};
use pharos_model::matcher::all_match;
use pharos_model::time::rfc3339_millis;
use pharos_model::{LabelSet, Matcher, Metadata, ReadScope, TenantId, duration, redact};
use pharos_node::App;
use pharos_query::view::{Backend, Views};
use pharos_replica::off_thread;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::super::error::ApiError;
use super::super::params::Params;
use super::super::patterns::parse_params;
use super::query::label_map;
use super::{success, warned};
use crate::authorization::TargetTenant;
use crate::read_scope::ScopeOrView;

/// Go's zero time, reported for an event that has not happened.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub(crate) async fn targets(
    State(app): State<Arc<App>>,
    TargetTenant(tenant): TargetTenant,
    params: Params,
) -> Result<Response, ApiError> {
    let state = params.get("state").map(str::to_lowercase).unwrap_or_default();
    let (active, dropped) = match state.as_str() {
        "" | "any" => (true, true),
        "active" => (true, false),
        "dropped" => (false, true),
        _ => (false, false),
    };
    let choice = TargetFilter { pool: params.get("scrapePool").map(str::to_owned), active, dropped };
    let (matchers, _patterns) = parse_params(&app, &params, target_matchers).await?;
    let (mut gathered, _) =
        app.lookups.run_for_status(&tenant, |_| async { Ok(app.targets(&tenant, &choice).await) }).await?;
    for pool in gathered.merged.values_mut() {
        pool.active.retain(|target| all_match(&matchers, &target.labels));
    }
    Ok(off_thread(move || warned(&targets_data(&gathered.merged, &choice), &gathered.warnings)).await)
}

fn target_matchers(app: &App, params: &Params) -> Result<Vec<Matcher>, ApiError> {
    let Some(selector) = params.get("match_target") else { return Ok(Vec::new()) };
    pharos_promql::parse_metric_selector(selector, &app.parser_options)
        .map_err(|error| ApiError::invalid_parameter("match_target", error))
}

/// The `data` of a `targets` response. It borrows the discovered labels, which are most of a large response.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TargetsData<'a> {
    active_targets: Vec<ShownTarget<'a>>,
    dropped_targets: Vec<ShownDroppedTarget<'a>>,
    dropped_target_counts: BTreeMap<&'a str, usize>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownTarget<'a> {
    discovered_labels: MaskedLabels<'a>,
    labels: Map<String, Value>,
    scrape_pool: &'a str,
    scrape_node: Option<String>,
    scrape_url: String,
    global_url: String,
    last_error: Cow<'a, str>,
    last_scrape: String,
    last_scrape_duration: f64,
    health: String,
    scrape_interval: String,
    scrape_timeout: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownDroppedTarget<'a> {
    discovered_labels: MaskedLabels<'a>,
    scrape_pool: &'a str,
}

/// The labels that a target has before or during relabeling. They are serialized without their credentials.
pub(super) struct MaskedLabels<'a>(pub &'a LabelSet);

impl Serialize for MaskedLabels<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|label| (label.name, shown_label(label.name, label.value))))
    }
}

fn targets_data<'a>(pools: &'a PoolSnapshots, choice: &TargetFilter) -> TargetsData<'a> {
    let active = pools.iter().flat_map(|(name, pool)| pool.active.iter().map(move |target| shown(name, target)));
    let dropped = pools.iter().flat_map(|(name, pool)| {
        let discovered = pool.dropped.iter().map(|target| MaskedLabels(&target.discovered));
        discovered.map(move |discovered_labels| ShownDroppedTarget { discovered_labels, scrape_pool: name })
    });
    let counts = pools.iter().filter(|_| choice.dropped).map(|(name, pool)| (name.as_str(), pool.dropped_count));

    TargetsData {
        active_targets: active.collect(),
        dropped_targets: dropped.collect(),
        dropped_target_counts: counts.collect(),
    }
}

fn shown<'a>(pool: &'a str, target: &'a TargetSnapshot) -> ShownTarget<'a> {
    let last = &target.last;
    ShownTarget {
        discovered_labels: MaskedLabels(&target.discovered),
        labels: label_map(&target.labels),
        scrape_pool: pool,
        scrape_node: target.node.map(|node| node.to_string()),
        scrape_url: redact::url(&target.url),
        global_url: redact::url(&target.global_url),
        last_error: redact::urls_in(&last.error),
        last_scrape: last.at.map_or_else(|| NEVER.to_owned(), rfc3339_millis),
        last_scrape_duration: last.took.as_secs_f64(),
        health: last.health.to_string(),
        scrape_interval: duration::format_ms(target.interval_ms as i64),
        scrape_timeout: duration::format_ms(target.timeout_ms as i64),
    }
}

pub(crate) async fn scrape_pools(State(app): State<Arc<App>>, TargetTenant(tenant): TargetTenant) -> Response {
    let jobs = app.scrape_jobs();
    let mut names: BTreeSet<&str> = jobs.iter().map(|job| job.job_name.as_str()).collect();
    if tenant != TenantId::anonymous() {
        let own = app.scrape_status().pools_of(&tenant);
        names.retain(|name| own.contains_key(*name));
    }
    success(&json!({"scrapePools": names}))
}

pub(crate) async fn target_metadata(
    State(app): State<Arc<App>>,
    TargetTenant(tenant): TargetTenant,
    params: Params,
) -> Result<Response, ApiError> {
    let limit = params.count("limit")?.unwrap_or(usize::MAX);
    let (matchers, _patterns) = parse_params(&app, &params, target_matchers).await?;
    let metric = params.get("metric");
    let (gathered, _) = app
        .lookups
        .run(&tenant, |_| async { Ok(app.target_metadata(&tenant, &matchers, metric, limit).await) })
        .await?;
    Ok(warned(&target_metadata_data(&gathered.merged, metric.is_none()), &gathered.warnings))
}

/// Builds the `data` of a `targets/metadata` response. The metric name is omitted if the request selected a single
/// metric.
fn target_metadata_data(gathered: &[TargetMetadata], with_names: bool) -> Vec<Value> {
    let families = gathered.iter().flat_map(|target| target.families.iter().map(move |family| (target, family)));
    let entry = |(target, family): (&TargetMetadata, &Family)| {
        let mut entry = json!({"target": label_map(&target.labels)});
        if with_names {
            entry["metric"] = family.name.as_str().into();
        }
        fill(&mut entry, &family.metadata);
        entry
    };
    families.map(entry).collect()
}

pub(crate) async fn metadata(
    State(app): State<Arc<App>>,
    ScopeOrView(scope): ScopeOrView,
    params: Params,
) -> Result<Response, ApiError> {
    let limit = params.count("limit")?.unwrap_or(usize::MAX);
    let per_metric = params.count("limit_per_metric")?.filter(|limit| *limit > 0);
    let metric = params.get("metric");

    let mut families: BTreeMap<String, BTreeSet<Metadata>> = BTreeMap::new();
    let mut warnings = BTreeSet::new();
    let tenants = tenants_with_metadata(&app, &scope, &mut warnings).await?;
    for tenant in &tenants {
        let (gathered, _) = app.lookups.run(tenant, |_| async { Ok(app.families(tenant, metric).await) }).await?;
        for Family { name, metadata } in gathered.merged {
            families.entry(name).or_default().insert(metadata);
        }
        warnings.extend(gathered.warnings);
    }

    let data: Map<String, Value> = families
        .into_iter()
        .take(limit)
        .map(|(family, known)| {
            let entries = known.iter().take(per_metric.unwrap_or(usize::MAX)).map(|metadata| {
                let mut entry = json!({});
                fill(&mut entry, metadata);
                entry
            });
            (family, entries.collect())
        })
        .collect();
    Ok(warned(&data, &Vec::from_iter(warnings)))
}

/// Returns the tenants of a scope, or those of this cluster that are sources of its view.
async fn tenants_with_metadata(
    app: &App,
    scope: &ReadScope,
    warnings: &mut BTreeSet<String>,
) -> Result<Vec<TenantId>, ApiError> {
    let Some(view) = app.views.of_scope(scope)? else {
        return Ok(scope.tenants().iter().map(|part| part.tenant.clone()).collect());
    };
    // Like the metadata of a node that is down, that of an unlisted tenant is left out with a warning.
    let (view, unlisted) = app.views.expand(view, true).await?;
    warnings.extend(unlisted.map(|warning| warning.text));

    let mut tenants = Vec::new();
    for source in &view.sources {
        match &source.backend {
            Backend::Tenant(tenant) => tenants.push(tenant.clone()),
            Backend::Remote(_) => {
                warnings.insert(format!("the result lacks the metadata of the remote source {}", source.name));
            }
        }
    }
    Ok(tenants)
}

fn fill(entry: &mut Value, metadata: &Metadata) {
    entry["type"] = metadata.metric_type.as_str().into();
    entry["help"] = metadata.help.as_str().into();
    entry["unit"] = metadata.unit.as_str().into();
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pharos_ingest::scrape::Health;
    use pharos_ingest::scrape::status::LastScrape;
    use pharos_ingest::scrape::target_report::{DroppedSnapshot, PoolSnapshot};
    use pharos_model::{MetricType, NodeId};

    use super::*;

    fn pools() -> PoolSnapshots {
        let labels = LabelSet::from_pairs([("instance", "localhost:9100"), ("job", "j")]);
        let discovered = LabelSet::from_pairs([("__address__", "localhost:9100"), ("job", "j")]);
        let never = TargetSnapshot {
            discovered: discovered.clone(),
            labels,
            url: "http://localhost:9100/metrics".into(),
            global_url: "http://node:9100/metrics".into(),
            interval_ms: 90_000,
            timeout_ms: 10_000,
            last: LastScrape::default(),
            node: Some(NodeId(31)),
        };
        let error = "refused".to_owned();
        let took = Duration::from_millis(1500);
        let last = LastScrape { health: Health::Down, error, at: Some(1_700_000_000_120), took };
        let active = vec![never.clone(), TargetSnapshot { last, ..never }];
        let pool =
            PoolSnapshot { active, elsewhere: 1, dropped: vec![DroppedSnapshot { discovered }], dropped_count: 2 };
        PoolSnapshots::from([("j".to_owned(), pool)])
    }

    #[test]
    fn targets_are_shown_as_prometheus_does() {
        let choice = TargetFilter { pool: None, active: true, dropped: true };
        let mut down = json!({
            "discoveredLabels": {"__address__": "localhost:9100", "job": "j"},
            "labels": {"instance": "localhost:9100", "job": "j"},
            "scrapePool": "j",
            "scrapeNode": "000000000000001f",
            "scrapeUrl": "http://localhost:9100/metrics",
            "globalUrl": "http://node:9100/metrics",
            "lastError": "refused",
            "lastScrape": "2023-11-14T22:13:20.120Z",
            "lastScrapeDuration": 1.5,
            "health": "down",
            "scrapeInterval": "1m30s",
            "scrapeTimeout": "10s",
        });
        let data = json!(targets_data(&pools(), &choice));
        assert_eq!(data["activeTargets"][1], down);
        for (key, value) in [("lastError", ""), ("lastScrape", NEVER), ("health", "unknown")] {
            down[key] = value.into();
        }
        down["lastScrapeDuration"] = 0.0.into();
        assert_eq!(data["activeTargets"][0], down);
        let dropped = json!([{"discoveredLabels": {"__address__": "localhost:9100", "job": "j"}, "scrapePool": "j"}]);
        assert_eq!((&data["droppedTargets"], &data["droppedTargetCounts"]), (&dropped, &json!({"j": 2})));
    }

    #[test]
    fn the_credentials_of_a_target_are_masked() {
        let url = "http://h/probe?module=icmp&token=hunter2";
        let mut target = pools()["j"].active[0].clone();
        target.discovered = LabelSet::from_pairs([
            ("__address__", "u:hunter2@h"),
            ("__meta_url", url),
            ("__param_module", "icmp"),
            ("__param_token", "hunter2"),
        ]);
        target.url = url.into();
        target.global_url = url.into();
        target.last.error = format!("Get \"{url}\": refused");

        let masked = json!(shown("j", &target));
        assert!(!masked.to_string().contains("hunter2"), "{masked}");
        assert_eq!(masked["scrapeUrl"], "http://h/probe?module=icmp&token=xxxxx");
        assert_eq!(masked["discoveredLabels"]["__param_module"], "icmp");
    }

    #[test]
    fn counts_of_dropped_targets_come_with_them_alone() {
        let choice = TargetFilter { pool: None, active: true, dropped: false };
        assert_eq!(json!(targets_data(&pools(), &choice))["droppedTargetCounts"], json!({}));
    }

    #[test]
    fn metadata_requested_for_one_metric_omits_its_name() {
        let metadata = Metadata { metric_type: MetricType::Counter, help: "Help.".into(), unit: "s".into() };
        let gathered = TargetMetadata {
            pool: "j".into(),
            labels: LabelSet::from_pairs([("job", "j")]),
            url: "http://h/metrics".into(),
            scraped_at: None,
            families: vec![Family { name: "a_total".into(), metadata }],
        };
        let mut entry = json!({"target": {"job": "j"}, "type": "counter", "help": "Help.", "unit": "s"});
        assert_eq!(target_metadata_data(std::slice::from_ref(&gathered), false), [entry.clone()]);
        entry["metric"] = "a_total".into();
        assert_eq!(target_metadata_data(&[gathered], true), [entry]);
    }
}
