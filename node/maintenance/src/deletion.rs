//! Deletes series. Each partition's leader performs the deletion in that partition, because only the leader changes
//! data files.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::node::RaftNode;
use pharos_model::causes::with_causes;
use pharos_model::{Layout, Matcher, NodeId, PartitionId, TenantId, TimeRange};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peer_request;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::client::{self, RESPONSE_TIMEOUT};
use pharos_rpc::peers::CallError;
use pharos_storage::deletion::{DeleteError, Deletion};
use pharos_storage::manifest::MatcherText;
use pharos_storage::seal::HeadLogError;
use pharos_storage::shipping::{Applied, DeletionMark, LogPosition, record_deletion};
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};

use crate::Admin;
use crate::tasks::RaftHeadLog;

/// Maximum time to search for a partition's leader.
const LEADER_MAX: Duration = Duration::from_secs(10);
/// Maximum time to wait until a new leader has adopted the shipped WAL of an earlier release.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum time to wait until a deletion has been shipped. It is below the timeout of a call between nodes.
const SHIP_TIMEOUT: Duration = Duration::from_secs(20);

/// A request to a partition's leader to delete series.
#[derive(Debug, Serialize, Deserialize)]
struct DeleteRequest {
    partition: u16,
    tenant: String,
    matchers: Vec<MatcherText>,
    start_ms: i64,
    end_ms: i64,
    /// The time of the request, in Unix milliseconds.
    now_ms: i64,
}
peer_request!(DeleteRequest: Call(Delete) -> DeleteResponse);

/// The response to a deletion request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum DeleteResponse {
    Done,
    /// The node is not the partition's leader.
    Elsewhere,
    Failed(String),
}

