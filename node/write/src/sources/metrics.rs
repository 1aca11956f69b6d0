//! The metrics about sources. Only the leader of a home partition exports its sources, so that a sum counts each once.

use pharos_ingest::ha::{SourceState, Sources};
use pharos_model::{TenantId, TimestampMs, metrics};
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Registry};

/// Maximum number of sources for which a node exports a series.
const NAMED_SOURCES_MAX: usize = 1000;

#[derive(Clone, Debug)]
pub(super) struct SourceMetrics {
    pub(super) failed_reports: IntCounter,
    sources: IntGaugeVec,
    lag: IntGaugeVec,
    full_tenants: IntGauge,
}

impl SourceMetrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let help = "Reports of the progress of sources that were not committed, and are repeated.";
        let failed_reports = metrics::counter(registry, "pharos_source_reports_failed_total", help)?;
        let help = "Sources of the tenants whose home partition this node leads, by state.";
        let sources = metrics::gauges(registry, "pharos_sources", help, &["state"])?;
        let help = "Age of the newest sample of each source that is late or catching up, for at most 1000 sources.";
        let lag = metrics::gauges(registry, "pharos_source_lag_seconds", help, &["tenant", "source"])?;
        let help = "Tenants that send more sources than max_sources or their partition allows.";
        let full_tenants = metrics::gauge(registry, "pharos_source_limit_reached_tenants", help)?;

        let metrics = Self { failed_reports, sources, lag, full_tenants };
        metrics.show(&[], 0);
        Ok(metrics)
    }

    pub(super) fn show(&self, led: &[(TenantId, Sources)], now_ms: TimestampMs) {
        let all = || led.iter().flat_map(|(tenant, sources)| sources.iter().map(move |source| (tenant, source)));
        for state in SourceState::ALL {
            let count = all().filter(|(_, (_, _, found))| *found == state).count();
            self.sources.with_label_values(&[state.name()]).set(count as i64);
        }
        self.full_tenants.set(led.iter().filter(|(_, sources)| sources.is_full()).count() as i64);

        self.lag.reset();
        let behind = all().filter(|(_, (_, _, state))| *state != SourceState::Current);
        for (tenant, (name, source, _)) in behind.take(NAMED_SOURCES_MAX) {
            self.lag.with_label_values(&[tenant.as_str(), name]).set(now_ms.saturating_sub(source.progress_ms) / 1000);
        }
    }
}
