//! Collects the reports of all nodes, with one call per node.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use pharos_model::{Clock, NodeId, PartitionId};
use pharos_rpc::peers::Peers;
use pharos_wal::entry::{GroupId, META_GROUP, partition_of};
use pharos_watch::Latest;

use super::absences::{Silence, Silences, absence};
use super::log_hashes::find_divergences;
use super::messages::{self, Report};
use crate::agreed_clock::AgreedClock;
use crate::controller::{GroupReport, NodeReport, Observed};
use crate::generation::Generation;
use crate::health::NodeHealth;
use crate::log_hash::Divergence;
use crate::meta::{Member, MemberState, Topology};
use crate::method;
use crate::node::RaftNode;

/// Timeout of a report request. A node that misses it reports in a later round.
const REPORT_MAX: Duration = Duration::from_secs(2);
/// Maximum number of concurrent report requests.
const CONCURRENT_REQUESTS_MAX: usize = 64;

/// Collects reports from all members.
pub(super) struct ReportCollector {
    pub(super) node: Arc<RaftNode>,
    pub(super) peers: Arc<dyn Peers>,
    pub(super) clock: Arc<AgreedClock>,
}

/// Builds this node's report.
pub(super) fn report(node: &RaftNode, clock: &AgreedClock) -> Report {
    // Read the revision first, so that the other fields are at least as recent.
    let revision = node.meta().topology().latest().revision;
    let leads = node.groups().iter().filter_map(|group| Some((group.id().0, group.report()?))).collect();
    let replicas = node.replicas().into_iter().map(|partition| partition.0).collect();
    let damaged = node.damaged_replicas().into_iter().map(|partition| partition.0).collect();
    let protocol = node.spoken().newest;
    let clock_ahead_ms = clock.ahead_ms();
    let health = node.health();
    let leaving = node.is_leaving() || health.disk_error.is_some() || node.is_yielding();
    let excluded: BTreeSet<NodeId> = node.groups().iter().flat_map(|group| group.excluded()).collect();
    let excluded = excluded.into_iter().collect();
    let hashes = node.groups().into_iter().map(|group| (group.id().0, group.hash_marks()));
    let hashes = hashes.filter(|(_, marks)| !marks.is_empty()).collect();
    let silences = Some(silences(node));
    Report { revision, replicas, damaged, leads, leaving, protocol, clock_ahead_ms, health, excluded, hashes, silences }
}

fn silences(node: &RaftNode) -> Silences {
    let topology = node.meta().topology().latest();
    let others = topology.storage_members().map(|member| member.spec.id).filter(|other| *other != node.node_id());
    others.filter_map(|other| Some((other, Silence::new(node.since_last_message(other), node.uptime())?))).collect()
}

impl ReportCollector {
    pub(super) async fn collect(&self, topology: &Topology) -> Observed {
        self.collect_and_compare(topology).await.0
    }

