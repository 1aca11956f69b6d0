//! Restarts partitions that have lost their quorum. `pharos_cluster` restarts the Raft group, and this module first
//! brings the heads in line with the object store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pharos_cluster::StateMachine;
use pharos_cluster::node::BoxError;
use pharos_model::PartitionId;
use pharos_model::causes::with_causes;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::stores::Stores;
use pharos_replica::{deletion_markers, dropped_tenants, fence};
use pharos_storage::manifest::{Catalog, CommitError};
use pharos_storage::record;
use pharos_storage::shipping::{LogPosition, Replay, ReplayTarget};
use pharos_wal::entry::LogId;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

/// Interval between checks for partitions to restart.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed attempt, which may have read the whole partition.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Carries out the restarts that the metadata assigns to this node. A restart that is cut short is repeated at the
/// next start.
pub(crate) async fn restart_loop(local: Arc<LocalPartitions>) {
    loop {
        let mut next = pharos_tick::next_tick(CHECK_INTERVAL);
        for partition in local.cluster.pending_restarts() {
            if let Err(error) = restart(&local, partition).await {
                warn!(%partition, error = with_causes(&*error), "cannot restart a lost partition yet, retrying");
                next = Instant::now() + RETRY_INTERVAL;
            }
        }
        sleep_until(next).await;
    }
}

async fn restart(local: &LocalPartitions, partition: PartitionId) -> Result<(), BoxError> {
    // This comes first, so that the replica is left alone while the object store is down.
    let catch_up = CatchUp::read(local.catalogs.get(partition), &local.stores).await?;
    Ok(local
        .cluster
        .restart_replica(partition, |machine, applied| catch_up.apply(machine, &local.cluster.cluster().id, applied))
        .await?)
}

/// What the object store contributes to a replica that is being restarted.
pub(crate) struct CatchUp {
    /// The deletions of tenants, which the replica may have missed.
    deletions: Vec<Bytes>,
    floors: Vec<Bytes>,
    replay: Replay,
}

impl CatchUp {
    pub(crate) async fn read(catalog: &Catalog, stores: &Stores) -> Result<Self, CommitError> {
        let deletions = deletion_markers::read(catalog.bucket()).await?;
        let deletions = deletions.iter().map(|(tenant, deletion)| dropped_tenants::command(tenant, deletion)).collect();
        let floors = seal_floors(catalog).await?;
        let scratch = stores.scratch_dir(catalog.partition());
        Ok(Self {
            deletions,
            floors,
            replay: Replay {
                bucket: catalog.bucket().clone(),
                partition: catalog.partition(),
                files: Arc::clone(stores.files()),
                scratch,
                target: ReplayTarget::Restarted { applied: None },
                skips_damage: false,
            },
        })
    }

    pub(crate) fn without_floors(self) -> Self {
        Self { floors: Vec::new(), ..self }
    }

    /// Applies the deletions, adds the shipped samples and closes the sealed blocks. A surviving replica needs all of
    /// that too, because it may have lagged.
    pub(crate) async fn apply(
        self,
        machine: Arc<dyn StateMachine>,
        cluster_id: &str,
        applied: Option<LogId>,
    ) -> Result<(), BoxError> {
        let Self { deletions, floors, mut replay } = self;
        let applied = applied.map(|entry| LogPosition::new(cluster_id, entry.term, entry.index));
        replay.target = ReplayTarget::Restarted { applied };
        let apply = move |command| apply_command(Arc::clone(&machine), command);
        for command in deletions.into_iter().chain([fence::forget_end()]) {
            apply(command).await?;
        }
        crate::replay::report(replay.partition, Box::pin(replay.run(apply.clone())).await?);
        for command in floors {
            apply(command).await?;
        }
        Ok(())
    }
}

async fn apply_command(machine: Arc<dyn StateMachine>, command: Bytes) -> Result<Bytes, String> {
    let command = fence::exempt(command);
    let applied = pharos_blocking::spawn(move || machine.apply(&[command]).pop().unwrap_or_default()).await;
    applied.map(dropped_tenants::ignore_refusal).map_err(|panicked| panicked.to_string())
}

/// Returns the commands that close a partition's heads for the time that its data files cover. A head that has missed
/// a seal would otherwise accept samples that are too old.
async fn seal_floors(catalog: &Catalog) -> Result<Vec<Bytes>, CommitError> {
    let mut commands = Vec::new();
    for tenant in catalog.tenants().await? {
        let Some(until_ms) = catalog.seal_floor_ms(&tenant).await? else { continue };
        commands.extend(record::close_head(&tenant, until_ms));
    }
    Ok(commands)
}
