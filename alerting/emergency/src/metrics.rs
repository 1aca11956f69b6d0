//! The metrics of emergency evaluation.

use pharos_model::metrics::{counter, gauge};
use prometheus::{IntCounter, IntGauge, Registry};

#[derive(Clone, Debug)]
pub struct Metrics {
    pub(crate) active: IntGauge,
    pub(crate) alerts: IntGauge,
    pub(crate) unevaluated_rules: IntGauge,
    pub(crate) head_bytes: IntGauge,
    pub(crate) dropped_metrics: IntCounter,
}

impl Metrics {
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            active: gauge(
                registry,
                "pharos_emergency_evaluation_active",
                "Whether this node evaluates rules in memory, because partitions have no quorum.",
            )?,
            alerts: gauge(
                registry,
                "pharos_emergency_alerts",
                "Pending and firing alerts of an emergency evaluation that this node keeps for the leaders.",
            )?,
            unevaluated_rules: gauge(
                registry,
                "pharos_emergency_unevaluated_rules",
                "Alerting rules that the emergency evaluation leaves out, wholly or for some series.",
            )?,
            head_bytes: gauge(
                registry,
                "pharos_emergency_head_bytes",
                "Memory of the samples that the emergency evaluation has scraped and recorded.",
            )?,
            dropped_metrics: counter(
                registry,
                "pharos_emergency_dropped_metrics_total",
                "Metrics that an emergency evaluation has dropped for lack of memory.",
            )?,
        })
    }
}
