//! The steps of opening a node. On an error, everything that was started is stopped again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32};

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use pharos_model::supervisor::Need;
use pharos_model::{NodeId, PartitionId, Supervisor};
use pharos_wal::entry::{META_GROUP, group_of, partition_of};
use pharos_wal::payload::commands_record_len;
use pharos_wal::{Log, RecoveryReport};
use pharos_watch::Latest;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tracing::{error, info};

use super::checkpointer::Checkpointer;
use super::disk_monitor::DiskMonitor;
use super::migration::migrate;
use super::{NodeDir, NodeError, NodeOptions, OpenPartition, RaftNode, blocking};
use crate::election_gate::ElectionGateTimes;
use crate::group::{Group, GroupContext, GroupError, RestoredStateMachine, StartMode, stop};
use crate::group_monitor::{GroupMonitor, GroupStatuses};
use crate::groups::Groups;
use crate::heartbeats::SharedHeartbeats;
use crate::leader_router::{LeaderRouter, Routes};
use crate::links::Links;
use crate::meta::{Cells, Cluster, FirstMember, MetaClient, MetaError, MetaStateMachine};
use crate::raft::SendWindows;
use crate::read_index::ReadIndexer;

/// Maximum number of Raft snapshots that are sent at the same time, because they are held in memory.
const SNAPSHOTS_MAX: usize = 1;

impl RaftNode {
    /// Opens the node in a locked directory. On return, all entries that the WAL knows to be committed are applied, and
    /// a standalone node leads all its groups.
    pub fn open(
        mut dir: NodeDir,
        options: NodeOptions,
        open: OpenPartition,
    ) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(async move {
            check_limits(&options)?;
            let is_first_start = !dir.is_initialized();
            let node_id = dir.node_id(options.fresh.node)?;

            let (log, recovery) = open_log(&dir, &options).await?;
            if dir.is_initialized() && recovery.segments == 0 {
                return Err(NodeError::LogMissing { dir: dir.log_dir().display().to_string(), node_id });
            }

            let context = context(node_id, Arc::new(log), dir.had_other_members(), &options);
            let groups = Arc::new(Groups::default());

            let topology = options.cluster.topology.clone();
            let members = topology.clone();
            let routes = Routes {
                peers: Arc::clone(&options.cluster.peers),
                links: Arc::clone(&context.links),
                replicas: Arc::clone(&options.cluster.replicas),
                generation: Box::new(move |partition| {
                    topology.get().map(|it| it.generation(partition)).unwrap_or_default()
                }),
                describe: Box::new(move |node| members.get().map_or_else(|| node.to_string(), |it| it.describe(node))),
                silence_max: ElectionGateTimes::of(options.cluster.times).silence_max,
            };
            let router =
                Arc::new(LeaderRouter::new(node_id, Arc::clone(&groups), routes, options.metrics.raft.clone()));
            let reads = Arc::new(ReadIndexer::new(Arc::clone(&router)));
            options.cluster.service.serve(Arc::clone(&router), Arc::clone(&reads), &context.log);

            let stopping = watch::Sender::new(false);
            let (monitor, statuses) = monitor(&context, &groups, &stopping, &options.supervisor);

            let mut opening =
                NodeOpener { dir: &mut dir, context: &context, options: &options, open: &open, groups: &groups };
            let opened = opening.open_groups(&router, &reads).await;
            let (cluster, meta) = match opened {
                Ok(opened) => opened,
                Err(error) => {
                    stopping.send_replace(true);
                    drop(monitor.await);
                    stop(&groups.all(), &context.log, options.drain_max).await;
                    return Err(error);
                }
            };

            dir.record(&cluster)?;
            let protocol = meta.topology().latest().protocol();
            dir.note_protocol(protocol)?;

            let (lost, store_lost) = watch::channel(None);
            let checkpointer = Arc::new(Checkpointer {
                own: node_id,
                groups: Arc::clone(&groups),
                log: Arc::clone(&context.log),
                policy: options.checkpoints,
                clock: Arc::clone(&options.clock),
                store_lost: lost,
            });
            let stops = stopping.subscribe();
            let checkpointer = options
                .supervisor
                .run("checkpoints", Need::Vital, move || Arc::clone(&checkpointer).run(stops.clone()));
            let checkpointer = tokio::spawn(checkpointer);

            let disk_monitor = DiskMonitor {
                log: Arc::clone(&context.log),
                health: Arc::clone(&context.disk),
                links: Arc::clone(&context.links),
                clock: Arc::clone(&options.clock),
                slow: options.metrics.log.slow.clone(),
            };
            let stops = stopping.subscribe();
            let disk_monitor =
                options.supervisor.run("disk", Need::Vital, move || disk_monitor.clone().run(stops.clone()));

            // Log the id in both forms: as `pharos cluster status` shows it, and as it appears in `node.json` and in the
            // names of data files.
            info!(node = %node_id, node_id = node_id.0, cluster = cluster.id, partitions = cluster.partitions, "node started");
            Ok(Self {
                node_id,
                has_created_cluster: is_first_start && cluster.id == options.fresh.cluster_id(),
                cluster,
                meta,
                context,
                groups,
                router,
                reads,
                open,
                remove: options.cluster.remove,
                moving: tokio::sync::Mutex::new(()),
                unreadable: Mutex::default(),
                outvoted: Mutex::default(),
                reported_health: Mutex::default(),
                refuses_new_series: false.into(),
                recovery,
                statuses,
                tasks: Mutex::new(vec![monitor, checkpointer, tokio::spawn(disk_monitor)]),
                stopping,
                starting: AtomicBool::new(options.cluster.is_starting),
                shutting_down: AtomicBool::new(false),
                spoken: options.cluster.spoken,
                protocol: AtomicU32::new(protocol),
                store_lost,
                drain_max: options.drain_max,
                opened_at: options.clock.monotonic(),
                dir: Mutex::new(dir),
            })
        })
    }
}

