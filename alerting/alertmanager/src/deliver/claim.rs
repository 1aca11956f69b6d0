//! What nodes say to each other about a lease, and whose claim is the better one.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::notification_log::LogKey;
use super::{FlushNumber, NodeId};

/// A node means to notify a receiver of what it is owed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub node: NodeId,
    pub flush: FlushNumber,
    /// From 1. Counted on when the lease passes to another node.
    pub attempt: u32,
    /// Of the configuration by which the node decides.
    pub config_version: u64,
}

/// About one log key. Whoever sends an answer or a result adds its log entry where that is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseMessage {
    /// The sender claims the lease, and asks whether it may begin.
    #[serde(rename = "claims")]
    Request(Claim),
    /// Yes, to this claim.
    #[serde(rename = "agrees")]
    Grant(Claim),
    /// No: this claim is better, or its node is sending.
    #[serde(rename = "objects")]
    Deny { claim: Claim, is_sending: bool },
    /// The claim holds. Said each second.
    #[serde(rename = "holds")]
    Renew { claim: Claim, is_sending: bool },
    /// The attempt failed for now. The lease is that of this claim's node, not before the wait is over.
    #[serde(rename = "passes")]
    Transfer { claim: Claim, wait: Duration },
    /// The lease is over without a notification. Where the receiver refused it, so is the flush.
    #[serde(rename = "ends")]
    Release {
        claim: Claim,
        #[serde(rename = "is_refused")]
        is_rejected: bool,
    },
    /// The receiver was notified; the entry is with this message.
    #[serde(rename = "told")]
    Notified(Claim),
    /// The sender has that entry.
    Stored(Claim),
}

impl Claim {
    /// Of two claims at once, which all nodes judge alike. An older configuration yields to a newer one; a lease that was passed
    /// on goes on.
    pub fn beats(&self, other: &Self, key: &LogKey) -> bool {
        let rank = |it: &Self| (it.config_version, it.attempt, weight(key, it.node), it.node);
        rank(self) > rank(other)
    }
}

/// The nodes in the order of their leases: rendezvous hashing, so that a node that comes or goes changes nobody else's place.
pub fn order(key: &LogKey, nodes: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
    let mut order: Vec<_> = nodes.into_iter().collect();
    order.sort_unstable_by_key(|node| std::cmp::Reverse((weight(key, *node), *node)));
    order
}

/// FNV-1a over node and key. Nodes of different releases have to agree on it.
fn weight(key: &LogKey, node: NodeId) -> u64 {
    let bytes = key.0.bytes().chain(node.to_le_bytes());
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    // The last byte of FNV reaches only the low bits, which do not decide.
    let hash = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    hash ^ (hash >> 29)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> LogKey {
        LogKey(name.into())
    }

    #[test]
    fn leases_are_spread_and_a_node_that_goes_moves_nobody_else() {
        let firsts: Vec<_> = (0..300).map(|i| order(&key(&format!("{{}}:{i}")), [1, 2, 3])[0]).collect();
        for node in [1, 2, 3] {
            let share = firsts.iter().filter(|first| **first == node).count();
            assert!((70..=130).contains(&share), "node {node} begins {share} of 300");
        }
        for i in 0..50 {
            let key = key(&i.to_string());
            let mut all = order(&key, [5, 4, 3, 2, 1]);
            all.retain(|node| *node != 3);
            assert_eq!(order(&key, [1, 2, 4, 5]), all);
        }
    }

    #[test]
    fn the_order_is_that_of_every_release() {
        assert_eq!(order(&key("{}:{alertname=\"Down\"}/mail/0"), [1, 2, 3, 4, 5]), [4, 2, 1, 3, 5]);
    }

    #[test]
    fn of_two_claims_exactly_one_is_better() {
        let key = key("a");
        let claim = |node, attempt, config_version| Claim { node, flush: 1, attempt, config_version };
        let [first, second] = order(&key, [1, 2])[..] else { panic!("two nodes") };
        assert!(claim(first, 1, 1).beats(&claim(second, 1, 1), &key));
        assert!(!claim(second, 1, 1).beats(&claim(first, 1, 1), &key));
        assert!(claim(second, 2, 1).beats(&claim(first, 1, 1), &key), "it goes on");
        assert!(claim(second, 1, 2).beats(&claim(first, 2, 1), &key), "the older configuration yields");
    }
}
