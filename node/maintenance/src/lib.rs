//! Background and administrative work on stored data: sealing, compaction, retention, deletion, replacement,
//! import, repair, restore and recovery.
//!
//! Only a partition's leader changes the partition's data files.

pub mod adoption;
pub mod backup;
mod census;
pub mod deletion;
mod disk_counter;
pub mod eras;
pub mod import;
pub mod import_part;
mod liveness;
pub mod misplaced;
mod newest_samples;
pub mod open_error;
pub mod recovery;
pub mod repair;
pub mod replacement;
mod replay;
pub mod restart;
pub mod restore;
pub mod restore_error;
pub mod retention;
pub mod retention_preview;
pub mod retention_rules;
pub mod shipping;
pub mod snapshot;
pub mod state_backup;
pub mod store_monitor;
pub mod tasks;
pub mod tenant_deletion;

use std::sync::Arc;
use std::time::Duration;

use pharos_memory::MemoryBudget;
use pharos_model::Clock;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peers::Handlers;
use pharos_write::router::WriteRouter;

use crate::retention::{Retention, RetentionCoordinator};
use crate::snapshot::SnapshotDir;

/// The operations on stored data that an operator can request from any node.
#[derive(Debug)]
pub struct Admin {
    pub local: Arc<LocalPartitions>,
    pub router: Arc<WriteRouter>,
    pub clock: Arc<dyn Clock>,
    /// The budget that the responses of other nodes are charged to.
    pub memory: MemoryBudget,
    pub retention: Retention,
    pub retention_coordinator: RetentionCoordinator,
    pub seal_interval: Duration,
    pub snapshots: SnapshotDir,
}

/// Starts serving the requests that other nodes send to the leader of a partition.
pub fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    deletion::serve_peers(handlers, local);
    import::serve_peers(handlers, local);
    repair::serve_peers(handlers, local);
    replacement::serve_peers(handlers, local);
    shipping::serve_peers(handlers, local);
    tenant_deletion::worker::serve_peers(handlers, local);
}
