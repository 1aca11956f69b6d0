//! The metrics of [`super::AgreedClock`].

use pharos_model::metrics;
use prometheus::{Gauge, IntCounter, Registry};

#[derive(Clone, Debug)]
pub struct ClockMetrics {
    pub(super) ahead_seconds: Gauge,
    pub(super) corrections: IntCounter,
    pub(super) unsettled_seconds: Gauge,
}

impl ClockMetrics {
    /// Registers the metrics. Fails if `registry` already has metrics with these names.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            ahead_seconds: metrics::register(
                registry,
                Gauge::new(
                    "pharos_clock_ahead_seconds",
                    "How far this node's own clock is ahead of the time that a quorum of nodes agrees on.",
                )?,
            )?,
            corrections: metrics::counter(
                registry,
                "pharos_clock_corrections_total",
                "Times that this node switched to the time of other nodes because its own clock differed from the quorum's.",
            )?,
            unsettled_seconds: metrics::register(
                registry,
                Gauge::new(
                    "pharos_clock_unsettled_seconds",
                    "How far the clock is ahead of the time used for sealing and retention. Rises after a clock jump or a long downtime.",
                )?,
            )?,
        })
    }
}
