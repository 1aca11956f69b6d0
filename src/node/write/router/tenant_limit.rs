//! Limits the number of tenants from which a node accepts samples. Existing tenants are always accepted, and new ones
//! up to the limit.

use std::collections::HashSet;

use parking_lot::RwLock;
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

    /// Returns whether the tenant's samples are accepted, and admits a new tenant if the limit allows.
    pub(super) fn admit(&self, tenant: &TenantId) -> bool {
        if self.tenants.read().contains(tenant) {
            return true;
        }
        let mut tenants = self.tenants.write();
        let is_below_limit = tenants.len() < self.tenants_max;
        if is_below_limit {
            tenants.insert(tenant.clone());
        }
        is_below_limit || tenants.contains(tenant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_tenants_are_let_in_up_to_the_limit_and_known_ones_always() {
        let tenant = |id: &str| TenantId::new(id).unwrap();
        let admission = TenantLimit::new([tenant("a"), tenant("b")].into_iter(), 3);
        let admitted = ["a", "c", "d", "c", "b"].map(|id| admission.admit(&tenant(id)));
        assert_eq!(admitted, [true, true, false, true, true]);
    }
}
