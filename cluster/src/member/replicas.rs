//! Opens the replicas that the placement assigns to this node. Only the controller drops replicas; see
//! [`super::step_executor`].

use std::sync::Arc;
use std::time::Duration;

use pharos_model::PartitionId;
use pharos_watch::TakeLatest;
use tracing::warn;

use crate::node::RaftNode;

/// Reconciles on every placement change and also periodically. Opening may have failed, or a step that was valid just
/// before the placement named this node again may have dropped a replica.
pub(super) async fn reconcile_replicas(node: Arc<RaftNode>, every: Duration) {
    let mut topology = node.meta().topology();
    loop {
        let now = topology.take_latest();
        let placed = (0..).map(PartitionId).zip(&now.placement);
        let own = placed.filter(|(_, placed)| placed.includes(node.node_id())).map(|(partition, _)| partition);

        if now.current_members().count() > 1
            && let Err(error) = node.record_other_members()
        {
            warn!(error = &error as &dyn std::error::Error, "cannot write node.json, retrying");
        }
        if let Err(error) = node.note_protocol() {
            warn!(error = &error as &dyn std::error::Error, "cannot write node.json, retrying");
        }

        let damaged = node.damaged_replicas();
        for partition in own.filter(|partition| node.replica(*partition).is_none() && !damaged.contains(partition)) {
            if let Err(error) = node.open_replica(partition).await {
                warn!(%partition, error = &error as &dyn std::error::Error, "cannot open a replica, retrying");
            }
        }

        // The metadata group has stopped, so the node is shutting down.
        if let Ok(Err(_)) = tokio::time::timeout_at(pharos_tick::next_tick(every), topology.changed()).await {
            return;
        }
    }
}
