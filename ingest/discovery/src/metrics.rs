//! Service discovery metrics, named as in Prometheus.

use std::time::Duration;

use pharos_model::TimestampMs;
use pharos_model::metrics;
use pharos_model::summary::SummaryVec;
use prometheus::{
    GaugeVec, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
};

use super::consul::ConsulMetrics;
use super::kubernetes::KubernetesMetrics;

const QUANTILES: [f64; 3] = [0.5, 0.9, 0.99];

/// The service discovery metrics. Clones share the same underlying series.
#[derive(Clone, Debug)]
pub struct DiscoveryMetrics {
    /// The value of the `name` label, which identifies the consumer of the targets: `scrape` or `notify`.
    name: &'static str,
    failed_configs: IntGaugeVec,
    discovered_targets: IntGaugeVec,
    received_updates: IntCounterVec,
    pub(super) refresh_failures: IntCounterVec,
    pub(super) dns_lookups: IntCounter,
    pub(super) dns_lookup_failures: IntCounter,
    pub(super) http_failures: IntCounter,
    pub(super) file_read_errors: IntCounter,
    pub(super) file_watcher_errors: IntCounter,
    pub(super) file_mtime: GaugeVec,
    pub(super) consul: ConsulMetrics,
    pub(super) kubernetes: KubernetesMetrics,
    updates: IntCounterVec,
    last_update: GaugeVec,
    refresh_duration: SummaryVec<2>,
    refresh_duration_histogram: HistogramVec,
}

impl DiscoveryMetrics {
    /// Creates and registers the metrics. Fails if they are already registered.
    pub fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            name: "scrape",
            failed_configs: metrics::gauges(
                registry,
                "prometheus_sd_failed_configs",
                "Current number of service discovery configurations that failed to load.",
                &["name"],
            )?,
            discovered_targets: metrics::gauges(
                registry,
                "prometheus_sd_discovered_targets",
                "Current number of discovered targets.",
                &["name", "config"],
            )?,
            received_updates: metrics::counters(
                registry,
                "prometheus_sd_received_updates_total",
                "Total number of update events received from the SD providers.",
                &["name"],
            )?,
            refresh_failures: metrics::counters(
                registry,
                "prometheus_sd_refresh_failures_total",
                "Number of refresh failures for the given SD mechanism.",
                &["mechanism", "config"],
            )?,
            dns_lookups: metrics::counter(
                registry,
                "prometheus_sd_dns_lookups_total",
                "The number of DNS-SD lookups.",
            )?,
            dns_lookup_failures: metrics::counter(
                registry,
                "prometheus_sd_dns_lookup_failures_total",
                "The number of DNS-SD lookup failures.",
            )?,
            http_failures: metrics::counter(
                registry,
                "prometheus_sd_http_failures_total",
                "Number of HTTP service discovery refresh failures.",
            )?,
            file_read_errors: metrics::counter(
                registry,
                "prometheus_sd_file_read_errors_total",
                "The number of File-SD read errors.",
            )?,
            file_watcher_errors: metrics::counter(
                registry,
                "prometheus_sd_file_watcher_errors_total",
                "The number of File-SD errors caused by filesystem watch failures.",
            )?,
            file_mtime: metrics::register(
                registry,
                GaugeVec::new(
                    Opts::new(
                        "prometheus_sd_file_mtime_seconds",
                        "Timestamp (mtime) of files read by FileSD. Timestamp is set at read time.",
                    ),
                    &["filename"],
                )?,
            )?,
            consul: ConsulMetrics::register(registry, &QUANTILES)?,
            kubernetes: KubernetesMetrics::register(registry)?,
            updates: metrics::counters(
                registry,
                "prometheus_sd_updates_total",
                "Total number of update events sent to the SD consumers.",
                &["name"],
            )?,
            last_update: metrics::register(
                registry,
                GaugeVec::new(
                    Opts::new(
                        "prometheus_sd_last_update_timestamp_seconds",
                        "Timestamp of the last update sent to the SD consumers.",
                    ),
                    &["name", "config"],
                )?,
            )?,
            refresh_duration: metrics::register(
                registry,
                SummaryVec::new(
                    "prometheus_sd_refresh_duration_seconds",
                    "The duration of a refresh in seconds for the given SD mechanism.",
                    ["mechanism", "config"],
                    &QUANTILES,
                )?,
            )?,
            refresh_duration_histogram: metrics::register(
                registry,
                HistogramVec::new(
                    HistogramOpts::new(
                        "prometheus_sd_refresh_duration_histogram_seconds",
                        "The duration of a refresh for the given SD mechanism.",
                    )
                    .buckets(vec![0.01, 0.1, 1.0, 10.0]),
                    &["mechanism"],
                )?,
            )?,
        };
        Ok(metrics.with_initial_series())
    }

    /// Returns the same metrics, labelled for Alertmanager discovery.
    pub fn of_alertmanagers(&self) -> Self {
        Self { name: "notify", ..self.clone() }.with_initial_series()
    }

    /// Creates the series up front, so that the first event shows as an increase.
    fn with_initial_series(self) -> Self {
        self.failed_configs.with_label_values(&[self.name]);
        self.received_updates.with_label_values(&[self.name]);
        self.updates.with_label_values(&[self.name]);
        self
    }

    pub(super) fn refreshed(&self, mechanism: &str, job: &str, took: Duration) {
        self.refresh_duration.observe([mechanism, job], took.as_secs_f64());
        self.refresh_duration_histogram.with_label_values(&[mechanism]).observe(took.as_secs_f64());
    }

    /// Returns the gauge of configurations whose mechanism could not be created.
    pub(super) fn failed(&self) -> IntGauge {
        self.failed_configs.with_label_values(&[self.name])
    }

    pub(super) fn received_update(&self) {
        self.received_updates.with_label_values(&[self.name]).inc();
    }

    pub(super) fn discovered(&self, job: &str, targets: usize) {
        self.discovered_targets.with_label_values(&[self.name, job]).set(targets as i64);
    }

    /// Records that an update with the groups of `jobs` was sent to the consumer.
    pub(super) fn sent_update<'a>(&self, jobs: impl Iterator<Item = &'a String>, now: TimestampMs) {
        self.updates.with_label_values(&[self.name]).inc();
        jobs.for_each(|job| self.last_update.with_label_values(&[self.name, job]).set(now as f64 / 1000.0));
    }

    /// Removes the series of a job that is no longer configured, if it has any.
    pub(super) fn forget_job(&self, job: &str) {
        let _ = self.discovered_targets.remove_label_values(&[self.name, job]);
        let _ = self.last_update.remove_label_values(&[self.name, job]);
    }

    /// Removes the refresh metrics of one mechanism and job, if there are any.
    pub(super) fn forget_refreshes(&self, mechanism: &str, job: &str) {
        let _ = self.refresh_failures.remove_label_values(&[mechanism, job]);
        self.refresh_duration.remove([mechanism, job]);
    }
}
