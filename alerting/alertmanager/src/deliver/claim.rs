//! The messages of the lease protocol, and the ordering of competing claims.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::notification_log::LogKey;
use super::{FlushNumber, NodeId};

/// A node's claim on the lease, made in order to send a notification that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub node: NodeId,
    pub flush: FlushNumber,
    /// The attempt number, counted from 1. It keeps increasing when the lease is transferred to another node.
    pub attempt: u32,
    /// The version of the configuration that the claiming node uses.
    pub config_version: u64,
}

/// A message about the lease for one log key. Except for `Renew` and `Stored`, it is sent together with the sender's
/// log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseMessage {
    /// The sender claims the lease and asks for permission to begin.
    #[serde(rename = "claims")]
    Request(Claim),
    /// The sender grants this claim.
    #[serde(rename = "agrees")]
    Grant(Claim),
    /// The sender denies a request, because `claim` takes precedence or its node is already sending.
    #[serde(rename = "objects")]
    Deny { claim: Claim, is_sending: bool },
    /// The claim is still held. The holder sends this every second.
    #[serde(rename = "holds")]
    Renew { claim: Claim, is_sending: bool },
    /// The attempt failed and can be retried. The lease passes to the node in `claim`, which must not begin before
    /// `wait` has elapsed.
    #[serde(rename = "passes")]
    Transfer { claim: Claim, wait: Duration },
    /// The lease is released without a successful notification. If the receiver rejected the notification, the flush is
    /// finished too.
    #[serde(rename = "ends")]
    Release {
        claim: Claim,
        #[serde(rename = "is_refused")]
        is_rejected: bool,
    },
    /// The receiver was notified. The new log entry accompanies this message.
    #[serde(rename = "told")]
    Notified(Claim),
    /// Acknowledges `Notified`: the sender has the new log entry.
    Stored(Claim),
}

impl Claim {
    /// Returns whether this claim wins over a concurrent one. All nodes reach the same result. A newer configuration
    /// wins first, then a later attempt, so that a transferred lease is kept. The nodes' order breaks ties.
    pub fn beats(&self, other: &Self, key: &LogKey) -> bool {
        let rank = |it: &Self| (it.config_version, it.attempt, weight(key, it.node), it.node);
        rank(self) > rank(other)
    }
}

/// Returns the order in which nodes claim the lease for `key`. It uses rendezvous hashing, so adding or removing a node
/// does not reorder the others.
pub fn order(key: &LogKey, nodes: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
    let mut order: Vec<_> = nodes.into_iter().collect();
    order.sort_unstable_by_key(|node| std::cmp::Reverse((weight(key, *node), *node)));
    order
}

/// Hashes the key and the node with FNV-1a. The result must be the same in all releases.
fn weight(key: &LogKey, node: NodeId) -> u64 {
    let bytes = key.0.bytes().chain(node.to_le_bytes());
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    // FNV spreads the last input byte poorly into the high bits, which decide the order, so the hash is mixed once
    // more.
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
