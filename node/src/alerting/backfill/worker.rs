//! Runs this node's backfill jobs, one at a time and in turns.
//!
//! Invariants: progress is reported only after the samples before it have been acknowledged. No result is stored whose
//! input had a gap before or after it was computed.

use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::meta::{Backfill, BackfillChange, BackfillProgress, BackfillState};
use pharos_model::causes::with_causes;
use pharos_model::supervisor::{Need, catch_panic};
use pharos_model::time::rfc3339;
use pharos_model::{Feature, LabelSet, ReadScope, TenantId, TimeRange, TimestampMs, metrics};
use pharos_query::QueryOptions;
use pharos_replica::ownership::OwnedPartitions;
use pharos_rules::manager::Leadership;
use pharos_rules::replay::{Comparison, IncompletePeriod, Plan, Replay, ReplayError, Unrecorded};
use pharos_watch::Latest;
use prometheus::{IntCounter, IntGauge};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{plan, skipped, write};
use crate::App;
use crate::alerting::replay::{ClusterHistory, StoredGaps, context, on_own_thread};

/// How long a job runs before it lets the job of another tenant run.
const TURN: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Maximum length of an error in the metadata.
const ERROR_CHARS_MAX: usize = 500;
/// Any other warning replaces this one and the next.
const RECORDED_WARNING: &str = "warning: periods that were already recorded at other timestamps were left as they are; \
                                to replace them, delete their samples and repeat the backfill";
const DISPLACED_WARNING: &str = "warning: where a live rule had written a staleness marker, the sample is stored 1 ms \
                                 later, so a query at exactly the time of the marker does not return it";

#[derive(Clone)]
struct Worker {
    app: Arc<App>,
    led: Arc<OwnedPartitions>,
    jobs: IntGauge,
    samples: IntCounter,
    errors: IntCounter,
}

