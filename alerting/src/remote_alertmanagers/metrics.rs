//! Metrics about the alerts sent to Alertmanagers, with Prometheus's metric names.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::metrics;
use pharos_model::redact;
use pharos_model::summary::SummaryVec;
use prometheus::{HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};

const LABEL: &str = "alertmanager";
const QUANTILES: [f64; 3] = [0.5, 0.9, 0.99];

/// The metrics of all Alertmanagers. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Metrics {
    pub(super) discovered: IntGauge,
    of_alertmanagers: Arc<Families>,
}

#[derive(Debug)]
struct Families {
    sent: IntCounterVec,
    errors: IntCounterVec,
    dropped: IntCounterVec,
    retried: IntCounterVec,
    queue_length: IntGaugeVec,
    latency: SummaryVec,
    latency_histogram: HistogramVec,
    /// The number of `AlertmanagerMetrics` handles for each URL.
    users: Mutex<BTreeMap<String, usize>>,
}

/// The metrics of one Alertmanager. Its series are created with the first handle for its URL, and removed with the
/// last.
#[derive(Debug)]
pub(super) struct AlertmanagerMetrics {
    pub(super) sent: IntCounter,
    pub(super) errors: IntCounter,
    pub(super) dropped: IntCounter,
    pub(super) retried: IntCounter,
    pub(super) queue_length: IntGauge,
    url: String,
    families: Arc<Families>,
}

impl Metrics {
    /// Creates and registers the metrics. Fails if they are already registered.
    pub(super) fn register(registry: &Registry, queue_capacity: usize) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str| metrics::counters(registry, name, help, &[LABEL]);
        let gauge = |name: &str, help: &str| metrics::gauge(registry, name, help);

        let queue_length =
            Opts::new("prometheus_notifications_queue_length", "Alerts in the queue, waiting to be sent.");
        let queue_length = metrics::register(registry, IntGaugeVec::new(queue_length, &[LABEL])?)?;

        let latency = "prometheus_notifications_latency_seconds";
        let latency = metrics::register(
            registry,
            SummaryVec::new(latency, "How long requests with alerts take.", [LABEL], &QUANTILES)?,
        )?;
        let latency_histogram = HistogramOpts::new(
            "prometheus_notifications_latency_histogram_seconds",
            "How long requests with alerts take, as a histogram.",
        );
        let latency_histogram = metrics::register(
            registry,
            HistogramVec::new(latency_histogram.buckets(vec![0.01, 0.1, 1.0, 10.0]), &[LABEL])?,
        )?;

        gauge("prometheus_notifications_queue_capacity", "The capacity of each Alertmanager's queue, in alerts.")?
            .set(i64::try_from(queue_capacity).unwrap_or(i64::MAX));

        let families = Families {
            sent: counter("prometheus_notifications_sent_total", "Alerts that an Alertmanager has accepted.")?,
            errors: counter("prometheus_notifications_errors_total", "Alerts that could not be sent.")?,
            dropped: counter(
                "prometheus_notifications_dropped_total",
                "Alerts that were dropped, either unsent or after a failed request, and are not retried.",
            )?,
            retried: counter(
                "pharos_notifications_retried_total",
                "Alerts that were sent a second time because the first request failed.",
            )?,
            queue_length,
            latency,
            latency_histogram,
            users: Mutex::default(),
        };

        let discovered =
            gauge("prometheus_notifications_alertmanagers_discovered", "Alertmanagers that alerts are sent to.")?;
        Ok(Self { discovered, of_alertmanagers: Arc::new(families) })
    }

    pub(super) fn of(&self, url: &str) -> AlertmanagerMetrics {
        let url = &*redact::url(url);
        let families = self.of_alertmanagers.clone();
        let mut users = families.users.lock();
        *users.entry(url.to_owned()).or_default() += 1;
        let of = |family: &IntCounterVec| family.with_label_values(&[url]);
        let metrics = AlertmanagerMetrics {
            sent: of(&families.sent),
            errors: of(&families.errors),
            dropped: of(&families.dropped),
            retried: of(&families.retried),
            queue_length: families.queue_length.with_label_values(&[url]),
            url: url.to_owned(),
            families: families.clone(),
        };
        drop(users);
        metrics
    }
}

impl AlertmanagerMetrics {
    pub(super) fn responded(&self, after: Duration) {
        let seconds = after.as_secs_f64();
        self.families.latency.observe([&self.url], seconds);
        self.families.latency_histogram.with_label_values(&[&self.url]).observe(seconds);
    }
}

impl Drop for AlertmanagerMetrics {
    fn drop(&mut self) {
        let Families { sent, errors, dropped, retried, queue_length, latency, latency_histogram, users } =
            &*self.families;
        let mut users = users.lock();
        let count = users.get_mut(&self.url).expect("counted since it was made");
        *count -= 1;
        if *count > 0 {
            return;
        }
        users.remove(&self.url);
        let url = [self.url.as_str()];
        for family in [sent, errors, dropped, retried] {
            let _ = family.remove_label_values(&url);
        }
        let _ = queue_length.remove_label_values(&url);
        // The latency series do not exist if no request has succeeded.
        let _ = latency_histogram.remove_label_values(&url);
        latency.remove(url);
    }
}
