//! Transfers this node's leaderships to other nodes, before a shutdown and while its disk is full or slow.
//!
//! The node does this itself instead of waiting for the controller, which transfers one leadership per round and may
//! run on the node with the full disk.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use pharos_model::NodeId;
use pharos_rpc::peers::Peers;
use pharos_wal::entry::partition_of;
use pharos_watch::Latest;
use tracing::warn;

use super::report_collector::ReportCollector;
use crate::controller::{ControllerLimits, Observed};
use crate::group::Group;
use crate::node::RaftNode;

/// Maximum number of concurrent leadership transfers.
const HANDOVERS_AT_ONCE: usize = 8;

#[derive(Clone)]
pub(super) struct Handover {
    pub(super) node: Arc<RaftNode>,
    pub(super) peers: Arc<dyn Peers>,
    pub(super) reports: Arc<ReportCollector>,
    pub(super) limits: ControllerLimits,
}

impl Handover {
    /// Transfers each leadership to a reachable voter.
    pub(super) async fn before_shutdown(&self) {
        self.transfer_all(&|_, node| self.peers.is_reachable(node, self.limits.alive_silence_max)).await;
    }

    /// Checks the disk at every `interval`, and transfers leaderships while it is full. A leadership stays here if no
    /// other voter is better off, so that nodes whose disks fill up together do not pass it around.
    pub(super) async fn while_disk_is_full(self, interval: Duration) {
        loop {
            pharos_tick::tick(interval).await;
            let leads = || self.node.groups().iter().any(|group| group.status().is_leader);
            if self.node.health().disk_error.is_none() || !leads() {
                continue;
            }
            let topology = self.node.meta().topology().latest();
            let observed = self.reports.collect(&topology).await;
            self.transfer_all(&|group, node| {
                let accepts =
                    observed.nodes.get(&node).is_some_and(|report| report.protocol.is_some() && !report.leaving);
                accepts && group.report().is_some_and(|report| report.has_caught_up(node, self.limits.lag_entries_max))
            })
            .await;
        }
    }

    /// Compares a slow disk with those of the other nodes at every `interval`. [`crate::group_monitor`] then gives up
    /// the leaderships. It cannot transfer them, because a transfer needs this node's disk.
    pub(super) async fn while_disk_is_slow(self, interval: Duration) {
        loop {
            pharos_tick::tick(interval).await;
            let topology = self.node.meta().topology().latest();
            let is_slow = self.node.health().disk_slow;
            let observed = if is_slow { self.reports.collect(&topology).await } else { Observed::default() };
            let own = self.node.node_id();
            let others = observed.nodes.iter().filter(|(node, report)| **node != own && report.protocol.is_some());
            self.node.compare_disks(others.map(|(node, report)| (*node, &report.health)));
        }
    }

    async fn transfer_all(&self, is_eligible: &(dyn Fn(&Group, NodeId) -> bool + Sync)) {
        let mut transfers = Vec::new();
        for group in self.node.groups() {
            transfers.push(self.transfer(group, is_eligible));
        }
        stream::iter(transfers).buffer_unordered(HANDOVERS_AT_ONCE).count().await;
    }

    async fn transfer(&self, group: Arc<Group>, is_eligible: &(dyn Fn(&Group, NodeId) -> bool + Sync)) {
        let successor = self.successors(&group).into_iter().find(|node| is_eligible(&group, *node));
        if let Some(to) = successor
            && let Err(error) = group.transfer(to).await
        {
            warn!(group = %group.id(), %error, "leadership not transferred: an election follows, writes pause for about 2 s");
        }
    }

    /// Returns the other voters of a group in order of preference, or none if this node does not lead it.
    fn successors(&self, group: &Group) -> Vec<NodeId> {
        let status = group.status();
        if !status.is_leader {
            return Vec::new();
        }
        let topology = self.node.meta().topology().latest();
        let placed = partition_of(group.id()).and_then(|at| topology.placement.get(usize::from(at.0)));
        let preferred = placed.into_iter().flat_map(|placed| placed.replicas.iter().copied());
        let own = self.node.node_id();
        let may_lead = |&node: &NodeId| node != own && status.is_voter(node) && !group.excludes(node);
        preferred.chain(status.all_voters()).filter(may_lead).collect()
    }
}
