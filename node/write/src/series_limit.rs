//! Decides which new series fit into a tenant's cluster-wide limits. It has no clock and does no IO. See
//! `docs/adr/0032-global-series-limits.md`.
//!
//! Invariant: a series is refused only if the leaders have counted as many series as the limit allows its metric.
//! Series that this node has admitted since may or may not be in that count, so they only make others wait for the next.

mod growth;
mod values;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use pharos_model::labels::USAGE_METRIC;
use pharos_model::{LabelSet, TenantId};
use serde::{Deserialize, Serialize};

use crate::offender::Offender;
use crate::reserve::{is_of_alerting, with_reserve};
pub(crate) use growth::GrowthWatch;
pub(crate) use values::{LabelValue, ValueSample};

/// An older count admits nothing, so grants need to be remembered only for this long after their end.
const COUNT_AGE_MAX: Duration = Duration::from_secs(5);
/// A node's share of the headroom is at least this part of the limit, and at least this many series. That bounds the
/// number of rounds in which a large request reaches the limit.
const SHARE_PARTS_MAX: u64 = 100;
const SHARE_MIN: u64 = 10;
/// The percentages of a tenant's limit from which its growth is watched, and from which offenders are refused.
const WATCHED_FROM_PERCENT: u64 = 80;
const OFFENDERS_FROM_PERCENT: u64 = 90;
/// Offenders may fill a lower limit, because the room that they would leave holds no target.
const SPARING_LIMIT_MIN: u64 = 100;

/// The limits of one tenant. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GlobalLimits {
    pub series: Option<u64>,
    pub series_per_metric: Option<u64>,
}

impl GlobalLimits {
    pub fn times(self, factor: u64) -> Self {
        let raised = |limit: Option<u64>| limit.map(|limit| limit.saturating_mul(factor));
        Self { series: raised(self.series), series_per_metric: raised(self.series_per_metric) }
    }
}

/// A number of series of one tenant, in total and for some of its metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub series: u64,
    pub metrics: BTreeMap<String, u64>,
    /// The positions of the requested label values that some series has.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub known_values: BTreeSet<usize>,
}

/// What a decision is based on.
#[derive(Debug)]
pub struct Usage {
    pub limits: GlobalLimits,
    pub counts: Counts,
    /// The monotonic time at which counting began.
    pub counted_at: Duration,
    /// The number of nodes that may be admitting series at the same time.
    pub nodes: u64,
    /// The metrics that have to leave the last part of the tenant's limit to the others.
    pub offenders: Vec<Offender>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Admit,
    /// The series must be decided again after the next count.
    Wait,
    Refuse,
}

/// Series that this node has admitted.
#[derive(Debug)]
pub struct Grant {
    counts: Counts,
    /// The monotonic time at which their proposals ended.
    pub ended_at: OnceLock<Duration>,
}

/// The recent grants of this node.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    grants: HashMap<TenantId, Vec<Arc<Grant>>>,
    pruned_at: Duration,
}

impl Ledger {
    /// Decides on new series. Also returns the counts of the admitted ones.
    pub(crate) fn decide<'a>(
        &self,
        tenant: &TenantId,
        usage: &Usage,
        series: impl Iterator<Item = &'a LabelSet>,
        now: Duration,
    ) -> (Vec<Verdict>, Counts) {
        let mut uncounted = Counts::default();
        let mut admitted = Counts::default();
        let grants = self.grants.get(tenant).into_iter().flatten();
        grants.filter(|grant| !grant.ended_before(usage.counted_at)).for_each(|grant| uncounted.add(&grant.counts));
        let at_best = if now.saturating_sub(usage.counted_at) > COUNT_AGE_MAX { Verdict::Wait } else { Verdict::Admit };

        let mut verdicts = Vec::new();
        for series in series {
            let Usage { counts, .. } = usage;
            let metric = series.metric_name().unwrap_or_default();
            let limits = usage.limits_of(series);
            let counted = usage.counted_against(metric);
            let of_tenant = usage.judge(limits.series, Some(counted), uncounted.series + admitted.series);
            let in_flight = uncounted.of(metric) + admitted.of(metric);
            let of_metric = usage.judge(limits.series_per_metric, counts.metrics.get(metric).copied(), in_flight);
            let verdict = at_best.max(of_tenant).max(of_metric);

            if verdict == Verdict::Admit {
                admitted.series += 1;
                if limits.series_per_metric.is_some() {
                    admitted.add_to_metric(metric, 1);
                }
            }
            verdicts.push(verdict);
        }

        (verdicts, admitted)
    }

    /// Records admitted series. The caller must end the grant.
    pub(crate) fn grant(&mut self, tenant: &TenantId, counts: Counts, now: Duration) -> Arc<Grant> {
        let oldest = now.saturating_sub(COUNT_AGE_MAX);
        if self.pruned_at < oldest {
            self.pruned_at = now;
            self.grants.values_mut().for_each(|grants| grants.retain(|grant| !grant.ended_before(oldest)));
            self.grants.retain(|_, grants| !grants.is_empty());
        }
        let grant = Arc::new(Grant { counts, ended_at: OnceLock::new() });
        self.grants.entry(tenant.clone()).or_default().push(Arc::clone(&grant));
        grant
    }
}

