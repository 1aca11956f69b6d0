//! RPC metrics. Per-node metrics are labelled with the node id and are deleted when the node is forgotten.

use pharos_model::NodeId;
use pharos_model::metrics::{counter, counters, gauge, gauges, register};
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};

use crate::peers::{CallError, Method};

/// Metrics of all connections of a node. Clones share the same counters.
#[derive(Clone, Debug)]
pub struct RpcMetrics {
    /// Call counters for each direction, by class of method.
    pub(super) sent_calls: Classes,
    pub(super) served_calls: Classes,
    pub(super) failures: Failures,
    pub(super) rejected: IntCounterVec,
    pub(super) dropped: IntCounterVec,
    pub(super) connections_out: IntGauge,
    pub(super) connections_in: IntGauge,
    pub(super) unidentified: IntGauge,
    pub(super) connects: IntCounter,
    pub(super) connects_failed: IntCounter,
    pub(super) transfers_out: IntGauge,
    pub(super) transfers_in: IntGauge,
    pub(super) throttled_seconds: prometheus::Counter,
    /// Has no series if the node has no certificate.
    pub(super) certificate_expiry: IntGaugeVec,
    pub(super) authority_expiry: IntGaugeVec,
    pub(super) certificates_reloaded: IntGauge,
    pub(super) zone_sent_bytes: IntCounterVec,
    sent_bytes: IntCounterVec,
    received_bytes: IntCounterVec,
    queue_calls: IntGaugeVec,
    queue_bytes: IntGaugeVec,
    pending_calls: IntGaugeVec,
    serving_calls: IntGaugeVec,
    serving_bytes: IntGaugeVec,
}

/// Counters for the two classes of calls: those of Raft groups and those of the application.
#[derive(Clone, Debug)]
pub(super) struct Classes {
    groups: IntCounter,
    application: IntCounter,
}

impl Classes {
    pub(super) fn count(&self, method: Method) {
        if method < Method::APPLICATION { self.groups.inc() } else { self.application.inc() }
    }
}

/// Counters of failed outgoing calls, uploads and downloads.
#[derive(Clone, Debug)]
pub(super) struct Failures {
    pub(super) unreachable: IntCounter,
    pub(super) queue_full: IntCounter,
    pub(super) lost: IntCounter,
    pub(super) timed_out: IntCounter,
    pub(super) rejected: IntCounter,
    pub(super) given_up: IntCounter,
}

impl Failures {
    /// Counts a failure by the error that the caller receives. Full queues and timeouts are counted where they are
    /// detected.
    pub(super) fn count(&self, error: &CallError) {
        match error {
            CallError::Unreachable { .. } => self.unreachable.inc(),
            CallError::NoResponse { .. } => self.lost.inc(),
            CallError::Rejected { .. } => self.rejected.inc(),
        }
    }
}

/// The metrics for one peer.
#[derive(Clone, Debug)]
pub(super) struct PeerMetrics {
    pub(super) sent_bytes: IntCounter,
    pub(super) received_bytes: IntCounter,
    pub(super) queue_calls: IntGauge,
    pub(super) queue_bytes: IntGauge,
    pub(super) pending_calls: IntGauge,
    pub(super) serving_calls: IntGauge,
    pub(super) serving_bytes: IntGauge,
}

/// A guard that increments a gauge and decrements it on drop.
#[derive(Debug)]
pub(super) struct GaugeGuard(IntGauge);

