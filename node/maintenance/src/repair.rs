//! Checks the data files of the whole cluster, and repairs single files. A repair runs on the partition's leader,
//! because only the leader changes the manifest.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::causes::with_causes;
use pharos_model::{NodeId, PartitionId, TenantId};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peer_request;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::client::{self, RESPONSE_TIMEOUT};
use pharos_rpc::peers::CallError;
use pharos_storage::inspect::{CheckDepth, Finding, Repaired, check_file, repair_file};
use pharos_storage::manifest::{CommitError, FileEntry, Manifest};
use serde::{Deserialize, Serialize};

use crate::Admin;

/// Maximum time to search for a partition's leader.
const LEADER_MAX: Duration = Duration::from_secs(10);
const FILES_AT_ONCE: usize = 8;

/// A problem with a file, and the tenant and partition that the file belongs to.
#[derive(Debug, Serialize)]
pub struct FileProblem {
    pub tenant: String,
    pub partition: u16,
    #[serde(flatten)]
    pub finding: Finding,
}

/// The result of checking all files.
#[derive(Debug, Serialize)]
pub struct StoreCheck {
    pub files: usize,
    pub problems: Vec<FileProblem>,
}

/// A request to a partition's leader to repair a file.
#[derive(Debug, Serialize, Deserialize)]
struct RepairRequest {
    partition: u16,
    tenant: String,
    key: String,
    /// The time of the request, in Unix milliseconds.
    now_ms: i64,
}
peer_request!(RepairRequest: Call(Repair) -> RepairResponse);

/// The response to a repair request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum RepairResponse {
    Done(Repaired),
    /// The node is not the partition's leader.
    Elsewhere,
    Failed(String),
}

impl Admin {
    /// Checks the data files of all tenants.
    pub async fn check_files(&self, depth: CheckDepth) -> Result<StoreCheck, CommitError> {
        let mut manifests = Vec::new();
        for tenant in self.local.tenants_with_files().await? {
            manifests.extend(self.local.manifests(&tenant).await?);
        }

        // The entries are cloned, because a closure over borrowed entries yields a future that cannot be boxed as
        // `Send`.
        let of_manifest = |manifest: Arc<Manifest>| {
            let tenant = manifest.tenant.clone();
            let partition = manifest.partition;
            let files: Vec<FileEntry> = manifest.all_files().cloned().collect();
            files.into_iter().map(move |file| (tenant.clone(), partition, file))
        };
        let files: Vec<_> = manifests.into_iter().flat_map(of_manifest).collect();
        let count = files.len();

        let bucket = self.local.catalogs.bucket();
        let checks = files.into_iter().map(|(tenant, partition, file)| {
            let bucket = bucket.clone();
            async move {
                let finding = check_file(&bucket, &file, depth).await?;
                Ok::<_, CommitError>(finding.map(|finding| FileProblem { tenant, partition, finding }))
            }
        });
        let found: Vec<_> = stream::iter(checks).buffered(FILES_AT_ONCE).try_collect().await?;
        Ok(StoreCheck { files: count, problems: found.into_iter().flatten().collect() })
    }

    /// Repairs a file on the partition's leader, which may be another node. `key` is the key of the data file or of its
    /// index.
    pub async fn repair_file(&self, tenant: &TenantId, partition: u16, key: &str) -> Result<Repaired, String> {
        if partition >= self.local.cluster.partitions() {
            return Err(format!("there is no partition {partition}"));
        }

        let tenant = tenant.as_str().to_owned();
        let now_ms = self.clock.now_ms();
        let request = &RepairRequest { partition, tenant, key: key.to_owned(), now_ms };
        let call = |node: NodeId| async move {
            let response = if node == self.local.cluster.node_id() {
                respond(&self.local, request).await
            } else {
                match client::call(&**self.local.locator.peers(), node, request, RESPONSE_TIMEOUT).await {
                    Ok(response) => response,
                    Err(CallError::Unreachable { .. }) => RepairResponse::Elsewhere,
                    Err(error) => RepairResponse::Failed(error.to_string()),
                }
            };

            match response {
                RepairResponse::Done(done) => Some(Ok(done)),
                RepairResponse::Failed(reason) => Some(Err(reason)),
                RepairResponse::Elsewhere => None,
            }
        };

        let done = self.local.cluster.call_leader(PartitionId(partition), LEADER_MAX, call).await;
        done.unwrap_or_else(|| Err(format!("partition {partition} has no leader now, retry later")))
    }
}

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_call(local, |local, request| async move { Ok(respond(&local, &request).await) });
}

/// Repairs a file if this node leads its partition.
async fn respond(local: &LocalPartitions, request: &RepairRequest) -> RepairResponse {
    let RepairRequest { partition, tenant, key, now_ms } = request;
    let Some((reader, owner)) = local.led_partition(PartitionId(*partition)) else { return RepairResponse::Elsewhere };
    let tenant = match TenantId::new(tenant) {
        Ok(tenant) => tenant,
        Err(error) => return RepairResponse::Failed(error.to_string()),
    };
    match repair_file(reader.catalog(), &local.cache, &tenant, key, owner, *now_ms).await {
        Ok(done) => RepairResponse::Done(done),
        Err(error) => RepairResponse::Failed(with_causes(&error)),
    }
}