impl Admin {
    /// Hides the samples in `range` of all series that match. The head is changed through the Raft log, and data files
    /// through a tombstone in the manifest. The call can be repeated after a partial failure.
    pub async fn delete_series(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<(), DeleteError> {
        let meta = self.local.cluster.meta();
        meta.refresh_layouts().await.map_err(|error| HeadLogError(with_causes(&error)))?;
        let layout = meta.layouts_of(tenant).map_or(Layout::all(self.local.cluster.partitions()), |it| it.newest());
        for partition in layout.partitions() {
            self.delete_in(partition, Deletion { tenant, matchers, range }).await?;
        }
        Ok(())
    }

    /// Runs the deletion on the partition's leader, which may be another node.
    async fn delete_in(&self, partition: PartitionId, deletion: Deletion<'_>) -> Result<(), DeleteError> {
        let request = DeleteRequest {
            partition: partition.0,
            tenant: deletion.tenant.as_str().to_owned(),
            matchers: deletion.matchers.iter().map(MatcherText::from).collect(),
            start_ms: deletion.range.start_ms,
            end_ms: deletion.range.end_ms,
            now_ms: self.clock.now_ms(),
        };

        let local = &*self.local;
        let request = &request;
        let call = |node: NodeId| async move {
            if node == self.local.cluster.node_id() {
                return run(local, partition, deletion, request.now_ms).await;
            }
            match client::call(&**self.local.locator.peers(), node, request, RESPONSE_TIMEOUT).await {
                Ok(DeleteResponse::Done) => Some(Ok(())),
                Ok(DeleteResponse::Failed(reason)) => Some(Err(HeadLogError(reason).into())),
                Ok(DeleteResponse::Elsewhere) | Err(CallError::Unreachable { .. } | CallError::Rejected { .. }) => None,
                Err(error @ CallError::NoResponse { .. }) => Some(Err(HeadLogError(error.to_string()).into())),
            }
        };

        let done = self.local.cluster.call_leader(partition, LEADER_MAX, call).await;
        done.unwrap_or_else(
            || Err(HeadLogError(format!("partition {partition} has no leader now, retry later")).into()),
        )
    }
}

/// Runs the deletion locally. Returns `None` if this node does not lead the partition.
async fn run(
    local: &LocalPartitions,
    partition: PartitionId,
    deletion: Deletion<'_>,
    now_ms: i64,
) -> Option<Result<(), DeleteError>> {
    let (reader, owner) = local.led_partition(partition)?;
    if reader.partition().extent(deletion.tenant).is_some()
        && let Err(reason) = local.shippers.wait_for_adoption(partition, ADOPTION_TIMEOUT).await
    {
        local.owner(partition).filter(|now| *now == owner)?;
        let message = format!("partition {partition} has not been compared with the object store yet, retry: {reason}");
        return Some(Err(HeadLogError(message).into()));
    }

    let log = RaftHeadLog(local.cluster.clone());
    if let Err(error) = deletion.run(&reader, &log, owner, now_ms).await {
        return Some(Err(error));
    }

    let applied = local.cluster.replica(partition)?.applied().latest()?;
    let position = LogPosition::new(&local.cluster.cluster().id, applied.term, applied.index);

    // Until the deletion is shipped, a restore would bring the series back.
    let shipped = local.shippers.flush(partition, SHIP_TIMEOUT).await;
    // A node that was deposed meanwhile may not have shipped the deletion, so the new leader must repeat it.
    local.owner(partition).filter(|now| *now == owner)?;
    if let Err(reason) = shipped {
        let message = format!("the deletion in partition {partition} is not in the object store yet, retry: {reason}");
        return Some(Err(HeadLogError(message).into()));
    }

    // A recovery may start from a replica that has missed the deletion, whether or not the WAL is shipped.
    let Some(extent) = reader.partition().extent(deletion.tenant) else {
        return Some(Ok(()));
    };
    Some(match raise_mark(&local.cluster, partition, now_ms).await {
        Ok(time_ms) => {
            record_deletion(reader.catalog(), deletion, extent.max_ts, Applied { position, time_ms }, now_ms).await
        }
        Err(error) => Err(error.into()),
    })
}

/// Raises the partition's deletion mark, and returns the time under which to record the deletion.
async fn raise_mark(cluster: &RaftNode, partition: PartitionId, now_ms: i64) -> Result<i64, HeadLogError> {
    let mark = propose_mark(cluster, partition, DeletionMark::raise(now_ms)).await?;
    mark.ok_or_else(|| HeadLogError("the deletion mark was not raised".to_owned()))
}

/// Commits a command whose response is the partition's deletion mark.
pub(crate) async fn propose_mark(
    cluster: &RaftNode,
    partition: PartitionId,
    command: Bytes,
) -> Result<Option<i64>, HeadLogError> {
    let sending = SendOptions { linger: Duration::ZERO, timeout: LEADER_MAX, repeat: OnUnknownOutcome::Retry };
    let response = cluster.propose(partition, command, sending).await;
    let mark = DeletionMark::decode(&response.map_err(|error| HeadLogError(error.to_string()))?);
    mark.map(|mark| mark.get()).map_err(|_| HeadLogError("the deletion mark is malformed".to_owned()))
}

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_call(local, |local, request| async move { Ok(respond(&local, &request).await) });
}

/// Handles a deletion request from a peer.
async fn respond(local: &LocalPartitions, request: &DeleteRequest) -> DeleteResponse {
    let matchers: Result<Vec<Matcher>, _> = request.matchers.iter().map(MatcherText::compile).collect();
    let (tenant, matchers) = match (TenantId::new(&request.tenant), matchers) {
        (Ok(tenant), Ok(matchers)) => (tenant, matchers),
        (Err(error), _) => return DeleteResponse::Failed(error.to_string()),
        (_, Err(error)) => return DeleteResponse::Failed(error.to_string()),
    };
    let range = TimeRange::new(request.start_ms, request.end_ms);
    let deletion = Deletion { tenant: &tenant, matchers: &matchers, range };
    match run(local, PartitionId(request.partition), deletion, request.now_ms).await {
        None => DeleteResponse::Elsewhere,
        Some(Ok(())) => DeleteResponse::Done,
        Some(Err(error)) => DeleteResponse::Failed(error.to_string()),
    }
}
