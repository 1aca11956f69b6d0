//! Fills in or replaces the history of recording rules. A job and its progress are in the metadata, and the leader of the
//! partition to which the job hashes runs it.

mod changes;
mod fill;
mod foreign;
mod pass;
mod plan;
mod replace;
mod retries;
mod rule_ages;
mod skipped;
mod worker;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_cluster::meta::{Backfill, BackfillChange, BackfillMode, BackfillProgress, GroupSchedule, MetaError};
use pharos_maintenance::open_error::random_bytes;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{TenantId, TimeRange};
use pharos_query::QueryOptions;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::replay::ReplayError;

pub(crate) use self::worker::start;
use super::replay::{ClusterHistory, ReplayRefused, RuleSet, check_limits, on_own_thread};
use crate::App;

/// A user's request for a job.
#[derive(Debug)]
pub struct Request<'a> {
    pub tenant: TenantId,
    /// The name of the rule file, whose text is `rules`.
    pub file: &'a str,
    pub rules: Arc<str>,
    pub range: TimeRange,
    pub mode: BackfillMode,
    pub ignores_expiry: bool,
    pub ignores_deletions: bool,
    pub ignores_outages: bool,
    pub kept_series: Vec<String>,
}

/// Starts a job that computes all loaded recording rules of a tenant again wherever they have read the `late` times, and
/// replaces what differs. It does nothing if the tenant has a job with this `id`.
pub async fn repair(app: &App, tenant: &TenantId, id: &str, late: TimeRange) -> Result<(), MetaError> {
    let now_ms = app.clock.now_ms();
    let start_ms = late.start_ms.min(now_ms - 1);
    let job = Backfill {
        tenant: tenant.to_string(),
        id: id.to_owned(),
        file: String::new(),
        created_ms: now_ms,
        start_ms,
        end_ms: late.end_ms.clamp(start_ms + 1, now_ms),
        rules: Arc::default(),
        schedules: BTreeMap::new(),
        mode: BackfillMode::Repair,
        ignores_expiry: false,
        ignores_deletions: false,
        ignores_outages: false,
        kept_series: Vec::new(),
        progress: BackfillProgress { next_ms: start_ms, ..BackfillProgress::default() },
    };
    app.node.meta().change_backfill(BackfillChange::Create(Arc::new(job))).await.map(drop)
}

/// Validates a request, and returns its job and warnings about it. Nothing is stored yet.
pub async fn prepare(app: &Arc<App>, request: Request<'_>) -> Result<(Backfill, Vec<String>), ReplayRefused> {
    let Request { tenant, file, rules, range, mode, ignores_expiry, ignores_deletions, ignores_outages, kept_series } =
        request;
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
        mode,
        ignores_expiry,
        ignores_deletions,
        ignores_outages,
        kept_series,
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
    let plan = plan::remaining(&app, &tenant, &job, job.start_ms, &history).await.map_err(|error| match error {
        ReplayError::Failed(reason) => ReplayRefused::Invalid(reason),
        error => error.into(),
    })?;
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
