//! Adds what this node sees of the cluster to its [timeline](pharos_rules::gap::Timeline), once a second.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join;
use pharos_model::{PartitionId, TimestampMs};
use pharos_rules::gap::times::{DETECTION_MS, REPORT_MS, TICK_MS, duration};
use pharos_rules::gap::{Cause, ClusterState, Gap};

use crate::Node;

pub(super) async fn run(node: Arc<Node>) {
    let mut checked_ms = node.clock().now_ms();
    loop {
        // Partitions without a leader delay an observation. Skipping the next one could miss every loss of a crash loop.
        join(pharos_tick::tick(duration(TICK_MS)), observe(&node, &mut checked_ms)).await;
    }
}

async fn observe(node: &Node, checked_ms: &mut TimestampMs) {
    let mut leaderless = partitions_without_leader(node).await;
    let reachability = node.local.locator.reachability();
    let members = reachability.topology.storage_members().count();
    let state = if reachability.lacks_quorum() {
        ClusterState::NoQuorum
    } else if leaderless.is_empty() && (members > 0 || node.member.is_none()) {
        ClusterState::Working
    } else {
        ClusterState::Leaderless
    };
    node.emergency.await_leaders(&leaderless);

    let now = node.clock().now_ms();
    let mut tracker = node.gaps.tracker.lock();
    tracker.observe(state, reachability.peers.len() + 1 < members, now);
    let timeline = tracker.timeline();
    let are_leaders_overdue = timeline.are_leaders_overdue(now);
    leaderless.retain(|_| are_leaders_overdue);
    *node.gaps.overdue_partitions.lock() = leaderless;

    // Senders retry on any node, so this one may get no append that shows it that a partition works again. Failures that
    // an outage explains would then be reported as a second one.
    let is_recent = |gap: &Gap| gap.cause == Cause::Outage && now - gap.to_ms <= DETECTION_MS;
    if timeline.is_quorum_lost() || !are_leaders_overdue && tracker.gaps(now, false).iter().any(is_recent) {
        node.router().health().forget();
    }
    if let Some(since_ms) = timeline.explains_failures_since(std::mem::replace(checked_ms, now), now) {
        node.router().health().forget_since(node.clock().monotonic().saturating_sub(duration(now - since_ms)));
    }
}

/// Asks for the leaders from a start or an outage until all of them have responded, because reachable replicas may be unable
/// to elect one. A healthy cluster is not asked, so an outage is recorded without waiting for requests to fail.
async fn partitions_without_leader(node: &Node) -> BTreeSet<PartitionId> {
    let has_leaders = node.gaps.tracker.lock().timeline().led_for_ms(node.clock().now_ms()).is_some();
    if has_leaders || node.member.is_none() {
        return node.local.locator.reachability().partitions_without_quorum().map(|(partition, _)| partition).collect();
    }

    let indexes = node.cluster.read_indexes(node.local.partitions(), duration(REPORT_MS)).await;
    indexes.into_iter().filter(|(_, index)| index.is_err()).map(|(partition, _)| partition).collect()
}
