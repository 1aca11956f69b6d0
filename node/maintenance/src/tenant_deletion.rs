//! Deletes tenants. A request only records the deletion, and `worker` carries it out on the leader of the metadata
//! group. See `docs/adr/0033-tenant-deletion.md`.

pub mod worker;

use pharos_cluster::meta::MetaError;
use pharos_model::TenantId;
use pharos_replica::deletion_markers;
use pharos_storage::object::ObjectError;
use tracing::info;

use crate::Admin;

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

impl Admin {
    /// Begins to delete a tenant. Once this has succeeded, the deletion finishes even in a restored cluster.
    pub async fn delete_tenant(&self, tenant: &TenantId) -> Result<(), TenantDeletionError> {
        if *tenant == TenantId::anonymous() {
            return Err(TenantDeletionError::Anonymous);
        }
        let deletion = self.local.cluster.meta().begin_deletion(tenant, self.clock.now_ms()).await?;
        info!(%tenant, id = deletion.id, "deleting a tenant");
        Ok(deletion_markers::write(self.local.catalogs.bucket(), tenant, deletion).await?)
    }
}
