//! The first request to each worker of a query that sends no [bundles](super::bundle), or does not know yet which steps it
//! will evaluate. It asks which selectors cannot match there, and carries the check of the results cache.
//!
//! Most selectors match the series of a few targets, and a fragment that finds nothing costs far more than this question.

use std::collections::BTreeMap;

use datafusion::logical_expr::LogicalPlan;
use futures::future::try_join_all;
use prometheus::IntCounter;

use super::boundary::leaves;
use super::channel::Channels;
use super::tracking::{Changes, Tracking};
use super::worker_request::{WorkerRequest, WorkerResponse, call, unexpected_response};
use crate::error::QueryError;
use crate::exec::{Probe, QueryContext, leaf_request};
use crate::placement::WorkerId;
use crate::source::partitions_of;

/// A worker responds on the threads that run Raft, so further selectors get their fragments without a probe.
pub(super) const PROBED_SELECTORS_MAX: usize = 32;

pub(crate) type Probes = BTreeMap<WorkerId, Vec<Probe>>;

/// Returns the probes for the selectors of a plan, and counts in `limited` those that exceed a limit.
pub(crate) fn probes_of(plan: &LogicalPlan, query: &QueryContext, limited: &IntCounter) -> Probes {
    let mut probes = Probes::new();
    // A scope rewrites selectors, and a query node has no index that could rule one out.
    let snapshot = query.snapshot.as_ref().filter(|snapshot| snapshot.is_on_replicas() && query.scope().is_none());
    let Some(snapshot) = snapshot else { return probes };
    let mut leaves = leaves(plan);
    for leaf in leaves.by_ref().take(PROBED_SELECTORS_MAX) {
        let request = leaf_request(&leaf.op, &leaf.grid, &query.tenant);
        limited.inc_by(u64::from(!Probe::fits(&request)));
        for share in snapshot.divide(partitions_of(&*query.source, &request)) {
            probes.entry(share.worker).or_default().push(Probe::of(&request, &share.units));
        }
    }
    limited.inc_by(leaves.count() as u64);
    probes
}

/// Finds the reads of a plan that select nothing, unless the query has already done so.
pub(crate) async fn find_empty_reads(
    channels: &dyn Channels,
    plan: &LogicalPlan,
    query: &QueryContext,
    limited: &IntCounter,
) -> Result<(), QueryError> {
    if query.empty_reads.get().is_some() {
        return Ok(());
    }
    let probes = probes_of(plan, query, limited);
    // A query for one target usually finds it, so another round trip would not pay.
    if probes.len() < 2 {
        return Ok(());
    }
    let calls = probes.into_iter().map(|(worker, probes)| prepare(channels, worker, query, None, probes));
    let responses = try_join_all(calls).await?;
    query.empty_reads.get_or_init(|| responses.into_iter().flat_map(|(_, empty)| empty).collect());
    Ok(())
}

/// Returns the changes that `tracking` asks for, and those of `probes` that select nothing.
pub(super) async fn prepare(
    channels: &dyn Channels,
    worker: WorkerId,
    query: &QueryContext,
    tracking: Option<Tracking>,
    probes: Vec<Probe>,
) -> Result<(Option<Changes>, Vec<Probe>), QueryError> {
    let read = query.read_id();
    let layout_epoch = query.layout_epoch;
    let request = WorkerRequest::Prepare { read, layout_epoch, tracking, probes: probes.clone() };
    match call(channels, &worker, &request).await? {
        WorkerResponse::Prepared { changes, are_empty } if are_empty.len() == probes.len() => {
            let empty = probes.into_iter().zip(are_empty).filter_map(|(probe, is_empty)| is_empty.then_some(probe));
            Ok((changes, empty.collect()))
        }
        _ => Err(unexpected_response(&worker)),
    }
}
