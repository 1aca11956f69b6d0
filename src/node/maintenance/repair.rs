//! Checking the data files of the whole cluster, and mending one: by the leader of its partition, in whose name alone the list changes.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::causes::with_causes;
use pharos_model::{NodeId, PartitionId, TenantId};
use pharos_rpc::peers::CallError;
use pharos_storage::inspect::{CheckDepth, Finding, Repaired, check_file, repair_file};
use pharos_storage::manifest::{CommitError, FileEntry, Manifest};
use serde::{Deserialize, Serialize};

use crate::node::Node;
use crate::node::peers::client;
use crate::node::peers::client::method;
use crate::node::replicas::local_partitions::LocalPartitions;

/// Longest search for a partition's leader.
const LEADER_MAX: Duration = Duration::from_secs(10);
const FILES_AT_ONCE: usize = 8;

/// What is wrong with a file, and whose it is.
#[derive(Debug, Serialize)]
pub struct FileProblem {
    pub tenant: String,
    pub partition: u16,
    #[serde(flatten)]
    pub finding: Finding,
}

/// What was found in all files.
#[derive(Debug, Serialize)]
pub struct StoreCheck {
    pub files: usize,
    pub problems: Vec<FileProblem>,
}

/// A repair on its way to a partition's leader.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RepairQuestion {
    partition: u16,
    tenant: String,
    key: String,
    /// When it was asked for, in milliseconds since 1970.
    now_ms: i64,
}

/// What the node that was asked says.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RepairAnswer {
    Done(Repaired),
    /// It does not lead the partition.
    Elsewhere,
    Failed(String),
}

impl Node {
    /// Looks at the data files of all tenants.
    pub async fn check_files(&self, depth: CheckDepth) -> Result<StoreCheck, CommitError> {
        let mut manifests = Vec::new();
        for tenant in self.local.tenants_with_files().await? {
            manifests.extend(self.manifests(&tenant).await?);
        }
        // Owned: a closure over borrowed entries makes a future that cannot be boxed as `Send`.
        let of_manifest = |manifest: Arc<Manifest>| {
            let (tenant, partition) = (manifest.tenant.clone(), manifest.partition);
            let files: Vec<FileEntry> = manifest.all_files().cloned().collect();
            files.into_iter().map(move |file| (tenant.clone(), partition, file))
        };
        let files: Vec<_> = manifests.into_iter().flat_map(of_manifest).collect();
        let count = files.len();
        // Any catalog has the store that all share.
        let bucket = self.local.catalogs[0].bucket();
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

    /// Mends a file at the partition's leader, wherever that is. `key` is the data file's or its index's.
    pub async fn repair_file(&self, tenant: &TenantId, partition: u16, key: &str) -> Result<Repaired, String> {
        if usize::from(partition) >= self.local.catalogs.len() {
            return Err(format!("there is no partition {partition}"));
        }
        let (tenant, now_ms) = (tenant.as_str().to_owned(), self.clock.now_ms());
        let question = &RepairQuestion { partition, tenant, key: key.to_owned(), now_ms };
        let ask = |node: NodeId| async move {
            let answer = if node == self.id() {
                answer(&self.local, question).await
            } else {
                match client::call(&**self.locator.peers(), node, method::REPAIR, question).await {
                    Ok(answer) => answer,
                    Err(CallError::Unreachable { .. }) => RepairAnswer::Elsewhere,
                    Err(error) => RepairAnswer::Failed(error.to_string()),
                }
            };
            match answer {
                RepairAnswer::Done(done) => Some(Ok(done)),
                RepairAnswer::Failed(reason) => Some(Err(reason)),
                RepairAnswer::Elsewhere => None,
            }
        };
        let done = self.cluster.call_leader(PartitionId(partition), LEADER_MAX, ask).await;
        done.unwrap_or_else(|| Err(format!("partition {partition} has no leader now, retry later")))
    }
}

/// Mends a file of a partition that this node leads.
pub(crate) async fn answer(local: &LocalPartitions, question: &RepairQuestion) -> RepairAnswer {
    let RepairQuestion { partition, tenant, key, now_ms } = question;
    let Some((reader, owner)) = local.led_partition(PartitionId(*partition)) else { return RepairAnswer::Elsewhere };
    let tenant = match TenantId::new(tenant) {
        Ok(tenant) => tenant,
        Err(error) => return RepairAnswer::Failed(error.to_string()),
    };
    match repair_file(reader.catalog(), &local.cache, &tenant, key, owner, *now_ms).await {
        Ok(done) => RepairAnswer::Done(done),
        Err(error) => RepairAnswer::Failed(with_causes(&error)),
    }
}
