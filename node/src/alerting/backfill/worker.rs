//! Runs this node's backfill jobs, one at a time and in turns.
//!
//! Invariants: progress is reported only after the samples before it have been acknowledged. No result is stored whose
//! input had a gap before or after it was computed.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_cluster::meta::{Backfill, BackfillChange, BackfillMode, BackfillProgress, BackfillState, RuleChanges};
use pharos_model::causes::with_causes;
use pharos_model::supervisor::{Need, catch_panic};
use pharos_model::{Feature, ReadScope, TenantId, TimeRange, metrics};
use pharos_query::QueryOptions;
use pharos_replica::ownership::OwnedPartitions;
use pharos_rules::manager::Leadership;
use pharos_rules::replay::{IncompletePeriod, Replay, ReplayError};
use pharos_watch::Latest;
use prometheus::{IntCounter, IntGauge};
use tokio::time::Instant;
use tracing::{info, warn};

use super::changes::shortened;
use super::fill::{DISPLACED_WARNING, RECORDED_WARNING};
use super::pass::Pass;
use super::retries::{PAUSE_MIN, STALL_MAX, Stalls};
use super::{changes, fill, plan, replace, rule_ages, skipped};
use crate::App;
use crate::alerting::replay::{ClusterHistory, context, on_own_thread, start_recording_outages};

/// How long a job runs before it lets the job of another tenant run.
const TURN: Duration = Duration::from_secs(60);
/// Maximum length of an error in the metadata.
const ERROR_CHARS_MAX: usize = 500;
/// Maximum number of passes in one turn. Each covers only the time that the one before it took.
const PASSES_MAX: usize = 8;

enum PassEnd {
    Done,
    /// Live rules may have read old values while the pass was replacing them.
    ReadersAreBehind,
    TurnIsOver,
}

#[derive(Clone)]
struct Worker {
    app: Arc<App>,
    led: Arc<OwnedPartitions>,
    stalls: Arc<Mutex<Stalls>>,
    jobs: IntGauge,
    samples: IntCounter,
    replaced: IntCounter,
    errors: IntCounter,
}

/// Starts the worker, which runs until the node shuts down.
pub(crate) fn start(app: &Arc<App>, led: Arc<OwnedPartitions>) -> prometheus::Result<()> {
    rule_ages::start(app, Arc::clone(&led));
    start_recording_outages(app);

    let registry = &app.registry;
    let worker = Worker {
        app: Arc::clone(app),
        led,
        stalls: Arc::default(),
        jobs: metrics::gauge(registry, "pharos_backfill_jobs", "Backfill jobs that this node is running in turns.")?,
        samples: metrics::counter(
            registry,
            "pharos_backfill_samples_total",
            "Samples that backfill jobs have stored.",
        )?,
        replaced: metrics::counter(
            registry,
            "pharos_backfill_replaced_samples_total",
            "Stored samples that backfill jobs have given another value or removed.",
        )?,
        errors: metrics::counter(
            registry,
            "pharos_backfill_errors_total",
            "Errors after which a backfill job was retried or has failed.",
        )?,
    };

    app.tasks.spawn("backfill", Need::Optional, worker, Worker::run);
    Ok(())
}

impl Worker {
    async fn run(self) {
        for turn in 0_usize.. {
            let jobs = self.wait_until(|jobs| !jobs.is_empty()).await;
            let job = Arc::clone(&jobs[turn % jobs.len()]);
            let worker = self.clone();
            let id = job.id.clone();
            tokio::select! {
                _ = on_own_thread(&self.app, move |_| worker.take_turn(job)) => {}
                _ = self.wait_until(|jobs| jobs.iter().all(|job| job.id != id)) => {}
            }
        }
    }

    /// Returns the jobs that this node must run now.
    fn own_jobs(&self) -> Vec<Arc<Backfill>> {
        let all = self.app.node.meta().backfills().latest();
        let is_led = |job: &Backfill| {
            TenantId::new(&job.tenant).is_ok_and(|tenant| self.led.of_tenant(tenant).is_leader("backfill", &job.id))
        };
        all.iter().filter(|job| job.is_running() && all.is_current(job) && is_led(job)).cloned().collect()
    }

