//! Finds the zones whose loss would cost a quorum, even if all other nodes work.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{ClusterStatus, NodeName, PartitionStatus};
use crate::meta::MemberState;

/// A zone that some groups cannot do without.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CriticalZone {
    pub zone: String,
    /// The number of partitions that would lose their quorum.
    pub partitions: usize,
    /// Whether the metadata group would.
    pub metadata: bool,
}

impl ClusterStatus {
    pub fn critical_zones(&self) -> Vec<CriticalZone> {
        let critical = |(zone, nodes): (&str, BTreeSet<&NodeName>)| {
            let has_too_many = |voters: Vec<&NodeName>| {
                !voters.is_empty() && 2 * voters.iter().filter(|voter| nodes.contains(**voter)).count() >= voters.len()
            };
            let is_lost = |it: &&PartitionStatus| has_too_many(it.replicas.iter().map(|one| &one.node).collect());
            let partitions = self.partitions.iter().filter(is_lost).count();
            let metadata = has_too_many(self.metadata.voters.iter().collect());
            (partitions > 0 || metadata).then(|| CriticalZone { zone: zone.to_owned(), partitions, metadata })
        };
        self.zones().into_iter().filter_map(critical).collect()
    }

    /// A cluster in a single zone is not meant to survive its loss, so that is no problem.
    pub(super) fn zone_problems(&self) -> Vec<String> {
        let problem = |CriticalZone { zone, partitions, metadata }: CriticalZone| {
            let mut groups = Vec::new();
            groups.extend((partitions > 0).then(|| format!("{partitions} of {} partitions", self.partitions.len())));
            groups.extend(metadata.then(|| "the metadata group".to_owned()));
            format!("Losing zone {zone} would cost the quorum of {}.", groups.join(" and "))
        };
        if self.zones().len() > 1 { self.critical_zones().into_iter().map(problem).collect() } else { Vec::new() }
    }

    /// Returns the storage nodes of each named zone.
    fn zones(&self) -> BTreeMap<&str, BTreeSet<&NodeName>> {
        let mut zones = BTreeMap::<&str, BTreeSet<&NodeName>>::new();
        for node in self.nodes.iter().filter(|node| !node.zone.is_empty() && node.state != MemberState::Query) {
            zones.entry(&node.zone).or_default().insert(&node.id);
        }
        zones
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::of_placement;

    #[test]
    fn a_critical_zone_is_a_problem_only_if_there_are_several_zones() {
        let check = |zones: &[&str]| {
            let status = of_placement(zones, &[[1, 2, 3]]);
            (status.critical_zones().len(), status.problems().join(" "))
        };
        let problem = "Losing zone a would cost the quorum of 1 of 1 partitions and the metadata group.";
        assert_eq!(check(&["a", "a", "b"]), (1, problem.to_owned()));
        let problem = "Losing zone a would cost the quorum of the metadata group.";
        assert_eq!(check(&["a", "b", "c", "a", "a"]), (1, problem.to_owned()));
        assert_eq!(check(&["a", "a", "a"]), (1, String::new()));
        assert_eq!(check(&["a", "b", "c"]), (0, String::new()));
        assert_eq!(check(&["", "", "b"]), (0, String::new()));
    }
}
