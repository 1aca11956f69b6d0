//! Opens a group: handles data lost from the WAL, brings the state machine up to date and starts the Raft core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use futures::future::BoxFuture;
use openraft::BasicNode;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::StorageHelper;
use parking_lot::Mutex;
use pharos_model::supervisor::catch_panic;
use pharos_model::{NodeId, Opaque};
use pharos_wal::GroupLog;
use pharos_wal::entry::{GroupId, LogId, Vote};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use tracing::error;

use super::closing::{stop_core, stop_log};
use super::status::status_changes;
use super::{
    Group, GroupContext, GroupError, GroupStatus, LeaderTerm, RestoredStateMachine, StartMode, has_applied_own_entry,
    is_vote_suspended, replay,
};
use crate::proposer::{Proposer, RaftHandle};
use crate::raft::{
    AwaitedNodes, CommitNotices, ElectionTimer, GroupNetworkFactory, LeaderSwitches, LogStore, LongestLog, Peek, Raft,
    RaftStateMachineAdapter, SnapshotReceivers, StateMachineDriver, durable, library_config, to_log_id,
};
use crate::rollback_guard::RollbackGuard;

impl Group {
    /// Replays the entries that the state machine lacks and starts the Raft core. If this node is the only member, waits
    /// until it is the leader and has applied everything.
    pub(crate) fn open(
        context: &GroupContext,
        id: GroupId,
        start: StartMode,
        restored: RestoredStateMachine,
    ) -> BoxFuture<'_, Result<Self, GroupError>> {
        Box::pin(Self::replay_and_start(context, id, start, restored))
    }

    async fn replay_and_start(
        context: &GroupContext,
        id: GroupId,
        start: StartMode,
        restored: RestoredStateMachine,
    ) -> Result<Self, GroupError> {
        context.check_damage(id)?;
        let log = context.log.group(id);
        let machine = replay::replay(context, &log, start, restored).await?;
        let store = LogStore::new(log.clone()).purge_after(&machine).sync_commits_for(&machine);

        let alone = has_no_other_member(context, start, &store, &machine).await;
        let is_alone = alone.map_err(|reason| GroupError::Core { group: id, reason })?;
        repair_vote(context, &log, &machine, start, is_alone).await?;

        // A leader on an old disk would give new entries the log ids of those that it has forgotten.
        let store = store.without_leadership_of(context.node_id);
        let rollback_guard =
            (!is_alone).then(|| RollbackGuard::new(context.clock.monotonic(), context.times, log.last().is_some()));

        let copies = SnapshotReceivers::default();
        let switches = Arc::new(LeaderSwitches::default());
        let notices = Arc::new(CommitNotices::default());
        let awaited = Arc::new(AwaitedNodes::default());
        let longest_log = Arc::new(LongestLog::default());
        let purging = watch::Sender::new(None);
        let network = GroupNetworkFactory {
            group: id,
            copies: copies.clone(),
            peers: Arc::clone(&context.peers),
            snapshots: Arc::clone(&context.snapshots),
            windows: Arc::clone(&context.windows),
            switches: Arc::clone(&switches),
            notices: Arc::clone(&notices),
            awaited: Arc::clone(&awaited),
            longest_log: Arc::clone(&longest_log),
            purging: purging.subscribe(),
            heartbeat: context.times.heartbeat,
            metrics: context.metrics.clone(),
        };

        let config = Arc::new(library_config(id.0, context.times));
        let raft = Raft::new(context.node_id, config, network, store, RaftStateMachineAdapter(Arc::clone(&machine)));
        let raft = raft.await.map_err(|error| GroupError::Core { group: id, reason: error.to_string() })?;

        let waited = context.leader_wait_max;
        let opened = RunningCore { node_id: context.node_id, id, start, raft: &raft, machine: &machine, log: &log };
        let led = tokio::time::timeout(waited, opened.elect_sole_member()).await;
        if let Err(error) = led.unwrap_or(Err(GroupError::NoLeader { group: id, waited })) {
            // The core may be blocked on a WAL that cannot write. Stopping the WAL first unblocks it.
            stop_log(&context.log).await;
            stop_core(&raft).await;
            return Err(error);
        }

        context.metrics.groups.inc();
        let (proposer, work) = Proposer::new(
            RaftHandle { raft: Opaque::new(raft.clone()), machine: Arc::clone(&machine) },
            Arc::clone(context.log.space()),
            context.proposer,
            context.metrics.clone(),
            Arc::clone(&context.clock),
        );

        let core = raft.clone();
        let worker = Mutex::new(Some(tokio::spawn(async move {
            if let Err(panic) = catch_panic(work).await {
                // Without the proposer's task, commands would be accepted but never written. Stopping the group shuts
                // the node down, and a restart recovers.
                error!(group = %id, panic, "writing to a replica panicked: this node shuts down, start it again");
                stop_core(&core).await;
            }
        })));

        let mut random = fastrand::Rng::new();
        let election_timeout = context.times.random_election_timeout(&mut random);
        let (allows_elections, is_allowed) = watch::channel(false);
        let timer = ElectionTimer { raft: raft.clone(), times: context.times, is_allowed, longest_log, random };

        Ok(Self {
            id,
            node_id: context.node_id,
            peers: Arc::clone(&context.peers),
            status_changes: status_changes(&raft),
            raft: Opaque::new(raft),
            machine,
            log,
            proposer,
            worker,
            rollback_guard: Mutex::new(rollback_guard),
            placement: Arc::clone(&context.placement),
            changing: tokio::sync::Mutex::new(()),
            installing: AtomicUsize::new(0),
            copies,
            purging,
            clock: Arc::clone(&context.clock),
            leader_contact: Mutex::new(None),
            times: context.times,
            election_timeout,
            allows_elections,
            _election_timer: AbortOnDropHandle::new(tokio::spawn(timer.run())),
            is_resting: AtomicBool::new(false),
            is_silent: AtomicBool::new(false),
            is_probing: Arc::default(),
            leader_cost: Mutex::default(),
            switches,
            notices,
            awaited,
            links: Arc::clone(&context.links),
            backlogs: Mutex::default(),
            metrics: context.metrics.clone(),
        })
    }
}