    async fn wait_until(&self, holds: impl Fn(&[Arc<Backfill>]) -> bool) -> Vec<Arc<Backfill>> {
        let mut stored = self.app.node.meta().backfills();
        let mut leadership = Leadership::changes(&*self.led);
        loop {
            let jobs = self.own_jobs();
            self.jobs.set(jobs.len() as i64);
            self.stalls.lock().keep_only(&jobs);
            if holds(&jobs) {
                return jobs;
            }
            // The node owns the first sender, so that outlives this task.
            tokio::select! {
                _ = stored.changed() => {}
                Ok(()) = leadership.changed() => {}
            }
        }
    }

    async fn take_turn(self, job: Arc<Backfill>) {
        let mut progress = job.progress.clone();
        let result = catch_panic(self.work(&job, &mut progress)).await;
        let Err(error) = result.unwrap_or_else(|panic| Err(ReplayError::Failed(panic))) else { return };
        self.errors.inc();

        let mut reason = error.to_string();
        let mut pause = None;
        if matches!(error, ReplayError::Unavailable(_)) {
            pause = self.stalls.lock().record(&job.tenant, &job.id, progress.next_ms, Instant::now());
            if pause.is_none() {
                reason = format!("the job has made no progress for {} hours: {reason}", STALL_MAX.as_secs() / 3600);
            }
        }

        progress.error = shortened(&reason, ERROR_CHARS_MAX);
        let will_retry = pause.is_some();
        if !will_retry {
            progress.state = BackfillState::Failed;
        }
        if progress != job.progress {
            warn!(tenant = job.tenant, id = job.id, %error, will_retry, "a backfill cannot continue");
            // If this fails too, the next turn meets the error again.
            let _ = self.report(&job, &progress).await;
        }
        tokio::time::sleep(pause.unwrap_or(PAUSE_MIN)).await;
    }

    /// Stores slices until the job is done or its turn is over.
    async fn work(&self, job: &Backfill, progress: &mut BackfillProgress) -> Result<(), ReplayError> {
        let app = &*self.app;
        let tenant = TenantId::new(&job.tenant).map_err(|error| ReplayError::Failed(error.to_string()))?;
        let mut history = ClusterHistory::new(app, tenant.clone(), query_options(app, &tenant)).for_backfill();
        if job.is_repair() && self.stalls.lock().is_stuck(&job.tenant, &job.id, progress.next_ms, Instant::now()) {
            history = history.blaming_slow_rules();
        }
        let turn_ends = Instant::now() + TURN;

        for _ in 0..PASSES_MAX {
            let plan = plan::remaining(app, &tenant, job, progress.next_ms, &history).await?;
            record_warning(progress, plan::young_rule_warning(&plan), None);
            let pass = Pass { app, tenant: &tenant, job, plan: &plan, history: &history };
            match Box::pin(self.run_pass(&pass, progress, turn_ends)).await? {
                PassEnd::TurnIsOver => return Ok(()),
                PassEnd::ReadersAreBehind => {}
                PassEnd::Done => break,
            }
        }

        info!(%tenant, id = job.id, mode = ?job.mode, samples = progress.samples, "finished a backfill");
        let next_ms = progress.next_ms.max(job.end_ms + 1);
        let done = BackfillProgress { state: BackfillState::Done, next_ms, error: String::new(), ..progress.clone() };
        self.report(job, &done).await
    }

