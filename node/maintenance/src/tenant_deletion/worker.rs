//! Carries out the deletions that the metadata records. Every step can be repeated, and no progress is stored, so a new
//! leader starts each deletion over.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all};
use pharos_cluster::meta::{MetaError, TenantDeletion};
use pharos_model::causes::with_causes;
use pharos_model::{NodeId, PartitionId, TenantId};
use pharos_replica::deletion_markers;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peer_request;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::client::{self, RESPONSE_TIMEOUT};
use pharos_storage::object::{Bucket, ObjectError};
use pharos_storage::tenant_objects;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The additional pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// A tenant stays closed for this long, or for the delete delay if that is shorter. It exceeds the timeouts of writes
/// and of maintenance commands, so that those in flight end before the name is free.
const CLOSED_MAX: Duration = Duration::from_secs(60);
const LEADER_MAX: Duration = Duration::from_secs(10);
const SHIP_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of objects that are deleted between two checks that the deletion is still in progress.
const OBJECTS_PER_CHECK: usize = 256;

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error("partition {0}: {1}")]
    Partition(PartitionId, String),
}

/// A request to a partition's leader to drop a tenant, and to ship that.
#[derive(Debug, Serialize, Deserialize)]
struct DropRequest {
    partition: u16,
    tenant: String,
    deletion: TenantDeletion,
}
peer_request!(DropRequest: Call(DropTenant) -> DropResponse);

/// `None` if the node does not lead the partition.
type DropResponse = Option<Result<(), String>>;

#[derive(Debug)]
pub struct Worker {
    local: Arc<LocalPartitions>,
    closed_for: Duration,
    /// The time at which all partitions had dropped the tenant of each deletion.
    closed_at: HashMap<(TenantId, u64), Instant>,
}

impl Worker {
    pub fn new(local: Arc<LocalPartitions>, delete_delay: Duration) -> Self {
        Self { local, closed_for: delete_delay.min(CLOSED_MAX), closed_at: HashMap::new() }
    }

    pub fn run(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut has_markers = false;
            let mut was_failing = false;
            loop {
                pharos_tick::tick(CHECK_INTERVAL).await;
                if !self.local.cluster.meta_group().status().is_leader {
                    self.closed_at.clear();
                    continue;
                }

                if !has_markers {
                    // An outage of the store is reported elsewhere.
                    let taken = self.take_over_markers().await;
                    has_markers =
                        taken.map_err(|error| debug!(%error, "cannot apply the deletions in the store")).is_ok();
                }

                let mut is_failing = false;
                for (tenant, deletion) in deletion_markers::in_progress(&self.local.cluster.meta().deletions()) {
                    if let Err(error) = Box::pin(self.step(&tenant, deletion)).await {
                        is_failing = true;
                        if !was_failing {
                            warn!(%tenant, error = with_causes(&error), "cannot finish deleting a tenant yet, retrying");
                        }
                    }
                }
                was_failing = is_failing;

                if is_failing || !has_markers {
                    sleep(RETRY_PAUSE).await;
                }
            }
        })
    }

    /// Applies the deletions that the metadata has missed, as after a recovery from a node that lagged.
    async fn take_over_markers(&self) -> Result<(), StepError> {
        let stored = deletion_markers::read(self.bucket()).await?;
        // The markers must not be those of a cluster that has taken the store over.
        self.bucket().ensure_owned().await?;
        for (tenant, deletion) in deletion_markers::newer(&stored, &self.local.cluster.meta().deletions()) {
            deletion_markers::apply(&self.local.cluster, &tenant, deletion).await?;
        }
        Ok(())
    }

    async fn step(&mut self, tenant: &TenantId, deletion: TenantDeletion) -> Result<(), StepError> {
        let key = (tenant.clone(), deletion.id);
        match self.closed_at.get(&key).copied() {
            None => {
                deletion_markers::write(self.bucket(), tenant, deletion).await?;
                let local = &*self.local;
                try_join_all(local.partitions().map(|id| drop_in(local, id, tenant, deletion))).await?;
                self.closed_at.insert(key, Instant::now());
            }
            Some(closed_at) if closed_at.elapsed() < self.closed_for => {}
            Some(_) => {
                self.finish(tenant, deletion).await?;
                self.closed_at.remove(&key);
            }
        }
        Ok(())
    }

    /// Deletes the tenant's objects and frees its name.
    async fn finish(&self, tenant: &TenantId, deletion: TenantDeletion) -> Result<(), StepError> {
        // After a recovery, only the store may know that the deletion has finished and that the objects are new.
        self.take_over_markers().await?;

        for folder in tenant_objects::folders(tenant, self.local.cluster.partitions()) {
            // Stray objects are deleted too, because they may be copies of the tenant's data.
            let keys: Vec<String> = self.bucket().sizes(&folder).await?.into_keys().collect();
            for keys in keys.chunks(OBJECTS_PER_CHECK) {
                // The check follows the listing, so a deposed leader deletes nothing of a tenant that reuses the name.
                if self.local.cluster.meta().read_deletions().await?.get(tenant.as_str()) != Some(deletion) {
                    return Ok(());
                }
                tenant_objects::delete(self.bucket(), keys.to_vec()).await?;
            }
            self.bucket().remove_empty_directories(&folder).await;
        }

        // The marker comes first. Otherwise a restore could resume the deletion after the name has been reused.
        deletion_markers::write(self.bucket(), tenant, deletion.finished()).await?;
        deletion_markers::apply(&self.local.cluster, tenant, deletion.finished()).await?;
        info!(%tenant, id = deletion.id, "deleted a tenant");
        Ok(())
    }

    fn bucket(&self) -> &Bucket {
        self.local.catalogs.bucket()
    }
}

async fn drop_in(
    local: &LocalPartitions,
    id: PartitionId,
    tenant: &TenantId,
    deletion: TenantDeletion,
) -> Result<(), StepError> {
    let request = &DropRequest { partition: id.0, tenant: tenant.to_string(), deletion };
    let call = |leader: NodeId| async move {
        if leader == local.cluster.node_id() {
            return respond(local, request).await;
        }
        client::call(&**local.locator.peers(), leader, request, RESPONSE_TIMEOUT).await.ok().flatten()
    };
    let response = local.cluster.call_leader(id, LEADER_MAX, call).await;
    response.unwrap_or_else(|| Err("it has no leader".to_owned())).map_err(|reason| StepError::Partition(id, reason))
}

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_call(local, |local, request| async move { Ok(respond(&local, &request).await) });
}

async fn respond(local: &LocalPartitions, request: &DropRequest) -> DropResponse {
    let partition = PartitionId(request.partition);
    let owner = local.owner(partition)?;
    if let Err(error) = deletion_markers::propose(&local.cluster, partition, &request.tenant, request.deletion).await {
        return Some(Err(error.to_string()));
    }
    let shipped = local.shippers.flush(partition, SHIP_TIMEOUT).await;
    // A node that was deposed meanwhile may not have shipped the command, so the new leader must.
    (local.owner(partition) == Some(owner)).then_some(shipped)
}
