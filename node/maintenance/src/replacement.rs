//! Replaces stored samples. Each partition's leader does that in its partition, because only the leader changes data
//! files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::causes::with_causes;
use pharos_model::{Layouts, NodeId, PartitionId, TenantId};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peer_request;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::client;
use pharos_rpc::peers::CallError;
use pharos_storage::record::{Command, ReplaceCommand, ReplacedSeries};
use pharos_storage::replacement::{ReplaceError, Replacer};
use pharos_storage::shipping::{DeletionMark, record_replacement};
use serde::{Deserialize, Serialize};

use crate::Admin;
use crate::deletion::propose_mark;
use crate::tasks::RaftHeadLog;

/// Maximum time to search for a partition's leader.
const LEADER_MAX: Duration = Duration::from_secs(10);
/// Maximum time to wait until a command has been shipped.
const SHIP_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum time for one command, which may have to wait for the seal of a large block.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(600);
/// A command ends at this size, so that it does not hold up current samples.
const COMMAND_BYTES: usize = 512 << 10;
/// Maximum size of a command, whose last sample may have long labels and be a large histogram.
const COMMAND_BYTES_MAX: usize = 4 * COMMAND_BYTES;
const PARTITIONS_AT_ONCE: usize = 4;

/// The reason why a replacement stopped. Every sample has either its old value or its new one.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplaceFailure {
    /// A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Refused(String),
}

/// The header of a request to a partition's leader. Its body is the command.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct ReplaceRequest {
    partition: u16,
    /// The width of a sealed block.
    block_ms: i64,
    now_ms: i64,
}
peer_request!(ReplaceRequest: Upload(Replace) -> ReplaceResponse);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ReplaceResponse {
    Done,
    /// The node is not the partition's leader.
    Elsewhere,
    Failed(ReplaceFailure),
}

impl Admin {
    /// Gives stored samples other values, or removes them, and creates none. A series may be listed only once. The call
    /// can be canceled at any time, and repeated after a failure.
    pub fn replace_samples<'a>(
        &'a self,
        tenant: &'a TenantId,
        series: Vec<ReplacedSeries>,
    ) -> BoxFuture<'a, Result<(), ReplaceFailure>> {
        Box::pin(async move {
            let meta = self.local.cluster.meta();
            meta.refresh_layouts().await.map_err(unavailable)?;
            let layouts = meta.layouts_of(tenant).unwrap_or_else(|| meta.schedule().of_wide_tenant(tenant));

            let mut partitions = Vec::new();
            for (partition, commands) in commands(tenant, &layouts, series) {
                partitions.push(Box::pin(self.replace_in(partition, commands)));
            }
            stream::iter(partitions).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
        })
    }

    async fn replace_in(&self, partition: PartitionId, commands: Vec<ReplaceCommand>) -> Result<(), ReplaceFailure> {
        let unavailable = |reason: &str| ReplaceFailure::Unavailable(format!("partition {partition} {reason}"));
        for command in commands {
            let block_ms = self.seal_interval.as_millis() as i64;
            let request = ReplaceRequest { partition: partition.0, block_ms, now_ms: self.clock.now_ms() };
            let body = command.encode();
            let call = |node| send(&self.local, node, request, body.clone());

            let done =
                tokio::time::timeout(COMMAND_TIMEOUT, self.local.cluster.call_leader(partition, LEADER_MAX, call));
            let done = done.await.map_err(|_| unavailable("has not replaced its samples in time"))?;
            done.ok_or_else(|| unavailable("has no leader now"))??;
        }
        Ok(())
    }
}

/// Divides the samples among their partitions, and into commands of bounded size.
fn commands(
    tenant: &TenantId,
    layouts: &Layouts,
    mut series: Vec<ReplacedSeries>,
) -> BTreeMap<PartitionId, Vec<ReplaceCommand>> {
    series.sort_by(|one, other| one.labels.cmp(&other.labels));
    let mut commands: BTreeMap<PartitionId, Vec<ReplaceCommand>> = BTreeMap::new();
    let mut last_bytes = BTreeMap::new();
    for ReplacedSeries { labels, samples } in series {
        for (ts, value) in samples {
            let partition = layouts.at(ts).of_series(tenant, &labels);
            let list = commands.entry(partition).or_default();
            let bytes = last_bytes.entry(partition).or_insert(COMMAND_BYTES);
            if *bytes >= COMMAND_BYTES {
                list.push(ReplaceCommand { tenant: tenant.clone(), series: Vec::new() });
                *bytes = 0;
            }

            let listed = &mut list.last_mut().expect("the first sample has started a command").series;
            *bytes += value.encoded_bytes_max();
            match listed.last_mut().filter(|last| last.labels == labels) {
                Some(last) => last.samples.push((ts, value)),
                None => {
                    *bytes += labels.as_bytes().len();
                    listed.push(ReplacedSeries { labels: labels.clone(), samples: vec![(ts, value)] });
                }
            }
        }
    }
    commands
}

