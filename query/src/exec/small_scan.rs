//! Decides whether a scan is too small to be worth reading on several threads.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlan;

use super::context::QueryContext;
use super::logical::QueryNode;
use super::operator_exec::{Operator, OperatorExec};
use super::select::{check_units, leaf_request};
use crate::error::fail;
use crate::plan::Op;
use crate::source::{ReadUnit, SelectRequest, partitions_of};

/// A scan of at most this many samples and steps takes a few milliseconds. Waking other threads and merging their
/// results would add a large share to that.
const SMALL_SCAN_SAMPLES_MAX: u64 = 1 << 19;
/// The fixed cost of a series, in samples.
const SERIES_SAMPLES: u64 = 100;
/// The assumed time between two samples. A wrong guess only costs time.
const SAMPLE_INTERVAL_MS: u64 = 15_000;

/// Returns whether a local leaf should be read as a single execution partition.
pub(crate) fn is_small(leaf: &QueryNode, query: &QueryContext) -> bool {
    let request = leaf_request(&leaf.op, &leaf.grid, &query.tenant);
    // A large selection from one partition is still spread over threads, series by series.
    if query.source.partition_of(query.source.era_at(request.range.start_ms), &request).is_some() {
        return true;
    }
    has_few_samples(query, &Vec::from_iter(partitions_of(&*query.source, &request)), &request, leaf.grid.n)
}

/// Returns the plan of a fragment, with a single execution partition if its scan is small. Only the worker can tell.
pub(crate) async fn fit_fragment(plan: Arc<dyn ExecutionPlan>, query: &QueryContext) -> Result<Arc<dyn ExecutionPlan>> {
    let has_several = leaf_of(&*plan).is_some_and(|leaf| leaf.partitions > 1);
    Ok(if has_several && is_small_fragment(&plan, query).await? { with_one_partition(&plan) } else { plan })
}

/// Returns whether the scan of a fragment is known to be small.
pub(crate) async fn is_small_fragment(plan: &Arc<dyn ExecutionPlan>, query: &QueryContext) -> Result<bool> {
    let Some(Operator { op, grid, share: Some(share), .. }) = leaf_of(&**plan).cloned() else { return Ok(false) };
    check_units(&share.units, query.source.partitions()).map_err(fail)?;
    let request = leaf_request(&op, &grid, &query.tenant);
    query.source.prepare(&share.units, &request).await.map_err(fail)?;
    Ok(has_few_samples(query, &share.units, &request, grid.n))
}

fn leaf_of(plan: &dyn ExecutionPlan) -> Option<&Operator> {
    match plan.downcast_ref::<OperatorExec>() {
        Some(node) if matches!(node.op(), Op::Scan(_) | Op::Raw { .. }) => Some(node.operator()),
        _ => leaf_of(&**plan.children().into_iter().next()?),
    }
}

fn with_one_partition(plan: &Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    let mut inputs = plan.children().into_iter().map(with_one_partition);
    match plan.downcast_ref::<OperatorExec>() {
        Some(node) => Arc::new(node.with_one_partition(inputs.collect())),
        // Other nodes only gather partitions.
        None => inputs.next().unwrap_or_else(|| Arc::clone(plan)),
    }
}

fn has_few_samples(query: &QueryContext, units: &[ReadUnit], request: &SelectRequest, steps: usize) -> bool {
    let span_ms = if request.newest_only { 0 } else { request.range.end_ms.abs_diff(request.range.start_ms) };
    let per_series = SERIES_SAMPLES + span_ms / SAMPLE_INTERVAL_MS + steps as u64;
    let series = query.source.series_bound(units, request);
    series.is_some_and(|series| (series as u64).saturating_mul(per_series) <= SMALL_SCAN_SAMPLES_MAX)
}
