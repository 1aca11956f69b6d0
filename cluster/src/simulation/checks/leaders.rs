//! Checks that the replicas of a group apply a single log (M2). All replicas agree on the leader of each entry, and
//! leaders succeed each other by term and, within a term, by id, which is openraft's election order. Also checks that a
//! group that had more voters is never reduced to one.
//!
//! The order in which nodes consider themselves leader is not checked. A node may be elected late, by votes that were
//! in transit while a higher id was elected in the same term, but it then finds no quorum for its entries.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::NodeId;
use pharos_wal::entry::{GroupId, LogId};

use crate::group::GroupStatus;
use crate::log_hash::HashMark;

/// The observations of all groups so far.
#[derive(Debug, Default)]
pub(in super::super) struct Seen {
    /// The term and id of the leader that wrote each entry.
    applied: BTreeMap<(GroupId, u64), (u64, NodeId)>,
    /// The running hash at each index.
    hashes: BTreeMap<(GroupId, u64), u64>,
    /// All leaders, with their terms.
    leaders: BTreeSet<(GroupId, u64, NodeId)>,
    /// The largest number of voters that each group has had.
    voters: BTreeMap<GroupId, usize>,
}

impl Seen {
    /// Records a node's status of a group and its newest applied entry. Returns a violation, if there is one.
    pub(in super::super) fn note(
        &mut self,
        node: NodeId,
        group: GroupId,
        status: &GroupStatus,
        applied: Option<LogId>,
    ) -> Option<String> {
        let wrong = applied.and_then(|applied| self.note_applied(node, group, applied));
        if !status.is_leader || wrong.is_some() {
            return wrong;
        }
        self.leaders.insert((group, status.term, node));
        let fewest = status.voters.iter().map(|voters| voters.len()).min().unwrap_or(0);
        let most = self.voters.entry(group).or_default();
        *most = fewest.max(*most);
        (fewest < 2 && *most >= 3).then(|| format!("{group} has {fewest} voters, it had {most}"))
    }

    /// Records a hash of a node's replica. Returns a violation if it differs from one that was seen before.
    pub(in super::super) fn note_hash(&mut self, node: NodeId, group: GroupId, mark: HashMark) -> Option<String> {
        let HashMark(index, hash) = mark;
        let known = *self.hashes.entry((group, index)).or_insert(hash);
        (known != hash).then(|| format!("the hash at entry {index} of {group} is {known}, for {node} it is {hash}"))
    }

    fn note_applied(
        &mut self,
        node: NodeId,
        group: GroupId,
        LogId { term, node: leader, index }: LogId,
    ) -> Option<String> {
        let own = (term, leader);
        let known = *self.applied.entry((group, index)).or_insert(own);
        if known != own {
            return Some(format!("entry {index} of {group} is {known:?}'s, for {node} it is {own:?}'s"));
        }
        let before = self.applied.range((group, 0)..(group, index)).next_back();
        let after = self.applied.range((group, index + 1)..=(group, u64::MAX)).next();
        let wrong = before.filter(|(_, other)| **other > own).or(after.filter(|(_, other)| **other < own));
        wrong.map(|((_, at), other)| format!("entry {index} of {group} is {own:?}'s, entry {at} {other:?}'s"))
    }

    /// Returns the number of leaderships seen.
    pub(in super::super) fn terms(&self) -> usize {
        self.leaders.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn leads(term: u64, voters: &[NodeId]) -> GroupStatus {
        GroupStatus { term, is_leader: true, voters: vec![voters.iter().copied().collect()], ..GroupStatus::default() }
    }

    fn note(seen: &mut Seen, index: u64, term: u64, leader: NodeId) -> Option<String> {
        seen.note(NodeId(9), GROUP, &GroupStatus::default(), Some(LogId { term, node: leader, index }))
    }

    #[test]
    fn an_entry_of_two_leaders_is_reported() {
        let mut seen = Seen::default();
        assert_eq!(note(&mut seen, 5, 1, NodeId(2)), None);
        assert_eq!(note(&mut seen, 5, 1, NodeId(2)), None);
        let reported = note(&mut seen, 5, 1, NodeId(3));
        assert_eq!(
            reported.as_deref(),
            Some(
                "entry 5 of partition 0 is (1, 0000000000000002)'s, for 0000000000000009 it is (1, 0000000000000003)'s"
            )
        );
    }

    #[test]
    fn leaders_that_appear_out_of_order_in_a_log_are_reported() {
        let mut seen = Seen::default();
        for (index, term, leader) in [(1, 1, 1), (8, 2, 3), (5, 2, 2), (9, 3, 1)] {
            assert_eq!(note(&mut seen, index, term, NodeId(leader)), None);
        }
        assert_eq!(
            note(&mut seen, 10, 2, NodeId(3)).as_deref(),
            Some("entry 10 of partition 0 is (2, 0000000000000003)'s, entry 9 (3, 0000000000000001)'s")
        );
        let mut seen = Seen::default();
        assert_eq!(note(&mut seen, 9, 2, NodeId(2)), None);
        assert_eq!(
            note(&mut seen, 6, 2, NodeId(3)).as_deref(),
            Some("entry 6 of partition 0 is (2, 0000000000000003)'s, entry 9 (2, 0000000000000002)'s")
        );
    }

    #[test]
    fn a_group_that_shrinks_to_one_voter_is_reported() {
        let mut seen = Seen::default();
        assert_eq!(seen.note(NodeId(1), GROUP, &leads(1, &[NodeId(1)]), None), None);
        assert_eq!(seen.note(NodeId(1), GROUP, &leads(1, &[1, 2, 3].map(NodeId)), None), None);
        assert_eq!(seen.note(NodeId(1), GROUP, &leads(1, &[1, 2].map(NodeId)), None), None);
        assert_eq!(
            seen.note(NodeId(1), GROUP, &leads(1, &[NodeId(1)]), None).as_deref(),
            Some("partition 0 has 1 voters, it had 3")
        );
    }
}
