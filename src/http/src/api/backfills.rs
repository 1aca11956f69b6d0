//! `rules/backfills`: starts, shows and cancels the backfill jobs of a tenant.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::Response;
use pharos_cluster::meta::{Backfill, BackfillChange, BackfillMode, Backfills, SkippedPeriod};
use pharos_model::TenantId;
use pharos_node::flags::{REMOTE_WRITE_RECEIVER, Senders};
use pharos_node::{App, backfill};
use serde_json::{Value, json};

use super::backtest::past_range;
use super::{admin, success, warned};
use crate::authorization::Authorized;
use crate::error::{ApiError, ErrorType};
use crate::params::Params;
use crate::push_client::PushClient;

pub(super) async fn create(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    client: PushClient,
    params: Params,
) -> Result<Response, ApiError> {
    check_client(&app, client)?;
    start(&app, authorized.tenant()?, &params, BackfillMode::Fill).await
}

/// Starts a job that replaces stored samples, or with `dry_run` one that only counts them.
pub(super) async fn replace(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    client: PushClient,
    params: Params,
) -> Result<Response, ApiError> {
    admin::allowed(&app)?;
    check_client(&app, client)?;
    let mode = if params.flag("dry_run")? { BackfillMode::Preview } else { BackfillMode::Replace };
    start(&app, authorized.tenant()?, &params, mode).await
}

fn check_client(app: &App, client: PushClient) -> Result<(), ApiError> {
    let reason = "a backfill stores samples, which requires --web.enable-remote-write-receiver";
    match app.flags.web_imports {
        Senders::Nobody => Err(ApiError::new(ErrorType::NotFound, reason)),
        // These are admin routes, which no stranger reaches on a node with an operator token.
        _ if app.auth.has_operator_token() => Ok(()),
        senders => client.check_command(senders, REMOTE_WRITE_RECEIVER),
    }
}

async fn start(app: &Arc<App>, tenant: TenantId, params: &Params, mode: BackfillMode) -> Result<Response, ApiError> {
    let range = past_range(app, params, None)?;
    let rules = params.get("rules").ok_or_else(|| ApiError::invalid_parameter("rules", "must be a rule file"))?;
    let file = params.get("file").unwrap_or_default();
    let ignores_expiry = params.flag("ignore_expired")?;
    let ignores_deletions = params.flag("ignore_deleted")?;
    let ignores_outages = params.flag("ignore_outages")?;
    let kept_series = params.all("keep").filter(|_| mode != BackfillMode::Fill).map(str::to_owned).collect();

    let request = backfill::Request {
        tenant,
        file,
        rules: rules.into(),
        range,
        mode,
        ignores_expiry,
        ignores_deletions,
        ignores_outages,
        kept_series,
    };
    let (job, warnings) = backfill::prepare(app, request).await?;
    let job = Arc::new(job);
    let jobs = app.node.meta().change_backfill(BackfillChange::Create(Arc::clone(&job))).await?;
    Ok(warned(&status(jobs.get(&job.tenant, &job.id).unwrap_or(&job), &jobs), &warnings))
}

pub(super) async fn list(State(app): State<Arc<App>>, authorized: Authorized) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let jobs = app.node.meta().read_backfills().await?;
    let own = jobs.iter().filter(|job| job.tenant == tenant.as_str());
    Ok(success(&own.map(|job| status(job, &jobs)).collect::<Vec<_>>()))
}

pub(super) async fn show(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let jobs = app.node.meta().read_backfills().await?;
    Ok(success(&status(find(&jobs, &tenant, &id)?, &jobs)))
}

pub(super) async fn cancel(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let mut jobs = app.node.meta().read_backfills().await?;
    if find(&jobs, &tenant, &id)?.is_running() {
        let change = BackfillChange::Cancel { tenant: tenant.to_string(), id: id.clone() };
        jobs = app.node.meta().change_backfill(change).await?;
    }
    Ok(success(&status(find(&jobs, &tenant, &id)?, &jobs)))
}

fn find<'a>(jobs: &'a Backfills, tenant: &TenantId, id: &str) -> Result<&'a Backfill, ApiError> {
    let job = jobs.get(tenant.as_str(), id).map(|job| &**job);
    job.ok_or_else(|| ApiError::new(ErrorType::NotFound, "the tenant has no backfill with this id"))
}

fn status(job: &Backfill, jobs: &Backfills) -> Value {
    let progress = &job.progress;
    let seconds = |ms: i64| ms as f64 / 1000.0;
    let state = if job.is_running() && !jobs.is_current(job) { json!("queued") } else { json!(progress.state) };
    let filled_ms = progress.next_ms.min(job.end_ms);
    let period = |SkippedPeriod { rule, start_ms, end_ms, reason }: &SkippedPeriod| {
        let start = seconds(*start_ms);
        json!({"rule": rule, "start": start, "end": seconds(*end_ms), "reason": reason})
    };
    json!({
        "id": job.id,
        "file": job.file,
        "mode": job.mode,
        "state": state,
        "createdAt": seconds(job.created_ms),
        "start": seconds(job.start_ms),
        "end": seconds(job.end_ms),
        "filledUntil": seconds(filled_ms),
        "progress": (filled_ms - job.start_ms) as f64 / (job.end_ms - job.start_ms) as f64,
        "samples": progress.samples,
        "failedEvaluations": progress.failed_evaluations,
        "skippedEvaluations": progress.skipped_evaluations,
        "skipped": progress.skipped.iter().map(period).collect::<Vec<_>>(),
        "changes": progress.changes,
        "removedSeries": progress.removed_series,
        "unrepaired": progress.unrepaired,
        "ruleError": progress.rule_error,
        "error": progress.error,
    })
}
