//! Replays a partition's shipped WAL into its live Raft group, as part of a restore.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::node::RaftNode;
use pharos_fs::FileSystem;
use pharos_model::Feature;
use pharos_replica::dropped_tenants::ignore_refusal;
use pharos_replica::fence;
use pharos_replica::stores::SCRATCH_DIR;
use pharos_storage::manifest::Catalog;
use pharos_storage::shipping::{Replay, ReplayError, Replayed};
use tracing::{info, warn};

/// Timeout of one proposal, including a possible change of leader.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes the samples that were last shipped for the catalog's partition to its live Raft group. It does not matter
/// which cluster or Raft group shipped them. The call may run on any node, and may be repeated after a failure or a
/// crash.
///
/// The partition's manifests must already be in place, and it should accept no other samples until this returns. If its
/// leader may ship before this starts, call [`pharos_storage::shipping::protect`] first. A replica that is not yet part
/// of a Raft group can use [`Replay`] directly, and apply the commands to its state machine.
pub(crate) async fn replay_shipped(
    cluster: &RaftNode,
    catalog: Arc<Catalog>,
    files: Arc<dyn FileSystem>,
    storage_path: &Path,
    skips_damage: bool,
) -> Result<Replayed, ReplayError> {
    let partition = catalog.partition();
    let scratch = storage_path.join(SCRATCH_DIR).join(partition.0.to_string());
    // A Raft log that continues from an old disk passes the positions of deletions without having them.
    let replay = Replay {
        catalog,
        files,
        scratch,
        applied: None,
        skips_damage,
        has_marks: cluster.supports(Feature::DeletionMarks),
    };
    let propose = |command| async move {
        // A record that is applied twice stores its samples once.
        let sending =
            SendOptions { linger: Duration::ZERO, timeout: PROPOSAL_TIMEOUT, repeat: OnUnknownOutcome::Retry };
        let command = fence::exempt(cluster.protocol(), command);
        cluster.propose(partition, command, sending).await.map(ignore_refusal).map_err(|error| error.to_string())
    };
    let replayed = replay.run(propose).await?;
    let Replayed { until_ms, samples, rejected } = replayed;
    if let Some(until_ms) = until_ms {
        info!(%partition, samples, until_ms, "replayed the shipped WAL");
    }
    if rejected > 0 {
        warn!(%partition, rejected, "some shipped samples were not replayed: their block is sealed, or they have another value");
    }
    Ok(replayed)
}