impl Usage {
    /// Returns whether so many more series would bring the tenant, or one of the counted metrics, near its limit.
    pub(crate) fn is_near_limit(&self, more: usize) -> bool {
        let is_near = |limit: Option<u64>, counted: u64| {
            limit.is_some_and(|limit| counted + more as u64 >= percent_of(limit, WATCHED_FROM_PERCENT))
        };
        let largest = self.counts.metrics.values().copied().max().unwrap_or(0);
        is_near(self.limits.series, self.counts.series) || is_near(self.limits.series_per_metric, largest)
    }

    fn offender(&self, series: &LabelSet) -> Option<&Offender> {
        self.offenders.iter().find(|offender| offender.includes(series))
    }

    /// Returns the limits for a new series: lower ones for an offender, and higher ones for the series of alerting.
    fn limits_of(&self, series: &LabelSet) -> GlobalLimits {
        let limits = self.limits;
        if series.metric_name().is_some_and(is_of_alerting) {
            GlobalLimits {
                series: limits.series.map(with_reserve),
                series_per_metric: limits.series_per_metric.map(with_reserve),
            }
        } else if self.offender(series).is_some() {
            GlobalLimits { series: limits.series.map(limit_of_offenders), ..limits }
        } else {
            limits
        }
    }

    /// Returns whether a new series was refused by the limit of its tenant, and not by that of its metric.
    fn is_tenant_full(&self, series: &LabelSet) -> bool {
        self.limits_of(series).series.is_some_and(|limit| self.counts.series >= limit)
    }

    /// Returns the count by which the tenant's limit judges a new series. A metric with a reserve counts the series of
    /// other metrics only up to the limit, so that neither an excess of those nor a storm of alerts uses it up.
    fn counted_against(&self, metric: &str) -> u64 {
        match self.limits.series.filter(|_| is_of_alerting(metric)) {
            Some(limit) => self.counts.series.min(limit.saturating_add(self.counts.of(metric))),
            None => self.counts.series,
        }
    }

    fn judge(&self, limit: Option<u64>, counted: Option<u64>, in_flight: u64) -> Verdict {
        let Some(limit) = limit else { return Verdict::Admit };
        let Some(counted) = counted else { return Verdict::Wait };
        let headroom = limit.saturating_sub(counted);
        let share = (headroom / self.nodes.max(1)).max(limit / SHARE_PARTS_MAX).max(SHARE_MIN);
        match headroom {
            0 => Verdict::Refuse,
            _ if in_flight < share.min(headroom) => Verdict::Admit,
            _ => Verdict::Wait,
        }
    }

    /// Explains why a new series was refused.
    pub fn explain(&self, tenant: &TenantId, series: &LabelSet) -> String {
        let metric = series.metric_name().unwrap_or_default();
        let (key, limit, used) = if self.is_tenant_full(series) {
            ("max_global_series_per_user", self.limits.series, format!("the tenant has {}", self.counts.series))
        } else {
            let used = format!("metric {metric:?} has {}", self.counts.of(metric));
            ("max_global_series_per_metric", self.limits.series_per_metric, used)
        };
        let limit = format!("the limit {key} of limits.yml: it allows {} series, and {used}", limit.unwrap_or(0));
        match self.offender(series).filter(|_| self.is_tenant_full(series)) {
            Some(offender) => format!("the {offender} grows too fast, and tenant {tenant} is near {limit}"),
            None => format!("tenant {tenant} has reached {limit}"),
        }
    }
}

fn limit_of_offenders(limit: u64) -> u64 {
    if limit < SPARING_LIMIT_MIN { limit } else { percent_of(limit, OFFENDERS_FROM_PERCENT) }
}

/// Rounds up, so that the part of a limit is never 0.
fn percent_of(limit: u64, percent: u64) -> u64 {
    limit.saturating_mul(percent).div_ceil(100)
}

impl Grant {
    fn ended_before(&self, time: Duration) -> bool {
        self.ended_at.get().is_some_and(|ended_at| *ended_at < time)
    }
}

impl Counts {
    pub fn add(&mut self, other: &Self) {
        self.series += other.series;
        other.metrics.iter().for_each(|(metric, series)| self.add_to_metric(metric, *series));
        self.known_values.extend(&other.known_values);
    }

    /// Returns the number of series that new ones of these metrics share the tenant's limit with. The usage series are
    /// counted apart from the others, because whoever may read creates them. They are not exempt, because whoever may
    /// write can use their name.
    pub(crate) fn competing_with<'a>(&self, metrics: impl Iterator<Item = &'a str>) -> u64 {
        let of_usage = self.of(USAGE_METRIC);
        let of_others = self.series.saturating_sub(of_usage);
        metrics.map(|metric| if metric == USAGE_METRIC { of_usage } else { of_others }).max().unwrap_or(of_others)
    }

    fn add_to_metric(&mut self, metric: &str, series: u64) {
        match self.metrics.get_mut(metric) {
            Some(total) => *total += series,
            None => _ = self.metrics.insert(metric.to_owned(), series),
        }
    }

    fn of(&self, metric: &str) -> u64 {
        self.metrics.get(metric).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests;
