//! Combines the clock readings of several nodes into an agreed time.
//!
//! A clock is represented by its *start*: the time that it showed, or would have shown, when this node's monotonic
//! clock was zero. This makes readings taken at different moments comparable, and a start stays constant until the
//! clock is set.

use std::cmp::Reverse;

use pharos_model::time::TimestampMs;

/// Clocks that differ by at most this much agree. A node whose clock is this close to the agreed time uses it
/// uncorrected.
pub const CLOCK_DIFFERENCE_MAX_MS: i64 = 5_000;

/// The outcome of comparing the local clock with other clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClockVote {
    /// A quorum agrees on the time. `start_ms` is that time as of this node's monotonic time zero.
    Majority { start_ms: TimestampMs },
    /// At least one clock differs from the local clock, and no time has a quorum.
    Disputed,
    /// No time has a quorum, but no clock contradicts the local clock.
    Unknown,
}

/// The responses of one polling round.
#[derive(Clone, Debug, Default)]
pub struct ClockResponses {
    /// Number of other nodes that were polled, whether or not they responded.
    pub polled: usize,
    /// Whether the local clock has a vote too.
    pub own_votes: bool,
    pub clocks: Vec<OtherClock>,
}

/// The clock reading of another node, converted to the time that it would have shown when this node's monotonic clock
/// was zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OtherClock {
    pub start_ms: TimestampMs,
    /// The time that the other node's clock has shown consistently for a day, as of this node's monotonic time zero.
    /// `None` while the other node is starting.
    pub settled_start_ms: Option<TimestampMs>,
}

impl ClockResponses {
    fn voters(&self) -> usize {
        self.polled + usize::from(self.own_votes)
    }

    /// Returns whether a quorum of the clocks agrees, and on which time. `own_ms` is the local clock and `kept_ms` the
    /// previously agreed time, both as of monotonic time zero. If the local clock has been set since then and no quorum
    /// forms with it, the node votes for the previously agreed time instead.
    pub(super) fn opinion(&self, own_ms: TimestampMs, kept_ms: Option<TimestampMs>) -> ClockVote {
        let voting_for = |vote_ms: TimestampMs| {
            let others = self.clocks.iter().map(|clock| clock.start_ms);
            let clocks = others.chain(self.own_votes.then_some(vote_ms)).collect();
            majority(self.voters(), clocks, own_ms)
        };
        match voting_for(own_ms).or_else(|| voting_for(kept_ms?)) {
            Some(start_ms) => ClockVote::Majority { start_ms },
            None if self.clocks.iter().any(|clock| !is_near(clock.start_ms, own_ms)) => ClockVote::Disputed,
            None => ClockVote::Unknown,
        }
    }

    /// Returns the latest settled time (the time used for sealing and deletion) that a quorum of the voters has
    /// reached, as of monotonic time zero. A single voter cannot move it beyond what the others report.
    pub(super) fn settled(&self, own_ms: Option<TimestampMs>) -> Option<TimestampMs> {
        let others = self.clocks.iter().filter_map(|clock| clock.settled_start_ms);
        let mut latest_first: Vec<_> = others.chain(own_ms.filter(|_| self.own_votes)).collect();
        latest_first.sort_unstable_by_key(|start_ms| Reverse(*start_ms));
        latest_first.get(self.voters() / 2).copied()
    }
}

/// Returns the median of a group of agreeing clocks that forms a quorum. Of overlapping groups, the largest wins, and
/// then the one closest to the local clock. A single clock never forms a quorum.
fn majority(voters: usize, mut clocks: Vec<TimestampMs>, own_ms: TimestampMs) -> Option<TimestampMs> {
    clocks.sort_unstable();
    let agreeing = |from: usize| {
        let until = clocks.partition_point(|clock| clock.saturating_sub(clocks[from]) <= CLOCK_DIFFERENCE_MAX_MS);
        &clocks[from..until]
    };
    let majorities = (0..clocks.len()).map(agreeing).filter(|group| group.len() >= 2 && group.len() * 2 > voters);
    let middles = majorities.map(|group| (group.len(), group[group.len() / 2]));
    middles.min_by_key(|(len, middle)| (Reverse(*len), middle.abs_diff(own_ms))).map(|(_, middle)| middle)
}

pub(super) fn is_near(one_ms: TimestampMs, other_ms: TimestampMs) -> bool {
    one_ms.abs_diff(other_ms) <= CLOCK_DIFFERENCE_MAX_MS.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000;
    const DAY: i64 = 24 * 3_600 * SECOND;

    fn responses(polled: usize, own_votes: bool, others: &[TimestampMs]) -> ClockResponses {
        let shown = |&start_ms: &TimestampMs| OtherClock { start_ms, settled_start_ms: Some(start_ms) };
        ClockResponses { polled, own_votes, clocks: others.iter().map(shown).collect() }
    }

    #[test]
    fn a_strict_majority_of_clocks_is_the_time() {
        let majority = |start_ms| ClockVote::Majority { start_ms };
        for (polled, own_votes, others, expected) in [
            (2, true, vec![3, -2], majority(0)),
            (2, true, vec![-DAY, -DAY + 7], majority(-DAY + 7)),
            (2, true, vec![DAY, 20], majority(20)),
            (2, true, vec![DAY, -DAY], ClockVote::Disputed),
            (2, true, vec![DAY], ClockVote::Disputed),
            (2, true, vec![5], majority(5)),
            (2, true, vec![], ClockVote::Unknown),
            (1, true, vec![DAY], ClockVote::Disputed),
            (1, true, vec![5], majority(5)),
            (0, true, vec![], ClockVote::Unknown),
            (3, false, vec![DAY, DAY], majority(DAY)),
            (1, false, vec![DAY], ClockVote::Disputed),
            (4, true, vec![1, DAY, DAY, DAY], majority(DAY)),
            (4, true, vec![1, DAY, DAY], ClockVote::Disputed),
            // A chain: the clock in the middle agrees with both of the others.
            (2, true, vec![4 * SECOND, 8 * SECOND], majority(4 * SECOND)),
            (2, false, vec![i64::MIN, i64::MAX], ClockVote::Disputed),
        ] {
            let replies = responses(polled, own_votes, &others);
            assert_eq!(replies.opinion(0, None), expected, "{replies:?}");
        }
    }

    #[test]
    fn a_node_whose_clock_was_set_votes_for_the_time_from_before() {
        let one_of_two = responses(2, true, &[10]);
        assert_eq!(one_of_two.opinion(DAY, Some(0)), ClockVote::Majority { start_ms: 10 });
        assert_eq!(one_of_two.opinion(DAY, Some(-DAY)), ClockVote::Disputed);
        assert_eq!(responses(2, true, &[]).opinion(DAY, Some(0)), ClockVote::Unknown);
    }

    #[test]
    fn time_is_settled_as_far_as_a_majority_says() {
        for (polled, own, others, expected) in [
            (2, Some(DAY), vec![0, 3], Some(3)),
            (2, Some(-DAY), vec![0, 3], Some(0)),
            (2, Some(0), vec![DAY], Some(0)),
            (2, Some(0), vec![-DAY], Some(-DAY)),
            (2, Some(0), vec![], None),
            (1, Some(0), vec![DAY], Some(0)),
            (1, Some(0), vec![], None),
            (0, Some(7), vec![], Some(7)),
            (3, None, vec![0, 1, DAY], Some(1)),
            (4, Some(0), vec![1, 2, DAY], Some(1)),
        ] {
            let replies = responses(polled, own.is_some(), &others);
            assert_eq!(replies.settled(own), expected, "{own:?}, {replies:?}");
        }
    }
}
