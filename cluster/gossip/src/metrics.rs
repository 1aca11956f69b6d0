//! Gossip metrics.

use pharos_model::metrics::{counter, counters, gauge};
use prometheus::{IntCounter, IntCounterVec, IntGauge, Registry};

/// The gossip metrics of one node. Clones share the same counters.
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
    /// Registers the metrics. Fails if `registry` already has metrics with these names.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let direction = &["direction"];
        let datagrams = counters(
            registry,
            "pharos_gossip_datagrams_total",
            "Gossip datagrams sent and received, including rejected ones.",
            direction,
        )?;
        let bytes =
            counters(registry, "pharos_gossip_bytes_total", "Bytes of gossip datagrams sent and received.", direction)?;

        Ok(Self {
            sent_datagrams: datagrams.with_label_values(&["sent"]),
            received_datagrams: datagrams.with_label_values(&["received"]),
            sent_bytes: bytes.with_label_values(&["sent"]),
            received_bytes: bytes.with_label_values(&["received"]),
            not_sent: counters(
                registry,
                "pharos_gossip_not_sent_total",
                "Gossip datagrams that could not be sent, by reason.",
                &["reason"],
            )?,
            rejected: counters(
                registry,
                "pharos_gossip_refused_total",
                "Datagrams rejected because they are not valid gossip of this cluster, by reason.",
                &["reason"],
            )?,
            pauses: counter(
                registry,
                "pharos_gossip_pauses_total",
                "Times that reading gossip datagrams was paused because the receive rate limit was reached.",
            )?,
            nodes_alive: gauge(
                registry,
                "pharos_gossip_nodes_heard",
                "Other members that are alive according to gossip.",
            )?,
            restarts: counter(registry, "pharos_gossip_restarts_total", "Times that gossip failed and was restarted.")?,
        })
    }

    pub(super) fn rejected(&self, reason: &str) -> IntCounter {
        self.rejected.with_label_values(&[reason])
    }
}
