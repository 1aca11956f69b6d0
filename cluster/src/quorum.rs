//! Detects that this node cannot reach a quorum of a group, so that requests fail early instead of timing out.
//!
//! This depends only on contact between nodes. An election among nodes that are in contact is not a lost quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::NodeId;
use pharos_rpc::peers::Peers;
use pharos_wal::entry::GroupId;
use tokio::time::Instant;

use crate::links::SharedLinks;
use crate::majority::has_quorum;

/// A node that has been silent for this long does not count towards a quorum. Idle nodes are pinged twice per second.
pub const QUORUM_SILENCE_MAX: Duration = Duration::from_secs(2);
/// The silence must be observed for this long, because all nodes seem silent just after this process was paused.
const CONFIRMED_AFTER: Duration = Duration::from_millis(250);

/// The error of a request to a group of which too few voters are reachable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no quorum for {group}: {} cannot be reached, see `pharos cluster status`", node_list(unreachable))]
pub struct NoQuorum {
    pub group: GroupId,
    /// Each node with its id and its address.
    pub unreachable: Vec<String>,
}

fn node_list(names: &[String]) -> String {
    format!("{} {}", if names.len() == 1 { "node" } else { "nodes" }, names.join(", "))
}

/// Tracks which nodes are unreachable.
#[derive(Debug)]
pub(crate) struct QuorumWatch {
    own: NodeId,
    peers: Arc<dyn Peers>,
    links: SharedLinks,
    /// The time at which each silent node was first found to be silent.
    suspects: Mutex<BTreeMap<NodeId, Instant>>,
}

impl QuorumWatch {
    pub(crate) fn new(own: NodeId, peers: Arc<dyn Peers>, links: SharedLinks) -> Self {
        Self { own, peers, links, suspects: Mutex::default() }
    }

    /// Returns whether an earlier check found a silent node. It lets the write path skip the check.
    pub(crate) fn has_suspects(&self) -> bool {
        !self.suspects.lock().is_empty()
    }

    /// Fails if the reachable nodes are no quorum of the voter sets. Succeeds if the voters are unknown.
    pub(crate) fn check(
        &self,
        group: GroupId,
        voters: &[BTreeSet<NodeId>],
        describe: &dyn Fn(NodeId) -> String,
    ) -> Result<(), NoQuorum> {
        let all: BTreeSet<NodeId> = voters.iter().flatten().copied().collect();
        let unreachable: Vec<NodeId> = all.into_iter().filter(|node| self.is_unreachable(*node)).collect();
        if unreachable.is_empty() || has_quorum(voters, |node| !unreachable.contains(&node)) {
            return Ok(());
        }
        Err(NoQuorum { group, unreachable: unreachable.into_iter().map(describe).collect() })
    }

    fn is_unreachable(&self, node: NodeId) -> bool {
        if node == self.own {
            return false;
        }
        if self.links.lock().is_unresponsive(node) {
            return true;
        }

        let silence = self.peers.since_last_message(node);
        if silence.is_some_and(|silence| silence <= QUORUM_SILENCE_MAX) {
            self.suspects.lock().remove(&node);
            return false;
        }

        self.peers.keep_alive(node);
        let mut suspects = self.suspects.lock();
        let since = suspects.entry(node).or_insert_with(Instant::now);
        match silence {
            // The node has been heard from since it became a suspect, so this is a new silence.
            Some(silence) if since.elapsed() > silence => {
                *since = Instant::now();
                false
            }
            Some(_) => since.elapsed() >= CONFIRMED_AFTER,
            None => since.elapsed() >= QUORUM_SILENCE_MAX + CONFIRMED_AFTER,
        }
    }
}
