//! Tells which tenants have series on this node.

use pharos_model::TenantId;

use crate::Node;

impl Node {
    /// Returns whether the tenant has series in the heads on this node.
    pub fn has_series(&self, tenant: &TenantId) -> bool {
        self.local.stores.all().iter().any(|(_, partition)| partition.extent(tenant).is_some())
    }

    /// Returns whether any tenant has series in the heads on this node.
    pub fn has_any_series(&self) -> bool {
        self.local.stores.all().iter().any(|(_, partition)| partition.tenant_count() > 0)
    }
}