/// Checks that the largest entry fits into a WAL record. That entry holds one command of the maximum size, plus its
/// headers.
fn check_limits(options: &NodeOptions) -> Result<(), NodeError> {
    let entry_bytes_max = options.proposer.entry_bytes_max;
    let record_bytes_max = options.log.record_bytes_max;
    if commands_record_len(std::iter::once(entry_bytes_max)) as u64 > record_bytes_max {
        return Err(NodeError::Limits { entry_bytes_max, record_bytes_max });
    }
    Ok(())
}

async fn open_log(dir: &NodeDir, options: &NodeOptions) -> Result<(Log, RecoveryReport), NodeError> {
    let fs = dir.fs();
    let path = dir.log_dir();
    let log_options = options.log;
    let clock = Arc::clone(&options.clock);
    let metrics = options.metrics.log.clone();
    blocking(move || Log::open(fs, &path, log_options, clock, metrics)).await?.map_err(NodeError::Log)
}

fn context(node_id: NodeId, log: Arc<Log>, had_others: bool, options: &NodeOptions) -> GroupContext {
    let topology = options.cluster.topology.clone();
    let is_sole = move |group| {
        let Some(partition) = partition_of(group) else { return !had_others };
        let topology = topology.get();
        let placed = topology.as_ref().and_then(|topology| topology.placement.get(usize::from(partition.0)));
        placed.is_none_or(|placed| placed.replicas == [node_id] && placed.replica_move.is_none())
    };

    GroupContext {
        log,
        is_sole: Arc::new(is_sole),
        placement: Arc::clone(&options.cluster.replicas),
        node_id,
        peers: Arc::clone(&options.cluster.peers),
        times: options.cluster.times,
        snapshots: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
        // A window is as large as the largest entry.
        windows: Arc::new(SendWindows::new(
            options.proposer.entry_bytes_max,
            options.metrics.raft.window_waits.clone(),
        )),
        disk: Arc::default(),
        links: Arc::new(Mutex::new(Links::new(node_id))),
        proposer: options.proposer,
        leader_wait_max: options.leader_wait_max,
        metrics: options.metrics.raft.clone(),
        clock: Arc::clone(&options.clock),
        replays: Arc::new(Semaphore::new(options.checkpoints.replays_at_once())),
    }
}

