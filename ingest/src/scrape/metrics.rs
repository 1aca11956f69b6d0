//! Scrape metrics, under the names that Prometheus dashboards and alerts use.

use pharos_model::metrics;
use pharos_model::summary::SummaryVec;
use prometheus::{HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};

const QUANTILES: [f64; 5] = [0.01, 0.05, 0.5, 0.9, 0.99];

/// The scrape metrics. Clones share the same underlying series.
#[derive(Clone, Debug)]
pub struct ScrapeMetrics {
    pub(super) interval_length: SummaryVec,
    pub(super) interval_length_histogram: HistogramVec,
    pub(super) reload_length: SummaryVec,
    pub(super) sync_length: SummaryVec,
    pub(super) sync_length_histogram: HistogramVec,
    pub(super) sync_failed: IntCounterVec,
    pub(super) pools: IntCounter,
    pub(super) pools_failed: IntCounter,
    pub(super) pool_reloads: IntCounter,
    pub(super) pool_reloads_failed: IntCounter,
    pub(super) pool_syncs: IntCounterVec,
    pub(super) pool_targets: IntGaugeVec,
    /// Targets that other nodes scrape.
    pub(super) pool_targets_elsewhere: IntGaugeVec,
    pub(super) pool_target_limit: IntGaugeVec,
    pub(super) exceeded_target_limit: IntCounter,
    pub(super) exceeded_label_limits: IntCounter,
    pub(super) exceeded_body_size_limit: IntCounter,
    pub(super) exceeded_sample_limit: IntCounter,
    pub(super) exceeded_histogram_buckets: IntCounter,
    pub(super) out_of_order: IntCounter,
    pub(super) out_of_bounds: IntCounter,
    pub(super) duplicate_timestamp: IntCounter,
    /// Samples rejected because another node scraped the target at the same time.
    pub(super) other_owner: IntCounter,
    /// Scrapes that the store did not accept.
    pub(super) append_failed: IntCounter,
    /// Samples rejected because the tenant has too many series.
    pub(super) exceeded_series_limit: IntCounter,
    /// Samples dropped because the labels of their series exceed the store's limits.
    pub(super) exceeded_series_size: IntCounter,
    /// Exemplars dropped because their labels are invalid.
    pub(super) exemplars_refused: IntCounter,
    /// Classic histograms that could not be converted to native ones.
    pub(super) histograms_unconverted: IntCounter,
    /// Loops that panicked and were restarted.
    pub(super) loops_restarted: IntCounter,
    /// Loops that were stopped because their target moved to another node.
    pub(super) loops_handed_over: IntCounter,
    pub(super) list_changes_failed: IntCounter,
    /// Memory used by the bodies that are currently held.
    pub(super) body_bytes: IntGauge,
    /// The targets whose last scrape failed because of this node, by cause.
    pub(super) hindered_targets: IntGaugeVec,
    pub(super) metadata_entries: IntGaugeVec,
    pub(super) metadata_bytes: IntGaugeVec,
}

impl ScrapeMetrics {
    /// Creates and registers the metrics. Fails if they are already registered.
    pub fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str| metrics::counter(registry, name, help);
        let by_job = |name: &str, help: &str| metrics::counters(registry, name, help, &["scrape_job"]);
        let gauge = |name: &str, help: &str| metrics::gauges(registry, name, help, &["scrape_job"]);
        let summary = |name: &str, help: &str, label| {
            metrics::register(registry, SummaryVec::new(name, help, [label], &QUANTILES)?)
        };
        let histogram = |name: &str, help: &str, label, buckets| {
            metrics::register(registry, HistogramVec::new(HistogramOpts::new(name, help).buckets(buckets), &[label])?)
        };

        let body_bytes = metrics::gauge(
            registry,
            "pharos_target_scrape_body_bytes",
            "Memory used by the scraped bodies that are being read or stored.",
        )?;
        let interval_buckets = vec![0.01, 0.1, 1.0, 10.0, 60.0, 120.0];