impl GaugeGuard {
    pub(super) fn new(gauge: &IntGauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl RpcMetrics {
    /// Registers the metrics. Fails if `registry` already has metrics with these names.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let calls = counters(
            registry,
            "pharos_rpc_calls_total",
            "Calls between nodes, sent to others and served for others.",
            &["direction", "class"],
        )?;
        let failures = counters(
            registry,
            "pharos_rpc_failures_total",
            "Failed calls, uploads and downloads to other nodes, by reason.",
            &["reason"],
        )?;
        let connections =
            gauges(registry, "pharos_rpc_connections", "Open connections between nodes.", &["direction"])?;
        let transfers = gauges(
            registry,
            "pharos_rpc_transfers",
            "Uploads and downloads in progress, started by this node or by others.",
            &["direction"],
        )?;
        let peer = &["node"];
        let throttled = register(
            registry,
            prometheus::Counter::new(
                "pharos_rpc_upload_throttled_seconds_total",
                "Time that uploads waited because of their rate limit.",
            )?,
        )?;

        let class = |direction: &str| Classes {
            groups: calls.with_label_values(&[direction, "groups"]),
            application: calls.with_label_values(&[direction, "application"]),
        };
        let failure = |reason: &str| failures.with_label_values(&[reason]);

        Ok(Self {
            sent_calls: class("sent"),
            served_calls: class("served"),
            failures: Failures {
                unreachable: failure("unreachable"),
                queue_full: failure("queue_full"),
                lost: failure("lost"),
                timed_out: failure("timed_out"),
                rejected: failure("refused"),
                given_up: failure("given_up"),
            },
            rejected: counters(
                registry,
                "pharos_rpc_refused_total",
                "Requests of other nodes that were refused before they were read, by reason.",
                &["reason"],
            )?,
            dropped: counters(
                registry,
                "pharos_rpc_connections_dropped_total",
                "Accepted connections that were closed before the other node had identified itself, by reason.",
                &["reason"],
            )?,
            connections_out: connections.with_label_values(&["out"]),
            connections_in: connections.with_label_values(&["in"]),
            unidentified: gauge(
                registry,
                "pharos_rpc_strangers",
                "Accepted connections on which the other node has not identified itself yet.",
            )?,
            connects: counter(registry, "pharos_rpc_connects_total", "Connections made to other nodes.")?,
            connects_failed: counter(
                registry,
                "pharos_rpc_connects_failed_total",
                "Failed attempts to connect to another node.",
            )?,
            transfers_out: transfers.with_label_values(&["out"]),
            transfers_in: transfers.with_label_values(&["in"]),
            throttled_seconds: throttled,
            certificate_expiry: gauges(
                registry,
                "pharos_rpc_certificate_expiry_timestamp_seconds",
                "Expiry time of the certificate that this node presents to other nodes.",
                &[],
            )?,
            authority_expiry: gauges(
                registry,
                "pharos_rpc_certificate_authority_expiry_timestamp_seconds",
                "Earliest expiry time among the authorities that have signed the certificate of this node.",
                &[],
            )?,
            certificates_reloaded: {
                let name = "pharos_rpc_certificates_last_reload_successful";
                let gauge = gauge(registry, name, "Whether the last reload of the certificate files succeeded.")?;
                gauge.set(1);
                gauge
            },
            zone_sent_bytes: counters(
                registry,
                "pharos_rpc_zone_sent_bytes_total",
                "Bytes sent to the nodes of a zone, and whether that is another zone than this node's.",
                &["peer_zone", "cross_zone"],
            )?,
            sent_bytes: counters(registry, "pharos_rpc_sent_bytes_total", "Bytes sent to a node.", peer)?,
            received_bytes: counters(registry, "pharos_rpc_received_bytes_total", "Bytes received from a node.", peer)?,
            queue_calls: gauges(registry, "pharos_rpc_queue_calls", "Calls that wait to be sent to a node.", peer)?,
            queue_bytes: gauges(registry, "pharos_rpc_queue_bytes", "Bytes of calls that wait to be sent.", peer)?,
            pending_calls: gauges(
                registry,
                "pharos_rpc_unanswered_calls",
                "Calls to a node that await a response, including those not yet sent.",
                peer,
            )?,
            serving_calls: gauges(
                registry,
                "pharos_rpc_serving_calls",
                "Calls from a node that are being served.",
                peer,
            )?,
            serving_bytes: gauges(
                registry,
                "pharos_rpc_serving_bytes",
                "Bytes of the requests from a node that are being served and of the unsent responses to it.",
                peer,
            )?,
        })
    }

    pub(super) fn peer(&self, node: NodeId) -> PeerMetrics {
        let node = &[node.to_string()];
        PeerMetrics {
            sent_bytes: self.sent_bytes.with_label_values(node),
            received_bytes: self.received_bytes.with_label_values(node),
            queue_calls: self.queue_calls.with_label_values(node),
            queue_bytes: self.queue_bytes.with_label_values(node),
            pending_calls: self.pending_calls.with_label_values(node),
            serving_calls: self.serving_calls.with_label_values(node),
            serving_bytes: self.serving_bytes.with_label_values(node),
        }
    }

    /// Deletes the per-node metrics of `node`, if it has any.
    pub(super) fn forget(&self, node: NodeId) {
        let node = &[node.to_string()];
        for counters in [&self.sent_bytes, &self.received_bytes] {
            let _ = counters.remove_label_values(node);
        }
        let gauges =
            [&self.queue_calls, &self.queue_bytes, &self.pending_calls, &self.serving_calls, &self.serving_bytes];
        for gauges in gauges {
            let _ = gauges.remove_label_values(node);
        }
    }
}
