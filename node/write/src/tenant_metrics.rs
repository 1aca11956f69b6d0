//! The metrics that have the label `tenant`. `selection` bounds its values, and all further tenants share one.
//!
//! Invariant: each event is counted once, for its tenant or for the others, and no count moves between the two. Sums of
//! rates are therefore right while tenants gain and lose their own value.

mod selection;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TenantId;
use prometheus::core::Collector;
use prometheus::{CounterVec, GaugeVec, IntCounterVec, IntGaugeVec, Opts, Registry};

use crate::refusals::Refusal;

/// Maximum number of tenants with their own label value.
const NAMED_MAX: usize = 500;
/// No tenant can have this ID.
const OTHERS: &str = "(others)";

/// This node's part of a tenant's usage.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measured {
    pub series: u64,
    pub sample_rate: f64,
    /// The query time per second, in any unit.
    pub query_load: f64,
    /// Whether a push was refused lately.
    pub is_refused: bool,
    pub limits: Vec<LimitUsage>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LimitUsage {
    /// The key in `limits.yml`.
    pub key: &'static str,
    pub limit: f64,
    pub used: f64,
}

#[derive(Debug)]
pub struct TenantMetrics {
    /// It is held while a metric changes, so that no series is created for a tenant that has just lost its value.
    labels: Mutex<Labels>,
    series: IntGaugeVec,
    samples: IntCounterVec,
    query_seconds: CounterVec,
    refused_samples: IntCounterVec,
    refused_requests: IntCounterVec,
    failed_notifications: IntCounterVec,
    limit: GaugeVec,
    limit_usage: GaugeVec,
}

/// The label values that are in use.
#[derive(Debug, Default)]
struct Labels {
    tenants: HashSet<TenantId>,
    reasons: BTreeSet<&'static str>,
    limits: BTreeSet<&'static str>,
    integrations: BTreeSet<&'static str>,
}

impl Labels {
    /// Returns the value for a tenant, which gets its own if there is room.
    fn of<'a>(&mut self, tenant: &'a TenantId) -> &'a str {
        let is_named =
            self.tenants.contains(tenant) || (self.tenants.len() < NAMED_MAX && self.tenants.insert(tenant.clone()));
        if is_named { tenant.as_str() } else { OTHERS }
    }
}

impl Default for TenantMetrics {
    fn default() -> Self {
        Self::new().expect("the names and labels are valid")
    }
}

impl TenantMetrics {
    fn new() -> prometheus::Result<Self> {
        let series =
            Opts::new("pharos_tenant_series", "Active series in the partitions that this node leads, by tenant.");
        let samples = Opts::new(
            "pharos_tenant_samples_total",
            "Samples of pushes, scrapes and rules that this node has received and that are stored, by tenant.",
        );
        let query_seconds = Opts::new(
            "pharos_tenant_query_seconds_total",
            "Time for which queries, SQL statements and rules have run on this node, by tenant.",
        );
        let refused_samples = Opts::new(
            "pharos_tenant_refused_samples_total",
            "Pushed samples that were permanently rejected, by tenant and reason.",
        );
        let refused_requests = Opts::new(
            "pharos_tenant_refused_requests_total",
            "Pushes that were rejected as a whole, by tenant and reason.",
        );
        let failed_notifications = Opts::new(
            "pharos_tenant_notifications_failed_total",
            "Notifications of a tenant's own Alertmanager that failed and were abandoned.",
        );
        let limit =
            Opts::new("pharos_tenant_limit", "The limits on series and rates that limits.yml sets for a tenant.");
        let limit_usage = Opts::new(
            "pharos_tenant_limit_usage",
            "The part of what counts towards a limit of a tenant that this node has measured.",
        );
        Ok(Self {
            labels: Mutex::default(),
            series: IntGaugeVec::new(series, &["tenant"])?,
            samples: IntCounterVec::new(samples, &["tenant"])?,
            query_seconds: CounterVec::new(query_seconds, &["tenant"])?,
            refused_samples: IntCounterVec::new(refused_samples, &["tenant", "reason"])?,
            refused_requests: IntCounterVec::new(refused_requests, &["tenant", "reason"])?,
            failed_notifications: IntCounterVec::new(failed_notifications, &["tenant", "integration"])?,
            limit: GaugeVec::new(limit, &["tenant", "limit"])?,
            limit_usage: GaugeVec::new(limit_usage, &["tenant", "limit"])?,
        })
    }

    pub fn register(&self, registry: &Registry) -> prometheus::Result<()> {
        let collectors: [Box<dyn Collector>; 8] = [
            Box::new(self.series.clone()),
            Box::new(self.samples.clone()),
            Box::new(self.query_seconds.clone()),
            Box::new(self.refused_samples.clone()),
            Box::new(self.refused_requests.clone()),
            Box::new(self.failed_notifications.clone()),
            Box::new(self.limit.clone()),
            Box::new(self.limit_usage.clone()),
        ];
        collectors.into_iter().try_for_each(|collector| registry.register(collector))
    }

