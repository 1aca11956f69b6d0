//! The alerts that a node raises by itself, because rules could not see the fault or could not be evaluated.

use std::collections::{BTreeMap, BTreeSet};

use pharos_cluster::majority::is_majority;
use pharos_cluster::meta::{NodeSpec, Topology};
use pharos_maintenance::retention::AnnouncedChange;
use pharos_model::{LabelSet, NodeId};
use pharos_write::guard::Offender;

use crate::views::FailingSource;

/// The labels of alerts, each with its summary.
pub(super) type BuiltInAlerts = BTreeMap<LabelSet, String>;

/// Returns the number of partitions that have no quorum among the nodes in `alive`. Those that growth is still creating
/// have no samples, and do not count.
pub(super) fn partitions_without_quorum(topology: &Topology, alive: &BTreeSet<NodeId>) -> usize {
    let lacks_quorum =
        |replicas: &[NodeId]| !replicas.is_empty() && !is_majority(replicas, |node| alive.contains(&node));
    topology
        .placement
        .iter()
        .take(topology.partitions_in_use().into())
        .filter(|placed| lacks_quorum(&placed.replicas))
        .count()
}

/// Returns an alert for each member that is not in `alive`.
pub(super) fn missing_nodes(topology: &Topology, alive: &BTreeSet<NodeId>) -> BuiltInAlerts {
    let (present, missing): (Vec<&NodeSpec>, Vec<&NodeSpec>) =
        topology.storage_members().map(|member| &member.spec).partition(|spec| alive.contains(&spec.id));
    let present = present.iter().map(|spec| &*spec.peer).collect::<Vec<_>>().join(", ");
    let (affected, partitions) = (partitions_without_quorum(topology, alive), topology.partitions_in_use());
    let alert = |spec: &NodeSpec| {
        let summary = format!(
            "Node {} at {} cannot be reached from {present}. There, {affected} of {partitions} partitions have no \
             quorum, so samples are not stored and not all rules are evaluated.",
            spec.id, spec.peer
        );
        (labels("PharosNodeMissing", spec), summary)
    };
    missing.into_iter().map(alert).collect()
}

pub(super) fn ingestion_stalled(own: &NodeSpec, error: &str) -> BuiltInAlerts {
    let summary = format!("Node {} cannot store samples, so rules do not see current data: {error}", own.id);
    BTreeMap::from([(labels("PharosIngestionStalled", own), summary)])
}

/// Returns an alert for each likely cause of refused series. It names no node, so all nodes raise the same alert.
pub(super) fn memory_short<'a>(causes: impl Iterator<Item = &'a Offender>) -> BuiltInAlerts {
    let alert = |cause: &Offender| {
        let labels = LabelSet::from_pairs([
            ("alertname", "PharosMemoryShort"),
            ("label", &*cause.label),
            ("metric", &*cause.metric),
            ("severity", "critical"),
            ("tenant", &*cause.tenant),
        ]);
        (labels, format!("New series are refused. The likely cause is the {cause} of tenant {}.", cause.tenant))
    };
    causes.map(alert).collect()
}

/// Returns an alert unless the change was cancelled. It names no node, so all nodes raise the same alert.
pub(super) fn deletion_announced(change: Option<AnnouncedChange>) -> BuiltInAlerts {
    let labels = || LabelSet::from_pairs([("alertname", "PharosRetentionWillDeleteData"), ("severity", "critical")]);
    change.into_iter().filter(|change| !change.is_cancelled).map(|change| (labels(), change.summary)).collect()
}

/// Returns an alert if there is a mismatch. It names no node, so all nodes raise the same alert.
pub(super) fn store_mismatch(mismatch: Option<String>) -> BuiltInAlerts {
    let labels = || LabelSet::from_pairs([("alertname", "PharosObjectStoreMismatch"), ("severity", "critical")]);
    mismatch
        .into_iter()
        .map(|mismatch| (labels(), format!("Nothing is sealed or backed up, because {mismatch}.")))
        .collect()
}

/// Returns an alert for each source. It names no node, so all nodes raise the same alert.
pub(super) fn sources_failing(sources: Vec<FailingSource>) -> BuiltInAlerts {
    let alert = |FailingSource { view, source, problem }: FailingSource| {
        let labels = LabelSet::from_pairs([
            ("alertname", "PharosViewSourceDown"),
            ("severity", "critical"),
            ("source", &*source),
            ("view", &*view),
        ]);
        (labels, format!("Queries and rules that need the source {source} of view {view} fail: {problem}"))
    };
    sources.into_iter().map(alert).collect()
}

fn labels(name: &str, node: &NodeSpec) -> LabelSet {
    let id = node.id.to_string();
    let pairs = [("alertname", name), ("address", &*node.peer), ("node", &*id), ("severity", "critical")];
    // A standalone node has no address.
    LabelSet::from_pairs(pairs.into_iter().filter(|(_, value)| !value.is_empty()))
}

#[cfg(test)]
mod tests {
    use pharos_cluster::meta::{Cluster, PartitionPlacement};

    use super::*;

    #[test]
    fn a_partition_can_lose_its_quorum_while_most_nodes_are_alive() {
        let placed = |replicas: [u64; 3]| PartitionPlacement {
            epoch: 1,
            revision: 1,
            replicas: replicas.map(NodeId).to_vec(),
            replica_move: None,
            generation: pharos_cluster::generation::Generation::default(),
        };
        // The last partition is not in use yet.
        let placement = vec![placed([1, 2, 3]), placed([3, 4, 5]), placed([6, 7, 8])];
        let cluster = Some(Cluster { id: String::new(), name: String::new(), partitions: 2 });
        let topology = Topology { cluster, placement, ..Topology::default() };
        let count = |alive: &[u64]| partitions_without_quorum(&topology, &alive.iter().copied().map(NodeId).collect());
        assert_eq!([count(&[1, 2, 4, 5]), count(&[1, 2, 3]), count(&[3])], [0, 1, 2]);
    }
}
