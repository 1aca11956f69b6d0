//! The backfill jobs of all tenants and their progress. This module does not interpret their rules.
//!
//! Invariants: a job that has ended never changes, and applying a change twice has the effect of applying it once.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

const RUNNING_PER_TENANT_MAX: usize = 4;
const RUNNING_MAX: usize = 32;
/// The number of ended jobs that are remembered. The oldest are forgotten when a job is created.
const ENDED_PER_TENANT_MAX: usize = 20;
const ENDED_MAX: usize = 500;

/// All jobs, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfills(Vec<Arc<Backfill>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    pub tenant: String,
    pub id: String,
    /// The name of the rule file, for display.
    pub file: String,
    pub created_ms: i64,
    /// The range of the evaluation times, including both ends.
    pub start_ms: i64,
    pub end_ms: i64,
    /// The rule file, and the schedule of each group by name. Both are emptied when the job ends.
    pub rules: Arc<str>,
    pub schedules: BTreeMap<String, GroupSchedule>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: BackfillMode,
    /// Whether the user vouches for the times at which samples have once expired, as after importing them again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignores_expiry: bool,
    /// Whether the user wants the results without the samples that were deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignores_deletions: bool,
    /// Whether the user wants the results without the samples that were not stored during outages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignores_outages: bool,
    /// The selectors of the series that a replacement leaves as they are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_series: Vec<String>,
    pub progress: BackfillProgress,
}

/// What a job does about stored samples that differ from its results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackfillMode {
    /// Keeps them.
    #[default]
    Fill,
    /// Replaces them, also in the loaded rules that read the rules of the file.
    Replace,
    /// Counts what `Replace` would change, and stores nothing.
    Preview,
    /// Replaces them in all loaded rules, as far as those had their present definitions. The job has no file.
    Repair,
}

/// What determines the timestamps of a group's samples. It is stored so that a reload cannot change them midway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSchedule {
    pub file_key: String,
    pub interval_ms: i64,
    pub query_offset_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackfillProgress {
    pub state: BackfillState,
    /// The results of all evaluations before this time are stored.
    pub next_ms: i64,
    pub samples: u64,
    /// Includes the skipped evaluations, so that clients which do not know those still report a failure.
    pub failed_evaluations: u64,
    /// The error of one of the failed evaluations, or else a skipped period, or else a warning of a query.
    pub rule_error: String,
    /// Why the job has failed or is being retried.
    pub error: String,
    /// The evaluations whose results were not stored, because their input is incomplete.
    #[serde(default, skip_serializing_if = "is_default")]
    pub skipped_evaluations: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<SkippedPeriod>,
    /// What the job has changed, or would change. A job that only fills in samples has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<RuleChanges>,
    /// The number of samples that a preview would remove from each series, as far as the list had room.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub removed_series: BTreeMap<String, u64>,
    /// The rules whose series may still be wrong after a repair, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unrepaired: BTreeMap<String, String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The numbers of samples that a job has changed in the series of one rule, without staleness markers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleChanges {
    /// The name of the rule and of its file. Both are empty for the rules for which the list had no room.
    pub rule: String,
    pub file: String,
    pub added: u64,
    pub replaced: u64,
    pub removed: u64,
    /// Describes a replaced or removed sample, if there is one.
    pub example: String,
}

/// Evaluation times for which a backfill has stored nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedPeriod {
    /// The name of the rule. It is empty if the period encloses those of several rules, for which the list had no room.
    pub rule: String,
    /// The first and the last evaluation time.
    pub start_ms: i64,
    pub end_ms: i64,
    pub reason: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackfillState {
    #[default]
    Running,
    Done,
    Failed,
    Canceled,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackfillChange {
    Create(Arc<Backfill>),
    /// Replaces the progress, unless that would move it backwards. During a failover, two nodes may run a job.
    Report {
        tenant: String,
        id: String,
        progress: BackfillProgress,
    },
    Cancel {
        tenant: String,
        id: String,
    },
}

impl Backfill {
    pub fn is_running(&self) -> bool {
        self.progress.state == BackfillState::Running
    }

    pub fn is_repair(&self) -> bool {
        self.mode == BackfillMode::Repair
    }
}

impl Backfills {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Backfill>> {
        self.0.iter()
    }

    pub fn get(&self, tenant: &str, id: &str) -> Option<&Arc<Backfill>> {
        self.iter().find(|job| job.tenant == tenant && job.id == id)
    }

    /// Returns whether it is a job's turn. A tenant's jobs run in order, so that each can read the earlier ones' series.
    pub fn is_current(&self, job: &Backfill) -> bool {
        self.iter().find(|other| other.tenant == job.tenant && other.is_running()).is_some_and(|it| it.id == job.id)
    }

    pub(super) fn drop_tenant(&mut self, tenant: &str) {
        self.0.retain(|job| job.tenant != tenant);
    }

    pub(super) fn change(&mut self, change: BackfillChange) -> Result<(), String> {
        match change {
            BackfillChange::Create(job) => return self.create(job),
            BackfillChange::Report { tenant, id, progress } => self.update(&tenant, &id, |current| {
                if progress.next_ms >= current.next_ms {
                    *current = progress;
                }
            }),
            BackfillChange::Cancel { tenant, id } => {
                self.update(&tenant, &id, |current| current.state = BackfillState::Canceled);
            }
        }
        Ok(())
    }

    fn create(&mut self, job: Arc<Backfill>) -> Result<(), String> {
        if self.get(&job.tenant, &job.id).is_some() {
            return Ok(());
        }
        let running = || self.iter().filter(|other| other.is_running());
        if running().filter(|other| other.tenant == job.tenant).count() >= RUNNING_PER_TENANT_MAX {
            return Err(format!("the tenant is at its limit of {RUNNING_PER_TENANT_MAX} unfinished backfills"));
        }
        if running().count() >= RUNNING_MAX {
            return Err(format!("the cluster is at its limit of {RUNNING_MAX} unfinished backfills"));
        }
        self.keep_newest(ENDED_PER_TENANT_MAX, |other| !other.is_running() && other.tenant == job.tenant);
        self.keep_newest(ENDED_MAX, |other| !other.is_running());
        self.0.push(job);
        Ok(())
    }

    fn keep_newest(&mut self, max: usize, is_counted: impl Fn(&Backfill) -> bool) {
        let excess = self.iter().filter(|job| is_counted(job)).count().saturating_sub(max);
        self.0.extract_if(.., |job| is_counted(job)).take(excess).for_each(drop);
    }

    fn update(&mut self, tenant: &str, id: &str, change: impl FnOnce(&mut BackfillProgress)) {
        let found = self.0.iter_mut().find(|job| job.tenant == tenant && job.id == id && job.is_running());
        let Some(job) = found.map(Arc::make_mut) else { return };
        change(&mut job.progress);
        if !job.is_running() {
            (job.rules, job.schedules) = (Arc::default(), BTreeMap::new());
        }
    }
}

#[cfg(test)]
mod tests;
