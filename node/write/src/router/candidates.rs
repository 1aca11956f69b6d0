//! Finds the series of a batch that may be new. A sender also uses labels for an existing series whose handle it lacks.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::try_join_all;
use pharos_append::{AppendError, SampleBatch};
use pharos_model::{LabelSet, PartitionId};

use super::routing::TenantRouting;
use super::unavailable;
use crate::guard::{MemoryGuard, Plan, Scope};

/// A series that may be new.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// The positions of its adjacent fresh samples.
    pub samples: Range<usize>,
    /// Why the plan refuses it, unless it exists.
    pub refusal: Option<Scope>,
    /// Whether it has to wait for a release of ended series, unless it exists.
    pub is_held: bool,
}

impl Candidate {
    pub(super) fn labels<'a>(&self, batch: &'a SampleBatch) -> &'a LabelSet {
        &batch.fresh[self.samples.start].labels
    }

    pub(super) fn metric<'a>(&self, batch: &'a SampleBatch) -> &'a str {
        self.labels(batch).metric_name().unwrap_or_default()
    }
}

/// Groups the pending samples by series. The others were stored or rejected in an earlier round.
pub(super) fn pending_series(batch: &SampleBatch, pending: &[bool]) -> Vec<Candidate> {
    let mut found: Vec<Candidate> = Vec::new();
    for at in (0..pending.len()).filter(|at| pending[*at]) {
        match found.last_mut().map(|last| &mut last.samples) {
            Some(last) if last.end == at && batch.fresh[last.start].labels == batch.fresh[at].labels => last.end += 1,
            _ => found.push(Candidate { samples: at..at + 1, refusal: None, is_held: false }),
        }
    }
    found
}

/// Series by the partition in which they are looked up. Those under `None` need no lookup.
type Lookups = BTreeMap<Option<PartitionId>, Vec<Candidate>>;

/// Marks the series that the plan would refuse or hold. Only they are looked up, unless the tenant is near a series limit.
pub(super) fn group_lookups(
    batch: &SampleBatch,
    routing: &TenantRouting,
    plan: &Plan,
    series: Vec<Candidate>,
    is_near_limit: bool,
) -> Lookups {
    let mut lookups = Lookups::new();
    for mut series in series {
        let first = &batch.fresh[series.samples.start];
        let partition = routing.partition_of(&first.labels, first.sample.ts);
        let at = usize::from(partition.0);
        let metric = series.metric(batch);
        series.refusal = plan.refusal(at, &batch.tenant, metric);
        series.is_held = series.refusal.is_none() && plan.holds(at, &batch.tenant, metric);
        lookups
            .entry((is_near_limit || series.refusal.is_some() || series.is_held).then_some(partition))
            .or_default()
            .push(series);
    }
    lookups
}

/// Returns the series that were not found in their partitions, in the order of the batch.
pub(super) async fn without_existing(
    guard: &MemoryGuard,
    batch: &SampleBatch,
    lookups: Lookups,
) -> Result<Vec<Candidate>, AppendError> {
    let look_up = |(partition, series): (Option<PartitionId>, Vec<Candidate>)| async move {
        let Some(partition) = partition else { return Ok::<_, AppendError>(series) };
        let labels: Vec<_> = series.iter().map(|series| series.labels(batch)).collect();
        let exist = guard.exist(partition, &batch.tenant, &labels).await;
        let exist = exist.ok_or_else(|| unavailable(format!("partition {partition}: no leader can look up series")))?;
        Ok(series.into_iter().zip(exist).filter(|(_, exists)| !exists).map(|(series, _)| series).collect())
    };
    let mut series: Vec<_> = try_join_all(lookups.into_iter().map(look_up)).await?.into_iter().flatten().collect();
    series.sort_unstable_by_key(|series| series.samples.start);
    Ok(series)
}
