//! Applies a tenant's cluster-wide series limits to the fresh samples of a batch, before they are proposed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures::future::try_join_all;
use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch, SamplePosition};
use pharos_model::{Clock, PartitionId};
use pharos_replica::off_thread;

use super::routing::TenantRouting;
use super::{WriteRouter, is_small, unavailable};
use crate::guard::MemoryGuard;
use crate::series_limit::{GlobalLimits, Grant, Usage, Verdict};

/// A count takes no more metrics once their names have this size. The others wait for the next count.
const NAMES_BYTES_FULL: usize = 128 << 10;

/// The positions of the adjacent fresh samples of one series.
type Series = Range<usize>;

/// The result of one round. It must be kept until the admitted samples have been proposed.
#[derive(Debug, Default)]
pub(super) struct Admitted {
    /// The positions of the samples that need another round.
    pub waiting: Vec<usize>,
    _grant: Option<OpenGrant>,
}

/// Ends a grant when it is dropped, so that a canceled write frees its headroom.
#[derive(Debug)]
struct OpenGrant(Arc<Grant>, Arc<dyn Clock>);

impl Drop for OpenGrant {
    fn drop(&mut self) {
        self.0.ended_at.get_or_init(|| self.1.monotonic());
    }
}

impl WriteRouter {
    /// Leaves only the admitted samples in `pending`, and adds the refused ones to `outcome`.
    pub(super) async fn apply_global_limits(
        &self,
        guard: &MemoryGuard,
        batch: &Arc<SampleBatch>,
        routing: &Arc<TenantRouting>,
        pending: &mut [bool],
        outcome: &mut AppendOutcome,
    ) -> Result<Admitted, AppendError> {
        let limits = self.limits.load().write_limits(&batch.tenant).global;
        if limits == GlobalLimits::default() || !pending.contains(&true) {
            return Ok(Admitted::default());
        }
        let limits = limits.times(self.copies(routing).into());
        let series = pending_series(batch, pending);
        let usage = self.usage(guard, batch, routing, &series, limits).await;
        // Far from the limits, it does not matter which of the series are new.
        let all_fit = |verdicts: &[Verdict]| verdicts.iter().all(|verdict| *verdict == Verdict::Admit);
        if let (_, Some(grant)) = self.decide(batch, &series, &usage, all_fit) {
            return Ok(Admitted { waiting: Vec::new(), _grant: Some(grant) });
        }

        // The lookup follows the count, so a series that was counted is never mistaken for a new one.
        let series = self.new_series(guard, batch, routing, series).await?;
        let (verdicts, grant) = self.decide(batch, &series, &usage, |verdicts| verdicts.contains(&Verdict::Admit));
        let mut waiting = Vec::new();
        for (samples, verdict) in series.into_iter().zip(verdicts).filter(|(_, verdict)| *verdict != Verdict::Admit) {
            pending[samples.clone()].fill(false);
            if verdict == Verdict::Wait {
                waiting.extend(samples);
            } else {
                self.stores.metrics().count_over_series_limit(samples.len());
                outcome.limit_refusal.get_or_insert_with(|| usage.explain(&batch.tenant, metric_of(batch, &samples)));
                outcome.rejected.extend(samples.map(|at| (SamplePosition::Fresh(at), RejectReason::SeriesLimit)));
            }
        }
        Ok(Admitted { waiting, _grant: grant })
    }

    async fn usage(
        &self,
        guard: &MemoryGuard,
        batch: &SampleBatch,
        routing: &Arc<TenantRouting>,
        series: &[Series],
        limits: GlobalLimits,
    ) -> Usage {
        let metrics = if limits.series_per_metric.is_some() { metric_names(batch, series) } else { Vec::new() };
        let nodes = self.cluster.meta().topology().borrow().current_members().count() as u64;
        let partitions = routing.newest_layout().partitions().collect();
        let counted_at = self.clock.monotonic();
        Usage { limits, counts: guard.count_series(&batch.tenant, partitions, &metrics).await, counted_at, nodes }
    }

    /// Decides as if all `series` were new, and grants the admitted ones if `is_final` accepts the verdicts.
    fn decide(
        &self,
        batch: &SampleBatch,
        series: &[Series],
        usage: &Usage,
        is_final: impl FnOnce(&[Verdict]) -> bool,
    ) -> (Vec<Verdict>, Option<OpenGrant>) {
        let (mut ledger, now) = (self.ledger.lock(), self.clock.monotonic());
        let metrics = series.iter().map(|series| metric_of(batch, series));
        let (verdicts, admitted) = ledger.decide(&batch.tenant, usage, metrics, now);
        let grant = is_final(&verdicts).then(|| ledger.grant(&batch.tenant, admitted, now));
        (verdicts, grant.map(|grant| OpenGrant(grant, Arc::clone(&self.clock))))
    }

    /// Returns those of the series that do not exist, in the order of the batch.
    async fn new_series(
        &self,
        guard: &MemoryGuard,
        batch: &Arc<SampleBatch>,
        routing: &Arc<TenantRouting>,
        series: Vec<Series>,
    ) -> Result<Vec<Series>, AppendError> {
        let (own, routing) = (Arc::clone(batch), Arc::clone(routing));
        let group = move || {
            let mut by_partition = BTreeMap::<PartitionId, Vec<Series>>::new();
            for samples in series {
                let first = &own.fresh[samples.start];
                let partition = routing.partition_of(&first.labels, first.sample.ts);
                by_partition.entry(partition).or_default().push(samples);
            }
            by_partition
        };
        let by_partition = if is_small(batch) { group() } else { off_thread(group).await };
        let lookups = by_partition.into_iter().map(|(partition, series)| new_in(guard, batch, partition, series));
        let mut new = try_join_all(lookups).await?.concat();
        new.sort_unstable_by_key(|samples| samples.start);
        Ok(new)
    }
}

async fn new_in(
    guard: &MemoryGuard,
    batch: &SampleBatch,
    partition: PartitionId,
    series: Vec<Series>,
) -> Result<Vec<Series>, AppendError> {
    let labels: Vec<_> = series.iter().map(|samples| &batch.fresh[samples.start].labels).collect();
    let exist = guard.exist(partition, &batch.tenant, &labels).await;
    let exist = exist.ok_or_else(|| unavailable(format!("partition {partition}: no leader can look up series")))?;
    Ok(series.into_iter().zip(exist).filter(|(_, exists)| !exists).map(|(samples, _)| samples).collect())
}

fn pending_series(batch: &SampleBatch, pending: &[bool]) -> Vec<Series> {
    let mut found: Vec<Series> = Vec::new();
    for at in (0..pending.len()).filter(|at| pending[*at]) {
        match found.last_mut() {
            Some(last) if last.end == at && batch.fresh[last.start].labels == batch.fresh[at].labels => last.end += 1,
            _ => found.push(at..at + 1),
        }
    }
    found
}

fn metric_names(batch: &SampleBatch, series: &[Series]) -> Vec<String> {
    let (mut names, mut bytes) = (BTreeSet::new(), 0);
    for name in series.iter().map(|series| metric_of(batch, series)) {
        if bytes < NAMES_BYTES_FULL && names.insert(name) {
            bytes += name.len();
        }
    }
    names.into_iter().map(str::to_owned).collect()
}

fn metric_of<'a>(batch: &'a SampleBatch, series: &Series) -> &'a str {
    batch.fresh[series.start].labels.metric_name().unwrap_or_default()
}