    pub(crate) fn count_samples(&self, tenant: &TenantId, samples: usize) {
        let mut labels = self.labels.lock();
        self.samples.with_label_values(&[labels.of(tenant)]).inc_by(samples as u64);
    }

    pub(crate) fn count_query_time(&self, tenant: &TenantId, duration: Duration) {
        let mut labels = self.labels.lock();
        self.query_seconds.with_label_values(&[labels.of(tenant)]).inc_by(duration.as_secs_f64());
    }

    pub(crate) fn count_refusal(&self, tenant: &TenantId, refusal: &Refusal) {
        let mut labels = self.labels.lock();
        labels.reasons.insert(refusal.reason);
        let values = [labels.of(tenant), refusal.reason];
        match refusal.example.samples {
            Some(samples) => self.refused_samples.with_label_values(&values).inc_by(samples as u64),
            None => self.refused_requests.with_label_values(&values).inc(),
        }
    }

    pub fn count_failed_notification(&self, tenant: &TenantId, integration: &'static str) {
        let mut labels = self.labels.lock();
        labels.integrations.insert(integration);
        self.failed_notifications.with_label_values(&[labels.of(tenant), integration]).inc();
    }

    /// Chooses the tenants that have their own label value, and sets the gauges.
    pub(crate) fn publish(&self, measured: &HashMap<TenantId, Measured>) {
        let before = self.labels.lock().tenants.clone();
        let chosen = selection::choose(measured, &before, NAMED_MAX);

        let mut labels = self.labels.lock();
        // A tenant that got its value during the choice keeps it, unless that would exceed the bound.
        let is_full = labels.tenants.union(&chosen).count() > NAMED_MAX;
        for tenant in labels.tenants.extract_if(|tenant| is_full && !chosen.contains(tenant)).collect::<Vec<_>>() {
            self.remove(&labels, tenant.as_str());
        }
        labels.tenants.extend(chosen);
        labels.limits.extend(measured.values().flat_map(|it| &it.limits).map(|it| it.key));

        for tenant in &labels.tenants {
            self.set_gauges(&labels, tenant.as_str(), measured.get(tenant).unwrap_or(&Measured::default()));
        }
        let others = measured.iter().filter(|(tenant, _)| !labels.tenants.contains(*tenant));
        match others.map(|(_, it)| it.series).sum::<u64>() {
            0 => drop(self.series.remove_label_values(&[OTHERS])),
            series => self.series.with_label_values(&[OTHERS]).set(series as i64),
        }
    }

    pub(crate) fn forget(&self, tenant: &TenantId) {
        let mut labels = self.labels.lock();
        if labels.tenants.remove(tenant) {
            self.remove(&labels, tenant.as_str());
        }
    }

    fn set_gauges(&self, labels: &Labels, tenant: &str, measured: &Measured) {
        self.series.with_label_values(&[tenant]).set(measured.series as i64);
        for key in &labels.limits {
            match measured.limits.iter().find(|usage| usage.key == *key) {
                Some(usage) => {
                    self.limit.with_label_values(&[tenant, *key]).set(usage.limit);
                    self.limit_usage.with_label_values(&[tenant, *key]).set(usage.used);
                }
                None => self.remove_limit(tenant, key),
            }
        }
    }

    /// Removes all series of a tenant. An error only says that it lacks one of them.
    fn remove(&self, labels: &Labels, tenant: &str) {
        let _ = self.series.remove_label_values(&[tenant]);
        let _ = self.samples.remove_label_values(&[tenant]);
        let _ = self.query_seconds.remove_label_values(&[tenant]);
        for reason in &labels.reasons {
            let _ = self.refused_samples.remove_label_values(&[tenant, *reason]);
            let _ = self.refused_requests.remove_label_values(&[tenant, *reason]);
        }
        for integration in &labels.integrations {
            let _ = self.failed_notifications.remove_label_values(&[tenant, *integration]);
        }
        labels.limits.iter().for_each(|key| self.remove_limit(tenant, key));
    }

    fn remove_limit(&self, tenant: &str, key: &str) {
        let _ = self.limit.remove_label_values(&[tenant, key]);
        let _ = self.limit_usage.remove_label_values(&[tenant, key]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_notifications_have_a_bounded_number_of_series_that_leave_with_their_tenant() {
        let metrics = TenantMetrics::default();
        let tenant = |number: usize| TenantId::new(&format!("t{number}")).unwrap();
        let series = || metrics.failed_notifications.collect()[0].get_metric().len();
        (0..NAMED_MAX + 3).for_each(|number| metrics.count_failed_notification(&tenant(number), "webhook"));
        assert_eq!(series(), NAMED_MAX + 1);
        assert_eq!(metrics.failed_notifications.with_label_values(&[OTHERS, "webhook"]).get(), 3);

        metrics.forget(&tenant(0));
        assert_eq!(series(), NAMED_MAX);
    }
}
