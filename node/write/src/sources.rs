//! Reports the progress of sources to the home partitions of their tenants, and reads it from there (ADR 68).
//!
//! A node reports for the tenants whose samples it has received. The leader of a home partition also reports for a
//! tenant that has gone silent, because only a report moves the replicated time on.

mod metrics;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{StreamExt, stream};
use pharos_append::AppendError;
use pharos_ingest::ha::{ReportContext, SourceSettings, SourceTracker, Sources};
use pharos_ingest::receive::SourceRules;
use pharos_model::{Clock, Feature, PartitionId, TenantId, TimestampMs};
use pharos_replica::local_partitions::LocalPartitions;
use prometheus::Registry;
use tracing::debug;

use self::metrics::SourceMetrics;
use crate::ha_log::HomePartitions;
use crate::router::WriteRouter;
use crate::tenant_limits::TenantLimits;

/// Maximum number of tenants for which a report is in flight.
const REPORTS_AT_ONCE_MAX: usize = 256;

/// The sources of all tenants. A tenant without a `source_label` has none.
#[derive(Clone, Debug)]
pub struct SourceMonitor {
    local: Arc<LocalPartitions>,
    limits: Arc<TenantLimits>,
    router: Arc<WriteRouter>,
    clock: Arc<dyn Clock>,
    tracker: Arc<SourceTracker>,
    metrics: SourceMetrics,
}

impl SourceMonitor {
    pub fn new(
        local: Arc<LocalPartitions>,
        limits: Arc<TenantLimits>,
        router: Arc<WriteRouter>,
        clock: Arc<dyn Clock>,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let log = Arc::new(HomePartitions(local.cluster.clone()));
        let tracker = Arc::new(SourceTracker::new(log, clock.clone()));
        Ok(Self { local, limits, router, clock, tracker, metrics: SourceMetrics::register(registry)? })
    }

    /// Returns what a write request of the tenant needs to note its sources.
    pub fn rules(&self, tenant: &TenantId) -> Option<Arc<SourceRules>> {
        let settings = self.limits.source_settings(tenant)?;
        let ages = self.local.cluster.meta().rule_ages();
        let owner = tenant.clone();
        let is_recorded = Box::new(move |name: &str| ages.has_rule(owner.as_str(), name));
        Some(Arc::new(SourceRules { tenant: tenant.clone(), settings, tracker: self.tracker.clone(), is_recorded }))
    }

    /// Notes that this node had no capacity for a push, so that the time does not count against the tenant's sources.
    pub fn note_overload(&self, tenant: &TenantId) {
        if let Some(settings) = self.limits.source_settings(tenant) {
            self.tracker.note_overload(tenant, &settings);
        }
    }

    /// Returns the current state from the log.
    pub async fn read(&self, tenant: &TenantId) -> Result<Arc<Sources>, AppendError> {
        let Some(settings) = self.limits.source_settings(tenant) else { return Ok(Arc::default()) };
        self.tracker.read(tenant, &settings).await
    }

    /// Returns a recent state, or `None` if the log cannot be read. It waits for at most a second.
    pub async fn recent(&self, tenant: &TenantId, settings: &SourceSettings) -> Option<Arc<Sources>> {
        self.tracker.recent(tenant, settings).await
    }

    pub async fn forget(&self, tenant: &TenantId, name: &str) -> Result<(), AppendError> {
        let Some(settings) = self.limits.source_settings(tenant) else { return Ok(()) };
        self.tracker.forget(tenant, &settings, name).await
    }

    pub async fn end_repair(&self, tenant: &TenantId, began_ms: TimestampMs) -> Result<(), AppendError> {
        let Some(settings) = self.limits.source_settings(tenant) else { return Ok(()) };
        self.tracker.end_repair(tenant, &settings, began_ms).await
    }

    /// Returns the sources of the tenants whose home partition this node leads.
    pub fn led(&self) -> Vec<(TenantId, Sources)> {
        self.replicated(|partition| self.local.owner(partition).is_some())
    }

    /// Like [`Self::led`], but adds the last state of the local partitions that have no quorum, and so no leader.
    pub fn led_or_leaderless(&self) -> Vec<(TenantId, Sources)> {
        let lacks_quorum = |id| self.local.locator.reachability().partitions_without_quorum().any(|(it, _)| it == id);
        self.replicated(|partition| self.local.owner(partition).is_some() || lacks_quorum(partition))
    }

    fn replicated(&self, is_wanted: impl Fn(PartitionId) -> bool) -> Vec<(TenantId, Sources)> {
        let is_tracked = |(tenant, sources): &(TenantId, Sources)| {
            self.limits.source_settings(tenant).is_some_and(|settings| settings.label == sources.label)
        };
        let replicas = self.local.stores.elections().into_iter().map(|(id, elections)| (id, elections.sources()));
        let wanted = replicas.filter(|(id, tenants)| !tenants.is_empty() && is_wanted(*id));
        wanted.flat_map(|(_, tenants)| tenants).filter(is_tracked).collect()
    }

    /// Waits for the next round of reports. While no tenant has a `source_label`, it waits for other limits instead.
    pub async fn next_round(&self) {
        let mut changes = self.limits.changes();
        match self.limits.source_report_interval() {
            Some(interval) => pharos_tick::tick(interval).await,
            None => changes.changed().await.expect("the limits own the sender"),
        }
    }

    /// Reports until the future is dropped. A report gets through only in a moment of contact, so it takes `is_in_outage` to
    /// show that a crash loop holds the senders up.
    pub async fn run(self, is_in_outage: impl Fn() -> bool) {
        loop {
            self.report_all(is_in_outage()).await;
            self.metrics.show(&self.led(), self.clock.now_ms());
            self.next_round().await;
        }
    }

    async fn report_all(&self, is_in_outage: bool) {
        let now_ms = self.clock.now_ms();
        let is_silent = |sources: &Sources| {
            now_ms.abs_diff(sources.observed_ms) >= sources.times().report_interval().as_millis() as u64 / 2
        };
        let silent = self.led().into_iter().filter(|(_, sources)| is_silent(sources)).map(|(tenant, _)| tenant);
        let unreported = self.tracker.unreported(|tenant| self.limits.source_settings(tenant).is_some());
        let tenants: BTreeSet<TenantId> = silent.chain(unreported).collect();

        let is_stalled = is_in_outage
            || self.local.locator.reachability().lacks_quorum()
            || self.router.health().longest_failure(self.clock.monotonic()).is_some();
        stream::iter(tenants).for_each_concurrent(REPORTS_AT_ONCE_MAX, |tenant| self.report(tenant, is_stalled)).await;
    }

    async fn report(&self, tenant: TenantId, is_stalled: bool) {
        let Some(settings) = self.limits.source_settings(&tenant) else { return };
        let context = ReportContext {
            out_of_order_window_ms: self.router.window_ms_of(&tenant),
            is_stalled,
            compares_sources: self.local.cluster.supports(Feature::RepairEvidence),
        };
        if let Err(error) = self.tracker.report(&tenant, &settings, context).await {
            self.metrics.failed_reports.inc();
            debug!(%tenant, %error, "cannot report the progress of sources");
        }
    }
}
