//! Monitors all groups of a node. It publishes their statuses, allows elections while a quorum is in contact, and gives
//! up leaderships while the WAL cannot be written or its disk is much slower than those of the other voters. It also
//! tells each group which nodes [`crate::links`] excludes from leading it, and when to send its own heartbeats.
//!
//! Each node runs one monitor task. The decision about elections is in [`crate::election_gate`].

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use pharos_model::{Clock, NodeId};
use pharos_rpc::peers::Peers;
use pharos_wal::LogSpace;
use pharos_wal::entry::GroupId;
use tokio::sync::watch;

use crate::disk_speed::SharedDiskHealth;
use crate::election_gate::{ElectionGate, ElectionGateTimes, FollowerView, election_delay};
use crate::group::{Group, GroupStatus};
use crate::groups::Groups;
use crate::heartbeats::SharedHeartbeats;
use crate::links::SharedLinks;
use crate::majority::has_quorum;
use crate::metrics::RaftMetrics;

/// The status of every open group.
pub(crate) type GroupStatuses = BTreeMap<GroupId, GroupStatus>;

pub(crate) struct GroupMonitor {
    pub own: NodeId,
    pub groups: Arc<Groups>,
    pub peers: Arc<dyn Peers>,
    pub times: ElectionGateTimes,
    /// Interval of the groups' own heartbeats, and of the decision whether each may start an election.
    pub tick: Duration,
    pub clock: Arc<dyn Clock>,
    /// Reports whether the WAL can be written.
    pub space: Arc<LogSpace>,
    pub disk: SharedDiskHealth,
    pub links: SharedLinks,
    pub heartbeats: SharedHeartbeats,
    pub statuses: watch::Sender<GroupStatuses>,
    pub metrics: RaftMetrics,
}

/// A future that resolves at the next status change of a group.
type Watched = Pin<Box<dyn Future<Output = Option<(Arc<Group>, crate::group::StatusWatch)>> + Send>>;

impl GroupMonitor {
    pub(crate) async fn run(self: Arc<Self>, mut stopping: watch::Receiver<bool>) {
        let mut tick = pharos_tick::ticks(self.tick);
        let mut heartbeats = pin!(self.heartbeats.run());
        let mut opened = self.groups.changes();
        let mut gates: BTreeMap<GroupId, ElectionGate> = BTreeMap::new();
        let mut watched = self.watch_all();

        loop {
            tokio::select! {
                _ = tick.tick() => {
                    self.update_elections(&mut gates);
                    self.send_own_heartbeats();
                }
                () = &mut heartbeats => return,
                Some(changed) = watched.next(), if !watched.is_empty() => {
                    if let Some((group, changes)) = changed {
                        self.publish_status(&group);
                        watched.push(watch_group(group, changes));
                    }
                }
                _ = opened.changed() => {
                    watched = self.watch_all();
                    self.update_elections(&mut gates);
                }
                _ = stopping.wait_for(|stopping| *stopping) => return,
            }
        }
    }

    /// Starts watching all open groups and publishes their statuses.
    fn watch_all(&self) -> FuturesUnordered<Watched> {
        let groups = self.groups.all();
        let mut statuses = GroupStatuses::new();
        let watched = FuturesUnordered::new();
        for group in groups {
            let changes = group.watch_status();
            statuses.insert(group.id(), group.status());
            watched.push(watch_group(group, changes));
        }
        self.statuses.send_replace(statuses);
        watched
    }

    fn publish_status(&self, group: &Group) {
        if self.groups.get(group.id()).is_some_and(|open| std::ptr::eq(&*open, group)) {
            self.statuses.send_modify(|statuses| drop(statuses.insert(group.id(), group.status())));
        }
    }

    /// Decides for each group whether it may start an election, and enables or disables its elections and heartbeats.
    fn update_elections(&self, gates: &mut BTreeMap<GroupId, ElectionGate>) {
        let now = self.clock.monotonic();
        let groups = self.groups.all();
        gates.retain(|id, _| groups.iter().any(|group| group.id() == *id));

        // A leader that cannot write accepts no commands, and its heartbeats would prevent the election of another.
        let writes = self.space.check().is_ok();
        let disk = self.disk.lock().clone();
        let mut shut = 0;
        let mut longest_extension = Duration::ZERO;

        for group in groups {
            let status = group.status();
            group.advance_rollback_guard();
            group.step_down_if_removed(&status);
            group.sample_backlogs(&status, now);
            group.set_excluded(self.links.lock().excluded(&status.voters));
            let yields = has_quorum(&status.voters, |voter| disk.faster_nodes.contains(&voter) && self.is_alive(voter));
            if group.set_yielding(yields) {
                self.publish_status(&group);
            }

            if status.is_sole_voter(self.own) || !status.is_voter(self.own) {
                group.set_elections(!status.is_leader && status.is_voter(self.own));
                continue;
            }

            // Followers do not call each other, but they must be in contact to hold an election when the leader fails.
            status
                .all_voters()
                .into_iter()
                .filter(|voter| *voter != self.own)
                .for_each(|voter| self.peers.keep_alive(voter));
            self.links.lock().watch(status.all_voters());

            let could_vote = |voter| self.is_alive(voter) && !self.links.lock().is_stalled(voter);
            let majority = has_quorum(&status.voters, |voter| voter == self.own || could_vote(voter));
            let gate = gates.entry(group.id()).or_default();
            let (next, elects) = gate.step(majority, group.is_installing(), now, self.times);
            *gate = next;

            let eligible_leader = status.leader.filter(|leader| !group.excludes(*leader));
            let link = eligible_leader.map(|leader| self.links.lock().heartbeat_delay(leader)).unwrap_or_default();
            let follower = FollowerView {
                leader_silence: group.since_leader_contact(),
                node_silence: status.leader.and_then(|leader| self.peers.since_last_message(leader)),
                link,
                lacks_committed_entries: group.lacks_committed_entries(),
                disk_latency: disk.speed.peak(),
            };

            let waits = follower.should_wait(self.times)
                || group.awaits_shared_heartbeat()
                || status.leader.is_none() && self.is_election_under_way(&group);
            group.set_elections(!status.is_leader && elects && writes && !yields && !waits);
            group.set_silent(!writes);

            shut += i64::from(!elects);
            longest_extension = longest_extension.max(follower.timeout_extension(self.times));
        }

        self.metrics.elections_blocked.set(shut);
        self.metrics.election_timeout_extension.set(longest_extension.as_secs_f64());
    }

    /// The heartbeats of all groups leave together, so that they share wake-ups and packets.
    fn send_own_heartbeats(&self) {
        for group in self.groups.all() {
            if group.is_leader() {
                group.send_own_heartbeats();
            } else {
                group.set_resting(false);
            }
        }
    }

    /// Returns whether the group's replica awaits a message of an election that is likely to arrive.
    fn is_election_under_way(&self, group: &Group) -> bool {
        group.awaited.waits().into_iter().any(|(node, waited)| {
            let link = self.links.lock().heartbeat_delay(node);
            waited < election_delay(link) && self.is_alive(node) && !group.excludes(node)
        })
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.peers.is_reachable(node, self.times.silence_max)
    }
}

fn watch_group(group: Arc<Group>, mut changes: crate::group::StatusWatch) -> Watched {
    Box::pin(async move { changes.next().await.then_some((group, changes)) })
}
