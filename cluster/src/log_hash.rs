//! The running hash of the entries that a replica has applied, and its comparison between replicas.
//!
//! A hash starts at the first entry without commands, which a leader writes only for that purpose. It is therefore a
//! function of the Raft log alone, and two replicas with different hashes at one index have applied different entries.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use pharos_model::NodeId;
use pharos_wal::entry::{GroupId, LogId};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

/// A replica remembers its hash at the last multiple of each of these. Idle replicas are at the same index, and busy ones
/// have passed the same multiple of a larger step.
const MARK_STEPS: [u64; 3] = [4096, 64, 1];

/// Returns the hash after an entry. `commands` is `None` for the entries that Raft writes for itself.
pub(crate) fn next_hash(hash: Option<u64>, id: LogId, commands: Option<&[Bytes]>) -> Option<u64> {
    let is_start = commands.is_some_and(<[Bytes]>::is_empty);
    let previous = hash.or(is_start.then_some(0))?;
    let of_commands = commands.into_iter().flatten().map(|command| XxHash3_64::oneshot(command));
    let mix = |hash: u64, value: u64| XxHash3_64::oneshot([hash.to_le_bytes(), value.to_le_bytes()].as_flattened());
    Some([id.term, id.node.0, id.index].into_iter().chain(of_commands).fold(previous, mix))
}

/// An index, and the hash of the entries up to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HashMark(pub u64, pub u64);

/// The recent hashes of one replica.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HashMarks([Option<HashMark>; MARK_STEPS.len()]);

impl HashMarks {
    pub(crate) fn record(&mut self, mark: HashMark) {
        for (slot, step) in self.0.iter_mut().zip(MARK_STEPS) {
            if mark.0.is_multiple_of(step) {
                *slot = Some(mark);
            }
        }
    }

    /// Returns the marks, oldest first.
    pub(crate) fn list(&self) -> Vec<HashMark> {
        let mut marks: Vec<HashMark> = self.0.iter().flatten().copied().collect();
        marks.dedup();
        marks
    }
}

/// Replicas of one group that have applied different entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Divergence {
    pub group: GroupId,
    /// The replica that is outvoted, or else all that were compared.
    pub suspects: BTreeSet<NodeId>,
    /// The hash of the only suspect, if all other replicas agree against it and there are at least two of them.
    pub outvoted: Option<HashMark>,
}

/// Compares the replicas of a group. `marks` has an entry for every replica, which is empty if it has not reported.
pub(crate) fn compare(group: GroupId, marks: &BTreeMap<NodeId, Vec<HashMark>>) -> Option<Divergence> {
    let mut by_index: BTreeMap<u64, BTreeMap<u64, BTreeSet<NodeId>>> = BTreeMap::new();
    for (node, marks) in marks {
        for HashMark(index, hash) in marks {
            by_index.entry(*index).or_default().entry(*hash).or_default().insert(*node);
        }
    }
    by_index.retain(|_, camps| camps.len() > 1);

    let others = marks.len().saturating_sub(1);
    let find_outvoted = |(index, camps): (&u64, &BTreeMap<u64, BTreeSet<NodeId>>)| {
        camps.values().find(|nodes| nodes.len() == others && others >= 2)?;
        let (hash, suspects) = camps.iter().find(|(_, nodes)| nodes.len() == 1)?;
        Some(Divergence { group, suspects: suspects.clone(), outvoted: Some(HashMark(*index, *hash)) })
    };
    let suspects: BTreeSet<NodeId> = by_index.values().flat_map(BTreeMap::values).flatten().copied().collect();
    // Two replicas that agreed at one index may differ at a later one.
    let explains_all = |found: &Divergence| {
        let has_other = |nodes: &&BTreeSet<NodeId>| !nodes.is_subset(&found.suspects);
        by_index.values().all(|camps| camps.values().filter(has_other).count() <= 1)
    };
    let outvoted = by_index.iter().find_map(find_outvoted).filter(explains_all);
    outvoted.or_else(|| (!suspects.is_empty()).then_some(Divergence { group, suspects, outvoted: None }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(index: u64) -> LogId {
        LogId { term: 2, node: NodeId(7), index }
    }

    /// Compares the nodes 1, 2 and so on, and returns the suspects and whether one is outvoted.
    fn compared(replicas: &[&[(u64, u64)]]) -> Option<(Vec<u64>, bool)> {
        let marks = |of: &&[(u64, u64)]| of.iter().map(|(index, hash)| HashMark(*index, *hash)).collect();
        let found = compare(GroupId(1), &(1..).map(NodeId).zip(replicas.iter().map(marks)).collect())?;
        Some((found.suspects.iter().map(|node| node.0).collect(), found.outvoted.is_some()))
    }

    #[test]
    fn a_hash_starts_at_an_entry_without_commands_and_covers_all_that_follows() {
        let commands = [Bytes::from("a"), Bytes::from("b")];
        assert_eq!(next_hash(None, id(1), None), None);
        assert_eq!(next_hash(None, id(2), Some(&commands)), None);

        let start = next_hash(None, id(3), Some(&[]));
        let hash = next_hash(start, id(4), Some(&commands));
        assert_eq!(hash, Some(0x3321_89a7_3774_7484), "nodes of different releases compare their hashes");
        assert_ne!(hash, next_hash(start, id(4), Some(&[Bytes::from("ab")])));
        assert_ne!(hash, next_hash(start, LogId { term: 3, ..id(4) }, Some(&commands)));
        assert_ne!(next_hash(hash, id(5), Some(&[])), next_hash(start, id(5), Some(&[])), "it starts only once");
    }

    #[test]
    fn a_replica_remembers_round_indexes_and_the_newest() {
        let mut marks = HashMarks::default();
        (4000..=4200).for_each(|index| marks.record(HashMark(index, 0)));
        assert_eq!(marks.list(), [HashMark(4096, 0), HashMark(4160, 0), HashMark(4200, 0)]);
    }

    #[test]
    fn only_a_replica_against_which_all_others_agree_is_outvoted() {
        assert_eq!(compared(&[&[(64, 1), (70, 2)], &[(64, 1), (71, 3)], &[]]), None);
        assert_eq!(compared(&[&[(64, 1), (70, 2)], &[(64, 1)], &[(64, 9), (70, 8)]]), Some((vec![3], true)));
        assert_eq!(compared(&[&[(64, 1)], &[], &[(64, 9)]]), Some((vec![1, 3], false)));
        assert_eq!(compared(&[&[(64, 1)], &[(64, 9)]]), Some((vec![1, 2], false)));
        assert_eq!(compared(&[&[(64, 1)], &[(64, 2)], &[(64, 3)]]), Some((vec![1, 2, 3], false)));
        assert_eq!(compared(&[&[(64, 1), (70, 2)], &[(64, 1), (70, 3)], &[(64, 9)]]), Some((vec![1, 2, 3], false)));
    }
}
