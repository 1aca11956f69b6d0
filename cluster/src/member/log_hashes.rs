//! A member's part in the comparison of [running hashes](crate::log_hash). The hashes travel in the reports that the
//! controller collects anyway.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::causes::with_causes;
use pharos_model::{NodeId, PartitionId};
use pharos_wal::entry::{GroupId, META_GROUP, group_of};
use tracing::error;

use super::messages::Report;
use crate::log_hash::{Divergence, compare};
use crate::meta::Topology;
use crate::node::RaftNode;

/// The pause after a failure to save the state of a replica, because each attempt copies all of it.
const SAVE_RETRY: Duration = Duration::from_secs(60);

/// Starts the hashes of the groups that this node leads, and saves its replicas that have been outvoted.
pub(super) async fn run(node: Arc<RaftNode>, interval: Duration) {
    let mut started_in_term = BTreeMap::new();
    loop {
        pharos_tick::tick(interval).await;
        start_hashes(&node, &mut started_in_term).await;
        if let Err(error) = node.save_outvoted_replicas().await {
            error!(
                error = with_causes(&error),
                "cannot save a replica that differs from the others, so it is not rebuilt yet"
            );
            tokio::time::sleep(SAVE_RETRY).await;
        }
    }
}

/// A leader proposes the start once per term, because its entry stays in the Raft log until it is committed.
async fn start_hashes(node: &RaftNode, started_in_term: &mut BTreeMap<GroupId, u64>) {
    for group in node.groups().into_iter().filter(|group| group.hash_marks().is_empty()) {
        let status = group.status();
        let is_due = status.is_leader && !status.is_alone(node.node_id());
        if is_due && started_in_term.get(&group.id()) != Some(&status.term) && group.start_hash().await {
            started_in_term.insert(group.id(), status.term);
        }
    }
}

/// Returns the groups whose replicas differ.
pub(super) fn find_divergences(topology: &Topology, reports: &[(NodeId, Option<Report>)]) -> Vec<Divergence> {
    let reports: BTreeMap<NodeId, Option<&Report>> =
        reports.iter().map(|(node, report)| (*node, report.as_ref())).collect();
    let compare_on = |group: GroupId, nodes: &[NodeId]| {
        let marks = |node: &NodeId| reports.get(node).copied().flatten()?.hashes.get(&group.0).cloned();
        compare(group, &nodes.iter().map(|node| (*node, marks(node).unwrap_or_default())).collect())
    };

    let of_metadata = compare_on(META_GROUP, &Vec::from_iter(reports.keys().copied()));
    let placement = (0..).map(PartitionId).zip(&topology.placement);
    let of_partitions = placement.filter_map(|(partition, placed)| compare_on(group_of(partition), &placed.replicas));
    of_metadata.into_iter().chain(of_partitions).collect()
}
