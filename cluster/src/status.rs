//! The cluster status for `pharos cluster status` and `/api/v1/status/cluster`. It is a pure function of the metadata
//! and of the controller's observations. Node ids are strings of 16 hexadecimal digits, because JSON numbers of that
//! size lose precision.

mod problems;
mod repairs;
mod stopping;
#[cfg(test)]
mod tests;
mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_gossip::{Gossip, GossipState, Load, PeerState};
use pharos_model::schedule::PARTITIONS_MAX;
use pharos_model::{Era, NodeId, PartitionId};
use serde::{Deserialize, Serialize};

use crate::controller::{self, ControllerLimits, GroupReport, Imbalance, Observed, imbalance};
use crate::group::Backlog;
use crate::health::NodeHealth;
use crate::majority::is_majority;
use crate::meta::{Cell, Cluster, Member, MemberState, NextEra, PartitionPlacement, Topology};
use crate::placement::{REPLICATION_FACTOR_MAX, replication_factor};

pub use repairs::{RepairState, RepairStatus};
pub use zones::CriticalZone;

/// Minimum number of digits in an abbreviated node id. More are used if the prefix is not unique.
const SHORT_DIGITS: usize = 8;
/// The number of partitions per node below which growth is recommended, and the number that it aims for.
const PARTITIONS_PER_NODE_MIN: usize = 2;
const PARTITIONS_PER_NODE: usize = 8;

/// A node id in its display form.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeName(String);

/// The status of the whole cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The cluster's identity. Missing before the cluster is bootstrapped.
    pub cluster: Option<Cluster>,
    /// The topology revision, incremented by each change of members, placement, cells or stop leases.
    pub revision: u64,
    /// The protocol version in effect, which is the newest that all members support.
    #[serde(default)]
    pub protocol: u32,
    pub metadata: MetadataStatus,
    /// The current members, ordered by id.
    pub nodes: Vec<NodeStatus>,
    /// Number of removed members.
    pub nodes_removed: usize,
    pub partitions: Vec<PartitionStatus>,
    pub drains: Vec<DrainStatus>,
    /// What happens to the replicas of the nodes that are down.
    #[serde(default)]
    pub repairs: Vec<RepairStatus>,
    /// The nodes of each cell. Missing if the cluster does not use cells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cells: Option<Vec<Vec<NodeName>>>,
    /// The remaining difference between the current placement and the target.
    pub left: Imbalance,
    /// The changes of the partitions so far, oldest first. The newest may start in the future, and one that starts
    /// together with its successor was cancelled.
    #[serde(default)]
    pub eras: Vec<Era>,
    /// The change that is being prepared.
    #[serde(default)]
    pub next_era: Option<NextEra>,
    /// The number of partitions to grow to, if there are too few for the nodes.
    #[serde(default)]
    pub recommended_partitions: Option<u16>,
    /// An announced deletion, and nodes that disagree about the retention. The storage layer fills it in.
    #[serde(default)]
    pub retention_problems: Vec<String>,
    /// The files and targets that have differed between nodes for a minute, and the documents that no node reads. The
    /// node fills it in.
    #[serde(default)]
    pub input_problems: Vec<String>,
    /// The identities of `auth.yml` that have expired or soon will. The application fills them in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub auth_problems: Vec<String>,
    /// The recorded series that a repair has left wrong. The node fills it in.
    #[serde(default)]
    pub recording_problems: Vec<String>,
    /// What the responding node has imported of the data of a Prometheus in its storage path. The node fills it in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_history: Option<String>,
}

