//! Starts the background work on a node's data: sealing, compaction, retention, backups and changes of eras.

use parking_lot::Mutex;
use pharos_maintenance::Admin;
use pharos_maintenance::eras::Eras;
use pharos_maintenance::open_error::OpenError;
use pharos_maintenance::retention::{Retention, RetentionCoordinator};
use pharos_maintenance::snapshot::SnapshotDir;
use pharos_maintenance::tasks::{Damage, Maintenance, merges_at_once};
use pharos_model::supervisor::Need;
use pharos_replica::config::NodeConfig;
use pharos_replica::tasks::Tasks;
use pharos_storage::retention::SeriesExpiry;

use super::NodeContext;
use super::paths::WritePath;
use super::storage::Storage;

const SNAPSHOTS_DIR: &str = "snapshots";

/// Starts the tasks that maintain heads and data files, and returns the operations that an operator can ask for.
pub(super) fn start(
    config: &NodeConfig,
    NodeContext { host, clock, memory, shares, registry, .. }: &NodeContext,
    Storage { local, clock_file, store_monitor, object_metrics, state_backup, .. }: &Storage,
    WritePath { router, .. }: &WritePath,
    retention: Retention,
    tasks: &Tasks,
) -> Result<Admin, OpenError> {
    let merges_at_once = merges_at_once(config.cores, shares.limit as u64);
    let maintenance = Maintenance {
        local: local.clone(),
        peers: local.is_clustered.then(|| local.locator.liveness.clone()),
        metrics: local.metrics.clone(),
        router: router.clone(),
        clock: clock.clone(),
        seal_interval: config.seal_interval,
        retention: retention.clone(),
        downsampling: config.downsampling,
        merges_at_once,
        merge_limits: config.merge_limits.unwrap_or_else(|| shares.merge_limits(merges_at_once)),
        merge_memory: shares.compaction_budget(memory, registry)?,
        idle: Mutex::default(),
        clock_file: clock_file.clone(),
        damage: Damage::default(),
        expiry: SeriesExpiry::default(),
    };

    let retention_coordinator = RetentionCoordinator::new(config, retention.clone(), local.clone(), clock.clone());
    if !config.is_query_node() {
        tasks.spawn("retention", Need::Optional, retention_coordinator.clone(), RetentionCoordinator::run);
    }
    maintenance.start(tasks);
    store_monitor.start(tasks, local.clone());

    let snapshots_dir = config.storage_path.join(SNAPSHOTS_DIR);
    Ok(Admin {
        local: local.clone(),
        router: router.clone(),
        clock: clock.clone(),
        memory: memory.clone(),
        retention,
        retention_coordinator,
        seal_interval: config.seal_interval,
        snapshots: SnapshotDir::new(host.clone(), snapshots_dir, object_metrics.clone(), state_backup.clone()),
    })
}

/// Starts the preparation of eras, and the backup of the cluster's state, for which each era waits.
pub(super) fn start_eras(
    config: &NodeConfig,
    NodeContext { clock, .. }: &NodeContext,
    Storage { local, store_monitor, state_backup, .. }: &Storage,
    WritePath { guard, .. }: &WritePath,
    tasks: &Tasks,
) -> Eras {
    let eras = Eras {
        local: local.clone(),
        liveness: local.locator.liveness.clone(),
        guard: guard.clone(),
        clock: clock.clone(),
        block_ms: config.seal_interval.as_millis() as i64,
        spread_target_series: config.spread_target_series,
        backed_up: state_backup.backed_up_era(),
    };

    if !config.is_only_alertmanager {
        let backup = (state_backup.clone(), store_monitor.bucket().clone());
        tasks.spawn("state-backup", Need::Optional, backup, |(backup, bucket)| backup.run(bucket));
        tasks.spawn("eras", Need::Optional, eras.clone(), Eras::run);
    }
    eras
}