/// Starts the worker, which runs until the node shuts down.
pub(crate) fn start(app: &Arc<App>, led: Arc<OwnedPartitions>) -> prometheus::Result<()> {
    let registry = &app.registry;
    let worker = Worker {
        app: Arc::clone(app),
        led,
        jobs: metrics::gauge(registry, "pharos_backfill_jobs", "Backfill jobs that this node is running in turns.")?,
        samples: metrics::counter(
            registry,
            "pharos_backfill_samples_total",
            "Samples that backfill jobs have stored.",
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
        let result = catch_panic(self.fill(&job, &mut progress)).await;
        let Err(error) = result.unwrap_or_else(|panic| Err(ReplayError::Failed(panic))) else { return };
        self.errors.inc();
        progress.error = shortened(&error.to_string());
        let will_retry = matches!(error, ReplayError::Unavailable(_));
        if !will_retry {
            progress.state = BackfillState::Failed;
        }
        if progress != job.progress {
            warn!(tenant = job.tenant, id = job.id, %error, will_retry, "a backfill cannot continue");
            // If this fails too, the next turn meets the error again.
            let _ = self.report(&job, &progress).await;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    /// Stores slices until the job is done or its turn is over.
    async fn fill(&self, job: &Backfill, progress: &mut BackfillProgress) -> Result<(), ReplayError> {
        let app = &*self.app;
        let tenant = TenantId::new(&job.tenant).map_err(|error| ReplayError::Failed(error.to_string()))?;
        let history = ClusterHistory::new(app, tenant.clone(), query_options(app, &tenant)).for_backfill();
        let plan = plan::remaining(app, job, &history).await.map_err(ReplayError::Failed)?;
        let mut replay = Replay::new(&plan, context(app, &tenant, &history));
        let turn_ends = Instant::now() + TURN;
        let mut gaps = StoredGaps::read(app, &tenant).await?;
        while let Some(slice) = replay.next_slice().await? {
            let range = TimeRange::new(progress.next_ms, slice.end_ms);
            let mut warning = warning_of(&Comparison::of_surplus(&plan, range, &slice.outputs, &history).await?);

            let mut unrecorded = Vec::new();
            for output in slice.outputs.iter().filter(|output| !output.series.is_empty()) {
                unrecorded.push(Unrecorded::from_output(&plan, output, &history).await?);
            }
            let has_left_out = unrecorded.iter().any(Unrecorded::has_left_out);

            // Files may have expired while the slice was evaluated, so the gaps are read only now.
            gaps = StoredGaps::read(app, &tenant).await?.including(&gaps);
            let skipped_slots = gaps.skipped_slots(&plan, job.start_ms);
            unrecorded.iter_mut().for_each(|part| part.skip(&plan, &skipped_slots));

            let results = unrecorded.iter().flat_map(|part| part.samples());
            let mut samples = write::store(app.node.router(), &tenant, results).await?;

            let mut has_displaced = false;
            for written in &unrecorded {
                let comparison = Comparison::new(&plan, written, &history).await?;
                let displaced = comparison.displaced.iter().flat_map(|series| series.labelled_samples());
                samples += write::store(app.node.router(), &tenant, displaced).await?;
                has_displaced |= !comparison.displaced.is_empty();
                warning = warning.or_else(|| warning_of(&comparison));
            }

            self.samples.inc_by(samples);
            (progress.next_ms, progress.samples) = (slice.end_ms + 1, progress.samples + samples);
            progress.error.clear();
            record_missing_results(progress, &job.progress, &plan, &replay, &skipped_slots.periods(&plan, range));
            if ["", RECORDED_WARNING, DISPLACED_WARNING].contains(&progress.rule_error.as_str()) {
                match warning.or(history.warnings().into_iter().next()) {
                    Some(warning) => progress.rule_error = shortened(&format!("warning: {warning}")),
                    None if has_left_out => RECORDED_WARNING.clone_into(&mut progress.rule_error),
                    None if has_displaced => DISPLACED_WARNING.clone_into(&mut progress.rule_error),
                    None => {}
                }
            }

            self.report(job, progress).await?;
            if Instant::now() >= turn_ends && self.own_jobs().len() > 1 {
                return Ok(());
            }
        }

        info!(%tenant, id = job.id, samples = progress.samples, "finished a backfill");
        self.report(job, &BackfillProgress { state: BackfillState::Done, error: String::new(), ..progress.clone() })
            .await
    }

    async fn report(&self, job: &Backfill, progress: &BackfillProgress) -> Result<(), ReplayError> {
        let mut progress = progress.clone();
        if !self.app.node.cluster.supports(Feature::SkippedBackfillPeriods) {
            progress.skipped_evaluations = 0;
            progress.skipped.clear();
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
    plan: &Plan,
    replay: &Replay<'_>,
    periods: &[IncompletePeriod],
) {
    for period in periods {
        progress.skipped_evaluations += period.evaluations;
        skipped::add(&mut progress.skipped, plan, period);
    }

    progress.failed_evaluations =
        resumed.failed_evaluations + (progress.skipped_evaluations - resumed.skipped_evaluations);
    for (planned, counts) in plan.rules.iter().zip(replay.counts()) {
        let Some(error) = &counts.last_error else { continue };
        progress.failed_evaluations += counts.failures;
        progress.rule_error = shortened(&format!("{}: {error}", planned.rule().name()));
    }

    if progress.failed_evaluations == progress.skipped_evaluations
        && let Some(summary) = skipped::summary(&progress.skipped)
    {
        progress.rule_error = shortened(&summary);
    }
}

/// Applies the tenant's limits, except for its lookback: hiding samples from a rule would store wrong results.
fn query_options(app: &App, tenant: &TenantId) -> QueryOptions {
    let mut scope = app.node.limit_reads(ReadScope::of(tenant.clone()));
    scope.oldest_ms.clear();
    QueryOptions { scope: Some(scope), ..QueryOptions::default() }
}

fn warning_of(comparison: &Comparison) -> Option<String> {
    let conflict = comparison.conflict.as_ref().map(|(labels, ts)| conflict_warning(labels, *ts));
    conflict.or_else(|| comparison.unreadable.as_ref().map(|(ts, error)| unreadable_warning(*ts, error)))
}

fn conflict_warning(labels: &LabelSet, ts: TimestampMs) -> String {
    format!(
        "stored samples that the rules do not return or that have other values were kept; to replace them, delete them \
         and repeat the backfill. One is at {} in {labels}",
        rfc3339(ts)
    )
}

fn unreadable_warning(ts: TimestampMs, error: &ReplayError) -> String {
    format!("samples that were already stored may differ or leave gaps, and cannot be read at {}: {error}", rfc3339(ts))
}

fn shortened(error: &str) -> String {
    error.chars().take(ERROR_CHARS_MAX).collect()
}
