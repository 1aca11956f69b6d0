//! Turns a stored job into the plan of a replay.

use std::sync::Arc;

use pharos_cluster::meta::{Backfill, GroupSchedule};
use pharos_model::TimeRange;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::{Group, Rule};
use pharos_rules::replay::{Plan, Request};

use crate::App;
use crate::alerting::replay::{ClusterHistory, parse};

pub(super) fn has_recording_rules(group: &Group) -> bool {
    group.rules.iter().any(|rule| matches!(rule, Rule::Recording(_)))
}

/// Plans the evaluations whose results are not stored yet.
pub(super) async fn remaining(app: &App, job: &Backfill, history: &ClusterHistory) -> Result<Plan, String> {
    let configured = |mut group: Group| {
        let GroupSchedule { file_key, interval_ms, query_offset_ms } = job.schedules.get(&group.name)?.clone();
        group.rules.retain(|rule| matches!(rule, Rule::Recording(_)));
        group.query_offset_ms = Some(query_offset_ms);
        Some(Arc::new(ConfiguredGroup { file: job.file.clone(), file_key, group, interval_ms }))
    };
    let groups = parse(app, Arc::clone(&job.rules)).await?.groups.into_iter().filter_map(configured).collect();
    let interval_ms = job.schedules.values().map(|schedule| schedule.interval_ms).max().unwrap_or(0);
    let range = TimeRange::new(job.progress.next_ms, job.end_ms);
    let overlap_ms = interval_ms.min(range.start_ms - job.start_ms);
    Plan::new(&Request { groups, other_groups: Vec::new(), range, overlap_ms }, |_, _| true, history)
}