/// The status of the metadata group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataStatus {
    pub leader: Option<NodeName>,
    pub voters: Vec<NodeName>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub id: NodeName,
    pub state: MemberState,
    pub since_ms: i64,
    pub zone: String,
    pub peer: String,
    pub http: String,
    pub alive: bool,
    /// Whether the node did not respond to the request for its report, so that its health is unknown.
    #[serde(default)]
    pub unresponsive: bool,
    /// Time since the last message from the node. Missing if unknown.
    pub silence_ms: Option<u64>,
    /// Number of partitions that the node leads.
    pub leaders: usize,
    /// Number of replicas that the placement assigns to the node.
    pub replicas: usize,
    /// Number of replicas that are being moved to the node.
    pub coming: usize,
    /// Number of the node's replicas, including that of the metadata, that are behind and making progress.
    #[serde(default)]
    pub replicas_catching_up: usize,
    /// Number of the node's replicas that are behind and make no progress.
    #[serde(default)]
    pub replicas_stalled: usize,
    /// Number of the node's replicas that have lost data and must be rebuilt.
    #[serde(default)]
    pub replicas_damaged: usize,
    /// The newest protocol version that the node supports. Missing if it does not respond.
    #[serde(default)]
    pub protocol: Option<u32>,
    /// How far the node's clock is ahead of the agreed time, which it uses instead if the difference exceeds a few
    /// seconds. Missing if there is no agreed time.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    /// The time that is left of the node's permission to stop, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_lease_ms: Option<u64>,
    #[serde(flatten)]
    pub health: NodeHealth,
    /// The node's gossip state, as seen by the node that served the request. Missing without gossip.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gossip: Option<GossipStatus>,
}

/// One node's gossip view of another. It is informational: the node's `alive` field and the partition states show what
/// works.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GossipStatus {
    /// Whether the node's heartbeats arrive at their usual rate.
    pub alive: bool,
    /// Time since the node's heartbeat last increased. Missing if it never has.
    pub heard_ms: Option<u64>,
    /// The reason why datagrams that claim to come from the node are dropped, with advice for the operator.
    pub refused: Option<String>,
    pub version: Option<String>,
    pub load: Option<Load>,
    /// Identifies the configuration that the node is using.
    pub config: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartitionState {
    /// All replicas are alive and have caught up.
    Ok,
    /// The partition works, but with fewer healthy replicas than its placement has.
    Degraded,
    /// No known leader is in contact with a quorum of the voters. The partition accepts no writes until there is one.
    NoLeader,
    /// Forced removals have destroyed the partition's quorum. It will not elect a leader without intervention.
    Lost,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub partition: u16,
    pub state: PartitionState,
    pub epoch: u64,
    /// The replicas, preferred leader first.
    pub replicas: Vec<ReplicaStatus>,
    pub leader: Option<NodeName>,
    pub term: Option<u64>,
    #[serde(rename = "move")]
    pub moving: Option<MoveStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    pub node: NodeName,
    /// Number of entries that the replica lacks. Missing if the leader does not know.
    pub lag: Option<u64>,
    /// Set if the replica has lagged for several seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<Backlog>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveStatus {
    pub add: Option<ReplicaStatus>,
    pub remove: Option<NodeName>,
}

/// The progress of a drain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainStatus {
    pub node: NodeName,
    pub since_ms: i64,
    /// Number of partitions that the node still leads.
    pub leaders_left: usize,
    /// Number of partitions that the node still holds.
    pub replicas_left: usize,
    /// Number of the node's remaining partitions that are being moved to other nodes.
    pub moving: usize,
    /// Whether the node is still a voter of the metadata group, and an active node should replace it.
    pub votes_in_metadata: bool,
    /// Whether the drain is complete, so that the node can be stopped and removed.
    pub done: bool,
}

impl From<NodeId> for NodeName {
    fn from(node: NodeId) -> Self {
        Self(node.to_string())
    }
}

impl NodeName {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the shortest prefix, of at least eight digits, that is unique among `all`.
    pub fn short<'a>(&self, all: impl Iterator<Item = &'a Self> + Clone) -> &str {
        let is_unique = |digits: &usize| {
            let begin = &self.0[..*digits];
            all.clone().all(|other| other == self || !other.0.starts_with(begin))
        };
        let digits = (SHORT_DIGITS.min(self.0.len())..self.0.len()).find(is_unique).unwrap_or(self.0.len());
        &self.0[..digits]
    }

    /// Parses the name as a node id.
    pub fn id(&self) -> Option<NodeId> {
        self.0.parse().ok()
    }
}

