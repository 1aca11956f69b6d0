//! The snapshot of the admin API: a backup of all tenants' data, the documents and the silences. It is an object store
//! that `--object-store.restore-from` can restore.

use std::path::PathBuf;
use std::sync::Arc;

use chrono::DateTime;
use futures::future::BoxFuture;
use pharos_model::PartitionId;
use pharos_replica::host::Host;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::manifest::{PointerError, WriterTerm};
use pharos_storage::object::{Bucket, Claim, ObjectError, ObjectMetrics, UrlError};
use pharos_storage::receipt::PartitionReceipt;
use pharos_storage::seal::SealError;
use pharos_storage::select::{ReadError, Readers as _};
use pharos_storage::snapshot::DataSnapshot;

use crate::Admin;
use crate::restore_error::RestoreError;
use crate::state_backup::StateBackup;
use crate::tasks::tenants;

/// The owner of a snapshot until it is complete. It is not a valid cluster id, so a partial snapshot cannot be restored.
const INCOMPLETE: &str = "incomplete-snapshot";
/// The mark of a snapshot, which keeps the cluster's nodes from mistaking it for their store.
const MARK: &str = "snapshot";

/// The reason why a snapshot failed. Its partial output is in a directory that no other snapshot uses.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Folder(#[from] UrlError),
    #[error("cannot resolve the snapshot directory")]
    Path(#[from] std::io::Error),
    #[error(transparent)]
    Pointers(#[from] PointerError),
    #[error(transparent)]
    Copy(#[from] SealError),
    #[error(transparent)]
    Claim(#[from] ObjectError),
    #[error(transparent)]
    State(#[from] RestoreError),
    #[error("cannot confirm that this node has all acknowledged samples: {0}")]
    Behind(#[from] ReadError),
    #[error("cannot name the snapshot: {0}")]
    Name(String),
    #[error(
        "partition {0} has no replica on this node: a snapshot copies only this node's data and would be incomplete"
    )]
    NoLocalReplica(PartitionId),
}

/// The directory that holds the snapshots.
#[derive(Debug)]
pub struct SnapshotDir {
    host: Arc<dyn Host>,
    path: PathBuf,
    metrics: ObjectMetrics,
    state: StateBackup,
}

impl SnapshotDir {
    pub fn new(host: Arc<dyn Host>, path: PathBuf, metrics: ObjectMetrics, state: StateBackup) -> Self {
        Self { host, path, metrics, state }
    }

    fn create(&self, name: &str) -> Result<Bucket, SnapshotError> {
        let path = std::path::absolute(self.path.join(name))?;
        let url = format!("file://{}", path.display());
        Ok(self.host.open_bucket(&url, self.metrics.clone())?)
    }
}

impl Admin {
    /// Copies all data, including the head unless `skip_head` is set. Returns the name of the new directory, which
    /// consists of the time and a random number as in Prometheus.
    pub fn snapshot(&self, skip_head: bool) -> BoxFuture<'_, Result<String, SnapshotError>> {
        Box::pin(async move {
            let number = self.snapshots.host.random_u64().map_err(|error| SnapshotError::Name(error.to_string()))?;
            let time = DateTime::from_timestamp_millis(self.clock.now_ms()).unwrap_or_default();
            let name = format!("{}-{number:016x}", time.format("%Y%m%dT%H%M%SZ"));

            let partitions = || LocalPartitions::partitions(&self.local);
            if let Some(partition) = partitions().find(|partition| self.local.stores.get(*partition).is_none()) {
                return Err(SnapshotError::NoLocalReplica(partition));
            }
            // Like a query, this waits until the local replicas have every acknowledged sample.
            let readers = self.local.readers(&partitions().collect::<Vec<_>>()).await?;

            let target = self.snapshots.create(&name)?;
            target.replace_claim(&Claim::new(INCOMPLETE, MARK, Vec::new())).await?;

            for reader in &readers {
                let partition = reader.catalog().partition();
                // The term only names the files, in a directory that has no other writer, so this node need not be the
                // leader.
                let term = self.local.cluster.partition(partition).term();
                let snapshot = DataSnapshot {
                    partition: reader.partition(),
                    catalog: reader.catalog(),
                    block_ms: self.seal_interval.as_millis() as i64,
                    owner: WriterTerm { node: self.local.cluster.node_id().0, term },
                    with_head: !skip_head,
                };

                let mut receipt = PartitionReceipt::default();
                for tenant in tenants(reader).await? {
                    receipt.manifests.insert(tenant.to_string(), snapshot.write(&tenant, &target).await?.version);
                }
                receipt.write(&target, partition).await?;
            }

            self.snapshots.state.write_to(&target).await?;
            target.replace_claim(&Claim::new(&self.local.cluster.cluster().id, MARK, Vec::new())).await?;
            Ok(name)
        })
    }
}
