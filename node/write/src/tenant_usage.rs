//! Collects the series, the ingestion rates and the refusals of tenants from all nodes, when someone asks. The metrics
//! have only this node's part of them.

mod export;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::labels::USAGE_METRIC;
use pharos_model::{Clock, NodeId, TenantId};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peers::Handlers;
use pharos_replica::{off_thread, peer_request};
use pharos_storage::partition::Partition;
use serde::{Deserialize, Serialize};

use crate::refusals::{LISTED_MAX, RecordedRefusal, Refusal, RefusalLog};
use crate::sample_rates::{SampleRates, WriteRates};
use crate::series_limit::Counts;
use crate::tenant_limits::TenantLimits;

/// The number of a tenant's largest metrics that each partition reports.
const METRICS_PER_PARTITION: usize = 5;

/// The usage of one tenant. The rates are samples per second.
#[derive(Debug, Default)]
pub struct TenantUsage {
    counts: Counts,
    pub ingestion_rate: f64,
    /// The part of `ingestion_rate` that rules write.
    pub rule_rate: f64,
}

/// The usage of tenants, as far as the nodes have reported it.
#[derive(Debug)]
pub struct ClusterUsage {
    pub tenants: BTreeMap<String, TenantUsage>,
    pub has_all_series: bool,
    /// What is missing.
    pub warnings: Vec<String>,
}

/// The newest refusal of each node for each tenant and reason, newest first.
#[derive(Debug)]
pub struct ClusterRefusals {
    pub refusals: Vec<(NodeId, RecordedRefusal)>,
    /// What is missing.
    pub warnings: Vec<String>,
}

impl TenantUsage {
    pub fn series(&self) -> u64 {
        self.counts.series
    }

    /// Returns the largest metrics of a tenant that has a global limit, with lower bounds of their series, largest first.
    pub fn largest_metrics(&self) -> Vec<(&str, u64)> {
        let mut metrics: Vec<_> = self.counts.metrics.iter().map(|(name, series)| (name.as_str(), *series)).collect();
        metrics.sort_by_key(|(_, series)| Reverse(*series));
        metrics
    }

    pub fn largest_metric(&self) -> Option<(&str, u64)> {
        self.largest_metrics().first().copied()
    }
}

/// A request for the usage of one tenant, or of all.
#[derive(Serialize, Deserialize)]
struct UsageRequest(Option<String>);
peer_request!(UsageRequest: Download(Usage) -> UsageReport);

/// What one node knows. The keys of type `String` are tenants.
#[derive(Debug, Serialize, Deserialize)]
struct UsageReport {
    /// The partitions that the node leads.
    partitions: BTreeMap<u16, BTreeMap<String, Counts>>,
    rates: BTreeMap<String, f64>,
    rule_rates: BTreeMap<String, f64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    refusals: Vec<RecordedRefusal>,
}

/// The parts of a node that its report is made from.
#[derive(Clone, Debug)]
pub struct UsageSource {
    pub local: Arc<LocalPartitions>,
    pub limits: Arc<TenantLimits>,
    pub rates: Arc<WriteRates>,
    pub refusals: Arc<RefusalLog>,
    pub memory: MemoryBudget,
    pub clock: Arc<dyn Clock>,
}

impl UsageSource {
    /// Returns the usage of one tenant, or of all that have series or write.
    pub fn collect<'a>(&'a self, only: Option<&'a TenantId>) -> BoxFuture<'a, ClusterUsage> {
        Box::pin(async move {
            let (reports, mut warnings) = self.reports(only).await;
            let mut merged = BTreeMap::<String, TenantUsage>::new();
            let mut partitions = BTreeMap::new();
            for (_, report) in reports {
                // During an election, two nodes may report the same partition.
                partitions.extend(report.partitions);
                for (tenant, rate) in report.rates {
                    merged.entry(tenant).or_default().ingestion_rate += rate;
                }
                for (tenant, rate) in report.rule_rates {
                    merged.entry(tenant).or_default().rule_rate += rate;
                }
            }

            let missing = self.local.partitions().count().saturating_sub(partitions.len());
            if missing > 0 {
                warnings.push(format!("no leader has reported for {missing} of the partitions, so series are missing"));
            }

            for (tenant, counts) in partitions.into_values().flatten() {
                merged.entry(tenant).or_default().counts.add(&counts);
            }
            ClusterUsage { tenants: merged, has_all_series: missing == 0, warnings }
        })
    }

