//! Notification metrics, with the Alertmanager's metric names. All series are created at startup, because `rate` would
//! otherwise miss the first failure.

use std::time::Duration;

use pharos_model::metrics;
use prometheus::{HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Registry};

use super::{FailureReason, SendResult};
use crate::config::KINDS;

const LABEL: &str = "integration";

/// The notification metrics. Clones share the same counters.
#[derive(Clone, Debug)]
pub struct Metrics {
    notifications: IntCounterVec,
    notifications_failed: IntCounterVec,
    requests: IntCounterVec,
    requests_failed: IntCounterVec,
    latency: HistogramVec,
    unknown: IntCounterVec,
    templates_failed: IntCounterVec,
    pub(super) recipients_rejected: IntCounter,
}

impl Metrics {
    /// Creates and registers the metrics. Fails if they are already registered.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str, labels: &[&str]| metrics::counters(registry, name, help, labels);
        let latency =
            HistogramOpts::new("alertmanager_notification_latency_seconds", "Duration of notification attempts.")
                .buckets(vec![1.0, 5.0, 10.0, 15.0, 20.0]);
        let latency = metrics::register(registry, HistogramVec::new(latency, &[LABEL])?)?;
        let recipients_rejected = metrics::counter(
            registry,
            "pharos_notification_recipients_refused_total",
            "Email recipients that the mail server rejected while accepting others.",
        )?;

        let metrics = Self {
            recipients_rejected,
            notifications: counter("alertmanager_notifications_total", "Notifications that were started.", &[LABEL])?,
            notifications_failed: counter(
                "alertmanager_notifications_failed_total",
                "Notifications that failed and were abandoned, except those of the Alertmanagers of tenants.",
                &[LABEL, "reason"],
            )?,
            requests: counter(
                "alertmanager_notification_requests_total",
                "Attempts to notify a receiver. A notification may take several attempts.",
                &[LABEL],
            )?,
            requests_failed: counter(
                "alertmanager_notification_requests_failed_total",
                "Notification attempts that the receiver did not accept.",
                &[LABEL],
            )?,
            latency,
            unknown: counter(
                "pharos_notification_requests_unknown_total",
                "Notification attempts with an unknown outcome. The receiver may get a duplicate.",
                &[LABEL],
            )?,
            templates_failed: counter(
                "pharos_notification_template_failures_total",
                "Templates that failed, so that the default text was sent.",
                &[LABEL],
            )?,
        };

        for kind in KINDS {
            let Self { notifications, requests, requests_failed, unknown, templates_failed, .. } = &metrics;
            for counter in [notifications, requests, requests_failed, unknown, templates_failed] {
                counter.with_label_values(&[kind]);
            }
            metrics.latency.with_label_values(&[kind]);
            for reason in FailureReason::ALL {
                metrics.notifications_failed.with_label_values(&[kind, reason.as_str()]);
            }
        }

        Ok(metrics)
    }

    /// Counts the start of a notification, regardless of how many attempts it takes.
    pub fn begun(&self, kind: &str) {
        self.notifications.with_label_values(&[kind]).inc();
    }

    /// Counts a notification that was abandoned. The node that saw the failure calls this.
    pub fn failed(&self, kind: &str, reason: FailureReason) {
        self.notifications_failed.with_label_values(&[kind, reason.as_str()]).inc();
    }

    /// Records a finished attempt. `send_result` is `None` if the attempt was cancelled.
    pub(super) fn attempted(&self, kind: &str, took: Duration, send_result: Option<&SendResult>) {
        self.requests.with_label_values(&[kind]).inc();
        self.latency.with_label_values(&[kind]).observe(took.as_secs_f64());
        if !matches!(send_result, Some(SendResult::Accepted { .. })) {
            self.requests_failed.with_label_values(&[kind]).inc();
        }
        if matches!(send_result, None | Some(SendResult::Unknown(_))) {
            self.unknown.with_label_values(&[kind]).inc();
        }
    }

    pub(super) fn recipients_rejected(&self, count: usize) {
        self.recipients_rejected.inc_by(count as u64);
    }

    pub(super) fn template_failed(&self, kind: &str) {
        self.templates_failed.with_label_values(&[kind]).inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::testing::{TestContext, message, test_context};

    /// Formats each non-zero series with its name, labels and value. Histograms are represented by their count.
    fn counted(test_context: &TestContext) -> Vec<String> {
        let mut counted = Vec::new();
        for family in test_context.registry.gather() {
            for metric in family.get_metric() {
                let histogram = metric.get_histogram();
                let value = histogram.get_sample_count() as f64 + metric.get_counter().get_value();
                if value > 0.0 {
                    let labels: Vec<_> = metric.get_label().iter().map(|label| label.value()).collect();
                    counted.push(format!("{} {} {value}", family.name(), labels.join(" ")));
                }
            }
        }
        counted
    }

    #[test]
    fn all_kinds_and_reasons_are_there_from_the_start() {
        let test_context = test_context();
        let families = test_context.registry.gather();
        let series = |name: &str| {
            let family = families.iter().find(|family| family.name() == name);
            family.map_or(0, |family| family.get_metric().len())
        };
        assert_eq!(series("alertmanager_notifications_total"), 18);
        assert_eq!(series("alertmanager_notifications_failed_total"), 18 * 7);
        assert_eq!(series("alertmanager_notification_requests_total"), 18);
        assert_eq!(series("alertmanager_notification_requests_failed_total"), 18);
        assert_eq!(series("alertmanager_notification_latency_seconds"), 18);
        assert_eq!(counted(&test_context), [""; 0]);
    }

    #[tokio::test]
    async fn attempts_are_counted_by_kind() {
        let test_context = test_context();
        let sender = test_context.sender("telegram_configs: [{bot_token: A, chat_id_file: /missing}]").unwrap();
        let send_result = sender.send(&message(1)).await;
        assert!(matches!(send_result, SendResult::Later { .. }), "{send_result:?}");
        drop(sender.send(&message(1)));
        assert_eq!(
            counted(&test_context),
            [
                "alertmanager_notification_latency_seconds telegram 1",
                "alertmanager_notification_requests_failed_total telegram 1",
                "alertmanager_notification_requests_total telegram 1",
            ]
        );
    }
}