    async fn run_pass(
        &self,
        pass: &Pass<'_>,
        progress: &mut BackfillProgress,
        turn_ends: Instant,
    ) -> Result<PassEnd, ReplayError> {
        let Pass { app, tenant, job, plan, history } = *pass;
        let resumed = progress.clone();
        let mut replay = Replay::new(plan, context(app, tenant, history));
        let mut gaps = pass.first_gaps().await?;
        let mut end = PassEnd::Done;

        while let Some(slice) = replay.next_slice().await? {
            let range = TimeRange::new(progress.next_ms, slice.end_ms);
            // A slice that fails is counted when it is repeated.
            let mut counted = progress.clone();
            let stored = if job.mode == BackfillMode::Fill {
                fill::store_slice(pass, &slice, range, &mut gaps).await?
            } else {
                replace::store_slice(pass, &slice, &mut gaps, &mut counted).await?
            };
            if stored.has_changed_input {
                end = PassEnd::ReadersAreBehind;
            }

            self.samples.inc_by(stored.samples);
            self.replaced.inc_by(replaced_samples(job, &counted.changes) - replaced_samples(job, &progress.changes));
            *progress = counted;
            progress.next_ms = slice.end_ms + 1;
            progress.samples += stored.samples;
            progress.error.clear();
            record_missing_results(progress, &resumed, pass, &replay, &stored.skipped_slots.periods(plan, range));
            record_warning(progress, stored.warning.or(history.warnings().into_iter().next()), stored.remark);

            self.report(job, progress).await?;
            if Instant::now() >= turn_ends && self.own_jobs().len() > 1 {
                return Ok(PassEnd::TurnIsOver);
            }
        }
        Ok(end)
    }

    async fn report(&self, job: &Backfill, progress: &BackfillProgress) -> Result<(), ReplayError> {
        let mut progress = progress.clone();
        if !self.app.node.cluster.supports(Feature::RepairEvidence) {
            progress.removed_series.clear();
            progress.unrepaired.clear();
        }

        let change = BackfillChange::Report { tenant: job.tenant.clone(), id: job.id.clone(), progress };
        let changed = self.app.node.meta().change_backfill(change).await;
        changed.map(drop).map_err(|error| ReplayError::Unavailable(with_causes(&error)))
    }
}

/// Records the periods that a slice has skipped, and the failures so far. The replay has counted those since `resumed`.
fn record_missing_results(
    progress: &mut BackfillProgress,
    resumed: &BackfillProgress,
    pass: &Pass<'_>,
    replay: &Replay<'_>,
    periods: &[IncompletePeriod],
) {
    let Pass { job, plan, .. } = *pass;
    for period in periods {
        progress.skipped_evaluations += period.evaluations;
        skipped::add(&mut progress.skipped, plan, period);
    }

    progress.failed_evaluations =
        resumed.failed_evaluations + (progress.skipped_evaluations - resumed.skipped_evaluations);
    for (planned, counts) in plan.rules.iter().zip(replay.counts()) {
        let Some(error) = &counts.last_error else { continue };
        progress.failed_evaluations += counts.failures;
        progress.rule_error = shortened(&format!("{}: {error}", planned.rule().name()), ERROR_CHARS_MAX);
        if job.is_repair() {
            changes::note_unrepaired(&mut progress.unrepaired, planned, error);
        }
    }

    if progress.failed_evaluations == progress.skipped_evaluations
        && let Some(summary) = skipped::summary(&progress.skipped)
    {
        progress.rule_error = shortened(&summary, ERROR_CHARS_MAX);
    }
}

/// Keeps the first warning or error. A remark gives way to any of those.
fn record_warning(progress: &mut BackfillProgress, warning: Option<String>, remark: Option<&str>) {
    let new =
        warning.map(|warning| shortened(&format!("warning: {warning}"), ERROR_CHARS_MAX)).or(remark.map(str::to_owned));
    if let Some(new) = new.filter(|_| ["", RECORDED_WARNING, DISPLACED_WARNING].contains(&progress.rule_error.as_str()))
    {
        progress.rule_error = new;
    }
}

fn replaced_samples(job: &Backfill, changes: &[RuleChanges]) -> u64 {
    let applied = changes.iter().filter(|_| job.mode != BackfillMode::Preview);
    applied.map(|changes| changes.replaced + changes.removed).sum()
}

/// Applies the tenant's limits, except for its lookback: hiding samples from a rule would store wrong results.
fn query_options(app: &App, tenant: &TenantId) -> QueryOptions {
    let mut scope = app.node.limit_reads(ReadScope::of(tenant.clone()));
    scope.oldest_ms.clear();
    QueryOptions { scope: Some(scope), ..QueryOptions::default() }
}