    /// Returns the refusals of one tenant, or of all.
    pub async fn collect_refusals(&self, only: Option<&TenantId>) -> ClusterRefusals {
        let (reports, mut warnings) = self.reports(only).await;
        let with_node = |(node, report): (NodeId, UsageReport)| report.refusals.into_iter().map(move |it| (node, it));
        let mut refusals: Vec<_> = reports.into_iter().flat_map(with_node).collect();
        refusals.sort_by_key(|(_, refusal)| Reverse(refusal.at_ms));

        if refusals.len() >= LISTED_MAX {
            refusals.truncate(LISTED_MAX);
            warnings.push(format!("only the newest {LISTED_MAX} refusals are listed: name a tenant"));
        }
        ClusterRefusals { refusals, warnings }
    }

    /// Counts a refusal, keeps it as the newest of its kind, and logs it unless one like it was logged lately.
    pub fn record_refusal(&self, tenant: &TenantId, refusal: Refusal) {
        self.rates.metrics.count_refusal(tenant, &refusal);
        self.refusals.record(tenant, refusal, &*self.clock);
    }

    /// Forgets a deleted tenant.
    pub fn forget(&self, tenant: &TenantId) {
        self.refusals.forget(tenant);
        self.rates.forget(tenant);
    }

    /// Returns the reports of all nodes, and a warning for each that is missing.
    async fn reports(&self, only: Option<&TenantId>) -> (Vec<(NodeId, UsageReport)>, Vec<String>) {
        let only = only.map(TenantId::to_string);
        let memory = self.memory.account(MemoryKind::Metadata);
        let mut reports = vec![(self.local.locator.own, self.clone().report(only.clone()).await)];
        let mut warnings = Vec::new();
        for (node, report) in self.local.locator.request_from_others(&UsageRequest(only), &memory).await {
            match report {
                Ok(report) => reports.push((node, report)),
                Err(reason) => warnings.push(format!("no usage from node {node}: {reason}")),
            }
        }
        (reports, warnings)
    }

    /// Returns the mean charge for a series of the tenant in this node's heads, if they have any.
    pub fn bytes_per_series<'a>(&'a self, tenant: &'a TenantId) -> BoxFuture<'a, Option<u64>> {
        Box::pin(async move {
            let stores = self.local.stores.all();
            let tenant = tenant.clone();
            off_thread(move || {
                let charges = stores.iter().filter_map(|(_, store)| store.series_charge(&tenant));
                let (bytes, series) = charges.fold((0_u64, 0_u64), |sum, charge| (sum.0 + charge.0, sum.1 + charge.1));
                bytes.checked_div(series)
            })
            .await
        })
    }

    pub(crate) fn serve_peers(&self, handlers: &Handlers) {
        handlers.serve_download(self, |usage, UsageRequest(only)| async move { Ok(usage.report(only).await) });
    }

    async fn report(self, only: Option<String>) -> UsageReport {
        off_thread(move || {
            let only = only.as_deref();
            let by_name = |rates: &SampleRates| -> BTreeMap<String, f64> {
                let all = rates.all(self.clock.monotonic()).into_iter();
                let wanted = all.filter(|(tenant, _)| only.is_none_or(|only| only == tenant.as_str()));
                wanted.map(|(tenant, rate)| (tenant.to_string(), rate)).collect()
            };
            UsageReport {
                partitions: self.count_led(only).collect(),
                rates: by_name(&self.rates.all),
                rule_rates: by_name(&self.rates.of_rules),
                refusals: self.refusals.newest(only, self.clock.monotonic()),
            }
        })
        .await
    }

    /// Returns the series of the tenants in each partition that this node leads.
    fn count_led(&self, only: Option<&str>) -> impl Iterator<Item = (u16, BTreeMap<String, Counts>)> {
        let led = self.local.stores.all().into_iter().filter(move |(id, _)| self.local.owner(*id).is_some());
        led.map(move |(id, store)| (id.0, self.count(&store, only)))
    }

    fn count(&self, store: &Partition, only: Option<&str>) -> BTreeMap<String, Counts> {
        let tenants = only.map_or_else(|| store.tenants(), |name| TenantId::new(name).into_iter().collect());
        let count = |tenant: TenantId| {
            // The usage series do not share the tenant's limit with the others, so they are left out beside that limit.
            let mut of_usage = 0;
            let all = store.count_series(&tenant, std::iter::once((&USAGE_METRIC.to_owned(), &mut of_usage)));
            let has_limit = self.limits.of(&tenant).max_global_series_per_user > Some(0);
            let series = if has_limit { all.saturating_sub(of_usage) } else { all };

            let mut counts = Counts { series, ..Counts::default() };
            if only.is_none() && (has_limit || self.limits.of(&tenant).max_global_series_per_metric > Some(0)) {
                counts.metrics.extend(store.largest_metrics(&tenant, METRICS_PER_PARTITION));
                counts.metrics.remove(USAGE_METRIC);
            }
            (counts.series > 0).then(|| (tenant.to_string(), counts))
        };
        tenants.into_iter().filter_map(count).collect()
    }
}
