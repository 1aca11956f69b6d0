//! Limits the number of tenants from which a node accepts samples. Each tenant has a head in some partitions for as
//! long as the node has its data.

use std::collections::HashSet;

use parking_lot::RwLock;
use pharos_append::AppendError;
use pharos_model::TenantId;

/// The set of admitted tenants.
#[derive(Debug)]
pub(super) struct TenantLimit {
    tenants: RwLock<HashSet<TenantId>>,
    tenants_max: usize,
}

impl TenantLimit {
    /// Creates the limit. The `known` tenants are admitted regardless of it, because the node already has their
    /// samples.
    pub(super) fn new(known: impl Iterator<Item = TenantId>, tenants_max: usize) -> Self {
        Self { tenants: RwLock::new(known.collect()), tenants_max }
    }

    pub(super) fn remove(&self, tenant: &TenantId) {
        self.tenants.write().remove(tenant);
    }

    /// Admits a tenant unless it is new and the limit is reached. Stray tenants must not lock out `anonymous`, to which
    /// scrapes and rules write, or a tenant that the operator has configured.
    pub(super) fn admit(&self, tenant: &TenantId, is_configured: impl FnOnce() -> bool) -> Result<(), AppendError> {
        if self.tenants.read().contains(tenant) {
            return Ok(());
        }
        let is_exempt = *tenant == TenantId::anonymous() || is_configured();
        let mut tenants = self.tenants.write();
        if tenants.len() >= self.tenants_max && !is_exempt && !tenants.contains(tenant) {
            return Err(AppendError::TooManyTenants { max: self.tenants_max });
        }
        tenants.insert(tenant.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_refuses_only_new_tenants_that_are_not_configured() {
        let tenant = |id: &str| TenantId::new(id).unwrap();
        let limit = TenantLimit::new([tenant("a"), tenant("b")].into_iter(), 3);
        let ids = ["a", "c", "d", "c", "b", "anonymous", "configured"];
        let admitted = ids.map(|id| limit.admit(&tenant(id), || id == "configured").is_ok());
        assert_eq!(admitted, [true, true, false, true, true, true, true]);
    }
}
