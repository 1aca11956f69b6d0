//! Bounds the values of the label `tenant` of a metric.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;

/// Tenants with series of their own. Those that come later are counted together.
pub(crate) const TENANTS_MAX: usize = 1_000;
pub(crate) const OTHERS: &str = "(others)";

/// The tenants that have a value of their own; clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct TenantLabels(Arc<Mutex<HashSet<String>>>);

impl TenantLabels {
    /// The value for a tenant. It never changes, so a gauge can take back what it has added.
    pub(crate) fn of<'a>(&self, tenant: &'a str) -> &'a str {
        let mut tenants = self.0.lock();
        if !tenants.contains(tenant) {
            if tenants.len() >= TENANTS_MAX {
                return OTHERS;
            }
            tenants.insert(tenant.to_owned());
        }
        tenant
    }
}