fn monitor(
    context: &GroupContext,
    groups: &Arc<Groups>,
    stopping: &watch::Sender<bool>,
    supervisor: &Supervisor,
) -> (JoinHandle<()>, watch::Receiver<GroupStatuses>) {
    let (statuses, known) = watch::channel(GroupStatuses::new());
    let monitor = Arc::new(GroupMonitor {
        own: context.node_id,
        groups: Arc::clone(groups),
        peers: Arc::clone(&context.peers),
        times: ElectionGateTimes::of(context.times),
        tick: context.times.heartbeat,
        clock: Arc::clone(&context.clock),
        space: Arc::clone(context.log.space()),
        disk: Arc::clone(&context.disk),
        links: Arc::clone(&context.links),
        heartbeats: SharedHeartbeats {
            own: context.node_id,
            groups: Arc::clone(groups),
            peers: Arc::clone(&context.peers),
            interval: context.times.shared_heartbeat(),
            resting_groups: context.metrics.resting_groups.clone(),
        },
        statuses,
        metrics: context.metrics.clone(),
    });

    let stops = stopping.subscribe();
    let watching = supervisor.run("elections", Need::Vital, move || Arc::clone(&monitor).run(stops.clone()));
    (tokio::spawn(watching), known)
}

/// State shared by the steps of opening a node.
struct NodeOpener<'a> {
    dir: &'a mut NodeDir,
    context: &'a GroupContext,
    options: &'a NodeOptions,
    open: &'a OpenPartition,
    groups: &'a Groups,
}

