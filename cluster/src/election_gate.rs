//! Decides whether a group may start an election on this node. This is a pure decision; [`crate::group_monitor`]
//! carries it out.
//!
//! Openraft has no pre-vote. A partitioned node would campaign repeatedly, and its high term would depose the leader
//! once it reconnects. A group therefore starts an election only while this node is in contact with a quorum of its
//! voters. After contact is restored, it waits so that the current leader can reach it first.

use std::collections::BTreeSet;
use std::time::Duration;

use pharos_model::NodeId;

use crate::raft::RaftTimes;

/// The timeouts that decide when a replica may start an election.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ElectionGateTimes {
    /// A node that has been silent for this long does not count towards the quorum. This expires before an election
    /// could start.
    pub silence_max: Duration,
    /// How long a quorum must be in contact before the replica may start an election. This is longer than a leader
    /// takes to retry an unreachable node.
    pub stable_for: Duration,
}

impl ElectionGateTimes {
    pub(crate) fn of(times: RaftTimes) -> Self {
        Self { silence_max: times.election_max, stable_for: times.election_max }
    }
}

/// Decides whether this node's replica of one group may start a Raft election. It allows one only after the node has
/// been in contact with a quorum of the voters for some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ElectionGate {
    /// Monotonic time since which a quorum has been in contact.
    quorum_since: Option<Duration>,
}

impl ElectionGate {
    /// Returns the next state and whether the group may start an election. `busy` means that the group is installing a
    /// snapshot, during which it does not hear from its leader.
    pub(crate) fn step(self, majority: bool, busy: bool, now: Duration, times: ElectionGateTimes) -> (Self, bool) {
        if !majority || busy {
            return (Self::default(), false);
        }
        let since = self.quorum_since.unwrap_or(now);
        (Self { quorum_since: Some(since) }, now.saturating_sub(since) >= times.stable_for)
    }
}

/// Returns whether the voters for which `counts` is true form a quorum of every voter set.
pub(crate) fn has_quorum(voters: &[BTreeSet<NodeId>], counts: impl Fn(NodeId) -> bool) -> bool {
    let majority = |voters: &BTreeSet<NodeId>| voters.iter().filter(|&&voter| counts(voter)).count() > voters.len() / 2;
    !voters.is_empty() && voters.iter().all(majority)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMES: ElectionGateTimes =
        ElectionGateTimes { silence_max: Duration::from_secs(1), stable_for: Duration::from_secs(2) };

    fn voters(sets: &[&[u64]]) -> Vec<BTreeSet<NodeId>> {
        sets.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect()
    }

    #[test]
    fn a_majority_is_one_of_every_configuration() {
        let alive = |nodes: &'static [u64]| move |node: NodeId| nodes.contains(&node.0);
        assert!(has_quorum(&voters(&[&[1]]), alive(&[1])));
        assert!(has_quorum(&voters(&[&[1, 2, 3]]), alive(&[1, 3])));
        assert!(!has_quorum(&voters(&[&[1, 2, 3]]), alive(&[1, 4, 5])));
        assert!(!has_quorum(&voters(&[&[1, 2]]), alive(&[1])));
        assert!(!has_quorum(&voters(&[&[1, 2, 3], &[3, 4, 5]]), alive(&[1, 2, 3])));
        assert!(has_quorum(&voters(&[&[1, 2, 3], &[3, 4, 5]]), alive(&[1, 3, 4])));
        assert!(!has_quorum(&[], |_| true));
    }

    #[test]
    fn a_group_elects_once_a_majority_was_heard_for_a_while_without_a_break() {
        let seconds = Duration::from_secs;
        let mut gate = ElectionGate::default();
        let mut step = |majority, busy, at| {
            let (next, elects) = gate.step(majority, busy, seconds(at), TIMES);
            gate = next;
            elects
        };
        assert!(!step(true, false, 10));
        assert!(!step(true, false, 11));
        assert!(step(true, false, 12));
        assert!(step(true, false, 13));
        assert!(!step(false, false, 14), "alone");
        assert!(!step(true, false, 15), "just back");
        assert!(!step(true, true, 17), "takes a snapshot in");
        assert!(!step(true, false, 18));
        assert!(step(true, false, 20));
    }
}
