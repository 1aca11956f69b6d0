//! Runs the repairs that the log of a home partition has begun, as backfill jobs. Its leader does that.
//!
//! The ID of a job follows from the replicated repair, so the next leader finds the job instead of starting another.

use std::sync::Arc;

use pharos_cluster::meta::BackfillState;
use pharos_ingest::ha::Repair;
use pharos_model::causes::with_causes;
use pharos_model::supervisor::Need;
use pharos_model::time::rfc3339;
use pharos_model::{TenantId, TimeRange, metrics};
use pharos_rules::group::Rule;
use pharos_watch::Latest;
use prometheus::IntCounterVec;
use tracing::{debug, info, warn};

use crate::App;
use crate::alerting::backfill;
use crate::alerting::replay::loaded_groups;

/// Maximum number of unfinished repairs in the cluster. After an outage, all tenants have one, and users need jobs too.
const JOBS_MAX: usize = 8;

#[derive(Clone)]
struct Repairer {
    app: Arc<App>,
    ended: IntCounterVec,
}

/// Starts the task, which runs until the node shuts down.
pub(crate) fn start(app: &Arc<App>) -> prometheus::Result<()> {
    let help = "Repairs of recorded series after late samples that this node has seen end, by outcome.";
    let ended = metrics::counters(&app.registry, "pharos_source_repairs_total", help, &["outcome"])?;
    for outcome in ["done", "failed", "canceled"] {
        ended.with_label_values(&[outcome]).reset();
    }

    app.tasks.spawn("source-repairs", Need::Optional, Repairer { app: Arc::clone(app), ended }, Repairer::run);
    Ok(())
}

impl Repairer {
    async fn run(self) {
        let monitor = self.app.node.sources();
        loop {
            monitor.next_round().await;

            let mut repairs: Vec<_> = monitor.led().into_iter().filter_map(|(id, it)| Some((id, it.repair?))).collect();
            repairs.sort_by_key(|(_, repair)| repair.began_ms);
            for (tenant, repair) in repairs {
                if let Err(error) = self.advance(&tenant, repair).await {
                    debug!(%tenant, error, "cannot continue the repair of recorded series yet");
                }
            }
        }
    }

    /// Creates the job of a repair, or ends the repair if its job has ended.
    async fn advance(&self, tenant: &TenantId, repair: Repair) -> Result<(), String> {
        let id = format!("late-{}", repair.began_ms);
        let jobs = self.app.node.meta().backfills().latest();
        let Some(job) = jobs.get(tenant.as_str(), &id) else {
            let has_room = jobs.iter().filter(|job| job.is_running() && job.is_repair()).count() < JOBS_MAX;
            return if has_room { self.begin(tenant, &id, repair).await } else { Ok(()) };
        };

        let outcome = match job.progress.state {
            BackfillState::Running => return Ok(()),
            BackfillState::Done => "done",
            BackfillState::Failed => "failed",
            BackfillState::Canceled => "canceled",
        };
        self.end(tenant, repair).await?;
        self.ended.with_label_values(&[outcome]).inc();
        if job.progress.state == BackfillState::Failed {
            warn!(%tenant, id, error = job.progress.error, "recorded series may stay wrong, because their repair has failed");
        }
        Ok(())
    }

    async fn begin(&self, tenant: &TenantId, id: &str, repair: Repair) -> Result<(), String> {
        let groups = loaded_groups(&self.app, tenant).await.map_err(|error| error.to_string())?;
        if !groups.iter().flat_map(|it| &it.group.rules).any(|rule| matches!(rule, Rule::Recording(_))) {
            return self.end(tenant, repair).await;
        }

        let late = TimeRange { start_ms: repair.from_ms, end_ms: repair.to_ms.unwrap_or(i64::MAX) };
        backfill::repair(&self.app, tenant, id, late).await.map_err(|error| with_causes(&error))?;
        info!(%tenant, id, from = rfc3339(repair.from_ms), "repairing recorded series, because samples have arrived late");
        Ok(())
    }

    async fn end(&self, tenant: &TenantId, repair: Repair) -> Result<(), String> {
        self.app.node.sources().end_repair(tenant, repair.began_ms).await.map_err(|error| error.to_string())
    }
}
