//! Sends the heartbeats of all groups that this node leads in one call to each node.
//!
//! The Raft core of a group rests while every member accepts its shared heartbeats. In any other case it sends its own,
//! so faults are handled as if this module did not exist. `docs/adr/0060-quiet-clusters.md` has the reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pharos_model::NodeId;
use pharos_rpc::peers::Peers;
use pharos_wal::entry::GroupId;
use prometheus::IntGauge;

use crate::group_messages::{Heartbeat, decode_bools, encode_heartbeats};
use crate::groups::Groups;
use crate::method;

pub(crate) struct SharedHeartbeats {
    pub own: NodeId,
    pub groups: Arc<Groups>,
    pub peers: Arc<dyn Peers>,
    /// The time between two calls to a node, and the timeout of each.
    pub interval: Duration,
    pub resting_groups: IntGauge,
}

impl SharedHeartbeats {
    pub(crate) async fn run(&self) {
        let mut ticks = pharos_tick::ticks(self.interval);
        loop {
            ticks.tick().await;
            self.send_round().await;
        }
    }

    async fn send_round(&self) {
        let mut by_node: BTreeMap<NodeId, Vec<Heartbeat>> = BTreeMap::new();
        let mut sharing = Vec::new();
        for group in self.groups.all() {
            let status = group.status();
            if !status.is_leader {
                continue;
            }

            if status.is_alone(self.own) {
                sharing.push(group);
            } else if let Some(heartbeat) = group.next_shared_heartbeat(&status) {
                for node in status.members().filter(|node| *node != self.own) {
                    by_node.entry(node).or_default().push(heartbeat);
                }
                sharing.push(group);
            } else {
                group.set_resting(false);
            }
        }

        let calls = by_node.iter().map(|(node, heartbeats)| self.send(*node, heartbeats));
        let refused: BTreeSet<GroupId> = join_all(calls).await.into_iter().flatten().collect();
        for group in &sharing {
            group.set_resting(!refused.contains(&group.id()));
        }
        self.resting_groups.set((sharing.len() - refused.len()) as i64);
    }

    /// Returns the groups whose heartbeats the node has not accepted.
    async fn send(&self, node: NodeId, heartbeats: &[Heartbeat]) -> Vec<GroupId> {
        let response = self.peers.call(node, method::HEARTBEATS, encode_heartbeats(heartbeats), self.interval).await;
        let accepted = response.ok().and_then(|response| decode_bools(&response).ok()).unwrap_or_default();
        let refused = heartbeats.iter().enumerate().filter(|(at, _)| accepted.get(*at) != Some(&true));
        refused.map(|(_, heartbeat)| heartbeat.group).collect()
    }
}
