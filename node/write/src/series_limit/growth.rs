//! Chooses the offenders of the tenants that are near a series limit, and remembers what was refused, so that the tenant
//! can be told. It has no clock and does no IO.
//!
//! An offender has a label that [explodes](super::values), and has grown since its tenant came near the limit. Growth is
//! the difference between two counts of the whole cluster, so series that have ended are not part of it.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::labels::USAGE_METRIC;
use pharos_model::{LabelSet, TenantId, TimestampMs};

use super::values::{NewValues, ValueSample};
use super::{Usage, limit_of_offenders, percent_of};
use crate::offender::Offender;
use crate::reserve::is_of_alerting;

/// A metric is forgotten when it has had no new series for this long, and a refusal when it has not been repeated.
const QUIET_MS: u64 = 5 * 60_000;
/// A tenant counts as growing while it gains this part of its limit in each [`QUIET_MS`].
const STEP_PERCENT: u64 = 1;
/// Maximum number of metrics that are watched in one tenant, and of refusals that are kept for one and for all tenants.
const METRICS_MAX: usize = 256;
const TENANT_REFUSALS_MAX: usize = 16;
const REFUSALS_MAX: usize = 512;
/// A metric, a label or a job with a longer name is not blamed.
const NAME_BYTES_MAX: usize = 512;

/// What this node knows about the growth of the tenants that have limits.
#[derive(Debug, Default)]
pub(crate) struct GrowthWatch {
    tenants: BTreeMap<TenantId, Watched>,
}

#[derive(Debug, Default)]
struct Watched {
    used_ms: TimestampMs,
    /// The count at the last step of growth, or the lowest one since, and the time of that step.
    level: u64,
    stepped_ms: TimestampMs,
    growing_since_ms: TimestampMs,
    metrics: BTreeMap<String, Growth>,
    values: NewValues,
    /// The causes of refusals, each with the time of the last one.
    refusals: Vec<(Offender, TimestampMs)>,
}

#[derive(Debug)]
struct Growth {
    lowest: u64,
    /// The last count, together with the series that were waiting to be created then.
    wanted: u64,
    wanted_ms: TimestampMs,
    since_ms: TimestampMs,
    /// The job and the label that explode. An empty job stands for all.
    cause: Option<(String, String)>,
    /// The new series with that label in other jobs.
    in_other_jobs: u64,
}

impl GrowthWatch {
    /// Takes in a count of a tenant's series.
    pub(crate) fn note_count(&mut self, tenant: &TenantId, usage: &Usage, now_ms: TimestampMs) {
        let watched = self.watched(tenant, now_ms);
        let series = usage.counts.series;
        if is_quiet(watched.stepped_ms, now_ms) {
            watched.growing_since_ms = now_ms;
        }
        let limit = usage.limits.series.or(usage.limits.series_per_metric).unwrap_or(0);
        if series >= watched.level + percent_of(limit, STEP_PERCENT) {
            watched.level = series;
            watched.stepped_ms = now_ms;
        }
        watched.level = watched.level.min(series);
    }

    /// Takes in the new series of a tenant that is near a limit. Returns those whose metrics have no known cause yet.
    pub(crate) fn note_new<'a>(
        &mut self,
        tenant: &TenantId,
        usage: &Usage,
        series: &[&'a LabelSet],
        now_ms: TimestampMs,
    ) -> Vec<&'a LabelSet> {
        let metric_of = |labels: &'a LabelSet| labels.metric_name().unwrap_or_default();
        let mut new = BTreeMap::<&str, u64>::new();
        series.iter().for_each(|labels| *new.entry(metric_of(labels)).or_default() += 1);
        new.retain(|metric, _| !is_of_alerting(metric) && metric.len() <= NAME_BYTES_MAX);

        let watched = self.watched(tenant, now_ms);
        for (metric, new) in new {
            let Some(&counted) = usage.counts.metrics.get(metric) else { continue };
            let since_ms = watched.growing_since_ms;
            let first =
                Growth { lowest: counted, wanted: 0, wanted_ms: now_ms, since_ms, cause: None, in_other_jobs: 0 };
            let growth = watched.metrics.entry(metric.to_owned()).or_insert(first);
            growth.lowest = growth.lowest.min(counted);
            growth.wanted = counted + new;
            growth.wanted_ms = now_ms;
        }
        watched.forget_slowest();

