//! Waits until the replicas of a node that has just started have caught up with their leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::PartitionId;
use pharos_wal::entry::{GroupId, META_GROUP, group_of};
use pharos_watch::Latest;
use tokio::time::{Instant, sleep};

use super::RaftNode;

/// A group that has had no leader for this long is not waited for. An election takes about two seconds.
const LEADERLESS_WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl RaftNode {
    /// Returns `true` once each replica has applied what its group had committed when it was first reached. Returns
    /// `false` if the rest cannot catch up, because their groups have no leader or this node's disk is full. It waits
    /// without a limit only while a leader is serving what this node lacks.
    pub async fn catch_up(&self) -> bool {
        let mut targets = BTreeMap::<GroupId, u64>::new();
        let mut last_led_at = Instant::now();
        loop {
            let behind = self.groups_behind(&targets);
            if behind.is_empty() {
                return true;
            }
            if last_led_at.elapsed() >= LEADERLESS_WAIT_MAX || self.health().disk_error.is_some() {
                return false;
            }

            for (group, index) in self.reads.read_indexes(Vec::from_iter(behind), LEADERLESS_WAIT_MAX).await {
                if let Ok(index) = index {
                    // The target never rises, so that new writes cannot keep a replica from reaching it.
                    targets.entry(group).and_modify(|target| *target = index.min(*target)).or_insert(index);
                    last_led_at = Instant::now();
                }
            }

            if !self.groups_behind(&targets).is_empty() {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Returns this node's groups that have no target yet or have not applied it.
    fn groups_behind(&self, targets: &BTreeMap<GroupId, u64>) -> BTreeSet<GroupId> {
        let is_behind = |id: &GroupId| {
            let applied = self.groups.get(*id).and_then(|group| group.applied().latest());
            applied.zip(targets.get(id)).is_none_or(|(applied, target)| applied.index < *target)
        };
        // The metadata is checked first, so that the placement below is at least as new as its target.
        let mut behind: BTreeSet<GroupId> = [META_GROUP].into_iter().filter(is_behind).collect();
        let topology = self.meta.topology().latest();
        let in_use = (0..topology.partitions_in_use()).map(PartitionId).zip(&topology.placement);
        let own = in_use.filter(|(_, placed)| placed.replicas.contains(&self.node_id));
        behind.extend(own.map(|(partition, _)| group_of(partition)).filter(is_behind));
        behind
    }
}
