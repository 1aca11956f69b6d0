//! What is asked about a tenant's data files, and which tenants there are.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::TenantId;
use pharos_storage::manifest::{Catalog, CommitError, Manifest};

use crate::node::Node;

impl Node {
    /// The current manifests of all partitions, whichever node holds them.
    pub async fn manifests(&self, tenant: &TenantId) -> Result<Vec<Arc<Manifest>>, CommitError> {
        Catalog::current_of(&self.local.catalogs.iter().collect::<Vec<_>>(), tenant).await
    }

    /// Whether the tenant has series in the heads that are on this node.
    pub fn has_series(&self, tenant: &TenantId) -> bool {
        self.local.stores.all().iter().any(|(_, partition)| partition.tenants().contains(tenant))
    }

    /// Tenants with series in the heads that are on this node.
    pub fn current_tenants(&self) -> BTreeSet<TenantId> {
        self.local.stores.all().into_iter().flat_map(|(_, partition)| partition.tenants()).collect()
    }
}
