//! Decides which nodes count as dead, and whether their replicas may be rebuilt on the others. See
//! `docs/adr/0071-self-repair.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::NodeId;

use super::View;
use crate::placement::{Candidate, REPLICATION_FACTOR_MAX, Replicas};

/// More than one in this many nodes missing indicates an outage. A single node never does.
const OUTAGE_PARTS: usize = 5;
/// The disk space of a replica as a multiple of its memory, for three hours of samples at an interval of about ten seconds.
const DISK_FACTOR: u64 = 8;
/// A repair may use one in this many free bytes of a disk, because the need is only an estimate.
const FREE_DISK_PARTS: u64 = 2;

/// The reason why the replicas of a dead node are not rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepairObstacle {
    #[error("node {0} runs with --cluster.repair-after=0")]
    TurnedOff(NodeId),
    #[error("node {0} does not report its status")]
    Unreported(NodeId),
    #[error("fewer than three nodes would remain: add a node")]
    TooFewNodes,
    #[error("a quorum would be in one zone: add a node in the zone of the dead one")]
    TooFewZones,
    #[error("{0} nodes are missing at once, which looks like an outage: start or remove them")]
    ManyMissing(usize),
    #[error("node {0} has permission to stop")]
    StopLease(NodeId),
    #[error("they would fill the memory of node {0}: add a node, or memory")]
    NoMemory(NodeId),
    #[error("they would fill the disk of node {0}: add a node, or disk space")]
    NoDiskSpace(NodeId),
    #[error("their partitions have no quorum")]
    NoQuorum,
}

/// Returns the time after which a node is dead. The most cautious setting of any live node applies, so that the outcome
/// does not depend on which one runs the controller.
pub(super) fn delay(view: View<'_>) -> Result<Duration, RepairObstacle> {
    let alive = view.topology.storage_members().map(|member| member.spec.id).filter(|node| view.is_alive(*node));
    let setting = |node: NodeId| match view.observed.nodes[&node].health.repair_after_ms {
        None => Err(RepairObstacle::Unreported(node)),
        Some(0) => Err(RepairObstacle::TurnedOff(node)),
        Some(ms) => Ok(Duration::from_millis(ms)),
    };
    let settings: Vec<Duration> = alive.map(setting).collect::<Result<_, _>>()?;
    Ok(settings.into_iter().max().unwrap_or(Duration::MAX))
}

/// The active members, divided by whether replicas belong on them.
pub(super) struct Hosts {
    pub remaining: Vec<Candidate>,
    pub dead: BTreeSet<NodeId>,
}

impl Hosts {
    pub(super) fn of(view: View<'_>) -> Self {
        let delay = delay(view).unwrap_or(Duration::MAX);
        // The cells remember a repair that has begun, even if all nodes have restarted since.
        let has_no_cell = |node: NodeId| view.topology.cells.as_ref().is_some_and(|it| it.cell_of(node).is_none());
        let is_due = |(node, absence): &(&NodeId, &Duration)| **absence >= delay || has_no_cell(**node);
        let due = view.observed.absences.iter().filter(is_due).map(|(node, _)| *node);
        let mut due: Vec<NodeId> = due.filter(|node| view.topology.is_active(*node)).collect();
        // If not all can be spared, those come first that have lost most of their replicas already.
        due.sort_by_cached_key(|node| view.topology.replicas_on(*node));

        let mut hosts = Self { remaining: Candidate::of(view.topology.members.values()), dead: BTreeSet::new() };
        for node in due {
            if hosts.need_of(node).is_none() {
                hosts.remaining.retain(|host| host.node != node);
                hosts.dead.insert(node);
            }
        }
        hosts
    }

    /// Returns why the cluster cannot do without one of the remaining nodes.
    pub(super) fn need_of(&self, node: NodeId) -> Option<RepairObstacle> {
        let all = || self.remaining.iter();
        let zones_before = BTreeSet::from_iter(all().map(|host| &host.zone)).len();
        let zones_after = BTreeSet::from_iter(all().filter(|host| host.node != node).map(|host| &host.zone)).len();
        if self.remaining.len() <= REPLICATION_FACTOR_MAX {
            Some(RepairObstacle::TooFewNodes)
        } else if zones_after < REPLICATION_FACTOR_MAX && zones_before >= REPLICATION_FACTOR_MAX {
            // So far, each acknowledged write is in two zones, even while this node is down.
            Some(RepairObstacle::TooFewZones)
        } else {
            None
        }
    }
}

/// Returns why the cluster must not move towards `wanted`, which leaves the dead nodes out.
pub(super) fn obstacle(view: View<'_>, wanted: &[Replicas]) -> Option<RepairObstacle> {
    let lease = || view.topology.stop_leases.keys().next().copied().map(RepairObstacle::StopLease);
    delay(view).err().or_else(|| outage(view)).or_else(lease).or_else(|| lack_of_room(view, wanted))
}

/// A node that has lost all its replicas no longer counts, so that one death after another is repaired.
fn outage(view: View<'_>) -> Option<RepairObstacle> {
    let nodes = view.topology.storage_members().map(|member| member.spec.id);
    let (alive, down): (Vec<NodeId>, Vec<NodeId>) = nodes.partition(|node| view.is_alive(*node));
    let missing = down.into_iter().filter(|node| view.topology.replicas_on(*node) > 0).count();
    let missing_max = ((alive.len() + missing) / OUTAGE_PARTS).max(1);
    (missing > missing_max).then_some(RepairObstacle::ManyMissing(missing))
}

/// Checks the whole repair in advance. Replicas that a node gives away make no room, because they may leave last.
fn lack_of_room(view: View<'_>, wanted: &[Replicas]) -> Option<RepairObstacle> {
    let mut incoming: BTreeMap<NodeId, u64> = BTreeMap::new();
    for ((partition, placed), wanted) in view.placement().zip(wanted) {
        // A partition without a leader does not move.
        let bytes = view.observed.partitions.get(&partition).and_then(|report| report.memory_bytes).unwrap_or(0);
        for node in wanted.iter().filter(|node| !placed.replicas.contains(node) && view.is_alive(**node)) {
            *incoming.entry(*node).or_default() += bytes;
        }
    }

    incoming.into_iter().find_map(|(node, bytes)| {
        let health = &view.observed.nodes[&node].health;
        let disk_bytes = bytes.saturating_mul(DISK_FACTOR * FREE_DISK_PARTS);
        if bytes > health.head_room_bytes.unwrap_or(0) {
            Some(RepairObstacle::NoMemory(node))
        } else if health.disk_error.is_some() || disk_bytes > health.disk_free_bytes.unwrap_or(0) {
            Some(RepairObstacle::NoDiskSpace(node))
        } else {
            None
        }
    })
}
