//! Tracks the gossiped state of each peer: when its heartbeat last increased, whether it counts as alive, and what it
//! publishes.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chitchat::{Chitchat, ChitchatId, NodeState};
use pharos_model::NodeId;

use super::gossip_state::GossipState;

/// This node's view of one peer.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerState {
    /// The verdict of the phi accrual failure detector: the time since the last heartbeat is not unusually long for
    /// this peer.
    pub alive: bool,
    /// Monotonic time at which the peer's heartbeat last increased, whether it was received directly or through other
    /// nodes.
    pub last_contact_at: Duration,
    pub published: GossipState,
}

/// The states of all known peers.
#[derive(Debug, Default)]
pub(super) struct PeerStates {
    /// The last heartbeat of each process. The first heartbeat seen for a process that is not alive does not count as
    /// contact, because other nodes keep gossiping about dead processes.
    heartbeats: BTreeMap<ChitchatId, u64>,
    of: BTreeMap<NodeId, PeerState>,
}

/// Chitchat's view of one process.
pub(super) struct Process<'a> {
    pub(super) id: &'a ChitchatId,
    pub(super) heartbeat: u64,
    pub(super) alive: bool,
    pub(super) published: GossipState,
}

impl<'a> Process<'a> {
    pub(super) fn of(chitchat: &'a Chitchat) -> impl Iterator<Item = Self> {
        let live: std::collections::HashSet<&ChitchatId> = chitchat.live_nodes().collect();
        let own = chitchat.self_chitchat_id();
        let process = move |(id, state): (&'a ChitchatId, &'a NodeState)| Self {
            id,
            heartbeat: state.heartbeat().into(),
            alive: live.contains(id),
            published: GossipState::read(|key| state.get(key)),
        };
        chitchat.node_states().iter().filter(move |(id, _)| *id != own).map(process)
    }
}

impl PeerStates {
    pub(super) fn get(&self, node: NodeId) -> Option<&PeerState> {
        self.of.get(&node)
    }

    pub(super) fn alive(&self) -> usize {
        self.of.values().filter(|peer_state| peer_state.alive).count()
    }

    /// Updates the states from chitchat's view at `now`. Nodes that are not members are ignored.
    pub(super) fn update<'a>(
        &mut self,
        processes: impl Iterator<Item = Process<'a>>,
        is_member: impl Fn(NodeId) -> bool,
        now: Duration,
    ) {
        let mut heartbeats = BTreeMap::new();
        // A restarted node has several processes. The current one is the one whose heartbeat increases.
        let mut contacted: BTreeMap<NodeId, PeerState> = BTreeMap::new();
        let mut alive: BTreeMap<NodeId, bool> = BTreeMap::new();
        for process in processes {
            let Some(node) = node_of(&process.id.node_id).filter(|node| is_member(*node)) else { continue };
            heartbeats.insert(process.id.clone(), process.heartbeat);
            let before = self.heartbeats.get(process.id);
            *alive.entry(node).or_default() |= process.alive;
            if before.map_or(process.alive, |before| process.heartbeat > *before) {
                contacted.insert(
                    node,
                    PeerState { alive: process.alive, last_contact_at: now, published: process.published },
                );
            }
        }

        self.heartbeats = heartbeats;
        self.of.extend(contacted);
        self.of.retain(|node, _| is_member(*node));
        for (node, peer_state) in &mut self.of {
            peer_state.alive = alive.get(node).copied().unwrap_or_default();
        }
    }
}

/// Encodes a node id as a chitchat name. Base64 takes 11 bytes in each digest, where hexadecimal would take 16.
pub(super) fn name_of(node: NodeId) -> String {
    URL_SAFE_NO_PAD.encode(node.0.to_be_bytes())
}

fn node_of(name: &str) -> Option<NodeId> {
    let bytes = URL_SAFE_NO_PAD.decode(name).ok()?;
    Some(NodeId(u64::from_be_bytes(bytes.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(node: NodeId, generation: u64) -> ChitchatId {
        ChitchatId::new(name_of(node), generation, ([127, 0, 0, 1], 1).into())
    }

    fn contacted(peer_states: &PeerStates, node: NodeId) -> Option<(bool, u64)> {
        peer_states.get(node).map(|peer_state| (peer_state.alive, peer_state.last_contact_at.as_secs()))
    }

    #[test]
    fn a_node_is_heard_when_its_heartbeat_rises() {
        let old = id(NodeId(1), 1);
        let new = id(NodeId(1), 2);
        let unknown = id(NodeId(9), 1);
        let process = |id, heartbeat, alive| Process { id, heartbeat, alive, published: GossipState::default() };
        let mut peer_states = PeerStates::default();
        let mut look = |at, processes: Vec<Process<'_>>| {
            peer_states.update(processes.into_iter(), |node| node < NodeId(9), Duration::from_secs(at));
            (contacted(&peer_states, NodeId(1)), peer_states.get(NodeId(9)).is_none())
        };
        assert_eq!(look(1, vec![process(&old, 5, false), process(&unknown, 1, true)]), (None, true));
        assert_eq!(look(2, vec![process(&old, 6, true), process(&unknown, 2, true)]), (Some((true, 2)), true));
        assert_eq!(look(3, vec![process(&old, 6, true)]), (Some((true, 2)), true));
        assert_eq!(look(4, vec![process(&old, 6, false), process(&new, 1, false)]), (Some((false, 2)), true));
        assert_eq!(look(5, vec![process(&old, 6, false), process(&new, 2, true)]), (Some((true, 5)), true));
        let newest = id(NodeId(1), 3);
        assert_eq!(look(6, vec![process(&newest, 4, true)]), (Some((true, 6)), true), "it rose between two looks");
        // Chitchat forgets processes that have been dead for long, but the time of the last contact is kept.
        assert_eq!(look(7, vec![]), (Some((false, 6)), true));
    }

    #[test]
    fn every_id_has_a_short_name() {
        for node in [0, 1, 42, u64::MAX].map(NodeId) {
            assert_eq!(node_of(&name_of(node)), Some(node));
            assert_eq!(name_of(node).len(), 11);
        }
        assert_eq!(node_of("node-1"), None);
    }
}
