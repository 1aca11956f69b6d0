//! The `prometheus_remote_read_client_*` metrics, with the same names as in Prometheus.

use pharos_model::metrics;
use prometheus::{DEFAULT_BUCKETS, HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Registry};

/// The metrics of all stores.
#[derive(Clone, Debug)]
pub struct Metrics {
    total: IntCounterVec,
    running: IntGaugeVec,
    duration: HistogramVec,
}

impl Metrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let name = |name: &str| format!("prometheus_remote_read_client_{name}");
        let total = metrics::counters(
            registry,
            &name("queries_total"),
            "The total number of remote read queries.",
            &["remote_name", "url", "response_type", "code"],
        )?;
        let running = metrics::gauges(
            registry,
            &name("queries"),
            "The number of in-flight remote read queries.",
            &["remote_name", "url"],
        )?;

        let help = "Histogram of the latency for remote read requests. Note that for streamed responses this is only the duration of the initial call and does not include the processing of the stream.";
        let buckets = DEFAULT_BUCKETS.iter().copied().chain([25.0, 60.0]).collect();
        let duration = metrics::register(
            registry,
            HistogramVec::new(
                HistogramOpts::new(name("request_duration_seconds"), help).buckets(buckets),
                &["remote_name", "url", "response_type"],
            )?,
        )?;

        Ok(Self { total, running, duration })
    }

    pub(crate) fn of(&self, name: &str, url: &str) -> StoreMetrics {
        let store = [name.to_owned(), url.to_owned()];
        StoreMetrics { running: self.running.with_label_values(&store), all: self.clone(), store }
    }
}

/// The metrics of one store.
#[derive(Debug)]
pub(crate) struct StoreMetrics {
    all: Metrics,
    store: [String; 2],
    running: IntGauge,
}

impl StoreMetrics {
    /// Counts a query as in flight until the returned guard is dropped.
    pub(crate) fn begin(&self) -> Running<'_> {
        self.running.inc();
        Running(&self.running)
    }

    pub(crate) fn ended(&self, response_type: &str, code: &str) {
        let [name, url] = &self.store;
        self.all.total.with_label_values(&[name, url, response_type, code]).inc();
    }

    /// Records the time until the response headers arrived, in seconds.
    pub(crate) fn record_response(&self, response_type: &str, seconds: f64) {
        let [name, url] = &self.store;
        self.all.duration.with_label_values(&[name, url, response_type]).observe(seconds);
    }
}

pub(crate) struct Running<'a>(&'a IntGauge);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
