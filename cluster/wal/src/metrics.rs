//! WAL metrics. Where Prometheus has a WAL metric with the same meaning, its name is reused.

use pharos_model::metrics::{counter, gauge, register};
use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge, Registry};

/// All metrics of a WAL. Clones share the same counters.
#[derive(Clone, Debug)]
pub struct LogMetrics {
    pub sync_seconds: Histogram,
    pub corruptions: IntCounter,
    pub writes_failed: IntCounter,
    pub current_segment: IntGauge,
    pub live_bytes: IntGauge,
    pub spare_segments: IntGauge,
    pub written_bytes: IntCounter,
    pub batches: IntCounter,
    pub records: IntCounter,
    pub queued_requests: IntGauge,
    pub reserved_bytes: IntGauge,
    pub stalled: IntGauge,
    pub slow: IntGauge,
    pub cached_bytes: IntGauge,
    pub quarantined_segments: IntCounter,
    pub damaged_groups: IntGauge,
    pub lost_entries: IntCounter,
}

impl LogMetrics {
    /// Registers the metrics. Fails if `registry` already has metrics with these names.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let sync =
            HistogramOpts::new("prometheus_tsdb_wal_fsync_duration_seconds", "Duration of write-ahead log fsync.")
                .buckets(prometheus::exponential_buckets(0.0001, 2.0, 16)?);
        let sync_seconds = register(registry, Histogram::with_opts(sync)?)?;

        Ok(Self {
            sync_seconds,
            corruptions: counter(
                registry,
                "prometheus_tsdb_wal_corruptions_total",
                "Total number of corruptions found in the write-ahead log.",
            )?,
            writes_failed: counter(
                registry,
                "prometheus_tsdb_wal_writes_failed_total",
                "Total number of write-ahead log writes and syncs that failed.",
            )?,
            current_segment: gauge(
                registry,
                "prometheus_tsdb_wal_segment_current",
                "Write-ahead log segment that is being written to.",
            )?,
            live_bytes: gauge(
                registry,
                "prometheus_tsdb_wal_storage_size_bytes",
                "Size of the write-ahead log segments in use, spare ones not counted.",
            )?,
            spare_segments: gauge(registry, "pharos_log_spare_segments", "Pre-written segments that wait to be used.")?,
            written_bytes: counter(registry, "pharos_log_written_bytes_total", "Bytes of records written.")?,
            batches: counter(
                registry,
                "pharos_log_batches_total",
                "Writes, each with one fsync for all waiting records.",
            )?,
            records: counter(registry, "pharos_log_records_total", "Records written.")?,
            queued_requests: gauge(
                registry,
                "pharos_log_queue_requests",
                "Requests that wait for the writer; each group has one at most.",
            )?,
            reserved_bytes: gauge(
                registry,
                "pharos_log_reserved_bytes",
                "Space in WAL segments reserved for writes in flight.",
            )?,
            stalled: gauge(
                registry,
                "pharos_log_stalled",
                "1 while the write-ahead log cannot be written and writes are rejected.",
            )?,
            slow: gauge(registry, "pharos_log_slow", "1 while the disk of the write-ahead log counts as slow.")?,
            cached_bytes: gauge(registry, "pharos_log_cached_bytes", "Log entries in memory until they are applied.")?,
            quarantined_segments: counter(
                registry,
                "pharos_log_quarantined_segments_total",
                "Damaged WAL segments that were repaired, with a copy in quarantine.",
            )?,
            damaged_groups: gauge(
                registry,
                "pharos_log_damaged_groups",
                "Replicas of this node that are damaged and wait to be copied again from other nodes.",
            )?,
            lost_entries: counter(
                registry,
                "pharos_log_lost_entries_total",
                "Log entries lost because of damage before them.",
            )?,
        })
    }
}
