//! Orders the replicas of a slice, so that a repeated import prefers the same ones.

use std::collections::BTreeMap;

use pharos_model::{BlockSpan, LabelSet};

/// A time of which an earlier run has sent samples of a replica, and the rank that the replica had.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ranked<'a> {
    pub replica: &'a LabelSet,
    pub rank: usize,
    pub span: BlockSpan,
}

/// Returns the rank of each replica. It keeps an earlier one, and new replicas take the free ranks in the order of their
/// labels. Returns `None` if separate runs have each preferred another replica, whose samples then count twice.
pub(super) fn ranks<'a>(
    replicas: impl Iterator<Item = &'a LabelSet>,
    earlier: &[Ranked<'_>],
) -> Option<BTreeMap<&'a LabelSet, usize>> {
    let are_rivals = |a: &Ranked<'_>, b: &Ranked<'_>| {
        a.rank == b.rank
            && a.replica != b.replica
            && a.span.start_ms < b.span.end_ms
            && b.span.start_ms < a.span.end_ms
            // A Ruler often has the external labels of a Prometheus, but another name for its replica label.
            && a.replica.iter().map(|label| label.name).eq(b.replica.iter().map(|label| label.name))
    };
    if earlier.iter().any(|a| earlier.iter().any(|b| are_rivals(a, b))) {
        return None;
    }

    let mut ranks: BTreeMap<_, _> = replicas.map(|replica| (replica, 0)).collect();
    let mut free = (0..).filter(|rank| earlier.iter().all(|ranked| ranked.rank != *rank));
    for (replica, rank) in &mut ranks {
        let own = earlier.iter().filter(|ranked| ranked.replica == *replica).map(|ranked| ranked.rank);
        *rank = own.min().or_else(|| free.next())?;
    }
    Some(ranks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_keeps_its_rank_when_others_appear() {
        let replicas = ["a", "b", "c"].map(|value| LabelSet::from_pairs([("replica", value)]));
        let check = |earlier: &[(usize, usize)]| {
            let ranked =
                |&(at, rank): &(usize, usize)| Ranked { replica: &replicas[at], rank, span: BlockSpan::new(0, 9) };
            let ranks = ranks(replicas.iter().rev(), &Vec::from_iter(earlier.iter().map(ranked)));
            ranks.map(|ranks| Vec::from_iter(ranks.into_values()))
        };
        assert_eq!(check(&[]), Some(vec![0, 1, 2]));
        assert_eq!(check(&[(1, 0)]), Some(vec![1, 0, 2]));
        assert_eq!(check(&[(2, 1)]), Some(vec![0, 2, 1]));
        assert_eq!(check(&[(0, 0), (1, 0)]), None);
    }
}