    /// Also returns the groups whose replicas differ.
    pub(super) async fn collect_and_compare(&self, topology: &Topology) -> (Observed, Vec<Divergence>) {
        let nodes: Vec<NodeId> = topology.current_members().map(|member| member.spec.id).collect();
        let requests =
            stream::iter(nodes.into_iter().map(|node| async move { (node, self.request_report(node).await) }));
        let reports: Vec<(NodeId, Option<Report>)> = requests.buffer_unordered(CONCURRENT_REQUESTS_MAX).collect().await;
        let excluded: BTreeSet<NodeId> =
            reports.iter().flat_map(|(_, report)| report).flat_map(|report| &report.excluded).copied().collect();
        let divergences = find_divergences(topology, &reports);
        let silences: Vec<&Silences> = reports.iter().filter_map(|(_, it)| it.as_ref()?.silences.as_ref()).collect();
        let unresponsive = reports.iter().filter(|(_, report)| report.is_none());
        let absences = unresponsive.filter_map(|(node, _)| Some((*node, absence(*node, &silences)?))).collect();
        let mut observed = Observed { absences, ..Observed::default() };
        for (node, report) in reports {
            let protocol = report.as_ref().map(|report| report.protocol);
            let report = report.unwrap_or_default();
            for (group, report) in report.leads {
                add(&mut observed, GroupId(group), report);
            }

            let network_slow = excluded.contains(&node);
            let diverged = divergences.iter().filter(|divergence| divergence.suspects.contains(&node));
            let diverged = diverged.map(|divergence| divergence.group.to_string()).collect();
            let partitions = |reported: Vec<u16>| reported.into_iter().map(PartitionId).collect();
            observed.nodes.insert(
                node,
                NodeReport {
                    silence: self.silence(node, topology),
                    revision: report.revision,
                    replicas: partitions(report.replicas),
                    damaged: partitions(report.damaged),
                    leaving: report.leaving || network_slow,
                    protocol,
                    clock_ahead_ms: report.clock_ahead_ms,
                    health: NodeHealth { network_slow, diverged, ..report.health },
                },
            );
        }

        // The leader of an earlier generation may not know yet that its partition was restarted.
        observed.partitions.retain(|id, report| Generation::of_term(report.term) >= topology.generation(*id));
        (observed, divergences)
    }

    async fn request_report(&self, node: NodeId) -> Option<Report> {
        if node == self.node.node_id() {
            return Some(report(&self.node, &self.clock));
        }
        let response = self.peers.call(node, method::REPORT, bytes::Bytes::new(), REPORT_MAX).await.ok()?;
        messages::decode(&response).ok()
    }

    fn silence(&self, node: NodeId, topology: &Topology) -> Duration {
        if node == self.node.node_id() {
            return Duration::ZERO;
        }
        let uptime = self.node.uptime();
        let never_heard = || silence_without_contact(topology.members.get(&node), uptime, self.clock.now_ms());
        self.peers.since_last_message(node).unwrap_or_else(never_heard)
    }

    pub(super) fn node(&self) -> &RaftNode {
        &self.node
    }
}

/// Returns the silence of a member that has never been heard from. That of a query node starts when it joined, because
/// the controller would otherwise remove it before its first message.
fn silence_without_contact(member: Option<&Member>, uptime: Duration, now_ms: i64) -> Duration {
    let age = |member: &Member| Duration::from_millis(now_ms.saturating_sub(member.since_ms).max(0) as u64);
    member.filter(|member| member.state == MemberState::Query).map_or(uptime, |member| uptime.min(age(member)))
}

/// Adds a leader's report. If two nodes claim leadership, the higher term wins, and within a term the higher node id,
/// which is how openraft orders leaders.
fn add(observed: &mut Observed, group: GroupId, report: GroupReport) {
    if group == META_GROUP {
        if observed.meta.as_ref().is_none_or(|known| is_older(known, &report)) {
            observed.meta = Some(report);
        }
    } else if let Some(partition) = partition_of(group) {
        match observed.partitions.entry(partition) {
            Entry::Vacant(entry) => drop(entry.insert(report)),
            Entry::Occupied(mut known) if is_older(known.get(), &report) => drop(known.insert(report)),
            Entry::Occupied(_) => {}
        }
    }
}

fn is_older(known: &GroupReport, other: &GroupReport) -> bool {
    (known.term, known.leader) < (other.term, other.leader)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::NodeSpec;

    #[test]
    fn a_query_node_is_not_silent_for_longer_than_it_has_been_a_member() {
        let spec = NodeSpec { id: NodeId(1), peer: String::new(), http: String::new(), zone: String::new() };
        let silence = |state| {
            let member = Member { spec: spec.clone(), state, since_ms: 5000 };
            silence_without_contact(Some(&member), Duration::from_secs(3600), 7000).as_secs()
        };
        assert_eq!([MemberState::Query, MemberState::Active].map(silence), [2, 3600]);
    }
}
