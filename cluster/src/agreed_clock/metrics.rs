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
    /// Fails when `registry` has metrics of these names already.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            ahead_seconds: metrics::register(
                registry,
                Gauge::new(
                    "pharos_clock_ahead_seconds",
                    "How far this node's own clock is ahead of the time that most nodes agree on.",
                )?,
            )?,
            corrections: metrics::counter(
                registry,
                "pharos_clock_corrections_total",
                "How often this node began to use the time of other nodes, because its own clock differs from most.",
            )?,
            unsettled_seconds: metrics::register(
                registry,
                Gauge::new(
                    "pharos_clock_unsettled_seconds",
                    "How far the clock is ahead of the time by which data is sealed and deleted: after the clock was set, or the node was down for long.",
                )?,
            )?,
        })
    }
}
