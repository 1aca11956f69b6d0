//! Decides whether a group may start an election on this node. This is a pure decision; [`crate::group_monitor`]
//! carries it out.
//!
//! Release 0.3.0 does not know pre-votes. A partitioned node would campaign repeatedly, and its high term would depose the leader
//! once it reconnects. A group therefore starts an election only while this node is in contact with a quorum of its
//! voters. After contact is restored, it waits so that the current leader can reach it first.

use std::time::Duration;

use crate::links::LinkDelay;
use crate::raft::{RaftTimes, VOTE_TIMEOUT};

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

/// On a node that is short of CPU, a message of Raft queues at many more tasks than a probe does.
const ROUND_TRIPS_PER_MESSAGE: u32 = 8;

/// Returns how long a message of an election may take over `link`.
pub(crate) fn election_delay(link: LinkDelay) -> Duration {
    (link.round_trip * ROUND_TRIPS_PER_MESSAGE).min(VOTE_TIMEOUT)
}

/// What a replica knows about its leader and itself.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FollowerView {
    /// Time since an append arrived. The election timer also counts the time for which it waits for the disk.
    pub leader_silence: Option<Duration>,
    /// Time since any data arrived from the leader's node.
    pub node_silence: Option<Duration>,
    /// The delay of the link to the leader's node. It is zero if that node is excluded or gives up its leaderships.
    pub link: LinkDelay,
    pub lacks_committed_entries: bool,
    /// The latency of the slowest recent write to this node's disk.
    pub disk_latency: Duration,
}

impl FollowerView {
    /// A leader sends no heartbeats while it waits for its disk, which it may do for this many writes in a row.
    const LEADER_WRITES_MAX: u32 = 4;
    const LINK_EXTENSION_MAX: Duration = Duration::from_secs(20);

    /// Returns whether an election could only do harm. A replica that lacks committed entries cannot win, but its term
    /// would depose the leader.
    pub(crate) fn should_wait(self, times: ElectionGateTimes) -> bool {
        let timeout = times.silence_max + self.timeout_extension(times);
        self.lacks_committed_entries || self.leader_silence.is_some_and(|silence| silence < timeout)
    }

    /// Returns how much longer than usual the leader may be silent. One that is merely slow gets more time, because its
    /// successor would start with cold caches. In an overloaded cluster, that work would cause further elections.
    pub(crate) fn timeout_extension(self, times: ElectionGateTimes) -> Duration {
        // This is at most the lease plus the longest election timeout, so a dead leader is replaced as promised.
        let node_silence_max = times.silence_max + (2 * self.link.round_trip).min(times.silence_max);
        if self.node_silence.is_none_or(|silence| silence > node_silence_max) {
            return Duration::ZERO;
        }
        let for_link = self.link.round_trip.max(self.link.unanswered_for) * ROUND_TRIPS_PER_MESSAGE;
        self.disk_latency * Self::LEADER_WRITES_MAX + for_link.min(Self::LINK_EXTENSION_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMES: ElectionGateTimes =
        ElectionGateTimes { silence_max: Duration::from_secs(1), stable_for: Duration::from_secs(2) };

    #[test]
    fn a_follower_waits_if_it_cannot_win_or_is_as_slow_as_its_leader() {
        let seconds = Duration::from_secs;
        let silent =
            FollowerView { leader_silence: Some(seconds(3)), node_silence: Some(seconds(0)), ..Default::default() };
        assert!(!silent.should_wait(TIMES) && !FollowerView::default().should_wait(TIMES));
        assert!(FollowerView { lacks_committed_entries: true, ..silent }.should_wait(TIMES));
        let slow = FollowerView { disk_latency: seconds(1), ..silent };
        assert!(slow.should_wait(TIMES));
        assert!(!FollowerView { node_silence: Some(seconds(2)), ..slow }.should_wait(TIMES));
        assert!(!FollowerView { leader_silence: Some(seconds(6)), ..slow }.should_wait(TIMES));
    }

    #[test]
    fn a_follower_waits_longer_for_a_slow_leader_but_not_for_a_dead_one() {
        let waits = |round_trip_ms, unanswered_ms, node_silence_ms, leader_silence_ms| {
            let ms = Duration::from_millis;
            let view = FollowerView {
                link: LinkDelay { round_trip: ms(round_trip_ms), unanswered_for: ms(unanswered_ms) },
                node_silence: Some(ms(node_silence_ms)),
                leader_silence: Some(ms(leader_silence_ms)),
                ..Default::default()
            };
            view.should_wait(TIMES)
        };
        assert!(!waits(5, 0, 0, 1_100), "a healthy node whose group has fallen silent");
        assert!(waits(500, 0, 1_900, 4_900) && !waits(500, 0, 1_900, 5_000));
        assert!(waits(5, 2_000, 500, 5_000), "the overload has just begun");
        assert!(!waits(5, 1_100, 1_100, 1_100), "a healthy node has died");
        assert!(!waits(5_000, 5_000, 2_001, 2_001), "a slow node has died");
        assert!(!waits(5_000, 60_000, 0, 21_000), "the extension is bounded");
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
