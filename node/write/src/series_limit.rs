//! Decides which new series fit into a tenant's cluster-wide limits. It has no clock and does no IO. See
//! `docs/adr/0032-global-series-limits.md`.
//!
//! Invariant: a series is refused only if the leaders have counted as many series as the limit allows. Series that this
//! node has admitted since may or may not be in that count, so they only make others wait for the next count.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use pharos_model::TenantId;
use pharos_model::labels::USAGE_METRIC;
use serde::{Deserialize, Serialize};

use crate::reserve::{is_of_alerting, with_reserve};

/// An older count admits nothing, so grants need to be remembered only for this long after their end.
const COUNT_AGE_MAX: Duration = Duration::from_secs(5);
/// A node's share of the headroom is at least this part of the limit, and at least this many series. That bounds the
/// number of rounds in which a large request reaches the limit.
const SHARE_PARTS_MAX: u64 = 100;
const SHARE_MIN: u64 = 10;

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

    /// Returns the limits for new series of a metric, including its reserve if it has one.
    fn for_metric(self, metric: &str) -> Self {
        if !is_of_alerting(metric) {
            return self;
        }
        Self { series: self.series.map(with_reserve), series_per_metric: self.series_per_metric.map(with_reserve) }
    }
}

/// A number of series of one tenant, in total and for some of its metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub series: u64,
    pub metrics: BTreeMap<String, u64>,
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
    /// Decides on new series, given by their metric names. Also returns the counts of the admitted ones.
    pub(crate) fn decide<'a>(
        &self,
        tenant: &TenantId,
        usage: &Usage,
        series: impl Iterator<Item = &'a str>,
        now: Duration,
    ) -> (Vec<Verdict>, Counts) {
        let mut uncounted = Counts::default();
        let mut admitted = Counts::default();
        let grants = self.grants.get(tenant).into_iter().flatten();
        grants.filter(|grant| !grant.ended_before(usage.counted_at)).for_each(|grant| uncounted.add(&grant.counts));
        let at_best = if now.saturating_sub(usage.counted_at) > COUNT_AGE_MAX { Verdict::Wait } else { Verdict::Admit };

        let mut verdicts = Vec::new();
        for metric in series {
            let Usage { counts, .. } = usage;
            let limits = usage.limits.for_metric(metric);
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

    /// Explains why a new series of this metric was refused.
    pub fn explain(&self, tenant: &TenantId, metric: &str) -> String {
        let (key, limit, used) = match self.limits.series.filter(|limit| self.counts.series >= *limit) {
            Some(limit) => ("max_global_series_per_user", limit, format!("the tenant has {}", self.counts.series)),
            None => {
                let used = format!("metric {metric:?} has {}", self.counts.of(metric));
                ("max_global_series_per_metric", self.limits.series_per_metric.unwrap_or_default(), used)
            }
        };
        format!("tenant {tenant} has reached the limit {key} of limits.yml: it allows {limit} series, and {used}")
    }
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