impl NodeOpener<'_> {
    /// Opens the metadata group, determines the cluster's identity, and then opens the partitions.
    async fn open_groups(
        &mut self,
        router: &Arc<LeaderRouter>,
        reads: &Arc<ReadIndexer>,
    ) -> Result<(Cluster, MetaClient), NodeError> {
        let fs = self.dir.fs();
        let path = self.dir.meta_dir();
        let metrics = self.options.metrics.meta.clone();
        let opened = blocking(move || MetaStateMachine::open(fs, &path, metrics)).await?;
        let (machine, raft_state) = opened.map_err(NodeError::Metadata)?;
        let machine = Arc::new(machine);
        self.options.cluster.topology.set(machine.topology());
        let restored = RestoredStateMachine { machine: Arc::clone(&machine) as _, raft_state };
        let group = Arc::new(Group::open(self.context, META_GROUP, self.options.cluster.start, restored).await?);
        self.groups.insert(Arc::clone(&group));
        let router = Arc::clone(router);
        let reads = Arc::clone(reads);
        let timeout = self.options.proposer.timeout;
        let meta = MetaClient::new(Arc::clone(&group), Arc::clone(&machine), router, reads, timeout);

        let status = group.status();
        let alone = status.is_sole_voter(self.context.node_id) && status.learners.is_empty();
        let cluster = if alone {
            self.bootstrap_or_check_cluster(&meta).await?
        } else {
            self.wait_for_metadata(&group, &machine).await?
        };
        if self.is_outdated() {
            migrate(&meta, &self.options.cluster).await?;
        }
        self.dir.note_protocol(meta.topology().latest().protocol())?;

        // A first start that was interrupted still counts as a bootstrap, because no other node can have these
        // partitions yet.
        let is_bootstrap = self.options.cluster.start == StartMode::Bootstrap && !self.dir.is_initialized();
        let damaged = if alone || is_bootstrap {
            let placed = meta.topology().latest().placement.len().max(cluster.partitions.into());
            self.open_partitions((0..placed as u16).map(PartitionId), StartMode::Bootstrap).await?
        } else {
            let had = self.context.log.groups().into_iter().filter_map(partition_of);
            self.open_partitions(had, StartMode::Join).await?
        };
        self.note_damage(damaged, alone).await?;
        Ok((cluster, meta))
    }

    fn is_outdated(&self) -> bool {
        self.dir.is_outdated(self.options.cluster.spoken.oldest)
    }

    /// Records which replicas stay closed because they must be rebuilt. Clears the damage marks of the open ones, which
    /// have lost nothing that another node relies on.
    async fn note_damage(&self, damaged: Vec<PartitionId>, alone: bool) -> Result<(), NodeError> {
        let open: Vec<_> = self.groups.all().into_iter().map(|group| group.id()).collect();
        let log = Arc::clone(&self.context.log);
        let noted = blocking(move || {
            if alone && damaged.is_empty() {
                return log.clear_all_damaged();
            }
            open.into_iter().try_for_each(|group| log.clear_damaged(group))?;
            damaged.into_iter().try_for_each(|partition| log.mark_damaged(group_of(partition)))
        });
        noted.await?.map_err(|source| NodeError::Damage { source })
    }

    /// Bootstraps the cluster at the first start. At later starts, checks that it matches the options.
    async fn bootstrap_or_check_cluster(&self, meta: &MetaClient) -> Result<Cluster, NodeError> {
        let requested = self.options.partitions;
        let id = self.options.fresh.cluster_id();
        let fresh = Cluster { id: id.clone(), name: self.options.cluster.name.clone(), partitions: requested };
        let node = self.options.cluster.addresses.spec(self.context.node_id);
        let first = FirstMember { node, at_ms: self.options.clock.now_ms() };

        let cluster = meta.bootstrap(fresh, first).await?;
        if cluster.partitions != requested {
            return Err(NodeError::Partitions { stored: cluster.partitions, requested });
        }

        let newest = self.options.cluster.spoken.newest;
        if newest <= meta.topology().latest().protocol() {
            return Ok(cluster);
        }
        match meta.raise_protocol(newest, BTreeSet::from([self.context.node_id])).await {
            // Raising the protocol version is rejected if there are other members. The controller then raises it from
            // their reports.
            Ok(()) | Err(MetaError::Refused { .. }) => {}
            Err(error) => return Err(error.into()),
        }

        // Only a new cluster gets cells without being asked, because an existing one would have to move replicas.
        if cluster.id == id {
            meta.set_cells(Cells::first(Vec::new())).await?;
        }
        Ok(cluster)
    }

    /// Waits until the local metadata replica contains the cluster, and for a new member also the protocol version in
    /// effect. Returns immediately for an existing member.
    async fn wait_for_metadata(&self, group: &Group, machine: &MetaStateMachine) -> Result<Cluster, NodeError> {
        let waited = self.options.leader_wait_max;
        let mut applied = group.applied();
        let named = async {
            loop {
                applied.mark_unchanged();
                let has_protocol = machine.topology().latest().protocol() >= self.options.cluster.spoken.oldest;
                if let Some(cluster) = machine.cluster().filter(|_| has_protocol || self.dir.is_initialized()) {
                    return Ok(cluster);
                }
                if applied.changed().await.is_err() {
                    return Err(NodeError::JoinTimeout { waited });
                }
            }
        };

        tokio::select! {
            named = tokio::time::timeout(waited, named) => named.unwrap_or(Err(NodeError::JoinTimeout { waited })),
            // If the WAL fails in the meantime, the metadata will never arrive.
            reason = group.ended() => Err(GroupError::Core { group: group.id(), reason }.into()),
        }
    }

    /// Opens the given partitions. Returns those that stay closed because they have lost data that other nodes rely on
    /// or still have.
    async fn open_partitions(
        &self,
        partitions: impl Iterator<Item = PartitionId>,
        start: StartMode,
    ) -> Result<Vec<PartitionId>, NodeError> {
        let opening =
            partitions.map(|at| async move { (at, open_partition(self.context, at, start, self.open).await) });

        let mut damaged = Vec::new();
        let mut failed = None;
        for (partition, opened) in join_all(opening).await {
            match opened {
                Ok(group) => self.groups.insert(Arc::new(group)),
                Err(NodeError::Group(error)) if error.is_damage(start) => {
                    error!(%partition, %error, "damaged replica stays offline: with three nodes or more it is copied again from another one. Check the disk");
                    damaged.push(partition);
                }
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        failed.map_or(Ok(damaged), Err)
    }
}

pub(super) async fn open_partition(
    context: &GroupContext,
    partition: PartitionId,
    start: StartMode,
    open: &OpenPartition,
) -> Result<Group, NodeError> {
    context.check_damage(group_of(partition))?;
    let permit = context.replays.acquire().await;
    let open = Arc::clone(open);
    let restored = blocking(move || open(partition)).await?;
    drop(permit);
    let restored = restored.map_err(|source| NodeError::Store { partition, source })?;
    Ok(Group::open(context, group_of(partition), start, restored).await?)
}
