//! Reads the manifests of all tenants of a partition with one request to the pointer store.

use std::sync::Arc;

use futures::{StreamExt, stream};
use pharos_model::TenantId;

use super::{Catalog, CommitError};
use crate::manifest::{Manifest, PointerError};

impl Catalog {
    /// Maximum number of tenants whose manifests a pass over the partition reads or publishes at the same time.
    pub const TENANTS_AT_ONCE: usize = 16;

    /// Returns the sorted tenants that have a manifest in this partition, each with its current version.
    pub async fn versions(&self) -> Result<Vec<(TenantId, u64)>, PointerError> {
        self.pointers.versions(self.partition).await
    }

    /// Returns the manifest with a version from [`Self::versions`], or a newer one. Version 0 stands for a tenant that
    /// was not listed. This makes no request if that version is cached.
    pub async fn listed(&self, tenant: &TenantId, version: u64) -> Result<Arc<Manifest>, CommitError> {
        if version == 0 {
            return Ok(Arc::new(Manifest::empty(tenant, self.partition)));
        }
        match self.known(tenant).filter(|known| known.version == version) {
            Some(known) => Ok(known),
            None => Box::pin(self.current(tenant)).await,
        }
    }

    /// Returns the manifest of each tenant, or the reason why it is unreadable, in any order.
    pub async fn all_manifests(&self) -> Result<Vec<Result<Arc<Manifest>, CommitError>>, PointerError> {
        let read = |(tenant, version): (TenantId, u64)| async move { self.listed(&tenant, version).await };
        Ok(stream::iter(self.versions().await?).map(read).buffer_unordered(Self::TENANTS_AT_ONCE).collect().await)
    }
}