/// Returns `None` if the node does not lead the partition.
async fn send(
    local: &LocalPartitions,
    node: NodeId,
    request: ReplaceRequest,
    body: Bytes,
) -> Option<Result<(), ReplaceFailure>> {
    let response = if node == local.cluster.node_id() {
        Ok(Box::pin(respond(local, request, body)).await)
    } else {
        client::upload(&**local.locator.peers(), node, &request, body).await
    };
    match response {
        Ok(ReplaceResponse::Done) => Some(Ok(())),
        Ok(ReplaceResponse::Failed(failure)) => Some(Err(failure)),
        Ok(ReplaceResponse::Elsewhere) | Err(CallError::Unreachable { .. } | CallError::Rejected { .. }) => None,
        Err(error @ CallError::NoResponse { .. }) => Some(Err(ReplaceFailure::Unavailable(error.to_string()))),
    }
}

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_upload(COMMAND_BYTES_MAX, local, |local, request: ReplaceRequest, body| async move {
        Ok(Box::pin(respond(&local, request, body)).await)
    });
}

async fn respond(local: &LocalPartitions, request: ReplaceRequest, body: Bytes) -> ReplaceResponse {
    let partition = PartitionId(request.partition);
    let Some((reader, owner)) = local.led_partition(partition) else { return ReplaceResponse::Elsewhere };
    let command = match Command::decode(&body) {
        Ok(Command::ReplaceSamples(command)) if request.block_ms > 0 => Arc::new(command),
        _ => return ReplaceResponse::Failed(ReplaceFailure::Refused("the replacement is malformed".to_owned())),
    };

    let replacer = Replacer {
        partition: Arc::clone(reader.partition()),
        catalog: Arc::clone(reader.catalog()),
        cache: Arc::clone(&local.cache),
        log: Arc::new(RaftHeadLog(Arc::clone(&local.cluster))),
        block_ms: request.block_ms,
        owner,
        now_ms: request.now_ms,
    };
    let result = Box::pin(run(local, partition, &replacer, &command)).await;

    // A new leader may have sealed the old values meanwhile, so it must repeat the work.
    if local.owner(partition) != Some(owner) {
        return ReplaceResponse::Elsewhere;
    }
    result.map_or_else(ReplaceResponse::Failed, |()| ReplaceResponse::Done)
}

/// Records the command for old disks, applies it, and ships it.
async fn run(
    local: &LocalPartitions,
    partition: PartitionId,
    replacer: &Replacer,
    command: &Arc<ReplaceCommand>,
) -> Result<(), ReplaceFailure> {
    let cluster = &local.cluster;
    let record = |time_ms| record_replacement(&replacer.catalog, command, &cluster.cluster().id, time_ms);

    // No disk has samples of a tenant that has never had a head.
    let mut recorded_ms = None;
    if replacer.partition.extent(&command.tenant).is_some() {
        let mark_ms = propose_mark(cluster, partition, DeletionMark::read()).await.map_err(unavailable)?;
        let time_ms = mark_ms.map_or(replacer.now_ms, |mark_ms| replacer.now_ms.max(mark_ms + 1));
        record(time_ms).await.map_err(unavailable)?;
        recorded_ms = Some(time_ms);
    }

    let outcome = match Box::pin(replacer.run(command)).await {
        Ok(()) => Ok(()),
        // The heads have their new values nevertheless.
        Err(error @ ReplaceError::Downsampled(_)) => Err(ReplaceFailure::Refused(error.to_string())),
        Err(ReplaceError::Unavailable(error)) => return Err(unavailable(error)),
        Err(error @ ReplaceError::Damaged) => return Err(unavailable(error)),
    };

    // Until the command is shipped, a restore would bring the old values back.
    local.shippers.flush(partition, SHIP_TIMEOUT).await.map_err(|reason| {
        ReplaceFailure::Unavailable(format!("partition {partition} has not shipped its new values yet: {reason}"))
    })?;

    // This comes last, because the mark of an old disk must not pass the records that it lacks.
    if let Some(time_ms) = recorded_ms {
        let mark_ms = propose_mark(cluster, partition, DeletionMark::raise(time_ms)).await.map_err(unavailable)?;
        // Another change has raised the mark past the record, so a disk that was copied meanwhile would skip it.
        if let Some(mark_ms) = mark_ms.filter(|mark_ms| *mark_ms > time_ms) {
            record(mark_ms).await.map_err(unavailable)?;
        }
    }
    outcome
}

fn unavailable(error: impl std::error::Error + 'static) -> ReplaceFailure {
    ReplaceFailure::Unavailable(with_causes(&error))
}

#[cfg(test)]
mod tests {
    use pharos_model::{LabelSet, Schedule};
    use pharos_storage::record::NewValue;

    use super::*;

    #[test]
    fn commands_are_bounded_and_valid_and_have_every_sample_in_its_partition() {
        let tenant = TenantId::anonymous();
        let layouts = Schedule::fixed(2).of_wide_tenant(&tenant);
        let series = (0..8).rev().map(|id: u8| ReplacedSeries {
            labels: LabelSet::from_pairs([("id", id.to_string().as_str())]),
            samples: (0..20_000).map(|ts| (ts, NewValue::Float(1))).collect(),
        });

        let mut samples = 0;
        for (partition, commands) in commands(&tenant, &layouts, series.collect()) {
            for command in commands {
                let encoded = command.encode();
                assert!(encoded.len() <= COMMAND_BYTES && Command::decode(&encoded).is_ok());
                assert!(command.series.iter().all(|it| layouts.newest().of_series(&tenant, &it.labels) == partition));
                samples += command.timestamps().count();
            }
        }
        assert_eq!(samples, 160_000);
    }
}
