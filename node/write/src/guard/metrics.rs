//! The metrics of the memory guard.

use pharos_model::metrics;
use prometheus::{Gauge, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};

use super::plan::Scope;

#[derive(Debug)]
pub(super) struct GuardMetrics {
    pub head_bytes: IntGauge,
    pub usage_ratio: Gauge,
    pub offenders: IntGaugeVec,
    pub refused: IntCounterVec,
    pub delayed: IntCounter,
}

impl GuardMetrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let refused = metrics::counters(
            registry,
            "pharos_memory_refused_samples_total",
            "Samples of new series that this node refused because the heads are near their memory budget.",
            &["scope"],
        )?;
        // Create the series up front, so that their first increase is visible.
        for scope in [Scope::Metric, Scope::Tenant, Scope::All] {
            refused.with_label_values(&[scope.name()]);
        }

        let usage_ratio = Gauge::new(
            "pharos_memory_head_usage_ratio",
            "The part of its budget for heads that the fullest node of the cluster uses.",
        )?;

        Ok(Self {
            refused,
            usage_ratio: metrics::register(registry, usage_ratio)?,
            head_bytes: metrics::gauge(
                registry,
                "pharos_memory_head_bytes",
                "The memory of this node's heads that counts against their budget.",
            )?,
            offenders: metrics::gauges(
                registry,
                "pharos_memory_offender",
                "1 for each metric that is the likely cause of refused series, with its label that has the most values.",
                &["tenant", "metric", "label"],
            )?,
            delayed: metrics::counter(
                registry,
                "pharos_memory_delayed_samples_total",
                "Times that a sample of a new series had to wait for the next measurement of memory.",
            )?,
        })
    }
}
