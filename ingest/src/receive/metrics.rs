//! The receiver's own metrics.

use pharos_model::{TenantId, metrics};
use prometheus::{IntCounter, IntCounterVec, IntGauge, Registry};

/// The receiver metrics, which are registered once per node.
#[derive(Clone, Debug)]
pub struct Metrics {
    pub(super) samples: IntCounter,
    pub(super) duplicates: IntCounter,
    pub(super) refused: IntCounterVec,
    pub(super) refused_requests: IntCounterVec,
    pub(super) invalid_labels: IntCounter,
    pub(super) fresh: IntCounter,
    pub(super) uncached: IntCounter,
    pub(super) stale: IntCounter,
    pub(super) dropped: IntCounter,
    pub(super) dropped_metadata: IntCounter,
    pub(super) deduplicated: IntCounter,
    pub(super) expired_deltas: IntCounter,
    pub(super) in_flight: IntGauge,
    pub(super) waiting: IntGauge,
    pub(super) cache_bytes: IntGauge,
}

impl Metrics {
    /// Creates and registers the metrics. Fails if they are already registered.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let counter = |name: &str, help: &str| metrics::counter(registry, name, help);
        let by = |name: &str, help: &str, label: &str| metrics::counters(registry, name, help, &[label]);
        let gauge = |name: &str, help: &str| metrics::gauge(registry, name, help);

        Ok(Self {
            samples: counter(
                "pharos_remote_write_samples_total",
                "Samples received by remote write or OTLP that are stored.",
            )?,
            duplicates: counter(
                "pharos_remote_write_duplicate_samples_total",
                "Samples received by remote write or OTLP that were already stored.",
            )?,
            refused: by(
                "pharos_remote_write_refused_samples_total",
                "Samples received by remote write or OTLP that were permanently rejected.",
                "reason",
            )?,
            refused_requests: by(
                "pharos_remote_write_refused_requests_total",
                "Remote-write and OTLP requests that were rejected as a whole, by HTTP status code.",
                "code",
            )?,
            invalid_labels: counter(
                "prometheus_api_remote_write_invalid_labels_samples_total",
                "The total number of received remote write samples and histogram samples which were rejected due to \
                 invalid labels.",
            )?,
            fresh: counter(
                "pharos_remote_write_parsed_series_total",
                "Series whose labels had to be parsed because they were not in the series cache.",
            )?,
            uncached: counter(
                "pharos_remote_write_uncached_samples_total",
                "Samples that were stored with their labels, and whose series did not fit into the series cache.",
            )?,
            stale: counter(
                "pharos_remote_write_stale_handles_total",
                "Samples resent to the store with labels because their series handle was stale.",
            )?,
            dropped: counter(
                "pharos_remote_write_dropped_samples_total",
                "Samples received by remote write or OTLP that are not stored because of drop.yml.",
            )?,
            dropped_metadata: counter(
                "pharos_remote_write_dropped_metadata_total",
                "Entries of metric metadata that were dropped because they exceed a limit.",
            )?,
            deduplicated: counter(
                "pharos_ha_deduplicated_samples_total",
                "Samples that were dropped because the other server of their HA pair owns their time.",
            )?,
            expired_deltas: counter(
                "pharos_ha_expired_deltas_total",
                "Deltas of a standby that were rejected because the elected server had not sent them within 15 minutes.",
            )?,
            in_flight: gauge(
                "pharos_remote_write_in_flight_requests",
                "Remote-write and OTLP requests that are being served.",
            )?,
            waiting: gauge(
                "pharos_remote_write_waiting_requests",
                "Remote-write and OTLP requests that wait because too many are being served.",
            )?,
            cache_bytes: gauge(
                "pharos_remote_write_series_cache_bytes",
                "Memory used by the cache that maps raw label bytes to series handles.",
            )?,
        })
    }

    /// Only the first drop is logged, because senders repeat their metadata every minute.
    pub(super) fn count_dropped_metadata(&self, tenant: &TenantId, entries: usize) {
        if entries == 0 {
            return;
        }
        if self.dropped_metadata.get() == 0 {
            tracing::warn!(%tenant, entries, "dropped metric metadata that exceeds a limit");
        }
        self.dropped_metadata.inc_by(entries as u64);
    }
}
