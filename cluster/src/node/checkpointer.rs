//! The task that checkpoints the groups. [`crate::checkpoint`] decides which group is due.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::causes::with_causes;
use pharos_model::{Clock, NodeId};
use pharos_wal::Log;
use pharos_wal::entry::GroupId;
use tokio::sync::watch;
use tracing::{error, warn};

use crate::checkpoint::{CatchUpWindow, CheckpointPolicy, GroupLoad, head_start, next_due, window_begins};
use crate::group::Group;
use crate::groups::Groups;
use crate::state_machine::CheckpointError;

/// Makes checkpoints according to the policy, one at a time.
pub(super) struct Checkpointer {
    pub own: NodeId,
    pub groups: Arc<Groups>,
    pub log: Arc<Log>,
    pub policy: CheckpointPolicy,
    pub clock: Arc<dyn Clock>,
    /// Notified when a store may have lost data.
    pub store_lost: watch::Sender<Option<String>>,
}

impl Checkpointer {
    pub(super) async fn run(self: Arc<Self>, mut stopping: watch::Receiver<bool>) {
        let mut last: BTreeMap<GroupId, LastCheckpoint> = BTreeMap::new();
        let mut tick = pharos_tick::ticks(self.policy.tick);
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                _ = stopping.wait_for(|stopping| *stopping) => return,
            }

            let groups = self.groups.all();
            last.retain(|id, _| groups.iter().any(|group| group.id() == *id));
            self.trim(&groups).await;

            // Limit each tick to as many checkpoints as there are groups, so that a checkpoint that frees no space is
            // not repeated endlessly.
            for _ in 0..groups.len() {
                let Some(due) = self.next_due_group(&groups, &mut last) else { break };
                let made = tokio::select! {
                    made = due.checkpoint() => made,
                    _ = stopping.wait_for(|stopping| *stopping) => return,
                };
                self.trim(std::slice::from_ref(&due)).await;

                let now = self.clock.monotonic();
                let last = last.entry(due.id()).or_insert(LastCheckpoint::at(now));
                match made {
                    Ok(()) => *last = LastCheckpoint::at(now),
                    Err(error) => {
                        last.failed_at = Some(now);
                        self.report(due.id(), &error);
                    }
                }
            }
        }
    }

    async fn trim(&self, groups: &[Arc<Group>]) {
        let is_short = self.log.space().is_short();
        let window = if is_short { CatchUpWindow::NONE } else { self.policy.window };
        let window = window_begins(&self.log.segments(), window);
        for group in groups {
            group.trim_log(window, is_short).await;
        }
    }

    fn report(&self, group: GroupId, error: &CheckpointError) {
        if let CheckpointError::Lost(_) = error {
            error!(%group, error = error as &dyn std::error::Error, "fsync before a checkpoint failed: this node shuts down. Check the disk, then start it again: the WAL still has the data");
            self.store_lost.send_replace(Some(format!("{group}: {}", with_causes(error))));
        } else {
            warn!(%group, error = error as &dyn std::error::Error, "checkpoint failed, retrying later: nothing is lost, the WAL retains the data until then");
        }
    }

    fn next_due_group(
        &self,
        groups: &[Arc<Group>],
        last: &mut BTreeMap<GroupId, LastCheckpoint>,
    ) -> Option<Arc<Group>> {
        let now = self.clock.monotonic();
        let is_short = self.log.space().is_short();
        // Skip groups that were closed since this tick began. A group that has replaced one is considered in a later
        // tick.
        let is_open = |group: &&Arc<Group>| self.groups.get(group.id()).is_some_and(|open| Arc::ptr_eq(&open, group));
        let groups: Vec<&Arc<Group>> = groups.iter().filter(is_open).collect();

        let load = |group: &&Arc<Group>| {
            // A newly opened group is treated as if it had a recent checkpoint.
            let head_start = head_start(self.policy.age_max, self.own, group.id());
            let last = last.entry(group.id()).or_insert(LastCheckpoint { head_start, ..LastCheckpoint::at(now) });
            GroupLoad {
                log_bytes: group.log_bytes(),
                checkpoint_bytes: group.checkpoint_bytes(),
                has_log: group.has_log_to_cover(),
                // Ignore the segments that are retained for a snapshot receiver, because no checkpoint frees them
                // unless the disk is full.
                oldest_segment: group.oldest_segment().filter(|_| is_short || !group.has_snapshot_receivers()),
                age: now.saturating_sub(last.at) + last.head_start,
                failed_ago: last.failed_at.map(|at| now.saturating_sub(at)),
            }
        };
        let loads: Vec<GroupLoad> = groups.iter().map(load).collect();

        // On a full disk, treat the WAL as over its size limit.
        let log_bytes = if is_short { u64::MAX } else { self.bytes_since_oldest(&loads) };
        next_due(&loads, log_bytes, &self.policy).map(|at| Arc::clone(groups[at]))
    }
}

impl Checkpointer {
    /// Returns the size of the part of the WAL that checkpoints can free.
    fn bytes_since_oldest(&self, loads: &[GroupLoad]) -> u64 {
        let Some(oldest) = loads.iter().filter_map(|load| load.oldest_segment).min() else { return 0 };
        let segments = self.log.segments();
        segments.iter().filter(|segment| segment.number >= oldest).map(|segment| segment.bytes).sum()
    }
}

#[derive(Clone, Copy)]
struct LastCheckpoint {
    at: Duration,
    /// Time that is added to the age of the checkpoint, so that groups that were opened together do not all checkpoint
    /// together.
    head_start: Duration,
    failed_at: Option<Duration>,
}

impl LastCheckpoint {
    fn at(at: Duration) -> Self {
        Self { at, head_start: Duration::ZERO, failed_at: None }
    }
}