impl ClusterStatus {
    pub fn of(topology: &Topology, observed: &Observed, limits: &ControllerLimits) -> Self {
        let view = View { topology, observed, limits };
        let present: Vec<&Member> = topology.current_members().collect();
        let metadata = observed.meta.as_ref().map_or_else(MetadataStatus::default, |report| MetadataStatus {
            leader: view.has_live_quorum(report).then(|| report.leader.into()),
            voters: report.voters.iter().map(|node| NodeName::from(*node)).collect(),
        });
        let planned = topology.next_era.as_ref().map_or(topology.newest_era().partitions, |next| next.era.partitions);
        let draining = present.iter().filter(|member| member.state == MemberState::Draining);
        let repairs = controller::repairs(topology, observed, limits).into_iter();
        let names = |cell: &Cell| cell.nodes.iter().copied().map(NodeName::from).collect();

        Self {
            cluster: topology.cluster.clone(),
            revision: topology.revision,
            protocol: topology.protocol(),
            metadata,
            nodes: present.iter().map(|member| view.node(member)).collect(),
            nodes_removed: topology.members.len() - present.len(),
            partitions: view.partitions(),
            drains: draining.map(|member| view.drain(member)).collect(),
            repairs: repairs
                .map(|(node, repair)| RepairStatus::new(node, repair, topology.replicas_on(node)))
                .collect(),
            cells: topology.cells.as_ref().map(|cells| cells.list.iter().map(names).collect()),
            left: imbalance(topology, observed, limits),
            eras: topology.schedule().later().to_vec(),
            next_era: topology.next_era.clone(),
            recommended_partitions: recommended_partitions(planned.into(), topology.active().count()),
            retention_problems: Vec::new(),
            input_problems: Vec::new(),
            auth_problems: Vec::new(),
            recording_problems: Vec::new(),
            old_history: None,
        }
    }

    /// Adds the milliseconds that are left of each stop lease.
    pub(crate) fn with_stop_leases(mut self, leases: &BTreeMap<NodeId, u64>) -> Self {
        for node in &mut self.nodes {
            node.stop_lease_ms = node.id.id().and_then(|id| leases.get(&id).copied());
        }
        self
    }

    /// Adds the gossip state as of the monotonic time `now`.
    pub(crate) fn with_gossip(mut self, gossip: &Gossip, now: Duration) -> Self {
        for node in &mut self.nodes {
            if let Some(id) = node.id.id() {
                node.gossip = Some(GossipStatus::of(gossip.peer_state(id), gossip.rejected(id), now));
            }
        }
        self
    }
}

/// Recommends growth once one partition is more than a sixth of a node's replicas. A whole multiple of the current
/// number makes queries across the change cheapest.
fn recommended_partitions(partitions: usize, nodes: usize) -> Option<u16> {
    if partitions == 0 || nodes <= REPLICATION_FACTOR_MAX || partitions >= PARTITIONS_PER_NODE_MIN * nodes {
        return None;
    }
    let factor = (PARTITIONS_PER_NODE * nodes).div_ceil(partitions).min(usize::from(PARTITIONS_MAX) / partitions);
    (factor > 1).then_some((factor * partitions) as u16)
}

impl GossipStatus {
    fn of(peer_state: Option<PeerState>, refused: Option<String>, now: Duration) -> Self {
        let Some(PeerState { alive, last_contact_at, published }) = peer_state else {
            return Self { refused, ..Self::default() };
        };
        let heard_ms = u64::try_from(now.saturating_sub(last_contact_at).as_millis()).unwrap_or(u64::MAX);
        // If the node is alive, the dropped datagrams may be forgeries from elsewhere, which belong in the process log.
        let refused = refused.filter(|_| !alive);
        let GossipState { info, load, config } = published;
        Self { alive, heard_ms: Some(heard_ms), refused, version: info.map(|info| info.version), load, config }
    }
}

#[derive(Clone, Copy)]
struct View<'a> {
    topology: &'a Topology,
    observed: &'a Observed,
    limits: &'a ControllerLimits,
}