        Ok(Self {
            interval_length: summary(
                "prometheus_target_interval_length_seconds",
                "Actual intervals between scrapes.",
                "interval",
            )?,
            interval_length_histogram: histogram(
                "prometheus_target_interval_length_histogram_seconds",
                "Actual intervals between scrapes as a histogram.",
                "interval",
                interval_buckets,
            )?,
            reload_length: summary(
                "prometheus_target_reload_length_seconds",
                "Actual interval to reload the scrape pool with a given configuration.",
                "interval",
            )?,
            sync_length: summary(
                "prometheus_target_sync_length_seconds",
                "Actual interval to sync the scrape pool.",
                "scrape_job",
            )?,
            sync_length_histogram: histogram(
                "prometheus_target_sync_length_histogram_seconds",
                "Actual interval to sync the scrape pool as a histogram.",
                "scrape_job",
                vec![0.01, 0.1, 1.0, 10.0],
            )?,
            sync_failed: by_job("prometheus_target_sync_failed_total", "Total number of target sync failures.")?,
            pools: counter("prometheus_target_scrape_pools_total", "Total number of scrape pool creation attempts.")?,
            pools_failed: counter(
                "prometheus_target_scrape_pools_failed_total",
                "Total number of scrape pool creations that failed.",
            )?,
            pool_reloads: counter(
                "prometheus_target_scrape_pool_reloads_total",
                "Total number of scrape pool reloads.",
            )?,
            pool_reloads_failed: counter(
                "prometheus_target_scrape_pool_reloads_failed_total",
                "Total number of failed scrape pool reloads.",
            )?,
            pool_syncs: by_job(
                "prometheus_target_scrape_pool_sync_total",
                "Total number of syncs that were executed on a scrape pool.",
            )?,
            pool_targets: gauge(
                "prometheus_target_scrape_pool_targets",
                "Current number of targets in this scrape pool.",
            )?,
            pool_targets_elsewhere: gauge(
                "pharos_target_scrape_pool_targets_elsewhere",
                "Current number of targets of this scrape pool that other nodes scrape.",
            )?,
            pool_target_limit: gauge(
                "prometheus_target_scrape_pool_target_limit",
                "Maximum number of targets allowed in this scrape pool.",
            )?,
            exceeded_target_limit: counter(
                "prometheus_target_scrape_pool_exceeded_target_limit_total",
                "Total number of times scrape pools hit the target limit, during sync or config reload.",
            )?,
            exceeded_label_limits: counter(
                "prometheus_target_scrape_pool_exceeded_label_limits_total",
                "Total number of times scrape pools hit the label limits, during sync or config reload.",
            )?,
            exceeded_body_size_limit: counter(
                "prometheus_target_scrapes_exceeded_body_size_limit_total",
                "Total number of scrapes that hit the body size limit",
            )?,
            exceeded_sample_limit: counter(
                "prometheus_target_scrapes_exceeded_sample_limit_total",
                "Total number of scrapes that hit the sample limit and were rejected.",
            )?,
            exceeded_histogram_buckets: counter(
                "prometheus_target_scrapes_exceeded_native_histogram_bucket_limit_total",
                "Total number of scrapes that hit the native histogram bucket limit and were rejected.",
            )?,
            out_of_order: counter(
                "prometheus_target_scrapes_sample_out_of_order_total",
                "Total number of samples rejected due to not being out of the expected order.",
            )?,
            out_of_bounds: counter(
                "prometheus_target_scrapes_sample_out_of_bounds_total",
                "Total number of samples rejected due to timestamp falling outside of the time bounds.",
            )?,
            duplicate_timestamp: counter(
                "prometheus_target_scrapes_sample_duplicate_timestamp_total",
                "Total number of samples rejected due to duplicate timestamps but different values.",
            )?,
            other_owner: counter(
                "pharos_target_scrapes_sample_other_owner_total",
                "Samples rejected because another node had scraped the target at the same time, while the target was moving between nodes.",
            )?,
            append_failed: counter(
                "pharos_target_scrapes_append_failed_total",
                "Scrapes whose samples the store did not acknowledge.",
            )?,
            exceeded_series_limit: counter(
                "pharos_target_scrapes_sample_series_limit_total",
                "Samples rejected because the tenant has reached its limit of active series.",
            )?,
            exceeded_series_size: counter(
                "pharos_target_scrapes_sample_labels_too_large_total",
                "Samples dropped because their series has more labels, or longer labels, than the store accepts.",
            )?,
            exemplars_refused: counter(
                "pharos_target_scrapes_exemplar_refused_total",
                "Exemplars dropped because their labels are duplicated or too long.",
            )?,
            histograms_unconverted: counter(
                "pharos_target_scrapes_histogram_conversion_failed_total",
                "Classic histograms that were not converted to native ones because their counts are inconsistent.",
            )?,
            loops_restarted: counter(
                "pharos_target_scrape_loops_restarted_total",
                "Scrape loops that panicked and were restarted.",
            )?,
            list_changes_failed: counter(
                "pharos_target_series_list_failures_total",
                "Failed attempts to replicate which series of a target are live. They are retried.",
            )?,
            loops_handed_over: counter(
                "pharos_target_scrape_loops_handed_over_total",
                "Scrape loops stopped because another node scrapes their target now.",
            )?,
            body_bytes,
            hindered_targets: metrics::gauges(
                registry,
                "pharos_target_scrape_hindered_targets",
                "Targets whose last scrape failed because of this node's memory, CPU or limits.",
                &["cause"],
            )?,
            metadata_entries: gauge(
                "prometheus_target_metadata_cache_entries",
                "Total number of metric metadata entries in the cache",
            )?,
            metadata_bytes: gauge(
                "prometheus_target_metadata_cache_bytes",
                "The number of bytes that are currently used for storing metric metadata in the cache",
            )?,
        })
    }

    /// Removes the series of a job that is no longer configured, if it has any.
    pub(super) fn forget_job(&self, job: &str) {
        let _ = self.sync_failed.remove_label_values(&[job]);
        let _ = self.pool_syncs.remove_label_values(&[job]);
        let _ = self.sync_length_histogram.remove_label_values(&[job]);
        for gauge in [
            &self.pool_targets,
            &self.pool_targets_elsewhere,
            &self.pool_target_limit,
            &self.metadata_entries,
            &self.metadata_bytes,
        ] {
            let _ = gauge.remove_label_values(&[job]);
        }
        self.sync_length.remove([job]);
    }
}
