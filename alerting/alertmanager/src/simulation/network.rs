//! The simulated network: connectivity, liveness, and lost, delayed or duplicated messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::cluster::{Cluster, Scheduled};
use super::{Ms, SECOND};
use crate::deliver::NodeId;
use crate::dispatch::PeerMessage;

/// How long an unreachable node still counts as alive.
const PEER_TIMEOUT: Ms = 5 * SECOND;

impl Cluster {
    pub(super) fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        self.nodes.contains_key(&one)
            && self.nodes.contains_key(&other)
            && self.side.contains(&one) == self.side.contains(&other)
    }

    /// Returns the other nodes that `node` can reach.
    pub(super) fn reached_by(&self, node: NodeId) -> Vec<NodeId> {
        self.nodes.keys().copied().filter(|other| *other != node && self.are_connected(node, *other)).collect()
    }

    pub(super) fn has_quorum(&self, node: NodeId) -> bool {
        let others = self.reached_by(node).into_iter().filter(|other| !self.is_paused(*other)).count();
        !self.is_paused(node) && (others + 1) * 2 > self.plan.nodes.len()
    }

    /// Simulates a round of gossip, which updates each node's live peers.
    pub(super) fn gossip(&mut self) {
        for node in self.plan.nodes.clone().into_iter().filter(|node| !self.is_paused(*node)).collect::<Vec<_>>() {
            for other in self.plan.nodes.clone().into_iter().filter(|other| *other != node) {
                if self.are_connected(node, other) && !self.is_paused(other) {
                    self.last_contact.insert((node, other), self.now);
                }
            }
            let alive_peers = self.last_contact.range((node, 0)..=(node, NodeId::MAX));
            let alive_peers: BTreeSet<_> = alive_peers
                .filter(|(_, at)| self.now - **at < PEER_TIMEOUT)
                .map(|((_, other), _)| *other)
                .chain(self.plan.unresponsive_member)
                .collect();
            self.alive_peers.insert(node, Arc::new(alive_peers));
        }
    }

    pub(super) fn post(&mut self, from: NodeId, to: NodeId, message: PeerMessage) {
        if self.rng.f64() < self.plan.loss && self.lost.insert((from, to)) {
            return;
        }
        self.lost.remove(&(from, to));
        let copies = if self.rng.f64() < self.plan.loss { 2 } else { 1 };
        for _ in 0..copies {
            let at = self.now + self.rng.i64(1..=self.plan.message_delay_max);
            self.later(at, Scheduled::PeerMessage { from, to, message: message.clone() });
        }
    }
}
