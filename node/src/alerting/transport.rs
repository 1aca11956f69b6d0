//! The transport for messages about alerts and notifications between the Alertmanagers of a cluster's nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pharos_alertmanager::alertmanager::Peers;
use pharos_cluster::meta::MemberState;
use pharos_model::{NodeId, TenantId};
use pharos_replica::peers::client::{self, RESPONSE_TIMEOUT};
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::peers::{Empty, Raw};
use pharos_replica::{peer_request, raw_message};
use pharos_rpc::peers::CallError;
use pharos_rules::gap::StarvedTarget;
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::Node;

/// Number of consecutive rejections, about a minute's worth, after which the operator is warned. A starting node
/// rejects messages only briefly.
const REJECTIONS_MAX: u32 = 12;

/// Messages for the node's Alertmanager.
pub(super) struct AlertsRequest(pub Bytes);
raw_message!(AlertsRequest);
peer_request!(AlertsRequest: CallOrUpload(Alerts) -> Empty);

/// Messages for the Alertmanager of the tenant that the first line names.
pub(super) struct TenantAlertsRequest(pub Bytes);
raw_message!(TenantAlertsRequest);
peer_request!(TenantAlertsRequest: CallOrUpload(TenantAlerts) -> Empty);

/// A request whose response is [`Raw`], because its variants have responses of different types.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AlertingRequest {
    /// Write the posted alerts to disk. The response is empty.
    Save,
    /// The same for a tenant's Alertmanager.
    SaveTenant(String),
    /// Return the report on the health of ingestion and rules.
    Health,
    /// Return the report on the memory for alerts.
    Memory,
    /// Record that the sender has begun to fail the scrapes of these targets. The response is empty.
    Starved(Vec<StarvedTarget>),
}
peer_request!(AlertingRequest: Call(Alerting) -> Raw);

/// The number of consecutive rejections by each node.
#[derive(Debug, Default)]
pub(crate) struct RejectionCounts(Mutex<BTreeMap<NodeId, u32>>);

#[derive(Debug)]
struct ClusterPeers {
    tenant: Option<TenantId>,
    /// See [`Node::alerts_header`].
    header: Option<String>,
    locator: PartitionLocator,
    rejections: RejectionCounts,
}

impl Node {
    /// Returns the interface through which the cluster's Alertmanager, or that of a tenant, reaches the other nodes.
    pub fn alertmanager_peers(&self, tenant: Option<TenantId>) -> Arc<dyn Peers> {
        Arc::new(ClusterPeers {
            header: tenant.as_ref().map(|tenant| self.alerts_header(tenant.as_str())),
            tenant,
            locator: self.local.locator.clone(),
            rejections: RejectionCounts::default(),
        })
    }

    /// Returns the first line of a tenant's messages. It names the tenant's newest deletion, so that a node which has
    /// missed that cannot pass the old alerts on.
    pub(crate) fn alerts_header(&self, tenant: &str) -> String {
        self.meta().deletions().get(tenant).map_or_else(|| tenant.to_owned(), |it| format!("{tenant} {}", it.id))
    }
}

impl RejectionCounts {
    /// Counts a rejection. Returns true exactly once, when the rejections have persisted.
    pub(crate) fn should_warn(&self, node: NodeId) -> bool {
        let mut rejections = self.0.lock();
        let in_a_row = rejections.entry(node).or_default();
        *in_a_row = in_a_row.saturating_add(1);
        *in_a_row == REJECTIONS_MAX
    }

    fn end(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }
}

#[async_trait]
impl Peers for ClusterPeers {
    fn alive_peers(&self) -> BTreeSet<u64> {
        let topology = self.locator.topology.latest();
        if topology.state(self.locator.own) == Some(MemberState::Query) {
            return BTreeSet::new();
        }
        let peers = topology.storage_members().map(|member| member.spec.id).filter(|node| *node != self.locator.own);
        self.locator.liveness.filter_alive(peers).into_iter().map(|node| node.0).collect()
    }

    fn members(&self) -> usize {
        self.locator.topology.latest().storage_members().count().max(1)
    }

    async fn send(&self, to: u64, messages: Bytes) -> Result<(), String> {
        let to = NodeId(to);
        let peers = &**self.locator.peers();
        let sent = match &self.header {
            Some(header) => {
                let request = TenantAlertsRequest([header.as_bytes(), b"\n", &messages].concat().into());
                drop(messages);
                client::call_or_upload(peers, to, &request).await
            }
            None => client::call_or_upload(peers, to, &AlertsRequest(messages)).await,
        };

        match &sent {
            Ok(_) => self.rejections.end(to),
            Err(CallError::Rejected { reason }) if self.rejections.should_warn(to) => {
                warn!(node = %to, reason, "a peer keeps rejecting Alertmanager messages and takes no part in notifications");
            }
            Err(_) => {}
        }
        sent.map(drop).map_err(|error| error.to_string())
    }

    async fn save(&self, on: u64) -> Result<(), String> {
        let of_tenant = self.tenant.as_ref().map(|tenant| AlertingRequest::SaveTenant(tenant.to_string()));
        let request = of_tenant.unwrap_or(AlertingRequest::Save);
        let saved = client::call(&**self.locator.peers(), NodeId(on), &request, RESPONSE_TIMEOUT).await;
        saved.map(drop).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_announcement_of_starved_targets_keeps_its_format() {
        let text = r#"{"starved":[{"tenant":"anonymous","job":"node","instance":"db-1:9100","since_ms":1000}]}"#;
        let request: AlertingRequest = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), text);
    }

    #[test]
    fn persistent_rejections_are_logged_once() {
        let rejections = RejectionCounts::default();
        let warnings = |count: u32| (0..count).filter(|_| rejections.should_warn(NodeId(1))).count();
        assert_eq!(warnings(REJECTIONS_MAX - 1), 0);
        rejections.end(NodeId(1));
        assert_eq!((warnings(REJECTIONS_MAX - 1), warnings(100)), (0, 1));
    }
}
