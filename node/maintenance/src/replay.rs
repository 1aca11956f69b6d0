//! Connects a replay of the shipped WAL to a running Raft group, and reports its outcome.

use std::time::Duration;

use bytes::Bytes;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::node::RaftNode;
use pharos_model::PartitionId;
use pharos_replica::dropped_tenants::ignore_refusal;
use pharos_replica::fence;
use pharos_storage::shipping::Replayed;
use tracing::{info, warn};

/// Timeout of one proposal, including a possible change of leader.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Commits a command of a replay or of the ledger, from any node. Applying one twice changes nothing.
pub(crate) async fn propose(cluster: &RaftNode, partition: PartitionId, command: Bytes) -> Result<Bytes, String> {
    let sending = SendOptions { linger: Duration::ZERO, timeout: PROPOSAL_TIMEOUT, repeat: OnUnknownOutcome::Retry };
    let command = fence::exempt(command);
    cluster.propose(partition, command, sending).await.map(ignore_refusal).map_err(|error| error.to_string())
}

pub(crate) fn report(partition: PartitionId, Replayed { until_ms, samples, rejected }: Replayed) {
    if let Some(until_ms) = until_ms {
        info!(%partition, samples, until_ms, "replayed the shipped WAL");
    }
    if rejected > 0 {
        warn!(%partition, rejected, "some shipped samples were not replayed, because the head has other values for them");
    }
}
