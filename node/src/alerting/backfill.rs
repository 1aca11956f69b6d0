//! Fills in the history of recording rules. A job and its progress are in the metadata, and the leader of the partition
//! to which the job hashes runs it.

mod plan;
mod skipped;
mod worker;
mod write;

use std::sync::Arc;

use pharos_cluster::meta::{Backfill, BackfillProgress, GroupSchedule};
use pharos_maintenance::open_error::random_bytes;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{TenantId, TimeRange};
use pharos_query::QueryOptions;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::replay::ReplayError;

pub(crate) use self::worker::start;
use super::replay::{ClusterHistory, ReplayRefused, RuleSet, check_limits, on_own_thread};
use crate::App;

/// Validates a request, and returns its job and warnings about it. Nothing is stored yet.
pub async fn prepare(
    app: &Arc<App>,
    tenant: TenantId,
    file: &str,
    rules: Arc<str>,
    range: TimeRange,
) -> Result<(Backfill, Vec<String>), ReplayRefused> {
    let RuleSet { groups, not_loaded } = RuleSet::uploaded(app, &tenant, file, Arc::clone(&rules)).await?;

    let id = random_bytes().map_err(|error| ReplayError::Unavailable(error.to_string()))?;
    let job = Backfill {
        tenant: tenant.to_string(),
        id: format!("{:016x}", u64::from_le_bytes(id)),
        file: file.to_owned(),
        created_ms: app.clock.now_ms(),
        start_ms: range.start_ms,
        end_ms: range.end_ms,
        rules,
        schedules: groups.iter().filter(|it| plan::has_recording_rules(&it.group)).map(|it| schedule(it)).collect(),
        progress: BackfillProgress { next_ms: range.start_ms, ..BackfillProgress::default() },
    };

    let unknown = not_loaded.iter().filter(|name| job.schedules.contains_key(*name));
    let mut warnings: Vec<String> = unknown
        .map(|name| format!("group {name:?} is not loaded, so its timestamps are those that it would have in {file:?}"))
        .collect();
    let checked = job.clone();
    warnings.extend(on_own_thread(app, move |app| check(app, tenant, checked)).await??);
    Ok((job, warnings))
}

fn schedule(configured: &ConfiguredGroup) -> (String, GroupSchedule) {
    let ConfiguredGroup { file_key, group, interval_ms, .. } = configured;
    let query_offset_ms = group.query_offset_ms.unwrap_or(0);
    (group.name.clone(), GroupSchedule { file_key: file_key.clone(), interval_ms: *interval_ms, query_offset_ms })
}

/// Checks a job against the limits of its tenant, and returns the warning of its plan.
async fn check(app: Arc<App>, tenant: TenantId, job: Backfill) -> Result<Option<String>, ReplayRefused> {
    let history = ClusterHistory::new(&app, tenant.clone(), QueryOptions::default());
    let plan = plan::remaining(&app, &job, &history).await.map_err(ReplayRefused::Invalid)?;
    if plan.rules.is_empty() {
        return Err(ReplayRefused::Invalid("the file has no recording rules".to_owned()));
    }
    check_limits(&app, &tenant, &plan)?;
    if tenant.as_str() != ANONYMOUS {
        for rule in &plan.rules {
            app.node.limits().check_rule_group(&tenant, rule.group.group.rules.len(), rule.group.interval_ms)?;
        }
    }
    Ok(plan.warning())
}
