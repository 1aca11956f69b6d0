//! Finds the groups that have no quorum, and the best reachable replica of each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join, join_all};
use parking_lot::Mutex;
use pharos_cluster::majority::is_majority;
use pharos_model::{NodeId, PartitionId};
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Outage;
use crate::local_partitions::{LocalPartitions, Unconfirmed};
use crate::peer_request;
use crate::peers::client;

/// A group that provides no read index within this time counts as having no quorum.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that does not report its progress within this time counts as unreachable.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
/// A local replica that needs longer than this to apply the read index is not read in place.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// A request for the progress of a node's replicas.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ProgressRequest {
    partitions: Vec<u16>,
}
peer_request!(ProgressRequest: Call(ReplicaProgress) -> Vec<Progress>);

/// The newest entry that a replica has applied.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Progress {
    partition: u16,
    term: u64,
    index: u64,
}

impl Outage {
    /// Returns whether the failure detector shows a group without a quorum. It calls no other node.
    pub fn is_suspected(local: &LocalPartitions) -> bool {
        let reachability = local.locator.reachability();
        let is_alive = |node| reachability.reaches(node);
        reachability.lacks_quorum()
            || local.cluster.meta_group().status().voters.iter().any(|voters| !is_majority(voters, is_alive))
    }

    /// Requests the read index of every group, and chooses a replica for each partition that provides none.
    pub fn survey(local: Arc<LocalPartitions>) -> BoxFuture<'static, Self> {
        Box::pin(async move {
            let refresh = timeout(CONFIRM_TIMEOUT, local.cluster.meta().refresh_layouts());
            let (refreshed, indexes) =
                join(refresh, local.cluster.read_indexes(local.partitions(), CONFIRM_TIMEOUT)).await;

            let mut unconfirmed = Unconfirmed { metadata: !matches!(refreshed, Ok(Ok(()))), ..Unconfirmed::default() };
            let mut waits = Vec::new();
            for (partition, index) in indexes {
                if let Ok(index) = index {
                    waits.push(catch_up(&local, partition, index));
                } else {
                    unconfirmed.partitions.insert(partition.0);
                }
            }

            let (caught_up, reports) = join(join_all(waits), progress_of(&local, &unconfirmed.partitions)).await;
            let caught_up = caught_up.into_iter().flatten().collect();
            let best = most_advanced(reports, local.locator.own);
            Self { local, unconfirmed, best, caught_up, read: Mutex::default() }
        })
    }
}

impl ProgressRequest {
    /// Leaves out the replicas that are closed or have applied nothing.
    pub(crate) fn respond(&self, local: &LocalPartitions) -> Vec<Progress> {
        let progress = |&partition: &u16| {
            let applied = local.cluster.replica(PartitionId(partition))?.applied().latest()?;
            Some(Progress { partition, term: applied.term, index: applied.index })
        };
        self.partitions.iter().filter_map(progress).collect()
    }
}

/// Returns the partition if it has a replica on this node that applies `index` in time.
async fn catch_up(local: &LocalPartitions, partition: PartitionId, index: u64) -> Option<PartitionId> {
    local.cluster.replica(partition)?.wait_applied(index, CATCH_UP_MAX).await.ok().map(|()| partition)
}

/// Returns the progress of the reachable replicas of `partitions`, with one call to each node.
async fn progress_of(local: &LocalPartitions, partitions: &BTreeSet<u16>) -> Vec<(NodeId, Progress)> {
    let topology = local.locator.topology.latest();
    let mut requests = BTreeMap::<NodeId, ProgressRequest>::new();
    for &partition in partitions {
        let Some(placed) = topology.placement.get(usize::from(partition)) else { continue };
        for node in placed.replicas.iter().copied().chain(placed.replica_move.and_then(|moving| moving.add)) {
            requests.entry(node).or_default().partitions.push(partition);
        }
    }
    let alive = local.locator.liveness.filter_alive(requests.keys().copied());
    requests.retain(|node, _| *node == local.locator.own || alive.contains(node));
    let calls: Vec<_> = requests.into_iter().map(|(node, request)| progress_at(local, node, request)).collect();
    join_all(calls).await.concat()
}

async fn progress_at(local: &LocalPartitions, node: NodeId, request: ProgressRequest) -> Vec<(NodeId, Progress)> {
    let replicas = if node == local.locator.own {
        request.respond(local)
    } else {
        client::call(&**local.locator.peers(), node, &request, PROGRESS_TIMEOUT).await.unwrap_or_default()
    };
    replicas.into_iter().map(|progress| (node, progress)).collect()
}

/// Chooses the replica of each partition that has applied the most. Among equals, this node saves a copy.
fn most_advanced(mut reports: Vec<(NodeId, Progress)>, own: NodeId) -> BTreeMap<PartitionId, NodeId> {
    reports.sort_by_key(|(node, progress)| (progress.term, progress.index, *node == own));
    let mut best = BTreeMap::new();
    for (node, progress) in reports {
        best.insert(PartitionId(progress.partition), node);
    }
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_advanced_replica_is_chosen_and_this_node_among_equals() {
        let at = |node, partition, term, index| (NodeId(node), Progress { partition, term, index });
        let reports =
            vec![at(2, 0, 1, 9), at(1, 0, 1, 8), at(1, 1, 1, 5), at(2, 1, 1, 5), at(3, 2, 2, 1), at(1, 2, 1, 7)];
        assert_eq!(Vec::from_iter(most_advanced(reports, NodeId(1)).into_values()), [2, 1, 3].map(NodeId));
    }
}
