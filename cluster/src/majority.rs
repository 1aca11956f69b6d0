//! Counts majorities of nodes.

use std::collections::BTreeSet;

use pharos_model::NodeId;

/// Returns whether the voters for which `counts` is true form a quorum of every voter set.
pub(crate) fn has_quorum(voters: &[BTreeSet<NodeId>], counts: impl Fn(NodeId) -> bool) -> bool {
    !voters.is_empty() && voters.iter().all(|voters| is_majority(voters, &counts))
}

/// Returns whether `counts` is true for more than half of `nodes`.
pub fn is_majority<'a>(nodes: impl IntoIterator<Item = &'a NodeId>, counts: impl Fn(NodeId) -> bool) -> bool {
    nodes.into_iter().map(|node| if counts(*node) { 1 } else { -1 }).sum::<i64>() > 0
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn voters(sets: &[&[u64]]) -> Vec<BTreeSet<NodeId>> {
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
}
