//! What gossip counts.

use pharos_model::metrics::{counter, counters, gauge};
use prometheus::{IntCounter, IntCounterVec, IntGauge, Registry};

/// Clones share the same counters.
#[derive(Clone, Debug)]
pub struct GossipMetrics {
    pub(super) sent_datagrams: IntCounter,
    pub(super) received_datagrams: IntCounter,
    pub(super) sent_bytes: IntCounter,
    pub(super) received_bytes: IntCounter,
    pub(super) not_sent: IntCounterVec,
    rejected: IntCounterVec,
    pub(super) pauses: IntCounter,
    pub(super) nodes_alive: IntGauge,
    pub(super) restarts: IntCounter,
}

impl GossipMetrics {
    /// Fails when `registry` has metrics of these names already.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let direction = &["direction"];
        let datagrams =
            counters(registry, "pharos_gossip_datagrams_total", "Datagrams of gossip, refused ones too.", direction)?;
        let bytes = counters(registry, "pharos_gossip_bytes_total", "Bytes of datagrams of gossip.", direction)?;
        Ok(Self {
            sent_datagrams: datagrams.with_label_values(&["sent"]),
            received_datagrams: datagrams.with_label_values(&["received"]),
            sent_bytes: bytes.with_label_values(&["sent"]),
            received_bytes: bytes.with_label_values(&["received"]),
            not_sent: counters(
                registry,
                "pharos_gossip_not_sent_total",
                "Datagrams of gossip that could not be sent, by reason.",
                &["reason"],
            )?,
            rejected: counters(
                registry,
                "pharos_gossip_refused_total",
                "Datagrams that are no valid gossip of this cluster, by reason.",
                &["reason"],
            )?,
            pauses: counter(
                registry,
                "pharos_gossip_pauses_total",
                "Times that reading datagrams paused, because more came than are read in a while.",
            )?,
            nodes_alive: gauge(registry, "pharos_gossip_nodes_heard", "Other members that gossip says are alive.")?,
            restarts: counter(registry, "pharos_gossip_restarts_total", "Times that gossip failed and was restarted.")?,
        })
    }

    pub(super) fn rejected(&self, reason: &str) -> IntCounter {
        self.rejected.with_label_values(&[reason])
    }
}
