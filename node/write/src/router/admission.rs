//! Appends a batch that may create series, under the plan of the memory guard and the tenant's series limits.
//!
//! New series that the plan refuses are never proposed, so they cost neither WAL nor replication. The others are
//! proposed with a ceiling. Reaching a ceiling only means that memory must be measured again, so the samples that it
//! holds back are proposed again under the next plan.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch, SamplePosition};
use pharos_model::PartitionId;
use tokio::time::{Instant, sleep, timeout_at};

use super::route::Route;
use super::routing::TenantRouting;
use super::split::Selection;
use super::{RETRY_AFTER, WriteRouter, is_small, unavailable};
use crate::guard::{Ceiling, MemoryGuard, Plan, Scope};

/// Maximum time for which a batch waits for higher ceilings or for headroom. The sender is then asked to retry.
const DELAY_MAX: Duration = Duration::from_secs(10);
/// The pause of a batch while other writes hold all of this node's share of the headroom.
const HEADROOM_PAUSE: Duration = Duration::from_millis(25);

/// The adjacent fresh samples of a series that is refused unless it exists.
#[derive(Debug)]
struct Candidate {
    samples: Range<usize>,
    scope: Scope,
}

impl WriteRouter {
    pub(super) async fn append_guarded(
        &self,
        guard: &MemoryGuard,
        batch: &Arc<SampleBatch>,
        route: &Route,
        outcome: &mut AppendOutcome,
    ) -> Result<(), AppendError> {
        let deadline = Instant::now() + DELAY_MAX;
        let (mut pending, mut is_repeat) = (vec![true; batch.fresh.len()], false);
        loop {
            let plan = guard.plan();
            let refused = self.find_refused(guard, &plan, batch, &pending, &route.routing).await?;
            refused.iter().for_each(|series| pending[series.samples.clone()].fill(false));
            let mut admitted = self.apply_global_limits(guard, batch, &route.routing, &mut pending, outcome).await?;
            let (waiting, has_progress) = (std::mem::take(&mut admitted.waiting), pending.contains(&true));
            let ceilings = self.ceilings(&plan, batch);
            let delayed = self
                .propose(batch, route, Selection { fresh: Some(pending), is_repeat, ceilings, times: None }, outcome)
                .await?;
            drop(admitted);
            record_refused(guard, &plan, batch, &refused, outcome);
            if delayed.is_empty() && waiting.is_empty() {
                return Ok(());
            }
            let next_round = async {
                if !delayed.is_empty() {
                    guard.next_plan(delayed.len()).await;
                } else if !has_progress {
                    sleep(HEADROOM_PAUSE).await;
                }
            };
            if Instant::now() >= deadline || timeout_at(deadline, next_round).await.is_err() {
                return Err(AppendError::Overloaded { limit: "creation of new series", retry_after: RETRY_AFTER });
            }
            (pending, is_repeat) = (vec![false; batch.fresh.len()], true);
            delayed.into_iter().chain(waiting).for_each(|at| pending[at] = true);
        }
    }

    /// Returns the ceiling of each partition. A ceiling in series is omitted if the tenant's own limit is as low.
    fn ceilings(&self, plan: &Plan, batch: &SampleBatch) -> Vec<Option<Ceiling>> {
        let series_max = self.limits.load().of(&batch.tenant);
        let is_needed = |ceiling: &Ceiling| !matches!(ceiling, Ceiling::Series(series) if *series >= series_max);
        let partitions = 0..usize::from(self.cluster.partitions());
        partitions.map(|partition| plan.ceiling(partition, &batch.tenant).filter(is_needed)).collect()
    }

    /// Returns the pending series that the plan refuses and that do not exist yet.
    async fn find_refused(
        &self,
        guard: &MemoryGuard,
        plan: &Arc<Plan>,
        batch: &Arc<SampleBatch>,
        pending: &[bool],
        routing: &Arc<TenantRouting>,
    ) -> Result<Vec<Candidate>, AppendError> {
        if !plan.restricts(&batch.tenant) {
            return Ok(Vec::new());
        }
        let by_partition = if is_small(batch) {
            candidates(plan, batch, pending, routing)
        } else {
            let (plan, batch, pending) = (Arc::clone(plan), Arc::clone(batch), pending.to_vec());
            let routing = Arc::clone(routing);
            let found = tokio::task::spawn_blocking(move || candidates(&plan, &batch, &pending, &routing)).await;
            found.map_err(|panicked| unavailable(panicked.to_string()))?
        };
        let lookups = by_partition.into_iter().map(|(partition, found)| keep_new(guard, batch, partition, found));
        let refused: Result<Vec<_>, _> = join_all(lookups).await.into_iter().collect();
        Ok(refused?.into_iter().flatten().collect())
    }
}

fn candidates(
    plan: &Plan,
    batch: &SampleBatch,
    pending: &[bool],
    routing: &Arc<TenantRouting>,
) -> BTreeMap<PartitionId, Vec<Candidate>> {
    let (mut found, mut end) = (BTreeMap::<_, Vec<_>>::new(), 0);
    for series in batch.fresh.chunk_by(|a, b| a.labels == b.labels) {
        let (labels, last) = (&series[0].labels, end + series.len());
        // The first samples of a series may have been stored or rejected in an earlier round.
        let first = (end..last).find(|at| pending[*at]);
        end = last;
        let Some(first) = first else { continue };
        let partition = routing.partition_of(labels, batch.fresh[first].sample.ts);
        let metric = labels.metric_name().unwrap_or_default();
        if let Some(scope) = plan.refusal(usize::from(partition.0), &batch.tenant, metric) {
            found.entry(partition).or_default().push(Candidate { samples: first..last, scope });
        }
    }
    found
}

async fn keep_new(
    guard: &MemoryGuard,
    batch: &SampleBatch,
    partition: PartitionId,
    candidates: Vec<Candidate>,
) -> Result<Vec<Candidate>, AppendError> {
    let series: Vec<_> = candidates.iter().map(|candidate| &batch.fresh[candidate.samples.start].labels).collect();
    let exist = guard.exist(partition, &batch.tenant, &series).await;
    let exist = exist.ok_or_else(|| unavailable(format!("partition {partition}: no leader can look up series")))?;
    Ok(candidates.into_iter().zip(exist).filter(|(_, exists)| !exists).map(|(candidate, _)| candidate).collect())
}

fn record_refused(
    guard: &MemoryGuard,
    plan: &Plan,
    batch: &SampleBatch,
    refused: &[Candidate],
    outcome: &mut AppendOutcome,
) {
    for Candidate { samples, scope } in refused {
        guard.count_refused(*scope, samples.len());
        outcome.rejected.extend(samples.clone().map(|at| (SamplePosition::Fresh(at), RejectReason::MemoryLimit)));
    }
    if let Some(widest) = refused.iter().max_by_key(|series| series.scope) {
        let metric = batch.fresh[widest.samples.start].labels.metric_name();
        outcome.memory_refusal = Some(plan.explain(widest.scope, &batch.tenant, metric));
    }
}