        let lacks_cause =
            |labels: &&'a LabelSet| watched.metrics.get(metric_of(labels)).is_some_and(|it| it.cause.is_none());
        series.iter().copied().filter(lacks_cause).collect()
    }

    /// Takes in label values of new series, and the positions of those that the tenant already has.
    pub(crate) fn note_values(
        &mut self,
        tenant: &TenantId,
        sample: &ValueSample<'_>,
        known: &BTreeSet<usize>,
        now_ms: TimestampMs,
    ) {
        let watched = self.watched(tenant, now_ms);
        for origin in watched.values.add(sample, known) {
            if let Some(growth) = watched.metrics.get_mut(origin.metric)
                && origin.job().len().max(origin.label.len()) <= NAME_BYTES_MAX
            {
                growth.cause.get_or_insert_with(|| (origin.job().to_owned(), origin.label.to_owned()));
            }
        }
    }

    /// Takes in new series once. A label that also grows in other jobs, as that of a shared library does, is blamed in all.
    pub(crate) fn note_jobs(&mut self, tenant: &TenantId, usage: &Usage, series: &[&LabelSet]) {
        let Some(watched) = self.tenants.get_mut(tenant) else { return };
        for labels in series {
            if let Some(growth) = watched.metrics.get_mut(labels.metric_name().unwrap_or_default())
                && let Some((job, label)) = &mut growth.cause
                && labels.get_or_empty("job") != job.as_str()
                && labels.get(label).is_some()
            {
                growth.in_other_jobs += 1;
                if growth.in_other_jobs > growth_max(usage) {
                    job.clear();
                }
            }
        }
    }

    /// Returns the metrics that have grown too much. Those that explode by the same label and job count together.
    pub(crate) fn offenders(&self, tenant: &TenantId, usage: &Usage) -> Vec<Offender> {
        let Some(watched) = self.tenants.get(tenant) else { return Vec::new() };

        let mut by_cause = BTreeMap::<&(String, String), u64>::new();
        for growth in watched.metrics.values() {
            if let Some(cause) = &growth.cause {
                *by_cause.entry(cause).or_default() += growth.series();
            }
        }
        let is_offender =
            |growth: &Growth| growth.cause.as_ref().is_some_and(|cause| by_cause[cause] > growth_max(usage));
        let offenders = watched.metrics.iter().filter(|(_, growth)| is_offender(growth));
        offenders.map(|(metric, _)| watched.describe(tenant, metric)).collect()
    }

    /// Records that a global limit has refused a new series.
    pub(crate) fn note_refused(&mut self, tenant: &TenantId, usage: &Usage, series: &LabelSet, now_ms: TimestampMs) {
        let metric = series.metric_name().unwrap_or_default();
        if metric == USAGE_METRIC {
            return;
        }

        let watched = self.watched(tenant, now_ms);
        let is_known_here = watched.metrics.get(metric).is_some_and(|growth| growth.cause.is_some());
        let is_offender = usage.offender(series).is_some();
        // Only the node that has found an offender reports it, or two nodes would keep it alive for each other.
        if is_offender && !is_known_here {
            return;
        }
        let is_named = (is_offender || !usage.is_tenant_full(series)) && metric.len() <= NAME_BYTES_MAX;
        watched.note_refusal(tenant, if is_named { metric } else { "" }, now_ms);
    }

    /// Records that the limit of a partition has refused new series.
    pub(crate) fn note_refused_by_partition(&mut self, tenant: &TenantId, now_ms: TimestampMs) {
        self.watched(tenant, now_ms).note_refusal(tenant, "", now_ms);
    }

    /// Forgets what has been quiet, and returns the causes of the remaining refusals. One without a metric means that all
    /// new series of its tenant were refused.
    pub(crate) fn recent_refusals(&mut self, now_ms: TimestampMs) -> Vec<Offender> {
        self.tenants.retain(|_, watched| !is_quiet(watched.used_ms, now_ms));
        for watched in self.tenants.values_mut() {
            watched.refusals.retain(|(_, at_ms)| !is_quiet(*at_ms, now_ms));
            watched.metrics.retain(|_, growth| !is_quiet(growth.wanted_ms, now_ms));
            if watched.metrics.is_empty() {
                watched.values = NewValues::default();
            }
        }

        let refusals = self.tenants.values().flat_map(|watched| &watched.refusals);
        refusals.take(REFUSALS_MAX).map(|(offender, _)| offender.clone()).collect()
    }

    fn watched(&mut self, tenant: &TenantId, now_ms: TimestampMs) -> &mut Watched {
        let first = || Watched { stepped_ms: now_ms, growing_since_ms: now_ms, ..Watched::default() };
        let watched = self.tenants.entry(tenant.clone()).or_insert_with(first);
        watched.used_ms = now_ms;
        watched
    }
}

impl Watched {
    fn describe(&self, tenant: &TenantId, metric: &str) -> Offender {
        let growth = self.metrics.get(metric);
        let (job, label) = growth.and_then(|growth| growth.cause.clone()).unwrap_or_default();
        let since_ms = growth.map(|growth| growth.since_ms);
        Offender { tenant: tenant.to_string(), metric: metric.to_owned(), label, job, since_ms }
    }

    fn note_refusal(&mut self, tenant: &TenantId, metric: &str, now_ms: TimestampMs) {
        self.refusals.retain(|(offender, _)| offender.metric != metric);
        if self.refusals.len() < TENANT_REFUSALS_MAX {
            self.refusals.push((self.describe(tenant, metric), now_ms));
        }
    }

    fn forget_slowest(&mut self) {
        if self.metrics.len() > METRICS_MAX {
            let mut ranked: Vec<_> = std::mem::take(&mut self.metrics).into_iter().collect();
            ranked.sort_by_key(|(_, growth)| std::cmp::Reverse(growth.series()));
            self.metrics = ranked.into_iter().take(METRICS_MAX).collect();
        }
    }
}

impl Growth {
    fn series(&self) -> u64 {
        self.wanted.saturating_sub(self.lowest)
    }
}

/// Returns half of the room that offenders leave to the others, so that one that is found late leaves some too.
fn growth_max(usage: &Usage) -> u64 {
    let room = |limit: u64| limit.saturating_sub(usage.counts.series.max(limit_of_offenders(limit)));
    usage.limits.series.map_or(u64::MAX, |limit| room(limit) / 2)
}

/// A clock that is set back must not keep anything for longer.
fn is_quiet(at_ms: TimestampMs, now_ms: TimestampMs) -> bool {
    at_ms.abs_diff(now_ms) >= QUIET_MS
}

#[cfg(test)]
mod tests;