impl View<'_> {
    fn count(self, counted: impl Fn(&PartitionPlacement) -> bool) -> usize {
        self.topology.placement.iter().filter(|placed| counted(placed)).count()
    }

    fn leads(self, node: NodeId) -> usize {
        self.observed.partitions.values().filter(|report| report.leader == node).count()
    }

    /// Counts the node's replicas in this state. Replicas that are being moved to it are expected to be behind.
    fn behind(self, node: NodeId, backlog: Backlog) -> usize {
        let partitions = self.observed.partitions.values().filter(|report| report.voters.contains(&node));
        partitions.chain(&self.observed.meta).filter(|report| report.behind.get(&node) == Some(&backlog)).count()
    }

    fn node(self, member: &Member) -> NodeStatus {
        let id = member.spec.id;
        let report = self.observed.nodes.get(&id);
        let silence = report.map(|report| report.silence);
        let is_led = |report: &&GroupReport| report.leader == id && self.has_live_quorum(report);

        NodeStatus {
            id: id.into(),
            state: member.state,
            since_ms: member.since_ms,
            zone: member.spec.zone.clone(),
            peer: member.spec.peer.clone(),
            http: member.spec.http.clone(),
            alive: self.observed.is_alive(id, self.limits),
            unresponsive: report.is_none_or(|report| report.protocol.is_none()),
            silence_ms: silence.map(|silence| u64::try_from(silence.as_millis()).unwrap_or(u64::MAX)),
            leaders: self.observed.partitions.values().filter(is_led).count(),
            replicas: self.count(|placed| placed.replicas.contains(&id)),
            coming: self.count(|placed| placed.replica_move.is_some_and(|moving| moving.add == Some(id))),
            replicas_catching_up: self.behind(id, Backlog::CatchingUp),
            replicas_stalled: self.behind(id, Backlog::Stalled),
            replicas_damaged: report.map_or(0, |report| report.damaged.len()),
            protocol: report.and_then(|report| report.protocol),
            clock_ahead_ms: report.and_then(|report| report.clock_ahead_ms),
            stop_lease_ms: None,
            health: report.map(|report| report.health.clone()).unwrap_or_default(),
            gossip: None,
        }
    }

    fn partitions(self) -> Vec<PartitionStatus> {
        let lost: BTreeSet<usize> = self.topology.partitions_without_quorum().into_iter().collect();
        let wanted = replication_factor(self.topology.active().count());
        let partition = |(at, placed): (u16, &PartitionPlacement)| {
            let report = self.observed.partitions.get(&PartitionId(at)).filter(|report| self.has_live_quorum(report));
            let state = match report {
                None if lost.contains(&usize::from(at)) => PartitionState::Lost,
                None => PartitionState::NoLeader,
                Some(report)
                    if placed.replicas.len() >= wanted
                        && placed.replicas.iter().all(|node| self.works(report, *node)) =>
                {
                    PartitionState::Ok
                }
                Some(_) => PartitionState::Degraded,
            };

            let replica = |node: NodeId| ReplicaStatus {
                node: node.into(),
                lag: report.and_then(|report| report.lag(node)),
                behind: report.and_then(|report| report.behind.get(&node).copied()),
            };
            PartitionStatus {
                partition: at,
                state,
                epoch: placed.epoch,
                replicas: placed.replicas.iter().copied().map(replica).collect(),
                leader: report.map(|report| report.leader.into()),
                term: report.map(|report| report.term),
                moving: placed.replica_move.map(|moving| MoveStatus {
                    add: moving.add.map(replica),
                    remove: moving.remove.map(NodeName::from),
                }),
            }
        };

        (0..).zip(&self.topology.placement).map(partition).collect()
    }

    /// Returns whether a quorum of the report's voters is alive. A leader that has been cut off does not know it.
    fn has_live_quorum(self, report: &GroupReport) -> bool {
        is_majority(&report.voters, |node| self.observed.is_alive(node, self.limits))
    }

    fn works(self, report: &GroupReport, node: NodeId) -> bool {
        self.observed.is_alive(node, self.limits) && report.has_caught_up(node, self.limits.lag_entries_max)
    }

    fn drain(self, member: &Member) -> DrainStatus {
        let id = member.spec.id;
        let leaders_left = self.leads(id);
        let replicas_left = self.topology.replicas_on(id);
        let moving = |placed: &PartitionPlacement| placed.replica_move.is_some_and(|moving| moving.remove == Some(id));
        // While the voters are unknown, assume that this node is one of them.
        let votes_in_metadata = self.observed.meta.as_ref().is_none_or(|report| {
            let another = self.topology.active().any(|member| !report.voters.contains(&member.spec.id));
            report.leader == id || (report.voters.contains(&id) && another)
        });

        DrainStatus {
            node: id.into(),
            since_ms: member.since_ms,
            leaders_left,
            replicas_left,
            moving: self.count(moving),
            votes_in_metadata,
            done: leaders_left == 0 && replicas_left == 0 && !votes_in_metadata,
        }
    }
}