impl GroupContext {
    /// Fails if the replica has lost data, unless it can be the group's only replica.
    pub(crate) fn check_damage(&self, group: GroupId) -> Result<(), GroupError> {
        let lossy = self.log.damage().has(group) && !(self.is_sole)(group);
        if lossy { Err(GroupError::DataLost { group }) } else { Ok(()) }
    }
}

/// Adjusts the persisted vote if the WAL has lost records.
async fn repair_vote(
    context: &GroupContext,
    log: &GroupLog,
    machine: &StateMachineDriver,
    start: StartMode,
    is_alone: bool,
) -> Result<(), GroupError> {
    let group = log.id();
    if context.log.damage().has(group) && !is_alone {
        return Err(GroupError::DataLost { group });
    }

    let stored = log.hard_state().vote;
    let reached = log.last().max(machine.applied().as_ref().map(to_log_id));
    let vote = match reached {
        None if start == StartMode::Bootstrap && stored.is_some() => {
            // The group lost its membership together with its first entries. This node was the only member, so starting
            // over cannot conflict with another replica.
            error!(%group, "Raft log and checkpoint are lost, starting empty: samples that were not yet in a data file are lost");
            Vote::default()
        }
        // The next election must lead to a later term than the data has, or new entries would never be applied.
        Some(LogId { term, .. }) if is_alone && stored.unwrap_or_default().term < term => {
            Vote { term, node: context.node_id, committed: false }
        }
        _ => return Ok(()),
    };

    let saved = durable(|done| log.save_vote(vote, done)).await;
    saved.map_err(|error| GroupError::Core { group, reason: error.to_string() })
}

/// Returns whether the replica's state names no other member, or is empty in a group that cannot have had one.
async fn has_no_other_member(
    context: &GroupContext,
    start: StartMode,
    store: &LogStore,
    machine: &Arc<StateMachineDriver>,
) -> Result<bool, String> {
    let mut store = store.clone();
    let mut machine = RaftStateMachineAdapter(Arc::clone(machine));
    let members = StorageHelper::new(&mut store, &mut machine).get_membership().await;
    let members = members.map_err(|error| error.to_string())?;
    let mut nodes = members.effective().membership().nodes().map(|(&node, _)| node).peekable();
    Ok(if nodes.peek().is_none() { start == StartMode::Bootstrap } else { nodes.all(|node| node == context.node_id) })
}

/// A group whose Raft core has been started.
struct RunningCore<'a> {
    node_id: NodeId,
    id: GroupId,
    start: StartMode,
    raft: &'a Raft,
    machine: &'a StateMachineDriver,
    log: &'a GroupLog,
}

impl RunningCore<'_> {
    /// If this node is the only member, makes it the leader and waits until everything is applied. A group with
    /// other members, or with none, is left as it is.
    async fn elect_sole_member(self) -> Result<(), GroupError> {
        let Self { node_id, id, start, raft, machine, log } = self;
        let core_error = |reason: String| GroupError::Core { group: id, reason };

        let initialized = raft.is_initialized().await.map_err(|error| core_error(error.to_string()))?;
        if !initialized && start == StartMode::Bootstrap {
            let members = BTreeMap::from([(node_id, BasicNode::default())]);
            raft.initialize(members).await.map_err(|error| core_error(error.to_string()))?;
        } else if !raft.server_metrics().peek(GroupStatus::of).is_alone(node_id) || is_vote_suspended(log, raft) {
            // A suspended vote means that this node was once the only voter, was dropped and recreated, and has not yet
            // caught up beyond that old configuration.
            return Ok(());
        } else {
            raft.trigger().elect(false).await.map_err(|error| core_error(error.to_string()))?;
        }

        let leads = raft.wait(None).current_leader(node_id, "leads").await;
        let term = leads.map_err(|error| core_error(error.to_string()))?.current_term;

        let mut progress = machine.progress();
        let own = |applied: &Option<LogId>| has_applied_own_entry(*applied, LeaderTerm { term, node: node_id });
        let mut ended = raft.metrics();
        tokio::select! {
            applied = progress.wait_for(own) => applied.map(drop).map_err(|_| core_error("the state machine is gone".to_owned())),
            _ = ended.wait_until(|metrics| metrics.running_state.is_err()) => Err(core_error("the core ended".to_owned())),
        }
    }
}
