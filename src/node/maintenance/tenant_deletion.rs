//! Deletes tenants. A request only records the deletion, `worker` carries it out on the leader of the metadata group,
//! and `caches` makes each node forget the tenant. See `docs/adr/0033-tenant-deletion.md`.

mod caches;
pub mod worker;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use pharos_cluster::meta::MetaError;
use pharos_ingest::receive::MetadataStore;
use pharos_model::supervisor::Need;
use pharos_model::{TenantId, metrics};
use pharos_query::Engine;
use pharos_storage::object::ObjectError;
use prometheus::Registry;
use tokio_util::sync::CancellationToken;
use tracing::info;

use self::caches::Caches;
use self::worker::Worker;
use crate::node::Node;
use crate::node::replicas::deletion_markers;

/// The reason why a deletion was not confirmed.
#[derive(Debug, thiserror::Error)]
pub enum TenantDeletionError {
    #[error("the tenant anonymous cannot be deleted: name another in X-Scope-OrgID")]
    Anonymous,
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error("the deletion has begun, and continues once it can be recorded in the object store")]
    Marker(#[from] ObjectError),
}

impl Node {
    /// Begins to delete a tenant. Once this has succeeded, the deletion finishes even in a restored cluster.
    pub async fn delete_tenant(&self, tenant: &TenantId) -> Result<(), TenantDeletionError> {
        if *tenant == TenantId::anonymous() {
            return Err(TenantDeletionError::Anonymous);
        }
        let deletion = self.meta().begin_deletion(tenant, self.clock.now_ms()).await?;
        info!(%tenant, id = deletion.id, "deleting a tenant");
        Ok(deletion_markers::write(self.store_monitor.bucket(), tenant, deletion).await?)
    }
}

/// The background work of deletions.
pub(crate) struct DeletionTasks {
    pub node: Arc<Node>,
    pub engine: Arc<Engine>,
    pub metadata: Arc<MetadataStore>,
    pub delete_delay: Duration,
}

impl DeletionTasks {
    /// Runs until `stop` is cancelled. A step that is cut short is repeated later.
    pub(crate) fn start(self, stop: CancellationToken, registry: &Registry) -> prometheus::Result<()> {
        let Self { node, engine, metadata, delete_delay } = self;
        let deleting = metrics::gauge(registry, "pharos_tenant_deletions", "Tenants whose deletion has not finished.")?;
        let (supervisor, caches) =
            (node.supervisor().clone(), Caches { node: node.clone(), engine, metadata, deleting });
        let task = supervisor.run("tenant-deletion", Need::Optional, move || {
            let (working, forgetting) = (Worker::new(node.clone(), delete_delay).run(), caches.clone().follow());
            futures::future::join(working.boxed(), forgetting.boxed()).map(drop)
        });
        tokio::spawn(stop.run_until_cancelled_owned(task));
        Ok(())
    }
}
