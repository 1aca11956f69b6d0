//! The `alertmanager_*` metrics for the configuration, and the counts of alerts, silences and groups, which are
//! computed at collection time.

use std::sync::{Arc, OnceLock};

use pharos_alertmanager::alertmanager::{Alertmanager, Counts};
use pharos_model::{TimestampMs, metrics};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Gauge, IntGauge, IntGaugeVec, Opts, Registry};
use twox_hash::XxHash64;

/// Number of low bits that are dropped from the hash, so that it fits the 53-bit mantissa of a float.
const HASH_BITS_CUT: u32 = 16;

#[derive(Debug)]
pub(super) struct Metrics {
    pub(super) successful: Gauge,
    success_timestamp: Gauge,
    hash: Gauge,
    watched: Arc<OnceLock<Alertmanager>>,
}

/// A gauge and the function that extracts its value.
type Plain = (IntGauge, fn(&Counts) -> usize);

/// A collector that reads the Alertmanager's counts at collection time, once the Alertmanager is running.
struct Now {
    alertmanager: Arc<OnceLock<Alertmanager>>,
    alerts: IntGaugeVec,
    silences: IntGaugeVec,
    plain: Vec<Plain>,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str| metrics::register(registry, Gauge::new(name, help)?);
        let watched = Arc::default();
        registry.register(Box::new(Now::new(Arc::clone(&watched))?))?;

        Ok(Self {
            successful: gauge(
                "alertmanager_config_last_reload_successful",
                "Whether the last configuration reload attempt was successful.",
            )?,
            success_timestamp: gauge(
                "alertmanager_config_last_reload_success_timestamp_seconds",
                "Timestamp of the last successful configuration reload.",
            )?,
            hash: gauge(
                "alertmanager_config_hash",
                "Hash of the configuration in effect. Nodes with different values use different configurations.",
            )?,
            watched,
        })
    }

    pub(super) fn loaded(&self, text: &str, now: TimestampMs) {
        self.successful.set(1.0);
        self.success_timestamp.set(now as f64 / 1000.0);
        self.hash.set((XxHash64::oneshot(0, text.as_bytes()) >> HASH_BITS_CUT) as f64);
    }

    pub(super) fn watch(&self, alertmanager: &Alertmanager) {
        let _ = self.watched.set(alertmanager.clone());
    }
}

impl Now {
    fn new(alertmanager: Arc<OnceLock<Alertmanager>>) -> Result<Self, prometheus::Error> {
        let by_state = |name: &str, help: &str| IntGaugeVec::new(Opts::new(name, help), &["state"]);
        let plain = |name: &str, help: &str, count: fn(&Counts) -> usize| {
            Ok::<_, prometheus::Error>((IntGauge::new(name, help)?, count))
        };

        Ok(Self {
            alertmanager,
            alerts: by_state("alertmanager_alerts", "How many alerts by state.")?,
            silences: by_state("alertmanager_silences", "How many silences by state.")?,
            plain: vec![
                plain("alertmanager_dispatcher_aggregation_groups", "Number of active aggregation groups", |it| {
                    it.groups
                })?,
                plain(
                    "pharos_notification_log_entries",
                    "Entries of the notification log on this node: one per alert group and integration. Nodes that can reach each other have the same entries.",
                    |it| it.log_entries,
                )?,
                plain(
                    "pharos_notification_log_unwritable",
                    "Whether the last write of the notification log and the posted alerts to this node's disk failed.",
                    |it| usize::from(it.is_log_unwritable),
                )?,
                plain(
                    "pharos_notifications_failing",
                    "Notifications whose latest attempt on any node has failed, and that are still owed.",
                    |it| it.failing_notifications,
                )?,
                plain("alertmanager_receivers", "Number of configured receivers.", |it| it.receivers)?,
                plain("alertmanager_integrations", "Number of configured integrations.", |it| it.integrations)?,
                plain("alertmanager_inhibition_rules", "Number of configured inhibition rules.", |it| {
                    it.inhibition_rules
                })?,
                plain(
                    "alertmanager_cluster_members",
                    "Number indicating current number of members in cluster.",
                    |it| it.members,
                )?,
                plain(
                    "alertmanager_cluster_failed_peers",
                    "Number indicating the current number of failed peers.",
                    |it| it.members - it.alive_members,
                )?,
            ],
        })
    }
}

impl Collector for Now {
    fn desc(&self) -> Vec<&Desc> {
        let plain = self.plain.iter().flat_map(|(gauge, _)| gauge.desc());
        self.alerts.desc().into_iter().chain(self.silences.desc()).chain(plain).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Some(alertmanager) = self.alertmanager.get() else { return Vec::new() };
        let counts = alertmanager.counts();
        for (state, count) in &counts.alerts {
            self.alerts.with_label_values(&[state]).set(*count as i64);
        }
        for (state, count) in &counts.silences {
            self.silences.with_label_values(&[state]).set(*count as i64);
        }
        let plain = self.plain.iter().flat_map(|(gauge, count)| {
            gauge.set(count(&counts) as i64);
            gauge.collect()
        });
        self.alerts.collect().into_iter().chain(self.silences.collect()).chain(plain).collect()
    }
}
