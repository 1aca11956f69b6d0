//! Lookups of a tenant's data files and of the existing tenants.

use std::sync::Arc;

use pharos_model::TenantId;
use pharos_storage::manifest::{Catalog, CommitError, Manifest};

use crate::node::Node;

impl Node {
    /// Returns the tenant's current manifests of all partitions, including those without a replica on this node.
    pub async fn manifests(&self, tenant: &TenantId) -> Result<Vec<Arc<Manifest>>, CommitError> {
        Catalog::current_of(&self.local.all_catalogs(), tenant).await
    }

    /// Returns whether the tenant has series in the heads on this node.
    pub fn has_series(&self, tenant: &TenantId) -> bool {
        self.local.stores.all().iter().any(|(_, partition)| partition.extent(tenant).is_some())
    }

    /// Returns whether any tenant has series in the heads on this node.
    pub fn has_any_series(&self) -> bool {
        self.local.stores.all().iter().any(|(_, partition)| partition.tenant_count() > 0)
    }
}
