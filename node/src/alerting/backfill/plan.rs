//! Turns a stored job into the plan of a replay.

use std::sync::Arc;

use pharos_cluster::meta::{Backfill, BackfillMode, GroupSchedule};
use pharos_model::time::rfc3339;
use pharos_model::{TenantId, TimeRange, TimestampMs};
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::{Group, Rule};
use pharos_rules::replay::{Plan, Replacing, ReplayError, Request};

use super::foreign;
use super::rule_ages::fingerprint;
use crate::App;
use crate::alerting::replay::{ClusterHistory, loaded_groups, parse};

pub(super) fn has_recording_rules(group: &Group) -> bool {
    group.rules.iter().any(|rule| matches!(rule, Rule::Recording(_)))
}

/// Plans the evaluations from `next_ms` on. The plan is invalid if this fails with [`ReplayError::Failed`].
pub(super) async fn remaining(
    app: &App,
    tenant: &TenantId,
    job: &Backfill,
    next_ms: TimestampMs,
    history: &ClusterHistory,
) -> Result<Plan, ReplayError> {
    if job.mode == BackfillMode::Fill {
        let interval_ms = job.schedules.values().map(|schedule| schedule.interval_ms).max().unwrap_or(0);
        let request = Request {
            groups: groups_of_file(app, job).await?,
            other_groups: Vec::new(),
            range: TimeRange::new(next_ms, job.end_ms),
            overlap_ms: interval_ms.min(next_ms - job.start_ms),
        };
        return Plan::new(&request, |_, _| true, history).map_err(ReplayError::Failed);
    }

    let loaded = loaded_groups(app, tenant).await?;
    let groups = if job.is_repair() {
        // A federated rule cannot be replayed, because it reads other tenants.
        loaded.iter().filter(|configured| configured.group.source_tenants.is_empty()).cloned().collect()
    } else {
        groups_of_file(app, job).await?
    };
    let range = TimeRange::new(next_ms, app.clock.now_ms().max(job.end_ms));
    let foreign = Arc::new(foreign::series(app, tenant, job).await?);
    let is_automatic = job.is_repair();
    let missed_until_ms = is_automatic.then_some(job.created_ms);
    let replacing = Replacing {
        groups,
        loaded,
        range,
        end_ms: job.end_ms,
        missed_until_ms,
        begun_ms: job.start_ms,
        is_automatic,
        foreign,
    };

    let ages = app.node.meta().rule_ages();
    let since_ms = |group: &ConfiguredGroup, rule: &Rule| {
        if job.is_repair() {
            ages.since_ms(&job.tenant, &fingerprint(&replacing.loaded, group, rule)).unwrap_or(TimestampMs::MAX)
        } else {
            TimestampMs::MIN
        }
    };
    Plan::for_replacing(&replacing, since_ms, history).map_err(ReplayError::Failed)
}

/// Returns a warning if a repair leaves out the first slots of a rule.
pub(super) fn young_rule_warning(plan: &Plan) -> Option<String> {
    let young = plan.rules.iter().find(|planned| planned.start_ms() > plan.range.start_ms)?;
    let name = young.rule().name();
    let since = rfc3339(young.start_ms());
    Some(format!("{name} was not repaired before {since}, because it is not known to have had its definition earlier"))
}

async fn groups_of_file(app: &App, job: &Backfill) -> Result<Vec<Arc<ConfiguredGroup>>, ReplayError> {
    let configured = |mut group: Group| {
        let GroupSchedule { file_key, interval_ms, query_offset_ms } = job.schedules.get(&group.name)?.clone();
        group.rules.retain(|rule| matches!(rule, Rule::Recording(_)));
        group.query_offset_ms = Some(query_offset_ms);
        Some(Arc::new(ConfiguredGroup { file: job.file.clone(), file_key, group, interval_ms }))
    };
    let file = parse(app, Arc::clone(&job.rules)).await.map_err(ReplayError::Failed)?;
    Ok(file.groups.into_iter().filter_map(configured).collect())
}
