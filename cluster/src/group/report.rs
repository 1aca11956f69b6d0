//! The report that a leader gives about its group. It is sent between nodes as JSON.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

use super::Backlog;

/// A leader's view of its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    pub leader: NodeId,
    pub term: u64,
    /// Log index of the configuration in effect. It identifies a configuration together with the term, or by itself
    /// once it is committed.
    #[serde(rename = "config")]
    pub config_index: u64,
    /// The voters. During joint consensus, the union of both sets.
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
    /// Whether the configuration is committed and is not a joint configuration.
    #[serde(rename = "settled")]
    pub is_stable: bool,
    /// Index of the leader's last entry.
    #[serde(rename = "last")]
    pub last_index: u64,
    /// Index of the last entry that each member is known to have. Missing until the member has responded to the leader.
    #[serde(rename = "matched")]
    pub match_index: BTreeMap<NodeId, u64>,
    /// The members that have lagged for several seconds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub behind: BTreeMap<NodeId, Backlog>,
    /// The memory that each replica needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// The estimated CPU usage of the leader's scrapes and rules. A new leader does not know it yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_microcores: Option<u64>,
}

/// The estimated CPU usage of the work that only the leader of a partition does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderCost {
    pub term: u64,
    pub microcores: u64,
}

impl GroupReport {
    pub fn has_member(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }

    /// Returns the number of entries that the node lacks, or `None` if it has not responded to the leader.
    pub fn lag(&self, node: NodeId) -> Option<u64> {
        if node == self.leader {
            return Some(0);
        }
        self.match_index.get(&node).map(|matched| self.last_index.saturating_sub(*matched))
    }

    /// Returns whether a member lags by at most `lag_entries_max` entries, is not `behind`, and has the
    /// configuration in effect, so that it knows it is a member.
    pub fn has_caught_up(&self, node: NodeId, lag_entries_max: u64) -> bool {
        let knows =
            node == self.leader || self.match_index.get(&node).is_some_and(|matched| *matched >= self.config_index);
        let keeps_up = self.lag(node).is_some_and(|lag| lag <= lag_entries_max) && !self.behind.contains_key(&node);
        knows && self.has_member(node) && keeps_up
    }
}
