//! Reads and records the deletions of tenants.

use std::sync::Arc;

use pharos_model::TenantId;
use pharos_watch::Latest;
use tokio::sync::watch;

use super::{MetaClient, MetaError};
use crate::meta::command::Command;
use crate::meta::deletions::{TenantDeletion, TenantDeletions};

impl MetaClient {
    /// Returns the locally applied deletions. Not linearizable.
    pub fn deletions(&self) -> Arc<TenantDeletions> {
        self.machine.deletions().latest()
    }

    pub fn deletion_changes(&self) -> watch::Receiver<Arc<TenantDeletions>> {
        self.machine.deletions().subscribe()
    }

    /// Reads the deletions linearizably.
    pub async fn read_deletions(&self) -> Result<Arc<TenantDeletions>, MetaError> {
        self.read_barrier().await?;
        Ok(self.deletions())
    }

    /// Begins the deletion of a tenant, or returns the one that is in progress.
    pub async fn begin_deletion(&self, tenant: &TenantId, now_ms: i64) -> Result<TenantDeletion, MetaError> {
        let deletions = self.read_deletions().await?;
        if let Some(running) = deletions.get(tenant.as_str()).filter(|deletion| !deletion.is_finished) {
            return Ok(running);
        }
        deletions.check_room(tenant.as_str()).map_err(|reason| MetaError::Refused { reason })?;
        let highest = self.highest_version(tenant).max(deletions.version_floor(tenant.as_str()));
        let configured_ms = self.tenant_configs().latest().at_ms;
        let deletion = TenantDeletion::after(highest, now_ms.max(configured_ms.saturating_add(1)));
        self.record_deletion(tenant, deletion).await?;
        Ok(deletion)
    }

    /// Records a state of a deletion, removes the metadata that it covers, and waits until local lookups see that.
    pub async fn record_deletion(&self, tenant: &TenantId, deletion: TenantDeletion) -> Result<(), MetaError> {
        self.change(Command::DeleteTenant { tenant: tenant.to_string(), deletion }).await?;
        Ok(self.read_barrier().await?)
    }

    fn highest_version(&self, tenant: &TenantId) -> u64 {
        let own = self.machine.manifests().into_iter().filter(|row| row.tenant == tenant.as_str());
        own.map(|row| row.pointer.version).max().unwrap_or(0)
    }
}
