//! Restarts partitions that have lost their quorum. `pharos_cluster` restarts the Raft group, and this module first
//! brings the heads in line with the object store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pharos_cluster::StateMachine;
use pharos_cluster::node::BoxError;
use pharos_model::causes::with_causes;
use pharos_model::{Feature, PartitionId};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::stores::Stores;
use pharos_replica::{deletion_markers, dropped_tenants, fence};
use pharos_storage::manifest::{Catalog, CommitError};
use pharos_storage::record;
use pharos_storage::shipping::{LogPosition, Replay, Replayed};
use pharos_wal::entry::LogId;
use tracing::{info, warn};

/// Interval between checks for partitions to restart.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed attempt, which may have read the whole partition.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Carries out the restarts that the metadata assigns to this node. A restart that is cut short is repeated at the
/// next start.
pub(crate) async fn restart_loop(local: Arc<LocalPartitions>) {
    loop {
        let mut pause = CHECK_INTERVAL;
        for partition in local.cluster.pending_restarts() {
            if let Err(error) = restart(&local, partition).await {
                warn!(%partition, error = with_causes(&*error), "cannot restart a lost partition yet, retrying");
                pause = RETRY_INTERVAL;
            }
        }
        tokio::time::sleep(pause).await;
    }
}

async fn restart(local: &LocalPartitions, partition: PartitionId) -> Result<(), BoxError> {
    // This comes first, so that the replica is left alone while the object store is down.
    let (catalog, has_marks) =
        (Arc::clone(local.catalogs.get(partition)), local.cluster.supports(Feature::DeletionMarks));
    let catch_up = CatchUp::read(catalog, &local.stores, has_marks).await?;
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
    pub(crate) async fn read(catalog: Arc<Catalog>, stores: &Stores, has_marks: bool) -> Result<Self, CommitError> {
        let deletions = deletion_markers::read(catalog.bucket()).await?;
        let deletions = deletions.iter().map(|(tenant, deletion)| dropped_tenants::command(tenant, deletion)).collect();
        let floors = seal_floors(&catalog).await?;
        let scratch = stores.scratch_dir(catalog.partition());
        Ok(Self {
            deletions,
            floors,
            replay: Replay {
                catalog,
                files: Arc::clone(stores.files()),
                scratch,
                applied: None,
                skips_damage: false,
                has_marks,
            },
        })
    }

    /// Closes the sealed blocks and adds the shipped samples. A surviving replica needs them too, because it may have
    /// lagged, and its first upload as the leader replaces what was shipped.
    pub(crate) async fn apply(
        self,
        machine: Arc<dyn StateMachine>,
        cluster_id: &str,
        applied: Option<LogId>,
    ) -> Result<(), BoxError> {
        let Self { deletions, floors, mut replay } = self;
        replay.applied = applied.map(|entry| LogPosition::new(cluster_id, entry.term, entry.index));
        for command in [deletions, floors, vec![fence::forget_end()]].concat() {
            apply_command(Arc::clone(&machine), command).await?;
        }
        let replayed = Box::pin(replay.run(move |command| apply_command(Arc::clone(&machine), command))).await?;
        let (partition, Replayed { until_ms, samples, rejected }) = (replay.catalog.partition(), replayed);
        info!(%partition, samples, rejected, until_ms, "replayed the shipped WAL");
        Ok(())
    }
}

async fn apply_command(machine: Arc<dyn StateMachine>, command: Bytes) -> Result<Bytes, String> {
    // The command reaches no other node, so the protocol version of the cluster does not matter.
    let command = fence::exempt(Feature::Layouts.since(), command);
    let applied = pharos_blocking::spawn(move || machine.apply(&[command]).pop().unwrap_or_default()).await;
    applied.map(dropped_tenants::ignore_refusal).map_err(|panicked| panicked.to_string())
}

/// Returns the commands that close a partition's heads for the time that its data files cover. A head that has missed
/// a seal would otherwise acknowledge samples in a block that has a file, and later drop them as sealed.
async fn seal_floors(catalog: &Catalog) -> Result<Vec<Bytes>, CommitError> {
    let mut commands = Vec::new();
    for tenant in catalog.tenants().await? {
        let Some(until_ms) = catalog.seal_floor_ms(&tenant).await? else { continue };
        commands.extend(record::close_head(&tenant, until_ms));
    }
    Ok(commands)
}
