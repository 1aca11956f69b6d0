//! What the leader of a group reports of it. Travels between nodes as JSON.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

/// What the leader of a group says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    pub leader: NodeId,
    pub term: u64,
    /// Log index of the configuration that is in force. With the term it names one; alone too, once it is committed.
    #[serde(rename = "config")]
    pub config_index: u64,
    /// While the configuration changes from one set of voters to another, those of both.
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
    /// The configuration is committed and has one set of voters.
    #[serde(rename = "settled")]
    pub is_stable: bool,
    /// Index of the leader's last entry.
    #[serde(rename = "last")]
    pub last_index: u64,
    /// Index of the last entry that each member is known to have; none while the leader has not heard of it.
    #[serde(rename = "matched")]
    pub match_index: BTreeMap<NodeId, u64>,
}

impl GroupReport {
    pub fn has_member(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }

    /// Entries that the node lacks; unknown when the leader has not heard of it.
    pub fn lag(&self, node: NodeId) -> Option<u64> {
        if node == self.leader {
            return Some(0);
        }
        self.match_index.get(&node).map(|matched| self.last_index.saturating_sub(*matched))
    }

    /// Whether a member lacks at most so many entries, and knows that it is a member: it has the configuration in force.
    pub fn has_caught_up(&self, node: NodeId, lag_entries_max: u64) -> bool {
        let knows =
            node == self.leader || self.match_index.get(&node).is_some_and(|matched| *matched >= self.config_index);
        knows && self.has_member(node) && self.lag(node).is_some_and(|lag| lag <= lag_entries_max)
    }
}
