//! What the slices of one run through a job's range share, whether they fill in samples or replace them.

use pharos_cluster::meta::{Backfill, BackfillMode};
use pharos_model::{TenantId, TimeRange, TimestampMs};
use pharos_rules::replay::{IncompleteSlots, Plan, ReplayError, empty_periods};
use pharos_watch::Latest;

use crate::App;
use crate::alerting::replay::{ClusterHistory, StoredGaps};

pub(super) struct Pass<'a> {
    pub app: &'a App,
    pub tenant: &'a TenantId,
    pub job: &'a Backfill,
    pub plan: &'a Plan,
    pub history: &'a ClusterHistory,
}

/// The outcome of storing a slice.
pub(super) struct StoredSlice {
    pub samples: u64,
    pub skipped_slots: IncompleteSlots,
    pub warning: Option<String>,
    /// A warning that any other replaces.
    pub remark: Option<&'static str>,
    /// Whether a series has changed that some rule reads.
    pub has_changed_input: bool,
}

impl Pass<'_> {
    pub(super) async fn first_gaps(&self) -> Result<StoredGaps, ReplayError> {
        let mut gaps = self.read_gaps().await?;
        if !self.job.ignores_outages {
            gaps.add_outages(self.app, self.plan, self.history).await?;
        }

        // A live rule has read the same holes, and a repair only adds late samples to that.
        if !self.job.is_repair() {
            for (name, skipped) in self.skipped_by_earlier_jobs() {
                // The live rule, or a later job, may have recorded those times.
                gaps.add_skipped(&name, &empty_periods(self.history, &name, skipped).await?);
            }
        }
        Ok(gaps)
    }

    /// Adds the present gaps, because files may have expired while a slice was evaluated. Returns the slots to skip.
    pub(super) async fn skipped_slots(&self, gaps: &mut StoredGaps) -> Result<IncompleteSlots, ReplayError> {
        *gaps = self.read_gaps().await?.including(gaps);
        Ok(gaps.skipped_slots(self.plan, self.job.start_ms))
    }

    async fn read_gaps(&self) -> Result<StoredGaps, ReplayError> {
        let mut gaps = StoredGaps::read(self.app, self.tenant).await?;
        match self.job.mode {
            BackfillMode::Fill => {}
            BackfillMode::Replace | BackfillMode::Preview => gaps.suspect_unrecorded(),
            // A repair covers only evaluations since the records began, which have read the same holes.
            BackfillMode::Repair => gaps.ignore_unrecorded(),
        }

        if self.job.ignores_expiry {
            gaps.ignore_past_expiry();
        }
        if self.job.ignores_deletions {
            gaps.ignore_deletions();
        }
        Ok(gaps)
    }

    /// Returns the metrics that the plan reads from storage, with the periods that earlier jobs have skipped of them.
    fn skipped_by_earlier_jobs(&self) -> Vec<(String, TimeRange)> {
        let jobs = self.app.node.meta().backfills().latest();
        let earlier = jobs.iter().filter(|other| other.tenant == self.job.tenant && other.id != self.job.id);
        let periods = earlier.filter(|other| other.mode != BackfillMode::Preview).flat_map(|it| &it.progress.skipped);

        let mut read = Vec::new();
        for period in periods {
            let until_ms = self.plan.reads_stored_until(&period.rule).unwrap_or(TimestampMs::MIN);
            let skipped = (period.rule.clone(), TimeRange::new(period.start_ms, period.end_ms.min(until_ms)));
            if !period.rule.is_empty() && !skipped.1.is_empty() && !read.contains(&skipped) {
                read.push(skipped);
            }
        }
        read
    }
}
