//! Counts a tenant's series, and judges those of a batch by the tenant's cluster-wide limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_append::SampleBatch;
use pharos_model::labels::USAGE_METRIC;
use pharos_model::{Clock, TenantId};
use pharos_watch::Latest;

use super::WriteRouter;
use super::candidates::Candidate;
use super::routing::TenantRouting;
use crate::guard::MemoryGuard;
use crate::offender::Offender;
use crate::reserve::ALERTING_METRICS;
use crate::series_limit::{GlobalLimits, Grant, Usage, ValueSample, Verdict};

/// A count takes no more metrics once their names have this size. The others wait for the next count.
const NAMES_BYTES_FULL: usize = 128 << 10;

/// Ends a grant when it is dropped, so that a canceled write frees its headroom.
#[derive(Debug)]
pub(super) struct OpenGrant(Arc<Grant>, Arc<dyn Clock>);

impl Drop for OpenGrant {
    fn drop(&mut self) {
        self.0.ended_at.get_or_init(|| self.1.monotonic());
    }
}

impl WriteRouter {
    /// Returns whether any tenant may have a limit on all of its series.
    pub fn has_series_limits(&self) -> bool {
        let limits = self.limits.load();
        let of_patterns = limits.patterns.iter().map(|it| &it.write_limits);
        limits
            .write_limits
            .values()
            .chain(of_patterns)
            .chain([&limits.default_write_limits])
            .any(|it| it.global.series.is_some())
    }

    /// Returns the limits that are in effect, or `None` if the tenant has none.
    pub(super) fn global_limits(&self, tenant: &TenantId, routing: &TenantRouting) -> Option<GlobalLimits> {
        let limits = self.limits.load().write_limits(tenant).global;
        (limits != GlobalLimits::default()).then(|| limits.times(self.copies(routing).into()))
    }

    pub(super) async fn usage(
        &self,
        guard: &MemoryGuard,
        batch: &SampleBatch,
        routing: &TenantRouting,
        series: &[Candidate],
        limits: GlobalLimits,
    ) -> Usage {
        let mut metrics = metric_names(batch, series);
        metrics.push(USAGE_METRIC.to_owned());
        metrics.extend(ALERTING_METRICS.map(str::to_owned));
        let nodes = self.cluster.meta().topology().latest().current_members().count() as u64;
        let partitions = routing.newest_layout().partitions().collect();
        let counted_at = self.clock.monotonic();
        let mut counts = guard.count_series(&batch.tenant, partitions, &metrics, &[]).await;
        counts.series = counts.competing_with(series.iter().map(|series| series.metric(batch)));
        Usage { limits, counts, counted_at, nodes, offenders: Vec::new() }
    }

    /// Records the growth that new `series` mean, and returns the tenant's offenders if it is near a limit. The label values
    /// of a batch are examined only in its first round, because that costs a request to each leader.
    pub(super) async fn find_offenders(
        &self,
        guard: &MemoryGuard,
        batch: &SampleBatch,
        routing: &TenantRouting,
        series: &[Candidate],
        usage: &Usage,
        is_repeat: bool,
    ) -> Vec<Offender> {
        let tenant = &batch.tenant;
        let now_ms = self.clock.now_ms();
        if series.iter().all(|series| series.metric(batch) == USAGE_METRIC) {
            return Vec::new();
        }
        guard.growth.lock().note_count(tenant, usage, now_ms);
        if !usage.is_near_limit(series.len()) {
            return Vec::new();
        }

        let series: Vec<_> = series.iter().map(|series| series.labels(batch)).collect();
        let unexplained = guard.growth.lock().note_new(tenant, usage, &series, now_ms);
        if !is_repeat {
            let sample = ValueSample::from_series(&unexplained);
            let values = sample.values();
            if !values.is_empty() {
                let partitions = routing.newest_layout().partitions().collect();
                let known = guard.count_series(tenant, partitions, &[], &values).await.known_values;
                guard.growth.lock().note_values(tenant, &sample, &known, now_ms);
            }
            guard.growth.lock().note_jobs(tenant, usage, &series);
        }

        let mut offenders = guard.growth.lock().offenders(tenant, usage);
        offenders.extend(guard.plan().offenders_of_limits().iter().filter(|it| it.tenant == tenant.as_str()).cloned());
        offenders
    }

    /// Returns whether all `series` would be admitted now, even if all of them were new.
    pub(super) fn all_fit(&self, batch: &SampleBatch, series: &[Candidate], usage: &Usage) -> bool {
        let labels = series.iter().map(|series| series.labels(batch));
        let (verdicts, _) = self.ledger.lock().decide(&batch.tenant, usage, labels, self.clock.monotonic());
        verdicts.iter().all(|verdict| *verdict == Verdict::Admit)
    }

    /// Decides as if all `series` were new, and reserves headroom for the admitted ones.
    pub(super) fn grant(
        &self,
        batch: &SampleBatch,
        series: &[Candidate],
        usage: &Usage,
    ) -> (Vec<Verdict>, Option<OpenGrant>) {
        let mut ledger = self.ledger.lock();
        let now = self.clock.monotonic();
        let labels = series.iter().map(|series| series.labels(batch));
        let (verdicts, admitted) = ledger.decide(&batch.tenant, usage, labels, now);
        let grant = (admitted.series > 0).then(|| ledger.grant(&batch.tenant, admitted, now));
        (verdicts, grant.map(|grant| OpenGrant(grant, Arc::clone(&self.clock))))
    }
}

fn metric_names(batch: &SampleBatch, series: &[Candidate]) -> Vec<String> {
    let mut names = BTreeSet::new();
    let mut bytes = 0;
    for name in series.iter().map(|series| series.metric(batch)) {
        if bytes < NAMES_BYTES_FULL && names.insert(name) {
            bytes += name.len();
        }
    }
    names.into_iter().map(str::to_owned).collect()
}
